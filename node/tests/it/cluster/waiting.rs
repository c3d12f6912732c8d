//! Blocking and polling, in a test with or without a runtime.

use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::task::block_in_place;

/// Long enough that only a hang reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// A runtime for a test or for one node.
pub(crate) fn runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build();
    runtime.expect("a runtime can be made")
}

/// Runs `work` on this thread. The tasks that it spawns end with it.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    block_in_place(|| builder.enable_all().build().unwrap().block_on(work))
}

/// Polls `poll` until it returns a value.
#[track_caller]
pub(crate) fn eventually<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(answer) = poll() {
            return answer;
        }
        assert!(started.elapsed() < TIMEOUT, "it does not happen in time");
        // A report or a scrape costs a node milliseconds, so a long wait polls less often.
        let pause = (started.elapsed() / 8).max(Duration::from_millis(10));
        std::thread::sleep(pause.min(Duration::from_millis(100)));
    }
}

/// Polls until the condition holds.
#[track_caller]
pub(crate) fn wait_until(mut holds: impl FnMut() -> bool) {
    eventually(|| holds().then_some(()));
}

/// Like [`eventually`], for a question that awaits.
pub(crate) async fn eventually_async<T>(poll: impl AsyncFnMut() -> Option<T>) -> T {
    kelp_test_kit::eventually_within(TIMEOUT, poll).await
}
