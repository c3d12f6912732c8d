//! Detects facts by inspecting nodes.

use std::collections::{BTreeMap, BTreeSet};

use kelp_raft::{InspectedPayload, InspectedWork, Inspection, Role};
use kelp_seams::Monotonic;
use kelp_state::{Entry, LogIndex, NodeId, SubBatchId};
use kelp_storage::raft::EntryTerm;

use super::{Fact, Facts};
use crate::sim::invariants::{CommittedEntry, CommittedLog};

/// A snapshot transfer without progress for this long counts as aborted.
const TRANSFER_PAUSE_NANOS: u64 = 500_000_000;

/// One observation of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    /// The node.
    pub(crate) node: NodeId,
    /// Its process run.
    pub(crate) incarnation: u64,
    /// Its replica.
    pub(crate) replica: Inspection,
    /// The replica's background work.
    pub(crate) work: InspectedWork,
    /// Writes that power cuts have torn on its disk so far.
    pub(crate) torn_writes: u64,
}

impl Sample {
    fn leads(&self) -> bool {
        self.replica.reported && self.replica.role == Role::Leader
    }

    fn last(&self) -> Option<LogIndex> {
        let last = self.replica.last.or(self.replica.purged);
        last.map(|last| last.index)
    }

    fn committed(&self) -> Option<LogIndex> {
        let committed = self.replica.committed.max(self.replica.core_committed);
        committed.map(|committed| committed.index)
    }

    fn has_tail(&self) -> bool {
        self.last() > self.committed()
    }

    fn installed_since(&self, before: &Self) -> bool {
        self.work.snapshots_installed > before.work.snapshots_installed
    }
}

#[derive(Debug)]
struct Known {
    sample: Sample,
    runs: bool,
    /// When it last received bytes of a snapshot that it has not installed yet.
    receiving: Option<u64>,
    /// Whether it had uncommitted entries when those bytes arrived. Recorded early, because the
    /// core treats everything below a received snapshot as committed.
    received_over_tail: bool,
}

/// Watches one run.
#[derive(Debug, Default)]
pub(crate) struct Finder {
    /// The facts so far.
    pub(crate) facts: Facts,
    nodes: BTreeMap<NodeId, Known>,
    led: Option<EntryTerm>,
    all_down: bool,
    /// Nodes that have not been seen since all were down.
    from_blackout: BTreeSet<NodeId>,
    has_two_leaders: bool,
    has_two_candidates: bool,
    committed_seen: u64,
    /// The term in which each sub-batch was first committed.
    batches: BTreeMap<SubBatchId, EntryTerm>,
}

impl Finder {
    /// Inspects all running replicas. `is_cut` is true if any network link is cut.
    pub(crate) fn observe(&mut self, now: Monotonic, is_cut: bool, samples: &[Sample]) {
        self.note_deaths(now, samples);
        for sample in samples {
            self.note_leader(now, sample);
            self.note_node(now, is_cut, sample);
        }
        self.note_rivals(samples);
        let all_down = samples.is_empty() && !self.nodes.is_empty();
        if all_down && !self.all_down {
            self.facts.record(Fact::AllNodesDown);
            self.from_blackout = self.nodes.keys().copied().collect();
        }
        self.all_down = all_down;
    }

    /// Inspects the entries committed since the last call.
    pub(crate) fn follow(&mut self, committed: &CommittedLog) {
        while let Some(entry) = committed.get(LogIndex::new(self.committed_seen)) {
            self.committed_seen += 1;
            self.note_entry(entry);
        }
    }

    fn note_entry(&mut self, entry: &CommittedEntry) {
        let term = entry.position.term;
        // The initial membership entry has no leader.
        if term.term > 0 && entry.shown_under > term {
            self.facts.record(Fact::TailCommittedByNextLeader);
        }
        let InspectedPayload::Normal(bytes) = &entry.payload else {
            return;
        };
        let Ok(decoded) = Entry::decode(bytes) else {
            return;
        };
        for id in decoded.sub_batches.iter().map(|batch| batch.id) {
            let is_forwarded = u64::from(id.node.get()) != term.leader;
            if is_forwarded {
                self.facts.record(Fact::BatchForwarded);
            }
            let Some(first) = self.batches.insert(id, term) else {
                continue;
            };
            self.facts.record(Fact::BatchCommittedTwice);
            let was_forwarded = u64::from(id.node.get()) != first.leader;
            if first != term && (is_forwarded || was_forwarded) {
                self.facts
                    .record(Fact::ForwardedBatchRetriedUnderNextLeader);
            }
        }
    }

    fn note_deaths(&mut self, now: Monotonic, samples: &[Sample]) {
        let is_receiving = self.is_receiving(now);
        for (node, known) in &mut self.nodes {
            if !known.runs || samples.iter().any(|sample| sample.node == *node) {
                continue;
            }
            known.runs = false;
            if known.receiving.take().is_some() {
                self.facts.record(Fact::ReceiverDied);
            }
            if !known.sample.leads() {
                continue;
            }
            self.facts.record(Fact::LeaderDied);
            if known.sample.has_tail() {
                self.facts.record(Fact::LeaderDiedWithTail);
            }
            if known.sample.work.frozen_memtables > 0 {
                self.facts.record(Fact::LeaderDiedFlushing);
            }
            if is_receiving {
                self.facts.record(Fact::LeaderDiedDuringTransfer);
            }
        }
    }

    fn is_receiving(&self, now: Monotonic) -> bool {
        let receiving = self.nodes.values().filter_map(|known| known.receiving);
        let newest = receiving.max();
        newest.is_some_and(|at| is_fresh(now, at))
    }

