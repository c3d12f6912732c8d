//! A timer for streams that hold a request back. It is allocated at its first use.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use tokio::time::{Instant, Sleep};

#[derive(Default)]
pub(super) struct Timer(Option<Pin<Box<Sleep>>>);

impl Timer {
    /// Ready from `deadline` on. It replaces the deadline of the last call.
    pub(super) fn poll_until(&mut self, deadline: Instant, context: &mut Context<'_>) -> Poll<()> {
        let new_sleep = || Box::pin(tokio::time::sleep_until(deadline));
        let sleep = self.0.get_or_insert_with(new_sleep);
        if sleep.deadline() != deadline {
            sleep.as_mut().reset(deadline);
        }
        sleep.poll_unpin(context)
    }
}
