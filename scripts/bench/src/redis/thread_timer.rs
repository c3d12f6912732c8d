//! Waits for less than a millisecond on systems without `timerfd`. It costs two thread switches.

use std::time::Instant;

use anyhow::Result;

pub(super) struct Timer;

impl Timer {
    pub(super) fn new() -> Result<Self> {
        Ok(Self)
    }

    pub(super) async fn sleep_until(&mut self, due: Instant) -> Result<()> {
        let left = move || due.saturating_duration_since(Instant::now());
        if !left().is_zero() {
            tokio::task::spawn_blocking(move || std::thread::sleep(left())).await?;
        }
        Ok(())
    }
}