    fn note_leader(&mut self, now: Monotonic, sample: &Sample) {
        if !sample.leads() {
            return;
        }
        let leader = EntryTerm {
            term: sample.replica.term.get(),
            leader: u64::from(sample.node.get()),
        };
        if self.led >= Some(leader) {
            return;
        }
        if self.led.replace(leader).is_some() {
            self.facts.record(Fact::LeaderChanged);
        }
        if self.is_receiving(now) {
            self.facts.record(Fact::LeaderElectedDuringTransfer);
        }
    }

    fn note_node(&mut self, now: Monotonic, is_cut: bool, sample: &Sample) {
        let Some(known) = self.nodes.get(&sample.node) else {
            self.remember(now, sample, None);
            return;
        };
        let before = known.sample;
        if before.incarnation == sample.incarnation && known.runs {
            self.note_change(is_cut, &before, sample);
            self.remember(now, sample, Some(&before));
        } else {
            self.note_start(&before, sample);
            self.remember(now, sample, None);
        }
    }

    fn remember(&mut self, now: Monotonic, sample: &Sample, before: Option<&Sample>) {
        let known = self.nodes.get(&sample.node);
        let mut receiving = known.and_then(|known| known.receiving);
        let received = before.map_or(0, |before| before.work.snapshot_bytes_received);
        if sample.work.snapshot_bytes_received > received {
            receiving = Some(now.as_nanos());
        }
        let received_over_tail =
            before.is_some_and(|before| self.received_over_tail(before, sample));
        if before.is_some_and(|before| sample.installed_since(before)) {
            receiving = None;
        }
        let known = Known {
            sample: *sample,
            runs: true,
            receiving: receiving.filter(|at| is_fresh(now, *at)),
            received_over_tail,
        };
        self.nodes.insert(sample.node, known);
    }

    /// Whether the node had uncommitted entries when it last received snapshot bytes.
    fn received_over_tail(&self, before: &Sample, sample: &Sample) -> bool {
        if sample.work.snapshot_bytes_received > before.work.snapshot_bytes_received {
            return before.has_tail();
        }
        let known = self.nodes.get(&sample.node);
        known.is_some_and(|known| known.received_over_tail)
    }

    /// Detects facts in the first observation of a new process.
    fn note_start(&mut self, before: &Sample, sample: &Sample) {
        let from_blackout = self.from_blackout.remove(&sample.node);
        if sample.last() < before.last() {
            self.facts.record(Fact::UnsyncedTailLost);
            if from_blackout {
                self.facts.record(Fact::BlackoutLostUnsynced);
            }
        }
        if sample.torn_writes > before.torn_writes {
            self.facts.record(Fact::TornWriteRecovered);
        }
        if sample.replica.written > sample.replica.flushed {
            self.facts.record(Fact::StateReapplied);
        }
    }

    /// Detects facts between two observations of the same process.
    fn note_change(&mut self, is_cut: bool, before: &Sample, sample: &Sample) {
        let (was, is) = (&before.replica, &sample.replica);
        if before.leads() && !sample.leads() && is.role != Role::Stopped {
            self.facts.record(Fact::LeaderSteppedDown);
        }
        let installed = sample.installed_since(before);
        if installed {
            self.facts.record(Fact::SnapshotInstalled);
            if self.received_over_tail(before, sample) {
                self.facts.record(Fact::SnapshotReplacedEntries);
            }
            let pending = |known: &Known| {
                known.runs && known.sample.replica.membership > known.sample.committed()
            };
            if self.nodes.values().any(pending) {
                self.facts.record(Fact::SnapshotDuringMembershipChange);
            }
        } else if is.purged == was.purged && is_cut_back(was, is) {
            self.facts.record(Fact::TailReplaced);
        }
        if is.purged > was.purged && !installed {
            self.facts.record(Fact::LogDiscarded);
        }
        if is.flushed > was.flushed && !installed && is_cut {
            self.facts.record(Fact::FlushedDuringPartition);
        }
        if sample.work.log_files > before.work.log_files {
            self.facts.record(Fact::LogFileRolled);
            if is_cut {
                self.facts.record(Fact::LogFileRolledDuringPartition);
            }
        }
        if sample.work.reads_waited > before.work.reads_waited {
            self.facts.record(Fact::ReadWaited);
            if !sample.leads() {
                self.facts.record(Fact::FollowerReadWaited);
            }
        }
    }

    fn note_rivals(&mut self, samples: &[Sample]) {
        let has_two_leaders = samples.iter().filter(|sample| sample.leads()).count() > 1;
        if has_two_leaders && !self.has_two_leaders {
            self.facts.record(Fact::TwoLeaders);
        }
        self.has_two_leaders = has_two_leaders;
        let asking = samples.iter().enumerate();
        let mut asking = asking.filter(|(_, sample)| sample.replica.role == Role::Candidate);
        let has_two_candidates = asking.any(|(place, one)| {
            let mut others = samples[place + 1..].iter();
            others.any(|other| {
                other.replica.role == Role::Candidate && other.replica.term == one.replica.term
            })
        });
        if has_two_candidates && !self.has_two_candidates {
            self.facts.record(Fact::TwoCandidates);
        }
        self.has_two_candidates = has_two_candidates;
    }
}

fn is_fresh(now: Monotonic, at: u64) -> bool {
    now.as_nanos().saturating_sub(at) < TRANSFER_PAUSE_NANOS
}

/// Whether entries at the end of the log are gone, as far as its end shows.
fn is_cut_back(was: &Inspection, is: &Inspection) -> bool {
    match (was.last, is.last) {
        (Some(was), Some(is)) => {
            is.index < was.index || (is.index == was.index && is.term != was.term)
        }
        (was, is) => was.is_some() && is.is_none(),
    }
}
