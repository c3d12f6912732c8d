//! Refuses writes when the cluster is low on disk space.
//!
//! A write needs disk space on a majority of the voters, not on the receiving node. Each node
//! reports low space to the leader, which refuses writes that add data, for all nodes, only if no
//! majority has space. Reads, deletes and membership changes continue, since they are the remedy. A
//! node refuses on its own only if it cannot append to its log, as it would never learn the
//! outcome. Refusals end automatically when space is free again.
//!
//! ```text
//! every node: poll the disk -> report to the leader, which decides -> ports check `DiskSpace`
//! ```

mod message;
mod monitor;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_raft::RaftStatus;
use kelp_seams::Monotonic;
use kelp_state::{NodeId, Term};

pub(crate) use message::{DISK_SPACE, decode_request, encode_reply};
pub(crate) use monitor::{MonitorParts, watch};

/// Lifetime of a disk report: several report intervals.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);

/// A new leader keeps the last refusal for this long, in which each node reports to it.
const INHERITED_TIME: Duration = Duration::from_millis(1_200);

const OWN_REFUSAL: &str =
    "this node's disk is full to the last byte: write through another node; this clears by itself";

/// The disk space state of the cluster, and the resulting refusal.
#[derive(Default)]
pub(crate) struct DiskSpace {
    /// Whether `refusal` is set. Read for each write.
    is_refusing: AtomicBool,
    is_own_disk_full: AtomicBool,
    refusal: Mutex<Option<Arc<str>>>,
    full: Mutex<BTreeMap<NodeId, Monotonic>>,
    /// Since when this node is known to lead, and in which term.
    led_since: Mutex<Option<(Term, Monotonic)>>,
}

impl DiskSpace {
    /// Why writes that add data are refused, if they are.
    #[inline]
    pub(crate) fn refusal(&self) -> Option<Arc<str>> {
        if !self.is_refusing.load(Ordering::Relaxed) {
            return None;
        }
        lock(&self.refusal).clone()
    }

    /// Whether this node's free disk space is below its minimum.
    pub(crate) fn is_own_disk_full(&self) -> bool {
        self.is_own_disk_full.load(Ordering::Relaxed)
    }

    /// Records the state of the local disk and logs changes.
    fn note_own_disk(&self, is_full: bool, free_bytes: u64, free_bytes_min: u64) {
        let was_full = self.is_own_disk_full.swap(is_full, Ordering::Relaxed);
        if is_full && !was_full {
            tracing::error!(
                free_bytes,
                free_bytes_min,
                "the disk of this node is full; the cluster takes data while a majority has space"
            );
        } else if was_full && !is_full {
            tracing::info!(free_bytes, "the disk of this node has space again");
        }
    }

    /// Sets or clears the refusal.
    fn decide(&self, reason: Option<Arc<str>>) {
        let mut refusal = lock(&self.refusal);
        match (&*refusal, &reason) {
            (None, Some(reason)) => tracing::error!(%reason, "writes that add data are refused"),
            (Some(_), None) => tracing::info!("disk space is free, writes are accepted"),
            _ => {}
        }
        self.is_refusing.store(reason.is_some(), Ordering::Relaxed);
        *refusal = reason;
    }

    /// Records a node's disk report.
    pub(crate) fn report(&self, node: NodeId, is_full: bool, now: Monotonic) {
        let mut full = lock(&self.full);
        if is_full {
            full.insert(node, now);
        } else {
            full.remove(&node);
        }
    }

    /// Whether a node has reported a full disk.
    fn is_full(&self, node: NodeId) -> bool {
        lock(&self.full).contains_key(&node)
    }

    /// On the leader: the refusal if too few `answering` voters have space. While a voter is down,
    /// a full one may be needed for the majority. A new leader first assumes that all are up.
    pub(crate) fn refusal_for_all(
        &self,
        status: &RaftStatus,
        answering: &BTreeSet<NodeId>,
        now: Monotonic,
    ) -> Option<Arc<str>> {
        let mut full = lock(&self.full);
        full.retain(|_, reported_at| now.saturating_duration_since(*reported_at) <= REPORT_AGE_MAX);
        let led_time = self.led_time(status.term, now);
        let is_new = led_time < REPORT_AGE_MAX;
        let voters = status.members.iter().filter(|(_, member)| member.voter);
        let without: Vec<String> = voters
            .clone()
            .filter(|(node, _)| full.contains_key(node))
            .map(|(_, member)| member.name.clone())
            .collect();
        let count = voters.clone().count();
        let with_space = voters
            .filter(|(node, _)| (is_new || answering.contains(node)) && !full.contains_key(node));
        if without.is_empty() || with_space.count() > count / 2 {
            let is_inherited =
                |last: &Arc<str>| led_time < INHERITED_TIME && **last != *OWN_REFUSAL;
            return self.refusal().filter(is_inherited);
        }
        let names = without.join(", ");
        let text = format!(
            "the disks of {names} are full, and the others that answer are no majority; reads and deletes work, \
             and this clears by itself"
        );
        Some(text.into())
    }

    fn led_time(&self, term: Term, now: Monotonic) -> Duration {
        let mut led_since = lock(&self.led_since);
        let since = match *led_since {
            Some((known, since)) if known == term => since,
            _ => now,
        };
        *led_since = Some((term, since));
        now.saturating_duration_since(since)
    }
}

#[cfg(test)]
mod tests;
