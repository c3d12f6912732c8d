//! Turns two readings of the node's counters into the values of one second.

use std::sync::atomic::Ordering;

use kelp_raft::{LogIndex, NodeId, RaftStatus};
use kelp_seams::Monotonic;
use kelp_storage::StorageMetrics;
use kelp_wire::Status;

use super::quantile::quantile_us;
use super::ring::Row;
use crate::observe::Observer;
use crate::observe::requests::{BUCKETS, EXPONENT_MIN, OPERATIONS};
use crate::peer::heartbeat::PeerLiveness;

/// Defines the names and the values of the series together, so that their orders agree.
macro_rules! series {
    (|$now:ident, $between:ident| $($name:ident: $value:expr,)*) => {
        /// The names of all series. Format: docs/operations/http.md.
        pub(crate) const SERIES: [&str; 24] = [$(stringify!($name)),*];

        fn row($now: &Reading, $between: &Between<'_>) -> Row {
            [$($value.into()),*]
        }
    };
}

series! { |now, between|
    requests: between.rate(|at| at.requests),
    redis_requests: between.rate(|at| at.redis_requests),
    errors: between.rate(|at| at.errors),
    latency_p50_us: between.latency(50),
    latency_p99_us: between.latency(99),
    syncs: between.rate(|at| at.storage.wal_syncs),
    sync_p50_us: between.sync(50),
    sync_p99_us: between.sync(99),
    lag: now.lag(),
    applied: between.before.raft.applied.map(|_| between.rate(Reading::applied)),
    term: now.raft.term.get(),
    connections: u64::try_from(now.connections).ok(),
    memory_mib: now.memory_bytes.map(mib),
    log_written_kib: kib(between.rate(|at| at.storage.wal_bytes)),
    flushed_kib: kib(between.rate(|at| at.storage.flush_bytes)),
    compacted_kib: kib(between.rate(|at| at.storage.compaction_written_bytes)),
    stalls: between.rate(|at| at.storage.stalls),
    memtable_kib: u64::try_from(now.storage.memtable_bytes).ok().map(kib),
    table_mib: mib(now.storage.level_bytes.iter().sum()),
    compaction_debt_mib: mib(now.storage.compaction_debt_bytes),
    disk_free_mib: now.disk_free_bytes.map(mib),
    cache_misses: between.rate(|at| at.storage.block_cache_misses),
    peer_sent_kib: kib(between.rate(|at| at.peer_sent_bytes)),
    peer_received_kib: kib(between.rate(|at| at.peer_received_bytes)),
}

/// The node's counters and gauges at one time.
pub(super) struct Reading {
    pub(super) wall_ms: u64,
    at: Monotonic,
    pub(super) raft: RaftStatus,
    pub(super) storage: StorageMetrics,
    pub(super) heartbeats: Vec<PeerLiveness>,
    /// The peers that answer over TCP.
    pub(super) reachable: Vec<NodeId>,
    requests: u64,
    redis_requests: u64,
    errors: u64,
    durations: [u64; BUCKETS],
    connections: usize,
    memory_bytes: Option<u64>,
    disk_free_bytes: Option<u64>,
    peer_sent_bytes: u64,
    peer_received_bytes: u64,
}

impl Reading {
    pub(super) fn of(observer: &Observer) -> Self {
        let inner = &*observer.inner;
        let (sources, peers) = (&inner.sources, inner.sources.peers());
        let redis_requests = inner.resp.by_command().map(|(_, count)| count).sum();
        let reachable = peers.iter().filter(|peer| peer.is_reachable());
        let mut reading = Self {
            wall_ms: sources.wall().get(),
            at: sources.now(),
            raft: sources.raft(),
            storage: sources.storage(),
            heartbeats: sources.heartbeats().peers,
            reachable: reachable.map(|peer| peer.node).collect(),
            requests: redis_requests,
            redis_requests,
            errors: inner.resp.errors(),
            durations: inner.resp.durations().0,
            connections: inner.connections.greeted().load(Ordering::Relaxed),
            memory_bytes: sources.memory(),
            disk_free_bytes: sources.disk_free(),
            peer_sent_bytes: peers.iter().map(|peer| peer.sent_bytes).sum(),
            peer_received_bytes: peers.iter().map(|peer| peer.received_bytes).sum(),
        };
        for totals in (0..OPERATIONS).map(|row| inner.requests.totals(row)) {
            for (status, count) in Status::ALL.iter().zip(totals.statuses) {
                reading.requests += count;
                reading.errors += if status.is_error() { count } else { 0 };
            }
            for (sum, count) in reading.durations.iter_mut().zip(totals.buckets) {
                *sum += count;
            }
        }
        reading
    }

