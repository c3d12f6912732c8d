//! The observed state of one node across restarts.

use kelp_raft::{EntrySource, InspectedMembership, InspectedVote, Inspection};
use kelp_state::{LogIndex, NodeId};
use kelp_storage::raft::LogPosition;

use super::orders;
use super::runs::TermRuns;
use super::{CommittedLog, InvariantViolation, Mark, Observed};

/// Whether a node's replica is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Process {
    /// Running, in the state last observed.
    Seen,
    /// Down. In its last tick it may have received entries below `unseen_end`.
    None { unseen_end: u64 },
}

impl Default for Process {
    fn default() -> Self {
        Self::None { unseen_end: 0 }
    }
}

/// The durable state of an earlier process.
#[derive(Clone, Copy, Debug, Default)]
struct Durable {
    vote: Option<InspectedVote>,
    last: Option<LogPosition>,
    flushed: Option<LogIndex>,
}

#[derive(Debug, Default)]
pub(super) struct Watched {
    incarnation: u64,
    process: Process,
    seen: Option<Inspection>,
    runs: TermRuns,
    membership: InspectedMembership,
    durable: Durable,
    /// The end of the entries compared with the committed log in this process run.
    compared_end: u64,
    /// The highest boot number, and the process run that had it.
    boot: Option<(u64, u64)>,
    is_exempt: bool,
}

