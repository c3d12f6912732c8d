//! Sources with a value for nearly every metric.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kelp_admin::status_report::ReportedBackups;
use kelp_raft::RaftStatus;
use kelp_seams::{Monotonic, WallMillis};
use kelp_state::shard::ShardState;
use kelp_state::{AppliedTotals, Estimate, GroupId, LogIndex, NodeId};
use kelp_storage::StorageMetrics;

use crate::base::memory_plan::MemoryPlan;
use crate::observe::{HeartbeatCounts, MemoryMetrics, OutboxMetrics, Sources};
use crate::peer::heartbeat::{HeartbeatState, Lost, PeerLiveness, RefusedHeartbeat};
use crate::peer::{PeerHealth, RefusalReason};
use crate::replica::integrity::Compared;
use crate::security::tls::TlsMaterial;
use crate::testing::replica::{leader_status, peer_health};

/// A leader of a group of many members, with a peer for each.
pub(super) struct Busy {
    pub(super) raft: RaftStatus,
    pub(super) storage: StorageMetrics,
    peers: Vec<NodeId>,
    outbox: OutboxMetrics,
}

impl Busy {
    pub(super) fn new(peer_count: u16) -> Self {
        let outbox = OutboxMetrics::default();
        outbox.set_unanswered(5);
        outbox.count_sent_again(2);
        outbox.count_packed(30);
        outbox.count_packed(12);
        Self {
            raft: leader_status(1 + peer_count),
            storage: storage(),
            peers: (2..peer_count + 2).map(NodeId::new).collect(),
            outbox,
        }
    }
}

fn storage() -> StorageMetrics {
    let mut metrics = StorageMetrics::default();
    metrics.wal_bytes = 12_345;
    metrics.wal_syncs = 6;
    metrics.scrub_age = Some(Duration::from_secs(9));
    metrics.wal_sync_time = Duration::from_secs(2);
    metrics.wal_sync_histogram = vec![0; 40];
    // Two syncs below 16 us, three of about a millisecond, one of half a minute.
    metrics.wal_sync_histogram[10] = 2;
    metrics.wal_sync_histogram[20] = 3;
    metrics.wal_sync_histogram[35] = 1;
    metrics.disk_full = true;
    metrics.memtables = 3;
    metrics.frozen_memtables = 2;
    metrics.frozen_weight = 4;
    metrics.memtable_rebuilds = 48;
    metrics.flushes = 11;
    metrics.flush_bytes = 12;
    metrics.compactions = 13;
    metrics.compaction_written_bytes = 14;
    metrics.compaction_debt_bytes = 15;
    metrics.level_tables[1] = 16;
    metrics.level_bytes[6] = 17;
    metrics.block_cache_hits = 18;
    metrics.filter_false_positives = 19;
    metrics.stalls = 20;
    metrics
}

impl Sources for Busy {
    fn raft(&self) -> RaftStatus {
        self.raft.clone()
    }

    fn term_start(&self) -> Option<LogIndex> {
        None
    }

    fn storage(&self) -> StorageMetrics {
        self.storage.clone()
    }

    fn slow_applies(&self) -> u64 {
        0
    }

    fn key_count(&self) -> Option<u64> {
        Some(7)
    }

    fn memory(&self) -> Option<u64> {
        None
    }

    fn material(&self) -> Option<&TlsMaterial> {
        None
    }

    fn features(&self) -> Option<u32> {
        Some(2)
    }

    fn compared(&self) -> Compared {
        Compared {
            differing: 1,
            agreed: 22,
        }
    }

    fn disk_free(&self) -> Option<u64> {
        Some(1 << 40)
    }

    fn peers(&self) -> Vec<PeerHealth> {
        self.peers.iter().copied().map(peer_health).collect()
    }

    fn peer_refusals(&self, reason: RefusalReason) -> u64 {
        reason as u64
    }

    fn heartbeats(&self) -> HeartbeatCounts {
        let liveness = |&node| PeerLiveness {
            node,
            state: HeartbeatState::Blocked,
            age: Some(Duration::from_millis(40)),
            round_trip: Some(Duration::from_micros(250)),
            clock_offset_millis: Some(-5),
            lost: Some(Lost {
                received: 75,
                window: 100,
            }),
            lost_there: None,
            sent: 101,
            received: 99,
            reported: None,
        };
        HeartbeatCounts {
            peers: self.peers.iter().map(liveness).collect(),
            refused: vec![(RefusedHeartbeat::Replay, 3)],
            dropped: 4,
            telemetry: vec![("queue.depth".to_owned(), 2.5)],
            telemetry_datagrams: 6,
            telemetry_dropped: 1,
        }
    }

    fn quarantined(&self) -> BTreeSet<NodeId> {
        BTreeSet::from([NodeId::new(3)])
    }

    fn memory_use(&self) -> Arc<MemoryMetrics> {
        Arc::new(MemoryMetrics::new(MemoryPlan::new(1 << 30, 1)))
    }

    fn data(&self) -> (Estimate, AppliedTotals) {
        let estimate = Estimate {
            is_complete: true,
            ..Estimate::default()
        };
        (estimate, AppliedTotals::default())
    }

    fn outbox(&self) -> &OutboxMetrics {
        &self.outbox
    }

    fn backups(&self) -> Option<(ReportedBackups, u64)> {
        let report = ReportedBackups {
            archived_ms: Some(1_796_083_195_000),
            restorable_ms: Some(1_000),
            ..ReportedBackups::default()
        };
        Some((report, 1))
    }

    fn shard(&self) -> (GroupId, Option<Arc<ShardState>>) {
        (GroupId::new(0), None)
    }

    fn now(&self) -> Monotonic {
        Monotonic::from_nanos(0)
    }

    fn wall(&self) -> WallMillis {
        WallMillis::new(1_796_083_200_000)
    }
}
