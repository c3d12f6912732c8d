//! Checks that replicated clocks track true time across clock jumps, restarts and elections.
//!
//! A leader that has not received the time derives it from its previous process's clock record in
//! the log. After a machine reboot it asks the voters, and may be left with the wall clocks, which
//! may have been changed. So checks pause for a while after such a node learns the time.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_raft::InspectedPayload;
use kelp_seams::{MachineBoot, Monotonic};
use kelp_state::{Commands, Entry, LogIndex, NodeId, OperationRef, StampMillis};

use super::{CommittedLog, InvariantViolation};

/// Allowed clock error: TTLs are accurate to one second.
const OFF_MILLIS_MAX: u64 = 1_000;

/// Machine clocks drift by at most 1 %, possibly in opposite directions.
const DRIFT_DIVISOR: u64 = 50;

/// The baseline is reset after this time, because drift accumulates.
const WINDOW: Duration = Duration::from_secs(10);

/// How long nodes may take to follow the clock of a leader.
const GRACE: Duration = Duration::from_secs(15);

/// A reading of the replicated clock of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShownClock {
    /// The node.
    pub(crate) node: NodeId,
    /// The number of its process run.
    pub(crate) incarnation: u64,
    /// The boot id of its machine.
    pub(crate) machine: Option<MachineBoot>,
    /// The time; `None` while the node does not know it.
    pub(crate) clock: Option<StampMillis>,
}

/// By how much a replicated clock was ahead of the true time, and when.
#[derive(Clone, Copy, Debug)]
struct Compared {
    at: Monotonic,
    ahead: i64,
}

#[derive(Debug)]
pub(super) struct Clocks {
    /// The next committed entry to inspect.
    next: LogIndex,
    /// The machine boot of each node's latest clock record in the log.
    noted: BTreeMap<NodeId, MachineBoot>,
    /// The last process run of each node that knew the time.
    knew: BTreeMap<NodeId, u64>,
    /// When the time may last have been derived from a wall clock.
    unsure_at: Option<Monotonic>,
    compared: BTreeMap<NodeId, Compared>,
}

impl Default for Clocks {
    fn default() -> Self {
        Self {
            next: LogIndex::new(0),
            noted: BTreeMap::new(),
            knew: BTreeMap::new(),
            unsure_at: None,
            compared: BTreeMap::new(),
        }
    }
}

impl Clocks {
    /// Checks the clock readings against the true time, `now`.
    pub(super) fn check(
        &mut self,
        committed: &CommittedLog,
        now: Monotonic,
        shown: &[ShownClock],
    ) -> Result<(), InvariantViolation> {
        self.read_notes(committed);
        for shown in shown.iter().filter(|shown| shown.clock.is_some()) {
            let has_learned =
                self.knew.insert(shown.node, shown.incarnation) != Some(shown.incarnation);
            if has_learned && self.noted.get(&shown.node) != shown.machine.as_ref() {
                self.unsure_at = Some(now);
            }
        }
        let is_unsure = |at| now.saturating_duration_since(at) < GRACE;
        if self.unsure_at.is_some_and(is_unsure) {
            self.compared.clear();
            return Ok(());
        }
        let true_millis = i64::try_from(now.as_nanos() / 1_000_000).unwrap_or(i64::MAX);
        for shown in shown {
            let Some(clock) = shown.clock else { continue };
            let ahead = i64::try_from(clock.get()).unwrap_or(i64::MAX) - true_millis;
            let fresh = Compared { at: now, ahead };
            let before = self.compared.entry(shown.node).or_insert(fresh);
            let passed = now.saturating_duration_since(before.at);
            let drift = u64::try_from(passed.as_millis()).unwrap_or(u64::MAX) / DRIFT_DIVISOR;
            if ahead.abs_diff(before.ahead) > OFF_MILLIS_MAX + drift {
                return Err(InvariantViolation::ClockJumped {
                    node: shown.node,
                    by_millis: ahead - before.ahead,
                });
            }
            if passed >= WINDOW {
                *before = fresh;
            }
        }
        Ok(())
    }

    /// Reads the newly committed `NoteMachine` commands.
    fn read_notes(&mut self, committed: &CommittedLog) {
        while let Some(entry) = committed.get(self.next) {
            self.next = self.next.next();
            let InspectedPayload::Normal(bytes) = &entry.payload else {
                continue;
            };
            let Ok(entry) = Entry::decode(bytes) else {
                continue;
            };
            for sub_batch in &entry.sub_batches {
                for command in Commands::new(&sub_batch.commands).flatten() {
                    if let Ok(OperationRef::NoteMachine { clock }) = OperationRef::decode(&command)
                    {
                        self.noted.insert(sub_batch.id.node, clock.boot);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a clock with an offset of `ahead(second)` ms passes the check.
    fn passes(ahead: impl Fn(u64) -> i64) -> bool {
        let mut clocks = Clocks::default();
        (0..60).all(|second| {
            let now = Monotonic::from_nanos(second * 1_000_000_000);
            let clock = (5_000_000 + second * 1_000).saturating_add_signed(ahead(second));
            let shown = ShownClock {
                node: NodeId::new(1),
                incarnation: 1,
                machine: Some(MachineBoot::new([0; 16])),
                clock: Some(StampMillis::new(clock)),
            };
            clocks
                .check(&CommittedLog::default(), now, &[shown])
                .is_ok()
        })
    }

    #[test]
    fn a_clock_that_jumps_is_found_and_one_that_drifts_is_not() {
        assert!(passes(|_| 7));
        assert!(passes(|second| i64::try_from(second).unwrap() * 10));
        assert!(
            passes(|second| if second < 10 { 0 } else { 60_000 }),
            "wall clocks may have shown it"
        );
        assert!(!passes(|second| if second < 30 { 0 } else { 2_000 }));
        assert!(!passes(|second| if second < 30 { 0 } else { -2_000 }));
        assert!(!passes(|second| i64::try_from(second).unwrap() * 1_000));
    }
}
