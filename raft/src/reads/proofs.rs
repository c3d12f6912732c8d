//! What earlier rounds have proved, for stale reads.
//!
//! A proof is of use only once its position is applied. Under load the newest one seldom is, so the
//! last applied one stays beside it.

use kelp_seams::Monotonic;
use kelp_state::LogIndex;

use crate::rpc::message::ReadPoint;

/// A position that included everything committed when its round began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConfirmedPoint {
    /// When the round began, on this node's monotonic clock.
    pub(crate) asked: Monotonic,
    pub(crate) point: ReadPoint,
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Proofs {
    applied: Option<ConfirmedPoint>,
    next: Option<ConfirmedPoint>,
}

impl Proofs {
    /// The newest proof that a state with the entry `applied` satisfies.
    pub(crate) fn newest(self, applied: Option<LogIndex>) -> Option<ConfirmedPoint> {
        let proofs = self.applied.into_iter().chain(self.next);
        let usable = proofs.filter(|proof| Some(proof.point.index) <= applied);
        usable.max_by_key(|proof| proof.asked)
    }

    /// Adds the result of a round, unless an earlier position still waits to be applied.
    pub(super) fn add(&mut self, new: ConfirmedPoint, applied: Option<LogIndex>) {
        self.applied = self.newest(applied).or(self.applied);
        let waits = |next: ConfirmedPoint| {
            applied < Some(next.point.index) && next.point.index < new.point.index
        };
        if !self.next.is_some_and(waits) {
            self.next = Some(new);
        }
    }
}

#[cfg(test)]
mod tests {
    use kelp_state::{StampMillis, Term};

    use super::*;

    #[test]
    fn a_node_whose_apply_is_always_behind_its_rounds_has_a_recent_proof() {
        let mut proofs = Proofs::default();
        for round in 10..50 {
            let point = ReadPoint {
                term: Term::new(1),
                index: LogIndex::new(round),
                time: StampMillis::new(round),
            };
            let (asked, applied) = (Monotonic::from_nanos(round), Some(LogIndex::new(round - 3)));
            proofs.add(ConfirmedPoint { asked, point }, applied);
            let age = proofs
                .newest(applied)
                .map(|own| round - own.point.index.get());
            assert_eq!(age.is_some_and(|age| (3..6).contains(&age)), round >= 13);
        }
    }
}
