//! Checks a history, and decides: valid, invalid or unknown.
//!
//! One anomaly makes it invalid. Otherwise any doubt makes it unknown, such as too few calls, a kind
//! of fault without effect, or a search that gave up.

mod text;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelp_command::words::counted;
use kelp_history::{
    Anomaly, Call, CallId, Finding, History, KeyLimits, KeyVerdict, Note, Operation, check_each_key,
};
use serde::Serialize;

use crate::pause::Writes;
use crate::seconds;

/// A workload with fewer replies has shown nothing.
const REPLIES_MIN: u64 = 20;

/// One key may be skipped for having too many calls per this many checked keys.
const CHECKED_PER_SKIPPED: u64 = 10;

/// Several times what the workloads send to one key. A search that gives up has taken a second.
const KEY_LIMITS: KeyLimits = KeyLimits {
    keys_max: usize::MAX,
    calls_max: 5_000,
    open_max: 16,
    steps_max: 3_000_000,
};

/// The version of the JSON form.
const RESULT_VERSION: u32 = 1;

/// The answer of a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Conclusion {
    /// Nothing is wrong, and enough was tested.
    Valid,
    /// There is an anomaly.
    Invalid,
    /// No anomaly was found, but that proves too little.
    #[default]
    Unknown,
}

/// The result of a check. Its JSON form is `result.json`.
#[derive(Debug, Default, Serialize)]
pub struct Verdict {
    version: u32,
    /// The answer.
    #[serde(rename = "verdict")]
    pub conclusion: Conclusion,
    pub(crate) target: String,
    pub(crate) seed: u64,
    pub(crate) calls: usize,
    /// For each workload the one of each name with the shortest proof; the shortest of all first.
    pub(crate) anomalies: Vec<Found>,
    /// The reasons for "unknown".
    pub(crate) doubts: Vec<String>,
    pub(crate) workloads: Vec<WorkloadLine>,
    pub(crate) faults: Vec<FaultLine>,
    pub(crate) untested: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Found {
    pub(crate) name: &'static str,
    pub(crate) workload: String,
    pub(crate) reason: String,
    /// The calls that show it, as text.
    pub(crate) proof: Vec<String>,
    #[serde(skip)]
    pub(crate) calls: Vec<CallId>,
}

/// The calls of one workload by outcome.
#[derive(Debug, Default, Serialize)]
pub(crate) struct WorkloadLine {
    pub(crate) name: String,
    pub(crate) ok: u64,
    pub(crate) refused: u64,
    pub(crate) unknown: u64,
    /// The calls that may have been executed, except stale reads and calls on skipped keys.
    pub(crate) checked: u64,
    /// Keys with a TTL, or with too many calls, whose linearizability is not checked.
    pub(crate) skipped_keys: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct FaultLine {
    pub(crate) kind: String,
    pub(crate) text: String,
    pub(crate) from_s: f64,
    pub(crate) to_s: f64,
    pub(crate) effect: Option<String>,
    /// The longest time without an acknowledged write, until the next fault.
    pub(crate) pause_s: f64,
}

impl FaultLine {
    /// `window` is in nanoseconds.
    pub(crate) fn new(
        kind: String,
        text: String,
        window: [u64; 2],
        effect: Option<String>,
        pause_s: f64,
    ) -> Self {
        let [from_s, to_s] = window.map(seconds);
        Self {
            kind,
            text,
            from_s,
            to_s,
            effect,
            pause_s,
        }
    }
}

impl Verdict {
    /// Checks `history`. `doubts` are those of the caller, such as a damaged file.
    pub fn of(history: &History, doubts: Vec<String>) -> Self {
        let mut verdict = Self {
            version: RESULT_VERSION,
            doubts,
            ..Self::default()
        };
        let notes = history.notes();
        history.with_calls(|calls| {
            verdict.calls = calls.len();
            verdict.read_notes(&notes, calls);
            verdict.time_faults(&notes, calls);
            let skipped = verdict.check_keys(calls);
            verdict.count(calls, &skipped);
            verdict.check_workloads(calls);
        });
        let length = |found: &Found| found.calls.len().checked_sub(1).unwrap_or(usize::MAX);
        verdict.anomalies.sort_by_key(length);
        verdict.conclusion = match (verdict.anomalies.len(), verdict.doubts.len()) {
            (0, 0) => Conclusion::Valid,
            (0, _) => Conclusion::Unknown,
            _ => Conclusion::Invalid,
        };
        verdict
    }

    fn read_notes(&mut self, notes: &[Note], calls: &[Call]) {
        for note in notes.iter().cloned() {
            match note {
                Note::Run {
                    target,
                    workloads,
                    seed,
                } => {
                    (self.target, self.seed) = (target, seed);
                    let line = |name| WorkloadLine {
                        name,
                        ..WorkloadLine::default()
                    };
                    self.workloads = workloads.into_iter().map(line).collect();
                }
                Note::Finding {
                    source,
                    anomaly,
                    reason,
                } => self.add(&source, Finding::new(anomaly, reason), calls),
                Note::Untested(text) => self.untested.push(text),
                Note::Fault { .. } => {}
            }
        }
        if self.workloads.is_empty() {
            self.doubts
                .push("the history does not say which workloads ran".to_owned());
        }
    }

