//! A future that is polled only after it has asked for that.
//!
//! A connection's task polls all its sources for each request. Polling a `watch` channel takes a lock
//! that all connections share. Polling it only once is not enough: the channel can wake a receiver
//! for a change that it has already seen, and forgets the waker then.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

pub(super) struct WhenWoken {
    future: BoxFuture<'static, ()>,
    signal: Arc<Signal>,
}

struct Signal {
    is_woken: AtomicBool,
    task: Waker,
}

impl WhenWoken {
    /// It belongs to the task of `context`.
    pub(super) fn new(
        future: impl Future<Output = ()> + Send + 'static,
        context: &Context<'_>,
    ) -> Self {
        Self {
            future: tokio::task::unconstrained(future).boxed(),
            signal: Arc::new(Signal {
                is_woken: AtomicBool::new(true),
                task: context.waker().clone(),
            }),
        }
    }

    /// Once it is ready, it must be dropped.
    #[inline]
    pub(super) fn poll(&mut self) -> Poll<()> {
        let is_woken = &self.signal.is_woken;
        if !(is_woken.load(Ordering::Acquire) && is_woken.swap(false, Ordering::AcqRel)) {
            return Poll::Pending;
        }
        let waker = Waker::from(Arc::clone(&self.signal));
        self.future.poll_unpin(&mut Context::from_waker(&waker))
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Notify;

    use super::*;

    #[test]
    fn a_future_that_is_woken_too_early_waits_again() {
        let notify = Arc::new(Notify::new());
        let source = Arc::clone(&notify);
        let twice = async move {
            source.notified().await;
            source.notified().await;
        };
        let mut future = WhenWoken::new(twice, &Context::from_waker(Waker::noop()));
        for _ in 0..2 {
            assert!(future.poll().is_pending());
            notify.notify_waiters();
        }
        assert!(future.poll().is_ready());
    }
}
