//! Turns two readings of the node's counters into the values of one second.

use std::sync::atomic::Ordering;

use kelp_raft::RaftStatus;
use kelp_seams::Monotonic;
use kelp_state::{LogIndex, NodeId};
use kelp_storage::StorageMetrics;
use kelp_wire::Status;

use super::quantile::quantile_us;
use super::ring::Row;
use crate::observe::Observer;
use crate::observe::collect::cpu_time;
use crate::observe::requests::EXPONENT_MIN;
use crate::observe::traffic::{FAILURES, RequestKind, Traffic};
use crate::peer::heartbeat::PeerLiveness;

/// Defines the names and the values of the series together, so that their orders agree.
macro_rules! series {
    (|$now:ident, $between:ident| $($name:ident: $value:expr,)*) => {
        /// The names of all series. Format: docs/operations/http.md.
        pub const SERIES: [&str; 37] = [$(stringify!($name)),*];

        fn row($now: &Reading, $between: &Interval<'_>) -> Row {
            [$($value.into()),*]
        }
    };
}

series! { |now, between|
    requests: between.rate(|at| at.traffic.count(&RequestKind::ALL)),
    redis_requests: between.rate(|at| at.redis_requests),
    errors: between.rate(|at| at.errors),
    reads: between.rate(|at| at.traffic.count(&[RequestKind::Read])),
    writes: between.rate(|at| at.traffic.count(&[RequestKind::Write])),
    errors_no_leader: between.errors(|status| status == Status::NoLeader),
    errors_overloaded: between.errors(|status| status == Status::Overloaded),
    errors_unavailable: between.errors(|status| status == Status::Unavailable),
    errors_outcome_unknown: between.errors(|status| status == Status::OutcomeUnknown),
    errors_other: between.errors(|status| status.is_error() && !FAILURES.contains(&status)),
    latency_p50_us: between.latency(&RequestKind::TIMED, 50),
    latency_p99_us: between.latency(&RequestKind::TIMED, 99),
    read_p50_us: between.latency(&[RequestKind::Read], 50),
    read_p99_us: between.latency(&[RequestKind::Read], 99),
    write_p50_us: between.latency(&[RequestKind::Write], 50),
    write_p99_us: between.latency(&[RequestKind::Write], 99),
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
    cpu_ms: between.rate(|at| at.cpu_ms),
    keys: now.keys,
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
    /// Of both ports.
    traffic: Traffic,
    redis_requests: u64,
    errors: u64,
    /// The counts of the client port, then those of the Redis port.
    statuses: Vec<(Status, u64)>,
    connections: usize,
    memory_bytes: Option<u64>,
    disk_free_bytes: Option<u64>,
    peer_sent_bytes: u64,
    peer_received_bytes: u64,
    cpu_ms: u64,
    keys: Option<u64>,
}

impl Reading {
    pub(super) fn of(observer: &Observer) -> Self {
        let inner = &*observer.inner;
        let (sources, peers) = (&inner.sources, inner.sources.peers());
        let redis = inner.resp.traffic();
        let mut statuses: Vec<_> = inner.requests.by_status().collect();
        let errors = inner.resp.errors() + sum_of(&statuses, Status::is_error);
        statuses.extend(inner.resp.by_status());
        let reachable = peers.iter().filter(|peer| peer.is_reachable());
        Self {
            wall_ms: sources.wall().get(),
            at: sources.now(),
            raft: sources.raft(),
            storage: sources.storage(),
            heartbeats: sources.heartbeats().peers,
            reachable: reachable.map(|peer| peer.node).collect(),
            traffic: inner.requests.traffic().and(&redis),
            redis_requests: redis.count(&RequestKind::ALL),
            errors,
            statuses,
            connections: inner.connections.greeted().load(Ordering::Relaxed),
            memory_bytes: sources.memory(),
            disk_free_bytes: sources.disk_free(),
            peer_sent_bytes: peers.iter().map(|peer| peer.sent_bytes).sum(),
            peer_received_bytes: peers.iter().map(|peer| peer.received_bytes).sum(),
            cpu_ms: u64::try_from(cpu_time().as_millis()).unwrap_or(u64::MAX),
            keys: sources.key_count(),
        }
    }

