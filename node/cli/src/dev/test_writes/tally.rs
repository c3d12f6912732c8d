//! Compares a counter with the answers to its increments.
//!
//! One increment is in flight at a time. So each value that the cluster returns must be at least
//! the one before plus the increments acknowledged since. An increment with an unknown outcome may
//! take effect at any later time, or never. It raises only the upper bound.

use kelp_client::{ClientError, Executed};
use kelp_console::ApiError;
use serde::Serialize;
use tokio::time::Instant;

use super::CounterKey;

#[derive(Clone, Debug)]
pub(super) struct Tally {
    report: Report,
    /// The value of the key at the start.
    base: i64,
    /// The least that the counter can be now.
    floor: i64,
    /// Increments of earlier runs that may still take effect.
    earlier_unknown: u64,
    acknowledged_at: Instant,
}

/// The field `test_writes` of docs/operations/http.md.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Report {
    running: bool,
    #[serde(flatten)]
    counter_key: CounterKey,
    acknowledged: u64,
    unknown: u64,
    refused: u64,
    counter: i64,
    lost: u64,
    verdict: Verdict,
    longest_pause_ms: u64,
    error: Option<String>,
}

/// In the order of severity. A run keeps the most severe one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    #[default]
    Pending,
    NoneLost,
    Extra,
    Lost,
}

impl Tally {
    pub(super) fn new(
        counter_key: CounterKey,
        base: i64,
        earlier: Option<&Self>,
        now: Instant,
    ) -> Self {
        Self {
            report: Report {
                running: true,
                counter_key,
                ..Report::default()
            },
            base,
            floor: 0,
            earlier_unknown: earlier.map_or(0, Self::in_doubt),
            acknowledged_at: now,
        }
    }

    /// Takes the answer to one increment.
    pub(super) fn incremented(&mut self, answer: Result<i64, ClientError>, now: Instant) {
        let executed = answer.as_ref().err().map(ClientError::executed);
        match executed {
            Some(Executed::No) => self.report.refused += 1,
            Some(Executed::Unknown) => self.report.unknown += 1,
            Some(Executed::Yes) | None => {
                self.report.acknowledged += 1;
                self.floor = self.floor.saturating_add(1);
                self.report.longest_pause_ms = self.longest_pause_ms(now);
                self.acknowledged_at = now;
            }
        }
        self.read(answer);
    }

    /// Takes a value of the key that the cluster has returned after all earlier answers.
    pub(super) fn read(&mut self, answer: Result<i64, ClientError>) {
        let answer = answer.map_err(|error| ApiError::from(error).message);
        self.report.error = answer.clone().err();
        let Ok(value) = answer else {
            return;
        };
        let counter = value.saturating_sub(self.base);
        let ceiling = (self.report.acknowledged + self.in_doubt()).cast_signed();
        let verdict = if counter < self.floor {
            self.report.lost = self
                .report
                .lost
                .saturating_add(self.floor.abs_diff(counter));
            Verdict::Lost
        } else if counter > ceiling {
            Verdict::Extra
        } else {
            Verdict::NoneLost
        };
        self.report.verdict = self.report.verdict.max(verdict);
        (self.report.counter, self.floor) = (counter, counter);
    }

    pub(super) fn end(&mut self, now: Instant) {
        self.report = Report {
            running: false,
            ..self.report(now)
        };
    }

    pub(super) fn report(&self, now: Instant) -> Report {
        let mut report = self.report.clone();
        if report.running {
            report.longest_pause_ms = self.longest_pause_ms(now);
        }
        report
    }

    fn in_doubt(&self) -> u64 {
        self.earlier_unknown + self.report.unknown
    }

    fn longest_pause_ms(&self, now: Instant) -> u64 {
        let current = u64::try_from((now - self.acknowledged_at).as_millis());
        self.report
            .longest_pause_ms
            .max(current.unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const BASE: i64 = 50;

    /// A number is an acknowledged counter, `=N` a read, `?` an unknown outcome, `!` a refusal and
    /// `+` an executed increment whose answer is lost.
    fn run(script: &str, earlier: Option<&Tally>) -> Tally {
        let (now, why) = (Instant::now(), || "why".to_owned());
        let mut tally = Tally::new(CounterKey::default(), BASE, earlier, now);
        for word in script.split_whitespace() {
            let answer = match word {
                "?" => Err(ClientError::OutcomeUnknown { reason: why() }),
                "!" => Err(ClientError::Configuration { problem: why() }),
                "+" => Err(ClientError::AnswerLost { message: why() }),
                _ => Ok(BASE + word.trim_start_matches('=').parse::<i64>().unwrap()),
            };
            if word.starts_with('=') {
                tally.read(answer);
            } else {
                tally.incremented(answer, now);
            }
        }
        tally
    }

    #[test]
    fn the_verdict_compares_the_counter_with_the_answers() {
        for (script, verdict, lost) in [
            ("! ?", Verdict::Pending, 0),
            ("1 2 ! 3 + =4", Verdict::NoneLost, 0),
            ("1 ? 2 ? 4 =5", Verdict::NoneLost, 0),
            ("1 2 2 3", Verdict::Lost, 1),
            ("1 2 3 =1", Verdict::Lost, 2),
            ("1 + =1", Verdict::Lost, 1),
            // An executed increment of unknown outcome does not hide a later loss.
            ("1 ? 3 3", Verdict::Lost, 1),
            ("1 ! 3", Verdict::Extra, 0),
            ("1 3 1", Verdict::Lost, 3),
        ] {
            let report = run(script, None).report;
            assert_eq!((report.verdict, report.lost), (verdict, lost), "{script}");
        }
    }

    #[test]
    fn an_unknown_increment_may_take_effect_in_a_later_run() {
        let second = run("", Some(&run("?", None)));
        assert_eq!(run("2", Some(&second)).report.verdict, Verdict::NoneLost);
        assert_eq!(run("3", Some(&second)).report.verdict, Verdict::Extra);
    }

    #[test]
    fn the_longest_pause_includes_the_current_one_until_the_end() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut tally = Tally::new(CounterKey::default(), 0, None, start);
        tally.incremented(Ok(1), at(900));
        assert_eq!(tally.report(at(1_000)).longest_pause_ms, 900);
        assert_eq!(tally.report(at(2_000)).longest_pause_ms, 1_100);
        tally.end(at(2_100));
        assert_eq!(tally.report(at(9_000)).longest_pause_ms, 1_200);
    }
}
