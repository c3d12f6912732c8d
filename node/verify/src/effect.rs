//! Decides from two looks at the servers whether a fault has had an effect.
//!
//! It does not trust the nemesis: a hook that does nothing must not yield "valid".

use kelp_admin::status_report::{ReportedHeartbeat, StatusReport};

use crate::fault::{Action, Fault, FaultKind};
use crate::servers::View;

/// Ten heartbeats.
const SILENCE_MILLIS: u64 = 1_000;

/// The servers before a fault, and near its end.
pub(crate) struct Looks<'a> {
    pub(crate) before: &'a View,
    pub(crate) during: &'a View,
    /// The seconds between the two.
    pub(crate) elapsed: i64,
}

impl Looks<'_> {
    /// What the servers show of the fault's own kind. A kill or halt that joins it does not count.
    pub(crate) fn effect(&self, fault: &Fault) -> Option<String> {
        fault
            .actions
            .iter()
            .find_map(|action| match (fault.kind, *action) {
                (FaultKind::Kill, Action::Kill(node)) | (FaultKind::Halt, Action::Halt(node)) => {
                    let is_silent =
                        self.before.contains_key(&node) && !self.during.contains_key(&node);
                    is_silent.then(|| format!("n{node} did not answer"))
                }
                (_, Action::Cut { node, other }) => self.of_cut(node, other),
                (_, Action::Slow { node, millis }) => self.of_delay(node, millis),
                (_, Action::Clock { node, seconds }) => {
                    let clock = |view: &View| view.get(&node)?.clock;
                    let shift = clock(self.during)?
                        .saturating_sub(clock(self.before)?)
                        .saturating_sub(self.elapsed);
                    let is_near =
                        shift.abs_diff(seconds.into()) < u64::from(seconds.unsigned_abs() / 2);
                    is_near.then(|| format!("the clock of n{node} was off by {shift:+} s"))
                }
                _ => None,
            })
    }

    fn of_cut(&self, node: u16, other: u16) -> Option<String> {
        // A peer that is down is silent without any cut.
        let (receiver, sender) = (self.during.get(&node)?, self.during.get(&other)?);
        let hears = |view| {
            heartbeat(view, node, other)?
                .age_ms
                .map(|age| age < SILENCE_MILLIS)
        };
        if hears(self.before) == Some(true) && hears(self.during) != Some(true) {
            return Some(format!("n{node} got no heartbeats from n{other}"));
        }
        // A network may have no UDP.
        let answers = |view| Some(report(view, other)?.answering.as_ref()?.contains(&node));
        if answers(self.before) == Some(true) && answers(self.during) != Some(true) {
            return Some(format!("n{node} did not answer its leader n{other}"));
        }
        let stops_writes = |id, takes_writes: bool| {
            (self.before.get(&id)?.takes_writes != takes_writes).then(|| {
                format!(
                    "n{id} {} to take writes",
                    if takes_writes { "began" } else { "ceased" }
                )
            })
        };
        stops_writes(node, receiver.takes_writes)
            .or_else(|| stops_writes(other, sender.takes_writes))
    }

    fn of_delay(&self, node: u16, millis: u16) -> Option<String> {
        self.during.keys().find_map(|peer| {
            let round_trip = |view| Some(heartbeat(view, *peer, node)?.round_trip_us? / 1_000);
            let (before, during) = (round_trip(self.before)?, round_trip(self.during)?);
            let has_grown = during >= before.saturating_add(u64::from(millis / 3));
            has_grown
                .then(|| format!("the round trip to n{node} rose from {before} to {during} ms"))
        })
    }
}

pub(crate) fn report(view: &View, node: u16) -> Option<&StatusReport> {
    view.get(&node)?.status.as_ref()
}

/// What `node` knows from the heartbeats of `peer`.
fn heartbeat(view: &View, node: u16, peer: u16) -> Option<&ReportedHeartbeat> {
    report(view, node)?
        .heartbeats
        .iter()
        .find(|heartbeat| heartbeat.peer == peer)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::servers::Sight;

    #[test]
    fn a_fault_that_changes_nothing_has_no_effect() {
        let at = |clock| Sight {
            clock: Some(clock),
            ..Sight::default()
        };
        let before = View::from([(1, at(100)), (2, at(100))]);
        let has_effect = |kind, actions: &[Action], during: &View| {
            let fault = Fault {
                kind,
                text: String::new(),
                actions: actions.to_vec(),
                time: Duration::ZERO,
            };
            Looks {
                before: &before,
                during,
                elapsed: 3,
            }
            .effect(&fault)
            .is_some()
        };
        let (same, shifted) = (
            View::from([(1, at(103)), (2, at(103))]),
            View::from([(1, at(123))]),
        );
        let (jump, kill) = (
            Action::Clock {
                node: 1,
                seconds: 20,
            },
            Action::Kill(2),
        );
        assert!(
            has_effect(FaultKind::Clock, &[jump], &shifted)
                && !has_effect(FaultKind::Clock, &[jump], &same)
        );
        assert!(
            has_effect(FaultKind::Kill, &[kill], &shifted)
                && !has_effect(FaultKind::Kill, &[kill], &same)
        );
        assert!(!has_effect(
            FaultKind::Partition,
            &[Action::Cut { node: 1, other: 2 }, kill],
            &shifted
        ));
    }
}
