//! Benchmark results (percentiles, errors, throughput) as a table or JSON.

use std::fmt::Write as _;
use std::time::Duration;

use hdrhistogram::Histogram;
use kelp_client::Executed;
use kelp_command::words::counted;
use kelp_command::{Exit, Failure};
use serde::Serialize;

use super::workload::{Operation, Setup, float};

/// Higher latencies are recorded as this value.
const LATENCY_MAX: Duration = Duration::from_mins(2);
/// Significant digits of the histogram: more than a shared machine can resolve.
const DIGITS: u8 = 3;

/// The latencies of one kind of request, in nanoseconds.
struct Latencies(Histogram<u64>);

impl Latencies {
    fn new() -> Self {
        let histogram = Histogram::new_with_bounds(1, nanoseconds(LATENCY_MAX), DIGITS);
        Self(histogram.expect("the bounds are constants within the library's"))
    }

    fn record(&mut self, latency: Duration) {
        self.0.saturating_record(nanoseconds(latency).max(1));
    }

    /// Merges the two histograms into a new one.
    fn joined(&self, other: &Self) -> Self {
        let mut joined = self.0.clone();
        joined
            .add(&other.0)
            .expect("both histograms have the same bounds");
        Self(joined)
    }

    fn summary(&self) -> LatencySummary {
        // Rounded to one decimal place.
        let microseconds = |nanoseconds: u64| (float(nanoseconds) / 100.0).round() / 10.0;
        let at = |quantile| microseconds(self.0.value_at_quantile(quantile));
        LatencySummary {
            count: self.0.len(),
            mean: (self.0.mean() / 1e3 * 10.0).round() / 10.0,
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max: microseconds(self.0.max()),
        }
    }
}

/// The counters and latencies of a run.
pub(crate) struct Tally {
    reads: Latencies,
    writes: Latencies,
    txns: Latencies,
    not_executed: u64,
    /// Failed requests that may have been executed.
    unknown: u64,
    watched: u64,
    watch_errors: u64,
}

impl Tally {
    pub(crate) fn new() -> Self {
        Self {
            reads: Latencies::new(),
            writes: Latencies::new(),
            txns: Latencies::new(),
            not_executed: 0,
            unknown: 0,
            watched: 0,
            watch_errors: 0,
        }
    }

    /// Records the outcome of one request.
    pub(crate) fn count(
        &mut self,
        operation: &Operation,
        outcome: Result<(), Executed>,
        latency: Duration,
    ) {
        match (outcome, operation) {
            (Err(Executed::Unknown), _) => self.unknown += 1,
            (Err(Executed::No | Executed::Yes), _) => self.not_executed += 1,
            (Ok(()), Operation::Read { .. }) => self.reads.record(latency),
            (Ok(()), Operation::Write { .. }) => self.writes.record(latency),
            (Ok(()), Operation::Transact { .. }) => self.txns.record(latency),
        }
    }

    /// Records a watcher's result: a number of changes, or a gap.
    pub(crate) fn count_watched(&mut self, seen: Result<u64, Executed>) {
        match seen {
            Ok(changes) => self.watched += changes,
            Err(_) => self.watch_errors += 1,
        }
    }
}

/// A completed run.
pub(crate) struct Measured {
    /// From the end of the warm-up to the last answer.
    pub(crate) elapsed: Duration,
    /// User plus system CPU time of this process during `elapsed`.
    pub(crate) cpu_seconds: f64,
    pub(crate) tally: Tally,
}

/// Percentiles in microseconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct LatencySummary {
    count: u64,
    mean: f64,
    p50: f64,
    p90: f64,
    p99: f64,
    p999: f64,
    max: f64,
}

/// The whole report; latencies are in microseconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    #[serde(flatten)]
    setup: Setup,
    seconds: f64,
    operations: u64,
    operations_per_second: f64,
    errors: u64,
    errors_not_executed: u64,
    errors_unknown: u64,
    cpu_seconds: f64,
    latency_us: LatencySummary,
    reads_us: LatencySummary,
    writes_us: LatencySummary,
    txns_us: LatencySummary,
    watched_changes: u64,
    watched_changes_per_second: f64,
    watch_errors: u64,
}

