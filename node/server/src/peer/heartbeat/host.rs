//! The interface from heartbeats to the node: peers, their secrets and this node's health.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_admin::lock::lock;
use kelp_raft::{Raft, Role};
use kelp_state::{LogIndex, NodeId};
use kelp_storage::{Database, Seams, StorageMetrics};
use kelp_wire::{HeartbeatKeyId, HeartbeatRole};

use crate::peer::{PeerHealth, PeerLinks};
use crate::security::link_secret::LinkSecret;

/// The health data that this node's heartbeats carry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeHealth {
    pub(crate) role: HeartbeatRole,
    pub(crate) term: u64,
    pub(crate) committed: Option<u64>,
    pub(crate) applied: Option<u64>,
    pub(crate) sync_age: Option<Duration>,
    pub(crate) sync_p99: Option<Duration>,
    pub(crate) disk_free_bytes: Option<u64>,
    pub(crate) memory_bytes: Option<u64>,
}

/// A sample of the node's state.
#[derive(Clone, Debug)]
pub(crate) struct HostSample {
    /// The other members.
    pub(crate) peers: BTreeSet<NodeId>,
    pub(crate) vitals: NodeHealth,
}

/// The rest of the node.
pub(crate) trait HeartbeatHost: Send + Sync + 'static {
    /// The current peers and health data. Called for every heartbeat.
    fn inspect(&self) -> HostSample;

    /// The peers that are reached over TCP.
    fn reachable(&self) -> BTreeSet<NodeId>;

    /// The address of a peer's peer port, as "host:port". An IPv4 socket reaches only IPv4.
    fn address(&self, peer: NodeId, is_own_ipv4: bool) -> Option<String>;

    /// The signing secret for `peer`. Without a connection, starts dialling; may return `None`.
    fn dialled_secret(&self, peer: NodeId) -> Option<Arc<LinkSecret>>;

    /// The verification secret of `peer` with this key id.
    fn accepted_secret(&self, peer: NodeId, key: HeartbeatKeyId) -> Option<Arc<LinkSecret>>;

    /// Refreshes the expensive values that [`HeartbeatHost::inspect`] returns.
    fn sample(&self) -> BoxFuture<'_, ()>;
}

/// The production implementation.
pub(crate) struct NodeHost {
    pub(crate) raft: Raft,
    pub(crate) database: Database,
    pub(crate) links: PeerLinks,
    pub(crate) seams: Seams,
    pub(crate) directory: PathBuf,
    pub(crate) memory: fn() -> Option<u64>,
    pub(crate) sampled: Mutex<Sampled>,
}

/// The values of the last sample.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sampled {
    disk_free_bytes: Option<u64>,
    memory_bytes: Option<u64>,
    sync_p99: Option<Duration>,
    /// The counts of syncs by duration at the last two samples, the older one first.
    syncs: [Vec<u64>; 2],
}

impl HeartbeatHost for NodeHost {
    fn inspect(&self) -> HostSample {
        let status = self.raft.status();
        let storage = self.database.log_metrics();
        let sampled = lock(&self.sampled);
        let vitals = NodeHealth {
            role: role(status.role),
            term: status.term.get(),
            committed: status.committed.map(LogIndex::get),
            applied: status.applied.map(LogIndex::get),
            // Prefer the running sync, so that a hung one is visible.
            sync_age: storage.wal_sync_running.or(storage.wal_sync_age),
            sync_p99: sampled.sync_p99,
            disk_free_bytes: sampled.disk_free_bytes,
            memory_bytes: sampled.memory_bytes,
        };
        drop(sampled);
        let members = status.members.into_keys();
        HostSample {
            peers: members.filter(|node| *node != status.node).collect(),
            vitals,
        }
    }

    fn reachable(&self) -> BTreeSet<NodeId> {
        let health = self.links.health().into_iter();
        let reachable = health.filter(PeerHealth::is_reachable);
        reachable.map(|peer| peer.node).collect()
    }

