//! The counters of INFO and LATENCY HISTOGRAM. Unlike the metrics, CONFIG RESETSTAT clears them.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_redis::arguments::is;
use kelp_redis::table::{self, Spec};

use crate::observe::CommandResult;
use crate::ports::failure::Failure;

/// Powers of two of microseconds, up to half a minute.
const BUCKET_COUNT: usize = 26;
/// Scripts can invent error codes, so their number and length are limited.
const CODE_COUNT_MAX: usize = 128;
const CODE_BYTES_MAX: usize = 32;

pub(super) struct Statistics {
    /// One per row of the command table.
    commands: Vec<Mutex<Counters>>,
    errors: Mutex<BTreeMap<String, u64>>,
}

#[derive(Clone, Copy, Default)]
struct Counters {
    calls: u64,
    micros: u64,
    rejected: u64,
    failed: u64,
    buckets: [u64; BUCKET_COUNT],
}

impl Counters {
    /// The microseconds within which `permille` of the calls ended, if those of a bucket are spread evenly.
    fn percentile(&self, permille: u64) -> u64 {
        let mut rank = self.calls.saturating_mul(permille).div_ceil(1_000);
        for (power, count) in self.buckets.into_iter().enumerate() {
            if count > 0 && rank <= count {
                let (low, high) = ((1_u64 << power) / 2, 1_u64 << power);
                return low + (high - low).saturating_mul(rank).div_ceil(count);
            }
            rank -= count;
        }
        0
    }
}

impl Statistics {
    pub(super) fn new() -> Self {
        Self {
            commands: table::all().iter().map(|_| Mutex::default()).collect(),
            errors: Mutex::default(),
        }
    }

    pub(super) fn reset(&self) {
        for counters in &self.commands {
            *lock(counters) = Counters::default();
        }
        lock(&self.errors).clear();
    }

    #[inline]
    pub(super) fn finished(
        &self,
        spec: &Spec,
        result: CommandResult,
        elapsed: Duration,
        count: u64,
    ) {
        let mut counters = lock(&self.commands[spec.index]);
        if result == CommandResult::Refusal {
            counters.rejected += count;
            return;
        }
        let micros = u64::from(u32::try_from(elapsed.as_micros()).unwrap_or(u32::MAX));
        counters.calls += count;
        counters.micros += micros * count;
        counters.failed += count * u64::from(result == CommandResult::Failure);
        counters.buckets[(micros.next_power_of_two().ilog2() as usize).min(BUCKET_COUNT - 1)] +=
            count;
    }

    /// Counts an error reply by its code.
    pub(super) fn count_error(&self, failure: &Failure) {
        let (code, mut errors) = (failure.code(CODE_BYTES_MAX), lock(&self.errors));
        let code = if errors.len() < CODE_COUNT_MAX || errors.contains_key(&code) {
            code
        } else {
            "ERR".to_owned()
        };
        *errors.entry(code).or_default() += 1;
    }

    /// Commands and errors.
    pub(super) fn totals(&self) -> (u64, u64) {
        (
            self.used().map(|(_, counters)| counters.calls).sum(),
            lock(&self.errors).values().sum(),
        )
    }

    pub(super) fn command_lines(&self) -> Vec<String> {
        self.used().map(|(name, Counters { calls, micros, rejected, failed, .. })| {
            let mean = micros / calls.max(1);
            format!("cmdstat_{name}:calls={calls},usec={micros},usec_per_call={mean}.00,rejected_calls={rejected},failed_calls={failed}")
        }).collect()
    }

    pub(super) fn latency_lines(&self) -> Vec<String> {
        let timed = self.used().filter(|(_, counters)| counters.calls > 0);
        let line = |(name, counters): (&str, Counters)| {
            let [p50, p99, p999] = [500, 990, 999].map(|permille| counters.percentile(permille));
            format!("latency_percentiles_usec_{name}:p50={p50}.000,p99={p99}.000,p99.9={p999}.000")
        };
        timed.map(line).collect()
    }

    pub(super) fn error_lines(&self) -> Vec<String> {
        lock(&self.errors)
            .iter()
            .map(|(code, count)| format!("errorstat_{code}:count={count}"))
            .collect()
    }

    /// The cumulative distributions of the named commands, or of all.
    pub(super) fn histograms(&self, names: &[Bytes]) -> Reply {
        let is_named = |command: &str| {
            let parent = command.split('|').next().unwrap_or(command);
            names.is_empty()
                || names
                    .iter()
                    .take(self.commands.len())
                    .any(|name| is(name, command) || is(name, parent))
        };
        Reply::fields(
            self.used()
                .filter(|(name, counters)| counters.calls > 0 && is_named(name))
                .map(|(name, counters)| {
                    let mut sum = 0;
                    let buckets = counters
                        .buckets
                        .into_iter()
                        .enumerate()
                        .filter(|(_, count)| *count > 0)
                        .flat_map(|(power, count)| {
                            sum += count;
                            [1 << power, sum].map(Reply::count)
                        });
                    (
                        name,
                        Reply::fields([
                            ("calls", Reply::count(counters.calls)),
                            ("histogram_usec", Reply::Map(buckets.collect())),
                        ]),
                    )
                }),
        )
    }

    fn used(&self) -> impl Iterator<Item = (&'static str, Counters)> {
        let all = table::all()
            .iter()
            .zip(&self.commands)
            .map(|(spec, counters)| (spec.name, *lock(counters)));
        all.filter(|(_, counters)| counters.calls + counters.rejected > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_lie_within_the_buckets_of_their_calls() {
        let (statistics, get) = (Statistics::new(), table::find(b"get").unwrap());
        for (micros, count) in [(100, 980), (1_000, 19), (50_000, 1)] {
            let elapsed = Duration::from_micros(micros);
            statistics.finished(get, CommandResult::Success, elapsed, count);
        }
        let line = "latency_percentiles_usec_get:p50=97.000,p99=782.000,p99.9=1024.000";
        assert_eq!(statistics.latency_lines(), [line]);
    }
}
