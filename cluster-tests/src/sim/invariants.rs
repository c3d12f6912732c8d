//! Cluster invariants, checked after every tick.
//!
//! The driver calls [`Invariants::check`] with all running replicas. An unchanged replica costs one
//! [`Inspection`] and a comparison. A restarted node is checked against its earlier durable state.
//!
//! | invariant | checked on | reason or scope |
//! |---|---|---|
//! | one leadership per term and node, never resumed after a restart | core's role and term | only the core acts as a leader; the log may already hold the next vote |
//! | a leader has all entries committed before its term | its log, when first seen leading | it can only replicate these |
//! | an old leader commits nothing that a newer leader lacks | the newer leader's log, when first seen | only one of two leaders has a majority |
//! | log matching, immutability | log, up to the commit index of log or core | the earliest point at which an entry may be used |
//! | committed means durable on a majority | durable part of each log; last observation of nodes that are down | this would survive a power cut |
//! | durable entries, vote and tables survive a restart | durable marks before, log and tables after | votes and acknowledgements rely on it |
//! | boot numbers increase | the engine's count | sub-batch ids begin with it |
//! | vote, commit, applied, flushed, purged and clock never decrease | each from its source | within one process run |
//! | flushed <= durable, except during a snapshot install | state and log | a log that ends before the state is discarded |
//! | purged <= flushed, snapshot <= flushed <= written <= committed <= last | state and log | the core lags, so its snapshot is only used as a lower bound |
//! | equal chain hash at an equal applied entry | state, which updates both together | across all nodes and boots |
//! | node ids are not reused | committed memberships | the old node's promises would count for the new one |
//! | the replicated clock tracks elapsed time | each node's clock, the true time | key expiry depends on it |
//! | the engine is consistent | memtables and tables in memory | after each flush |
//!
//! "Durable" is as reported by the engine. A mutant that skips a sync is caught at the restart
//! after a power cut. Nodes with injected data loss are exempt ([`Invariants::exempt`]).

mod chains;
mod child;
mod clocks;
mod committed;
mod ids;
mod leaders;
mod majority;
mod observed;
mod orders;
mod proposed;
mod runs;
#[cfg(test)]
mod tests;
mod violation;
mod watched;

use std::collections::BTreeMap;

use kelp_raft::{EntrySource, Inspection, Role};
use kelp_seams::Monotonic;
use kelp_state::NodeId;
use kelp_storage::raft::EntryTerm;

use super::Trace;
use chains::Chains;
use clocks::Clocks;
pub(crate) use clocks::ShownClock;
pub(crate) use committed::CommittedEntry;
pub use committed::CommittedLog;
use ids::Ids;
use leaders::Leaders;
pub(crate) use observed::Observed;
use proposed::Proposed;
pub use violation::InvariantViolation;
pub(crate) use violation::{Mark, Order};
use watched::Watched;

/// The vote of a node that never voted; below every leader.
const NO_VOTE: EntryTerm = EntryTerm { term: 0, leader: 0 };

/// A node that has a process.
pub(crate) struct Process<'a> {
    /// The node.
    pub(crate) node: NodeId,
    /// The number of this process run, counted by the simulator.
    pub(crate) incarnation: u64,
    /// The boot number counted by the node itself; `None` until it serves.
    pub(crate) boot: Option<u64>,
    /// Its replica, once created. It must be checked before it receives any message.
    pub(crate) replica: Option<&'a dyn Observed>,
}

/// The invariants of one cluster, and what is known of its nodes.
pub(crate) struct Invariants {
    trace: Trace,
    nodes: BTreeMap<NodeId, Watched>,
    committed: CommittedLog,
    proposed: BTreeMap<NodeId, Proposed>,
    leaders: Leaders,
    chains: Chains,
    clocks: Clocks,
    ids: Ids,
}

impl Invariants {
    /// A checker for a new cluster. It writes commits to `trace`.
    pub(crate) fn new(trace: Trace) -> Self {
        Self {
            trace,
            nodes: BTreeMap::new(),
            committed: CommittedLog::default(),
            proposed: BTreeMap::new(),
            leaders: Leaders::default(),
            chains: Chains::default(),
            clocks: Clocks::default(),
            ids: Ids::default(),
        }
    }

    /// All entries that are known to be committed.
    pub(crate) fn committed(&self) -> &CommittedLog {
        &self.committed
    }

    /// The latest inspection of a node.
    pub(crate) fn last_seen(&self, node: NodeId) -> Option<&Inspection> {
        self.nodes.get(&node)?.seen()
    }

    /// Exempts `node` from durability checks, because data loss was injected on its disk.
    pub(crate) fn exempt(&mut self, node: NodeId) {
        self.nodes.entry(node).or_default().exempt();
    }

    /// Allows `node`, which restarts from scratch in its directory, to rejoin with the same id.
    pub(crate) fn renewed(&mut self, node: NodeId) {
        self.ids.renewed(node);
    }

