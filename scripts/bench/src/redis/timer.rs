//! Waits for less than a millisecond. The timers of tokio round up to whole ones.

use std::os::fd::OwnedFd;
use std::time::Instant;

use anyhow::Result;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

pub(super) struct Timer(AsyncFd<OwnedFd>);

impl Timer {
    #[expect(
        deprecated,
        reason = "its successor is unsafe, and an owned descriptor cannot be misused"
    )]
    pub(super) fn new() -> Result<Self> {
        let file = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        Ok(Self(AsyncFd::with_interest(file, Interest::READABLE)?))
    }

    /// It is not safe to cancel: the next call could end early.
    pub(super) async fn sleep_until(&mut self, due: Instant) -> Result<()> {
        let left = due.saturating_duration_since(Instant::now());
        // A time of zero would stop the timer.
        if !left.is_zero() {
            let once = Itimerspec {
                it_interval: Timespec::default(),
                it_value: left.try_into()?,
            };
            timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &once)?;
            self.0.readable().await?.clear_ready();
        }
        Ok(())
    }
}