    fn address(&self, peer: NodeId, is_own_ipv4: bool) -> Option<String> {
        // The links notice within a dial that a peer has moved; a name may follow much later.
        let book = self.links.book();
        match book.last_good_address(peer) {
            Some(address) if address.is_ipv4() || !is_own_ipv4 => Some(address.to_string()),
            _ => book.address(peer),
        }
    }

    fn dialled_secret(&self, peer: NodeId) -> Option<Arc<LinkSecret>> {
        let book = self.links.book();
        if !book.holds_dialled_secret(peer) {
            self.links.want_control(peer);
        }
        book.dialled_secret(peer)
    }

    fn accepted_secret(&self, peer: NodeId, key: HeartbeatKeyId) -> Option<Arc<LinkSecret>> {
        self.links.book().accepted_secret(peer, key)
    }

    fn sample(&self) -> BoxFuture<'_, ()> {
        let (vfs, directory) = (Arc::clone(&self.seams.vfs), self.directory.clone());
        let memory = self.memory;
        // Runs on a blocking thread, because the disk may hang.
        let found = kelp_seams::blocking(&*self.seams.executor, move || {
            (vfs.free_space(&directory).ok(), memory())
        });
        async move {
            let (disk_free_bytes, memory_bytes) = found.await.unwrap_or_default();
            let storage = self.database.log_metrics();
            lock(&self.sampled).renew(disk_free_bytes, memory_bytes, &storage);
        }
        .boxed()
    }
}

impl Sampled {
    fn renew(&mut self, disk: Option<u64>, memory: Option<u64>, storage: &StorageMetrics) {
        self.disk_free_bytes = disk;
        self.memory_bytes = memory;
        let counts = &storage.wal_sync_histogram;
        self.sync_p99 = percentile_99(&self.syncs[0], counts);
        self.syncs.rotate_left(1);
        self.syncs[1].clone_from(counts);
    }
}

/// The p99 of the syncs between two histograms, if any. Bucket `k` is below 2^k nanoseconds.
fn percentile_99(before: &[u64], after: &[u64]) -> Option<Duration> {
    let between: Vec<u64> = after
        .iter()
        .enumerate()
        .map(|(bucket, count)| count.saturating_sub(before.get(bucket).copied().unwrap_or(0)))
        .collect();
    let total: u64 = between.iter().sum();
    let mut left = total - total / 100;
    for (bucket, count) in between.iter().enumerate() {
        left = left.saturating_sub(*count);
        if left == 0 && total > 0 {
            let exponent = u32::try_from(bucket).unwrap_or(u32::MAX);
            return 1_u64.checked_shl(exponent).map(Duration::from_nanos);
        }
    }
    None
}

fn role(role: Role) -> HeartbeatRole {
    match role {
        Role::Leader => HeartbeatRole::Leader,
        Role::Follower => HeartbeatRole::Follower,
        Role::Candidate => HeartbeatRole::Candidate,
        Role::Learner => HeartbeatRole::Learner,
        Role::Stopped => HeartbeatRole::Other,
    }
}

/// Memory of this process that is not paged out.
pub fn resident_memory() -> Option<u64> {
    kelp_command::system::resident_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_percentile_is_of_the_syncs_between_the_samples() {
        let mut after = vec![0; 40];
        assert_eq!(percentile_99(&[], &after), None);
        after[10] = 99;
        after[30] = 1;
        let nanos = |exponent: u32| Some(Duration::from_nanos(1 << exponent));
        assert_eq!(percentile_99(&[], &after), nanos(10));
        after[30] = 2;
        assert_eq!(percentile_99(&[], &after), nanos(30));
        let before = after.clone();
        assert_eq!(percentile_99(&before, &after), None);
        after[12] += 1;
        assert_eq!(percentile_99(&before, &after), nanos(12));
    }

    #[test]
    fn the_process_knows_its_memory() {
        assert!(resident_memory().is_some_and(|bytes| bytes > 1 << 20));
    }
}
