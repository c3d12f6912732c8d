//! Large copies that do not delay the other tasks of a worker thread.

use kelp_state::COMMAND_BYTES_MAX;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs a step that copies about `bytes`. If those are many, another thread takes over the worker's
/// tasks meanwhile: a node may have one worker, and several such copies outlast an election timeout.
#[inline]
pub fn copy_step<T>(bytes: usize, step: impl FnOnce() -> T) -> T {
    if bytes <= COMMAND_BYTES_MAX {
        return step();
    }
    run_in_place(step)
}

#[cold]
#[expect(
    clippy::disallowed_methods,
    reason = "the step keeps its place in its task; a simulation has one thread and runs it directly"
)]
fn run_in_place<T>(step: impl FnOnce() -> T) -> T {
    let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
    if matches!(flavor, Ok(RuntimeFlavor::MultiThread)) {
        tokio::task::block_in_place(step)
    } else {
        step()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_large_copy() {
        let copying = tokio::spawn(async {
            let (ran, has_run) = std::sync::mpsc::channel();
            tokio::spawn(async move { ran.send(()).unwrap() });
            let wait = || has_run.recv_timeout(Duration::from_secs(30));
            copy_step(COMMAND_BYTES_MAX + 1, wait)
        });
        copying.await.unwrap().unwrap();
    }
}
