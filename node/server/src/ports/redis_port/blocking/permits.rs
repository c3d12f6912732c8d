//! The numbers of a waiter whose client is on another node. That node allows each try (docs/adr/0074).
//!
//! ```text
//! Idle -> Asked -> Given -> Taken -> a reply, or Idle
//!           |        '-> unused after a moment: Idle
//!           '-> no answer in time: later waiters pass it until there is one
//! ```

use std::convert::Infallible;
use std::time::Duration;

use kelp_seams::mutant;
use kelp_state::CommandIdentity;
use tokio::sync::watch;
use tokio::time::timeout;

use super::Call;
use crate::ports::relay::{Signal, Signals};

/// How long an element is held back for a node that does not answer.
const HOLD_TIME_MAX: Duration = Duration::from_millis(400);

pub(crate) struct Permits {
    signals: Signals,
    state: watch::Sender<Permit>,
    /// How long the command has waited on other nodes.
    pub(super) waited: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Permit {
    Idle,
    Asked,
    Given(CommandIdentity),
    Taken,
}

impl Permits {
    /// The command has the number of its first try.
    pub(crate) fn new(signals: Signals, waited: Duration) -> Self {
        Self {
            signals,
            state: watch::Sender::new(Permit::Taken),
            waited,
        }
    }

    /// Says that the last try has had no effect.
    pub(super) fn release(&self) {
        self.step(Permit::Taken, Permit::Idle, Some(Signal::Waiting));
    }

    /// Whether later waiters pass it. One that is passed is woken by its next number.
    pub(super) fn is_away(&self) -> bool {
        if self.signals.is_unheard() && !mutant!("pop_without_new_number") {
            self.ask();
        }
        *self.state.borrow() == Permit::Asked
    }

    /// `call` with a new number; `None` if that does not come in time.
    pub(super) async fn numbered(&self, call: &Call) -> Option<Call> {
        if mutant!("pop_without_new_number") {
            return Some(call.clone());
        }
        self.ask();
        let given @ Permit::Given(number) = self.after(Permit::Asked).await else {
            return None;
        };
        self.step(given, Permit::Taken, None).then(|| Call {
            number: Some(number),
            ..call.clone()
        })
    }

    /// Receives the numbers. `wake` has the waiter tried again.
    pub(super) async fn receive(&self, wake: &(dyn Fn() + Sync)) -> Infallible {
        loop {
            if let Signal::Number(number) = self.signals.next().await {
                let given = Permit::Given(number);
                self.step(Permit::Asked, given, None);
                wake();
                self.after(given).await;
                self.step(given, Permit::Idle, Some(Signal::Waiting));
            }
        }
    }

    fn ask(&self) {
        self.step(Permit::Idle, Permit::Asked, Some(Signal::Ready));
    }

    /// Waits a moment for another state.
    async fn after(&self, present: Permit) -> Permit {
        let mut states = self.state.subscribe();
        let changed = timeout(HOLD_TIME_MAX, states.wait_for(|own| *own != present)).await;
        changed
            .ok()
            .and_then(Result::ok)
            .map_or(present, |own| *own)
    }

    /// The signal is sent under the lock, so signals have the order of the steps.
    fn step(&self, from: Permit, to: Permit, signal: Option<Signal>) -> bool {
        self.state.send_if_modified(|state| {
            let is_due = *state == from;
            if is_due {
                *state = to;
                signal.inspect(|signal| self.signals.send(*signal));
            }
            is_due
        })
    }
}
