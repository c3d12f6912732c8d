//! Steps the executors of all nodes, except those that a test has paused.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelp_seams::{Clock, SteppedExecutor};
use kelp_state::NodeId;

use super::stepping::wait_unless;
use crate::base::lock::Lock;

/// The part of a node that an executor drives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// The flusher of the write-ahead log.
    Disk,
    /// The applier, and reads of the log.
    Work,
}

struct Pump {
    executor: Arc<SteppedExecutor>,
    paused: bool,
}

/// The executors of the running nodes.
#[derive(Default)]
pub(super) struct Pumps(Lock<BTreeMap<(NodeId, Part), Pump>>);

impl Pumps {
    /// A new executor, which is stepped from now on.
    pub(super) fn add(
        &self,
        node: NodeId,
        part: Part,
        clock: Arc<dyn Clock>,
    ) -> Arc<SteppedExecutor> {
        let executor = Arc::new(SteppedExecutor::new(clock));
        let pump = Pump {
            executor: Arc::clone(&executor),
            paused: false,
        };
        self.0.lock().insert((node, part), pump);
        executor
    }

    pub(super) fn remove(&self, node: NodeId, part: Part) -> Arc<SteppedExecutor> {
        self.0.lock().remove(&(node, part)).unwrap().executor
    }

    pub(super) fn pause(&self, node: NodeId, part: Part, paused: bool) {
        self.0.lock().get_mut(&(node, part)).unwrap().paused = paused;
    }

    /// Steps everything that is ready, and lets time pass only when nothing is.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            wait_unless(self.step() > 0).await;
        }
    }

    fn step(&self) -> usize {
        let pumps = self.0.lock();
        let running = pumps.values().filter(|pump| !pump.paused);
        running.map(|pump| pump.executor.run_until_idle()).sum()
    }
}