    /// The Unix second that ended last.
    pub(super) fn second(&self) -> u64 {
        self.wall_ms / 1_000
    }

    /// The values for the time since `before`.
    pub(super) fn since(&self, before: &Self) -> Row {
        row(self, &Interval { before, now: self })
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

struct Interval<'a> {
    before: &'a Reading,
    now: &'a Reading,
}

impl Interval<'_> {
    /// Whole seconds divide it, so that the timer's jitter does not change a count.
    fn rate(&self, counter: impl Fn(&Reading) -> u64) -> u64 {
        let elapsed = self.now.at.saturating_duration_since(self.before.at);
        let seconds = elapsed.as_secs() + u64::from(elapsed.subsec_millis() >= 500);
        let count = counter(self.now).saturating_sub(counter(self.before));
        count.div_ceil(seconds.max(1))
    }

    fn errors(&self, is_wanted: fn(Status) -> bool) -> u64 {
        self.rate(|at| sum_of(&at.statuses, is_wanted))
    }

    fn latency(&self, kinds: &[RequestKind], percent: u8) -> Option<u64> {
        let [before, now] = [self.before, self.now].map(|at| at.traffic.durations(kinds).buckets);
        quantile_us(&before, &now, EXPONENT_MIN, percent)
    }

    fn sync(&self, percent: u8) -> Option<u64> {
        let [before, now] = [self.before, self.now].map(|at| &at.storage.wal_sync_histogram[..]);
        quantile_us(before, now, 0, percent)
    }
}

fn sum_of(statuses: &[(Status, u64)], is_wanted: fn(Status) -> bool) -> u64 {
    let wanted = statuses.iter().filter(|(status, _)| is_wanted(*status));
    wanted.map(|(_, count)| count).sum()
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
        let (resp, read) = (observer.resp(), RequestKind::Read);
        resp.finished(0, read, CommandResult::Success, took, 4);
        resp.finished(0, read, CommandResult::Refusal, took, 2);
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
    fn waits_are_no_latency_and_errors_have_their_cause() {
        let observer = observer(1);
        let (requests, resp) = (observer.requests(), observer.resp());
        let before = Reading::of(&observer);
        let [short, medium, long] = [1, 100, 5_000].map(Duration::from_millis);
        requests.request_finished(Opcode::Get, Status::Ok, short);
        requests.request_finished(Opcode::Put, Status::NoLeader, long);
        requests.request_finished(Opcode::Put, Status::TooLarge, long);
        for opcode in [Opcode::Watch, Opcode::Backup, Opcode::Members] {
            requests.request_finished(opcode, Status::Ok, long);
        }
        resp.finished(0, RequestKind::Write, CommandResult::Success, medium, 1);
        resp.finished(0, RequestKind::Wait, CommandResult::Success, long, 1);
        for status in [Status::NoLeader, Status::OutcomeUnknown, Status::BadRequest] {
            resp.count_cause(status);
        }
        let row = Reading::of(&observer).since(&before);
        for (name, expected) in [
            ("keys", 7),
            ("reads", 1),
            ("writes", 3),
            ("errors_no_leader", 2),
            ("errors_unavailable", 0),
            ("errors_outcome_unknown", 1),
            ("errors_other", 2),
            ("read_p99_us", 1_044),
            ("write_p99_us", 133_547),
            ("latency_p99_us", 132_876),
        ] {
            let value = row[SERIES.iter().position(|own| *own == name).unwrap()];
            assert_eq!(value, Some(expected), "{name}");
        }
    }

    #[test]
    fn every_series_is_in_the_manual() {
        let manual = include_str!("../../../../../docs/operations/http.md");
        for name in SERIES {
            assert!(manual.contains(&format!("`{name}`")), "{name}");
        }
    }
}
