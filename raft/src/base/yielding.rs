//! The shortest wait of a task that collects the requests of connections.

use std::future::poll_fn;
use std::task::Poll;

/// Lets the runtime poll its sockets and timers, and returns after the tasks that these have woken.
///
/// tokio's `yield_now` is not enough. A runtime with worker threads wakes the yielding task last, and
/// runs the task that it has woken last before all others (docs/adr/0113).
pub async fn yield_to_sockets() {
    tokio::task::yield_now().await;
    // A task that wakes itself goes to the end of the queue.
    let mut is_queued = false;
    let queued = poll_fn(|context| {
        if std::mem::replace(&mut is_queued, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    });
    queued.await;
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_task_whose_socket_is_ready_runs_first() {
        let (client, server) = UnixStream::pair().unwrap();
        let (waits, is_waiting) = tokio::sync::oneshot::channel();
        let reader = tokio::spawn(async move {
            waits.send(()).unwrap();
            server.readable().await.unwrap();
        });
        let collector = tokio::spawn(async move {
            is_waiting.await.unwrap();
            client.writable().await.unwrap();
            client.try_write(b"x").unwrap();
            yield_to_sockets().await;
            reader.is_finished()
        });
        assert!(collector.await.unwrap());
    }
}
