//! An observer that records what the applier reports.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use kelp_seams::Clock;
use kelp_state::testing::KNOWN_FEATURES;
use kelp_state::{BatchNumber, Boot, Changes, LogIndex, NodeId, SubBatchOutcome};
use kelp_storage::Keyspace;

use crate::applier::observer::{ApplyObserver, OwnSubBatch};
use crate::applier::{ApplierParts, Unflushed};

/// An observed sub-batch: entry, batch, outcome, and the applied index of its view.
type Seen = (LogIndex, BatchNumber, SubBatchOutcome, Option<LogIndex>);

/// Records the applier's notifications.
#[derive(Default)]
pub(crate) struct Recorder {
    pub(crate) seen: Mutex<Vec<Seen>>,
    /// The indexes of installed snapshots.
    pub(crate) installed: Mutex<Vec<LogIndex>>,
    pub(super) installs: Arc<AtomicU64>,
}

impl ApplyObserver for Recorder {
    fn applied(&self, index: LogIndex, own: &[OwnSubBatch<'_>]) {
        let mut seen = self.seen.lock().unwrap();
        for own in own {
            let applied = own.view.applied().unwrap();
            seen.push((index, own.batch, own.outcome.clone(), applied));
        }
    }

    fn installed(&self, index: LogIndex, _own_last: Option<(Boot, BatchNumber)>) {
        self.installed.lock().unwrap().push(index);
        self.installs.fetch_add(1, Ordering::Relaxed);
    }
}

/// The parts of an applier of node 1 that runs without a replica.
pub(crate) fn applier_parts(
    clock: Arc<dyn Clock>,
    keyspace: Keyspace,
    unflushed: Arc<Unflushed>,
) -> ApplierParts {
    ApplierParts {
        clock,
        keyspace,
        node: NodeId::new(1),
        observer: Arc::new(Recorder::default()),
        unflushed,
        changes: Changes::new(1 << 20),
        known: KNOWN_FEATURES,
    }
}
