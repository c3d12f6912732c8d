//! Checks election safety and leader completeness.

use std::collections::BTreeMap;
use std::ops::Bound;

use kelp_raft::{Inspection, Role};
use kelp_state::{LogIndex, NodeId};
use kelp_storage::raft::{EntryTerm, LogPosition};

use super::runs::TermRuns;
use super::watched::Watched;
use super::{CommittedLog, InvariantViolation};

/// A leadership.
#[derive(Clone, Copy, Debug)]
struct Leader {
    node: NodeId,
    incarnation: u64,
    /// The index after its last entry when it was first seen.
    end: u64,
}

/// All leaderships so far.
#[derive(Debug, Default)]
pub(super) struct Leaders(BTreeMap<EntryTerm, Leader>);

/// The term in which the node leads, if it does.
pub(super) fn leadership(node: NodeId, now: &Inspection) -> Option<EntryTerm> {
    (now.reported && now.role == Role::Leader).then(|| EntryTerm {
        term: now.term.get(),
        leader: u64::from(node.get()),
    })
}

impl Leaders {
    /// Checks a node that may lead. Returns its term if this leadership is new.
    pub(super) fn note(
        &mut self,
        node: NodeId,
        watched: &Watched,
        committed: &CommittedLog,
    ) -> Result<Option<EntryTerm>, InvariantViolation> {
        let Some((now, leader)) = watched
            .seen()
            .and_then(|now| Some((now, leadership(node, now)?)))
        else {
            return Ok(None);
        };
        let incarnation = watched.incarnation();
        if let Some(known) = self.0.get(&leader) {
            if known.incarnation == incarnation {
                return Ok(None);
            }
            return Err(InvariantViolation::LedTwice {
                node,
                leader,
                expected: known.incarnation,
                found: incarnation,
            });
        }
        if now.vote.is_none_or(|vote| vote.leader < leader) {
            return Err(InvariantViolation::LeadsWithoutVote {
                node,
                leader,
                found: now.vote,
            });
        }
        check_complete(leader, watched.runs(), committed)?;
        let end = watched.end().unwrap_or(0);
        self.0.insert(
            leader,
            Leader {
                node,
                incarnation,
                end,
            },
        );
        Ok(Some(leader))
    }

    /// Checks an entry that was just found to be committed: no leader newer than `shown_under`
    /// can lack it.
    pub(super) fn check_commit<'a>(
        &self,
        node: NodeId,
        expected: LogPosition,
        shown_under: EntryTerm,
        watched: impl Fn(NodeId) -> Option<&'a Watched>,
    ) -> Result<(), InvariantViolation> {
        let newer = (Bound::Excluded(shown_under), Bound::Unbounded);
        for (newer, leader) in self.0.range(newer) {
            let lacked = leader.end <= expected.index.get();
            let has_another = watched(leader.node).is_some_and(|watched| {
                let here = watched.runs().term_at(expected.index);
                watched.incarnation() == leader.incarnation
                    && here.is_some_and(|term| term != expected.term)
            });
            if lacked || has_another {
                return Err(InvariantViolation::StaleCommit {
                    node,
                    expected,
                    leader: shown_under,
                    newer: *newer,
                });
            }
        }
        Ok(())
    }
}

/// Whether a new leader's log has all that was committed before its term.
fn check_complete(
    leader: EntryTerm,
    runs: &TermRuns,
    committed: &CommittedLog,
) -> Result<(), InvariantViolation> {
    let before = |entry: &super::CommittedEntry| entry.shown_under < leader;
    let end = committed
        .iter()
        .rposition(before)
        .map_or(0, |last| last + 1);
    let end = u64::try_from(end).expect("a length fits 64 bits");
    for index in (runs.first().get()..end).map(LogIndex::new) {
        let Some(entry) = committed.get(index) else {
            break;
        };
        let term = runs.term_at(index);
        if term != Some(entry.position.term) {
            return Err(InvariantViolation::IncompleteLeader {
                leader,
                expected: entry.position,
                found: term.map(|term| LogPosition { index, term }),
            });
        }
    }
    Ok(())
}
