//! A timer for short waits that mostly end early. It is allocated at its first use.
//!
//! Moving it to a later time costs almost nothing. A new timer that is the runtime's next one costs
//! two system calls, because the runtime wakes itself to take note of it.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use tokio::time::{Instant, Sleep};

#[derive(Default)]
pub(crate) struct Timer(Option<Pin<Box<Sleep>>>);

impl Timer {
    /// Ready from `deadline` on. It replaces the deadline of the last call.
    pub(crate) fn poll_until(&mut self, deadline: Instant, context: &mut Context<'_>) -> Poll<()> {
        let new_sleep = || Box::pin(tokio::time::sleep_until(deadline));
        let sleep = self.0.get_or_insert_with(new_sleep);
        if sleep.deadline() != deadline {
            sleep.as_mut().reset(deadline);
        }
        sleep.poll_unpin(context)
    }
}