    fn time_faults(&mut self, notes: &[Note], calls: &[Call]) {
        let writes = Writes::since(calls, 0);
        let mut next = writes.last().unwrap_or_default();
        for note in notes.iter().rev().cloned() {
            if let Note::Fault {
                kind,
                text,
                from,
                to,
                effect,
            } = note
            {
                let pause = seconds(writes.longest_gap(from, next.max(to)));
                self.faults
                    .push(FaultLine::new(kind, text, [from, to], effect, pause));
                next = from;
            }
        }
        self.faults.reverse();
        // The effect of two faults at once is that of the first.
        let mut effects: BTreeMap<_, bool> = BTreeMap::new();
        for fault in &self.faults {
            let kind = fault.kind.split('+').next().unwrap_or_default();
            *effects.entry(kind).or_default() |= fault.effect.is_some();
        }
        for (kind, _) in effects.into_iter().filter(|(_, has_effect)| !has_effect) {
            self.doubts
                .push(format!("no fault of the kind {kind} had a visible effect"));
        }
    }

    /// Returns the keys that were skipped.
    fn check_keys(&mut self, calls: &[Call]) -> BTreeSet<Bytes> {
        let (mut skipped, mut checked_count, mut crowded_count) = (BTreeSet::new(), 0, 0);
        check_each_key(calls, KEY_LIMITS, |key, verdict| match verdict {
            KeyVerdict::Linearizable => checked_count += 1,
            KeyVerdict::Found(finding) => self.add(&workload_of(key), finding, calls),
            KeyVerdict::HasDeadline | KeyVerdict::TooManyCalls => {
                crowded_count += u64::from(verdict == KeyVerdict::TooManyCalls);
                skipped.insert(key.clone());
            }
        });
        if crowded_count > checked_count / CHECKED_PER_SKIPPED {
            self.doubts.push(format!(
                "{} had too many calls, against {checked_count} checked",
                counted(crowded_count, "key")
            ));
        }
        skipped
    }

    fn count(&mut self, calls: &[Call], skipped: &BTreeSet<Bytes>) {
        let mut lines: BTreeMap<_, _> = self
            .workloads
            .iter_mut()
            .map(|line| (line.name.clone(), line))
            .collect();
        let mut foreign_count = 0;
        for call in calls {
            let Some(line) = call
                .operation
                .workload()
                .and_then(|name| lines.get_mut(name))
            else {
                foreign_count += 1;
                continue;
            };
            line.ok += u64::from(call.reply().is_some());
            line.refused += u64::from(call.has_failed());
            line.unknown += u64::from(call.is_open());
            let is_unchecked = call.has_failed()
                || matches!(call.operation, Operation::StaleRead { .. })
                || call
                    .operation
                    .keys()
                    .iter()
                    .any(|key| skipped.contains(*key));
            line.checked += u64::from(!is_unchecked);
        }
        for key in skipped {
            lines
                .entry(workload_of(key))
                .and_modify(|line| line.skipped_keys += 1);
        }
        if foreign_count > 0 {
            self.doubts.push(format!(
                "no workload of the run has made {}",
                counted(foreign_count, "call")
            ));
        }
        let idle = self.workloads.iter().filter(|line| line.ok < REPLIES_MIN);
        let idle: Vec<_> = idle.map(|line| line.name.as_str()).collect();
        if !idle.is_empty() {
            self.doubts.push(format!(
                "fewer than {REPLIES_MIN} calls succeeded in: {}",
                idle.join(", ")
            ));
        }
    }

    fn check_workloads(&mut self, calls: &[Call]) {
        let names: Vec<_> = self
            .workloads
            .iter()
            .map(|line| line.name.clone())
            .collect();
        for name in names {
            match kelp_workloads::named(&name).map(|workload| workload.check(calls)) {
                Some(Ok(())) => {}
                Some(Err(finding)) => self.add(&name, finding, calls),
                None => self
                    .doubts
                    .push(format!("this program has no workload {name}")),
            }
        }
    }

    fn add(&mut self, source: &str, finding: Finding, calls: &[Call]) {
        if finding.anomaly == Anomaly::Undecided {
            return self.doubts.push(format!("{source}: {}", finding.reason));
        }
        let (name, ids) = (finding.anomaly.name(), finding.proof.clone());
        let is_same =
            |found: &Found| found.name == name && found.workload == source && !ids.is_empty();
        self.anomalies
            .retain(|found| !is_same(found) || found.calls.len() <= ids.len());
        if !self.anomalies.iter().any(is_same) {
            let refused = finding.explained(calls);
            self.anomalies.push(Found {
                name,
                workload: source.to_owned(),
                reason: refused.reason,
                proof: refused.neighbours,
                calls: ids,
            });
        }
    }
}

fn workload_of(key: &Bytes) -> String {
    let read = Operation::Read { key: key.clone() };
    read.workload().unwrap_or_default().to_owned()
}
