//! Polling with a timeout.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::{sleep, timeout};

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Short beside an election, and long beside one check.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The interval grows to this. Asked every 10 ms, an unoptimised node takes twice its usual time.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(80);

/// Polls `ask` until it returns a value.
///
/// # Panics
/// When there is none within a minute.
pub async fn eventually<T>(ask: impl AsyncFnMut() -> Option<T>) -> T {
    eventually_within(TIMEOUT, ask).await
}

/// Like [`eventually`], with another limit.
pub async fn eventually_within<T>(limit: Duration, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let asked = async {
        let begun = Instant::now();
        loop {
            if let Some(answer) = ask().await {
                return answer;
            }
            sleep((begun.elapsed() / 8).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
        }
    };
    timeout(limit, asked).await.expect("it happens in time")
}

/// Polls until the condition holds.
///
/// # Panics
/// When it does not within a minute.
pub async fn wait_until(mut holds: impl AsyncFnMut() -> bool) {
    eventually(async || holds().await.then_some(())).await;
}

/// Blocks until the condition holds. `what` states it, for example "node 1 answers".
///
/// # Errors
/// The first error of `holds`, or that `limit` has passed.
pub fn poll(what: &str, limit: Duration, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + limit;
    while !holds()? {
        ensure!(Instant::now() < deadline, "not within {limit:?}: {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