    /// Checks all running nodes. Nodes not in `processes` count as down.
    ///
    /// # Errors
    /// The first broken invariant that it finds.
    pub(crate) fn check(
        &mut self,
        now: Monotonic,
        processes: &[Process<'_>],
    ) -> Result<(), InvariantViolation> {
        let mut changed = Vec::new();
        let mut suspect = None;
        for process in processes {
            let node = process.node;
            let watched = self.nodes.entry(node).or_default();
            if let Some(boot) = process.boot {
                watched.count_boot(node, process.incarnation, boot)?;
            }
            let Some(replica) = process.replica else {
                continue;
            };
            let inspection = replica.inspect();
            if watched.is_as_seen(process.incarnation, &inspection) {
                continue;
            }
            if watched.observe(node, process.incarnation, &inspection, replica)? {
                suspect = Some(node);
            }
            self.chains.note(node, &inspection)?;
            changed.push((node, replica));
        }
        self.record_exits(processes);
        for (node, _) in &changed {
            self.note_leader(now, *node)?;
        }
        for (node, replica) in &changed {
            if self.gather(now, *node, *replica)? {
                suspect = Some(*node);
            }
        }
        for (node, replica) in &changed {
            let watched = self.nodes.entry(*node).or_default();
            watched.compare(*node, &self.committed, *replica)?;
            let leading = watched.seen().filter(|seen| seen.role == Role::Leader);
            if let Some(last) = leading.and_then(|seen| seen.last) {
                let proposed = self.proposed.entry(*node).or_default();
                proposed.follow(*replica, self.committed.end(), last.index.next());
            }
        }
        suspect.map_or(Ok(()), |node| self.check_majority(node))
    }

    /// Compares the replicated clocks of running nodes with the true time, `now`.
    ///
    /// # Errors
    /// One of them jumped, or is too fast or too slow.
    pub(crate) fn check_clocks(
        &mut self,
        now: Monotonic,
        shown: &[ShownClock],
    ) -> Result<(), InvariantViolation> {
        self.clocks.check(&self.committed, now, shown)
    }

    fn note_leader(&mut self, now: Monotonic, node: NodeId) -> Result<(), InvariantViolation> {
        let Some(watched) = self.nodes.get(&node) else {
            return Ok(());
        };
        if let Some(leader) = self.leaders.note(node, watched, &self.committed)? {
            let EntryTerm { term, .. } = leader;
            self.trace
                .note(now, "raft", format_args!("n{node} leads in term {term}"));
        }
        Ok(())
    }

    /// Collects newly committed entries from a node. Returns whether there were any.
    fn gather(
        &mut self,
        now: Monotonic,
        node: NodeId,
        replica: &dyn Observed,
    ) -> Result<bool, InvariantViolation> {
        let Some(watched) = self.nodes.get(&node) else {
            return Ok(false);
        };
        let Some(seen) = watched.seen() else {
            return Ok(false);
        };
        let from = self.committed.end();
        let known = watched.committed_end();
        if known <= from.get() {
            return Ok(false);
        }
        let entries = if from < watched.runs().first() {
            let mut proposed = self.proposed.values();
            match proposed.find_map(|proposed| proposed.through(from, seen.purged?)) {
                Some(entries) => entries.to_vec(),
                None => return self.check_gatherable().map(|()| false),
            }
        } else {
            // Unreadable entries are collected later, or from another node.
            let read = replica.entries(from, known - from.get(), EntrySource::Disk);
            read.ok().flatten().unwrap_or_default()
        };
        let shown_under = seen.vote.map_or(NO_VOTE, |vote| vote.leader);
        let is_new = !entries.is_empty();
        for entry in entries {
            let position = entry.position;
            let watched = |node| self.nodes.get(&node);
            self.leaders
                .check_commit(node, position, shown_under, watched)?;
            let hash = entry.hash;
            self.trace.note(
                now,
                "raft",
                format_args!(
                    "committed {} of term {}: {hash:016x}",
                    position.index, position.term.term
                ),
            );
            self.ids.note(position.index, &entry.payload)?;
            self.committed.push(CommittedEntry {
                position,
                hash,
                payload: entry.payload,
                shown_under,
            });
        }
        Ok(is_new)
    }

    /// Fails if no node can still supply the next committed entry.
    fn check_gatherable(&self) -> Result<(), InvariantViolation> {
        let index = self.committed.end();
        let has = |watched: &Watched| !watched.is_running() || watched.runs().first() <= index;
        if self.nodes.values().any(has) {
            return Ok(());
        }
        Err(InvariantViolation::NotGathered { index })
    }

    /// Takes note of the replicas that are gone.
    fn record_exits(&mut self, processes: &[Process<'_>]) {
        let runs = |node| {
            let mut processes = processes.iter();
            processes.any(|process| process.node == node && process.replica.is_some())
        };
        let mut end = None;
        let ended = self.nodes.iter();
        let ended = ended.filter(|(node, watched)| watched.is_running() && !runs(**node));
        let ended: Vec<NodeId> = ended.map(|(node, _)| *node).collect();
        for node in ended {
            let ends = self.nodes.values().filter_map(Watched::end);
            let end = *end.get_or_insert_with(|| ends.max());
            self.nodes.entry(node).or_default().dies(end);
        }
    }
}