impl Report {
    pub(crate) fn new(setup: Setup, measured: &Measured) -> Self {
        let tally = &measured.tally;
        let all = tally.reads.joined(&tally.writes).joined(&tally.txns);
        let seconds = measured.elapsed.as_secs_f64();
        Self {
            setup,
            seconds: (seconds * 1e3).round() / 1e3,
            operations: all.0.len(),
            operations_per_second: per_second(all.0.len(), seconds),
            errors: tally.not_executed + tally.unknown,
            errors_not_executed: tally.not_executed,
            errors_unknown: tally.unknown,
            cpu_seconds: (measured.cpu_seconds * 1e2).round() / 1e2,
            latency_us: all.summary(),
            reads_us: tally.reads.summary(),
            writes_us: tally.writes.summary(),
            txns_us: tally.txns.summary(),
            watched_changes: tally.watched,
            watched_changes_per_second: per_second(tally.watched, seconds),
            watch_errors: tally.watch_errors,
        }
    }

    /// Fails if every request failed.
    pub fn verdict(&self) -> Result<Exit, Failure> {
        if self.operations > 0 || self.errors == 0 {
            return Ok(Exit::Done);
        }
        let exit = if self.errors_unknown > 0 {
            Exit::Unknown
        } else {
            Exit::Unavailable
        };
        Err(Failure::new(
            exit,
            format!(
                "{} failed, and none succeeded: see `kelp status`",
                counted(self.errors, "request")
            ),
        ))
    }

    pub fn table(&self) -> String {
        let setup = &self.setup;
        let rate = setup
            .rate
            .map_or_default(|rate| format!(", at most {rate}/s"));
        let mut lines = vec![
            format!(
                "{} x {} outstanding, values of {}, {} {}, {}% reads, {}% transactions{rate}",
                counted(setup.clients, "client"),
                setup.pipeline,
                counted(setup.value_bytes, "byte"),
                counted(setup.keys, "key"),
                setup.distribution.word(),
                setup.read_percent,
                setup.txn_percent,
            ),
            format!(
                "{} in {:.1} s: {:.0}/s",
                counted(self.operations, "operation"),
                self.seconds,
                self.operations_per_second
            ),
            format!(
                "errors: {} not executed, {} unknown",
                self.errors_not_executed, self.errors_unknown
            ),
            format!(
                "{:<8}{:>10}{:>10}{:>10}{:>10}{:>10}{:>10}{:>10}",
                "ms", "count", "mean", "p50", "p90", "p99", "p99.9", "max"
            ),
        ];
        let kinds = [
            ("reads", &self.reads_us),
            ("writes", &self.writes_us),
            ("txns", &self.txns_us),
        ];
        for (name, summary) in kinds {
            if summary.count > 0 {
                lines.push(summary.line(name));
            }
        }
        if setup.watchers > 0 {
            lines.push(format!(
                "{} saw {}: {:.0}/s; some were missed {}",
                counted(setup.watchers, "watcher"),
                counted(self.watched_changes, "change"),
                self.watched_changes_per_second,
                counted(self.watch_errors, "time")
            ));
        }
        lines.join("\n") + "\n"
    }
}

impl LatencySummary {
    fn line(&self, name: &str) -> String {
        let cells = [self.mean, self.p50, self.p90, self.p99, self.p999, self.max];
        let mut line = format!("{name:<8}{:>10}", self.count);
        for microseconds in cells {
            write!(line, "{:>10.3}", microseconds / 1e3).expect("a string takes every text");
        }
        line
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// A rate, rounded to one decimal place.
fn per_second(count: u64, seconds: f64) -> f64 {
    (float(count) / seconds.max(f64::EPSILON) * 10.0).round() / 10.0
}

#[cfg(test)]
mod tests;
