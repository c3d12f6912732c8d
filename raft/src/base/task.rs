//! Background tasks, all of one type: Tokio compiles its task again for each type of future.

use futures_util::FutureExt;
use kelp_state::COMMAND_BYTES_MAX;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `task` on the current runtime.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(task.boxed());
}

/// Runs a step that copies about `bytes`. If those are many, another thread takes over the worker's
/// tasks meanwhile: a node may have one worker, and several such copies outlast an election timeout.
#[inline]
pub fn copy_step<T>(bytes: usize, step: impl FnOnce() -> T) -> T {
    if bytes <= COMMAND_BYTES_MAX {
        return step();
    }
    let (mut step, mut result) = (Some(step), None);
    run_in_place(&mut || result = step.take().map(|step| step()));
    result.expect("the step has run")
}

#[cold]
#[expect(
    clippy::disallowed_methods,
    reason = "the step keeps its place in its task; a simulation has one thread and runs it directly"
)]
fn run_in_place(step: &mut dyn FnMut()) {
    let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
    if matches!(flavor, Ok(RuntimeFlavor::MultiThread)) {
        tokio::task::block_in_place(step);
    } else {
        step();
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
            spawn(async move { ran.send(()).unwrap() });
            let wait = || has_run.recv_timeout(Duration::from_secs(30));
            copy_step(COMMAND_BYTES_MAX + 1, wait)
        });
        copying.await.unwrap().unwrap();
    }
}