impl Watched {
    pub(super) fn seen(&self) -> Option<&Inspection> {
        self.seen.as_ref()
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(super) fn runs(&self) -> &TermRuns {
        &self.runs
    }

    pub(super) fn membership(&self) -> &InspectedMembership {
        &self.membership
    }

    pub(super) fn is_running(&self) -> bool {
        self.process == Process::Seen
    }

    /// Whether nothing changed since the last inspection.
    pub(super) fn is_as_seen(&self, incarnation: u64, now: &Inspection) -> bool {
        self.incarnation == incarnation
            && self.process == Process::Seen
            && self.seen.as_ref() == Some(now)
    }

    /// Its replica is gone. `end` is the end of all logs that were seen.
    pub(super) fn dies(&mut self, end: Option<u64>) {
        let unseen_end = end.unwrap_or(0);
        self.process = Process::None { unseen_end };
    }

    /// Exempts the node from durability checks.
    pub(super) fn exempt(&mut self) {
        self.is_exempt = true;
        self.durable = Durable::default();
    }

    /// Checks that the boot number is higher than all earlier ones.
    pub(super) fn count_boot(
        &mut self,
        node: NodeId,
        incarnation: u64,
        found: u64,
    ) -> Result<(), InvariantViolation> {
        match self.boot {
            Some((_, of)) if of == incarnation => return Ok(()),
            Some((expected, _)) if found <= expected && !self.is_exempt => {
                return Err(InvariantViolation::BootReused {
                    node,
                    expected,
                    found,
                });
            }
            _ => {}
        }
        self.boot = Some((found, incarnation));
        Ok(())
    }

    /// The index after its last entry, as far as that is known.
    pub(super) fn end(&self) -> Option<u64> {
        let seen = self.seen.as_ref()?;
        let last = seen.last.or(seen.purged)?;
        Some(last.index.get() + 1)
    }

    /// Records and checks an inspection. Returns whether its durable log may have shrunk.
    pub(super) fn observe(
        &mut self,
        node: NodeId,
        incarnation: u64,
        now: &Inspection,
        replica: &dyn Observed,
    ) -> Result<bool, InvariantViolation> {
        let is_new = self.incarnation != incarnation || self.seen.is_none();
        self.process = Process::Seen;
        orders::check_order(node, now)?;
        if is_new {
            self.incarnation = incarnation;
            self.compared_end = 0;
            self.runs.clear();
        }
        let before = self.seen.replace(*now).filter(|_| !is_new);
        self.follow_log(now, replica);
        match before {
            Some(before) => orders::check_forward(node, &before, now)?,
            None => self.check_durable(node, now)?,
        }
        let changed = |of: fn(&Inspection) -> Option<LogIndex>| {
            before.is_none_or(|before| of(&before) != of(now))
        };
        if changed(|seen| seen.membership) {
            self.membership = replica.membership();
        }
        if changed(|seen| seen.flushed) {
            let checked = replica.self_check();
            checked.map_err(|found| InvariantViolation::Engine { node, found })?;
        }
        let lost = before.is_none_or(|before| durable_index(now) < durable_index(&before));
        if !self.is_exempt {
            self.durable.vote = self
                .durable
                .vote
                .max(now.durable_vote.filter(|_| now.reported));
            self.durable.last = now.durable.or(now.purged);
            self.durable.flushed = self.durable.flushed.max(now.flushed);
        }
        Ok(lost)
    }

    fn follow_log(&mut self, now: &Inspection, replica: &dyn Observed) {
        let first = now.purged.map_or(0, |purged| purged.index.get() + 1);
        let end = now.last.map_or(first, |last| last.index.get() + 1);
        self.runs.follow(replica, first, end);
    }

    /// Checks a new process against what an earlier one had made durable.
    fn check_durable(&self, node: NodeId, now: &Inspection) -> Result<(), InvariantViolation> {
        let forgotten = |mark, expected, found| {
            Err(InvariantViolation::Forgotten {
                node,
                mark,
                expected,
                found,
            })
        };
        let Durable {
            vote,
            last,
            flushed,
        } = self.durable;
        if now.vote < vote {
            let (expected, found) = (format!("{vote:?}"), format!("{:?}", now.vote));
            return forgotten(Mark::Vote, expected, found);
        }
        if now.written < flushed {
            let (expected, found) = (format!("{flushed:?}"), format!("{:?}", now.written));
            return forgotten(Mark::Applied, expected, found);
        }
        let Some(expected) = last.filter(|last| last.index >= self.runs.first()) else {
            return Ok(());
        };
        let term = self.runs.term_at(expected.index);
        // The last tick of the previous process was not observed. An entry that a newer leader
        // replaced is not a loss, unless it was committed.
        let last = now.last.map(|last| last.term);
        let is_replaced = term.or(last).is_some_and(|term| term > expected.term);
        if term == Some(expected.term) || is_replaced {
            return Ok(());
        }
        let found = term.map(|term| LogPosition {
            index: expected.index,
            term,
        });
        Err(InvariantViolation::LostEntry {
            node,
            expected,
            found,
        })
    }

    /// The end of the entries that its log or core considers committed.
    ///
    /// A mark counts where the log holds the very entry: while a snapshot is installed the core's
    /// mark is ahead, and the log may still hold what a former leader left below it.
    pub(super) fn committed_end(&self) -> u64 {
        let Some(now) = &self.seen else {
            return 0;
        };
        let core = now.core_committed.filter(|_| now.reported);
        let marks = [now.committed, core].into_iter().flatten();
        let held = marks.filter(|mark| self.runs.term_at(mark.index) == Some(mark.term));
        held.map(|mark| mark.index.get() + 1).max().unwrap_or(0)
    }

    /// Compares its committed entries with the cluster's committed log.
    pub(super) fn compare(
        &mut self,
        node: NodeId,
        committed: &CommittedLog,
        replica: &dyn Observed,
    ) -> Result<(), InvariantViolation> {
        let marked = self.seen.as_ref().and_then(|now| now.committed);
        if let Some(mark) = marked.filter(|mark| mark.index >= self.runs.first())
            && self.runs.term_at(mark.index) != Some(mark.term)
        {
            let index = mark.index;
            return Err(InvariantViolation::CommittedMissing { node, index });
        }
        let end = self.committed_end().min(committed.end().get());
        let first = self.runs.first().get().max(self.compared_end);
        if first >= end {
            return Ok(());
        }
        let from = LogIndex::new(first);
        let entries = replica.entries(from, end.saturating_sub(first), EntrySource::Memory);
        let entries = entries.ok().flatten().unwrap_or_default();
        let mut entries = entries.iter();
        for index in (first..end).map(LogIndex::new) {
            let Some(expected) = committed.get(index) else {
                break;
            };
            let Some(term) = self.runs.term_at(index) else {
                return Err(InvariantViolation::CommittedMissing { node, index });
            };
            let found = LogPosition { index, term };
            let hash = entries.next().map(|entry| entry.hash);
            if found != expected.position || hash.is_some_and(|hash| hash != expected.hash) {
                return Err(InvariantViolation::Diverged {
                    node,
                    expected: expected.position,
                    found,
                    hashes: hash.map(|hash| (expected.hash, hash)),
                });
            }
        }
        self.compared_end = end.max(first);
        Ok(())
    }

    /// The end of the committed entries that it has durably, or may have.
    pub(super) fn durable_end(&self, committed: &CommittedLog) -> u64 {
        let committed_end = committed.end().get();
        let unseen_end = match self.process {
            _ if self.is_exempt => return committed_end,
            Process::Seen => 0,
            Process::None { unseen_end } => unseen_end,
        };
        let Some(seen) = &self.seen else {
            return unseen_end.min(committed_end);
        };
        let mut end = durable_index(seen).map_or(0, |index| index.get() + 1);
        end = end.min(committed_end);
        let held = |index: u64| {
            let index = LogIndex::new(index);
            let expected = committed.get(index).map(|entry| entry.position.term);
            self.runs.term_at(index) == expected
        };
        while end > self.runs.first().get() && !held(end - 1) {
            end -= 1;
        }
        end.max(unseen_end).min(committed_end)
    }
}

/// The last entry that the node's disk holds, in the log or in the tables.
fn durable_index(seen: &Inspection) -> Option<LogIndex> {
    let index = |position: Option<LogPosition>| position.map(|position| position.index);
    index(seen.durable).max(index(seen.purged))
}
