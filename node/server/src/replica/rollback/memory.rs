//! Stores the disk positions of the peers.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_seams::Executor;
use kelp_state::{DatabaseId, NodeId};
use kelp_storage::seams::Vfs;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::file::{Known, NODES_MAX, PeersFile};
use super::position::DiskPosition;

/// Save interval. Bounds the updates that a power loss discards; each save costs a sync.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// Maximum time that a reply waits for the save. An unsaved position still counts in memory.
const SAVE_TIME_MAX: Duration = Duration::from_millis(500);

/// The persistent disk positions that the peers have reported.
pub(crate) struct PeerPositions {
    state: Mutex<State>,
    file: Arc<Mutex<PeersFile>>,
    /// Requests an immediate save.
    urgent: Notify,
    /// The last change that is on the disk.
    saved: watch::Sender<u64>,
}

struct State {
    known: Known,
    /// Counts the changes.
    change: u64,
}

impl PeerPositions {
    /// Loads the positions from the data directory.
    pub(crate) fn open(vfs: Arc<dyn Vfs>, directory: &Path, database: DatabaseId) -> Self {
        let (file, known) = PeersFile::open(vfs, directory, database);
        Self {
            state: Mutex::new(State { known, change: 0 }),
            file: Arc::new(Mutex::new(file)),
            urgent: Notify::new(),
            saved: watch::Sender::new(0),
        }
    }

    /// The last known position of `node`.
    pub(super) fn of(&self, node: NodeId) -> DiskPosition {
        let state = lock(&self.state);
        state.known.get(&node).copied().unwrap_or_default()
    }

    /// Records the position of `node`. A new boot is durable on return, unless the save times out.
    pub(super) async fn note(&self, node: NodeId, position: DiskPosition) {
        let Some(change) = self.change(node, position) else {
            return;
        };
        self.urgent.notify_one();
        let mut saved = self.saved.subscribe();
        let saved = saved.wait_for(|saved| *saved >= change);
        if timeout(SAVE_TIME_MAX, saved).await.is_err() {
            tracing::warn!(%node, "a peer's boot number is not saved yet");
        }
    }

    /// Applies the update. Returns its change number if it must be saved immediately.
    fn change(&self, node: NodeId, position: DiskPosition) -> Option<u64> {
        let mut state = lock(&self.state);
        let known = state.known.get(&node).copied();
        let later = known.unwrap_or_default().later(position);
        let is_new = known != Some(later);
        if !is_new || (known.is_none() && state.known.len() >= NODES_MAX) {
            return None;
        }
        state.known.insert(node, later);
        state.change += 1;
        (known.unwrap_or_default().boot < later.boot).then_some(state.change)
    }

    /// Forgets nodes that are no members any more, once there are many.
    pub(super) fn prune(&self, is_member: impl Fn(NodeId) -> bool) {
        let mut state = lock(&self.state);
        if state.known.len() > NODES_MAX / 2 {
            state.known.retain(|node, _| is_member(*node));
        }
    }

    /// Saves changes until the executor stops.
    pub(super) async fn save(&self, executor: &dyn Executor) {
        let mut fails = false;
        loop {
            tokio::select! {
                () = self.urgent.notified() => {}
                () = sleep(SAVE_EVERY) => {}
            }
            let (known, change) = {
                let state = lock(&self.state);
                (state.known.clone(), state.change)
            };
            if change == *self.saved.borrow() {
                continue;
            }
            let file = Arc::clone(&self.file);
            let store = move || lock(&file).store(&known);
            match kelp_seams::blocking(executor, store).await {
                Err(_) => return,
                Ok(Ok(())) => {
                    self.saved.send_replace(change);
                    fails = false;
                }
                Ok(Err(error)) => {
                    if !std::mem::replace(&mut fails, true) {
                        tracing::warn!(%error, "cannot save the disk positions of peers");
                    }
                }
            }
        }
    }
}