    /// The Unix second that ended last.
    pub(super) fn second(&self) -> u64 {
        self.wall_ms / 1_000
    }

    /// The values for the time since `before`.
    pub(super) fn since(&self, before: &Self) -> Row {
        row(self, &Between { before, now: self })
    }

    fn applied(&self) -> u64 {
        self.raft.applied.map_or(0, LogIndex::get)
    }

    /// A node that is far behind learns from its peers' heartbeats how much is committed.
    fn lag(&self) -> Option<u64> {
        let heard = self.heartbeats.iter();
        let heard = heard.filter_map(|peer| peer.reported.as_ref()?.committed);
        let committed = heard.chain(self.raft.committed.map(LogIndex::get)).max()?;
        Some(committed.saturating_sub(self.applied()))
    }
}

struct Between<'a> {
    before: &'a Reading,
    now: &'a Reading,
}

impl Between<'_> {
    /// Whole seconds divide it, so that the timer's jitter does not change a count.
    fn rate(&self, counter: impl Fn(&Reading) -> u64) -> u64 {
        let elapsed = self.now.at.saturating_duration_since(self.before.at);
        let seconds = elapsed.as_secs() + u64::from(elapsed.subsec_millis() >= 500);
        let count = counter(self.now).saturating_sub(counter(self.before));
        count.div_ceil(seconds.max(1))
    }

    fn latency(&self, percent: u8) -> Option<u64> {
        let counts = (&self.before.durations[..], &self.now.durations[..]);
        quantile_us(counts, EXPONENT_MIN, percent)
    }

    fn sync(&self, percent: u8) -> Option<u64> {
        let [before, now] = [self.before, self.now].map(|at| &at.storage.wal_sync_histogram[..]);
        quantile_us((before, now), 0, percent)
    }
}

/// Rounds up, so that a little is not shown as nothing.
fn kib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 10)
}

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kelp_wire::Opcode;

    use super::*;
    use crate::observe::CommandResult;
    use crate::observe::tests::observer;

    #[test]
    fn the_requests_of_both_protocols_are_counted_per_second() {
        let (observer, took) = (observer(1), Duration::from_micros(1_500));
        let finish = |status| {
            observer
                .requests()
                .request_finished(Opcode::Put, status, took);
        };
        finish(Status::Overloaded);
        let before = Reading::of(&observer);
        for status in [
            Status::Ok,
            Status::NotFound,
            Status::NoLeader,
            Status::NoLeader,
        ] {
            finish(status);
        }
        observer.resp().finished(0, CommandResult::Success, took, 4);
        observer.resp().finished(0, CommandResult::Refusal, took, 2);
        let mut now = Reading::of(&observer);
        for (millis, expected) in [(1_030, [10, 6, 4]), (1_990, [5, 3, 2])] {
            now.at = before.at + Duration::from_millis(millis);
            let row = now.since(&before);
            let value = |name| row[SERIES.iter().position(|own| *own == name).unwrap()];
            let counts = ["requests", "redis_requests", "errors"].map(value);
            assert_eq!(counts, expected.map(Some));
            let times = ["latency_p50_us", "latency_p99_us", "sync_p99_us"].map(value);
            assert_eq!(times, [Some(1_573), Some(2_087), None]);
        }
    }

    #[test]
    fn every_series_is_in_the_manual() {
        let manual = include_str!("../../../../docs/operations/http.md");
        for name in SERIES {
            assert!(manual.contains(&format!("`{name}`")), "{name}");
        }
    }
}
