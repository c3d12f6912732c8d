//! Lets a follower that commits do not need get its entries in larger steps.
//!
//! A follower is *spare* if its last entries were committed before it acknowledged them. It then gets
//! one request in [`PAUSE`], which saves it and the leader most messages and syncs (docs/adr/0111).
//! openraft still counts the majority, and only sees a slow link. The first follower to acknowledge an
//! entry is never spare, so no rule about the members is needed.
//!
//! Invariant: no entry is withheld for longer than [`PAUSE`].
//! Test: `a_spare_follower_gets_steady_writes_in_steps`.
//! Test: `a_spare_follower_takes_over_when_the_other_stalls`.

use std::task::Context;
use std::time::Duration;

use kelp_seams::mutant;
use tokio::time::Instant;

use super::demand::Demand;
use crate::base::timer::Timer;

/// Writes wait this long at most when the follower that they depend on stalls.
const PAUSE: Duration = Duration::from_millis(8);

/// Decides when one follower's stream pauses.
#[derive(Default)]
pub(super) struct Thrift {
    is_spare: bool,
    paused_until: Option<Instant>,
    timer: Timer,
}

impl Thrift {
    /// Notes an acknowledgement of entries.
    pub(super) fn note_acknowledged(&mut self, were_committed: bool) {
        self.is_spare = were_committed;
    }

    /// Notes a request with entries, after which the follower lacks no committed one.
    pub(super) fn note_sent(&mut self, now: Instant) {
        self.paused_until = self.is_spare.then(|| now + PAUSE);
    }

    /// Whether the next request must wait. If so, the task is woken when it may go.
    pub(super) fn is_paused(&mut self, demand: &Demand, context: &mut Context<'_>) -> bool {
        let Some(until) = self.paused_until.take().filter(|_| self.is_spare) else {
            return false;
        };
        if demand.needs_entries(Instant::now(), context.waker()) {
            return false;
        }
        if self.timer.poll_until(until, context).is_pending() || mutant!("never_hedge") {
            self.paused_until = Some(until);
        }
        self.paused_until.is_some()
    }
}
