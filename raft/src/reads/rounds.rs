//! Collects the reads that share the next ReadIndex round.
//!
//! Clients that have just received a reply usually read again within microseconds. A round that
//! starts without them is followed by another one, with all its messages. A single client never waits.

use crate::base::lock::Lock;
use crate::base::yielding::yield_to_sockets;

/// How often the runtime may read its sockets before a round starts without the expected reads.
const YIELDS_MAX: usize = 3;

/// With this many reads, a round costs little for each, and a yield takes long.
const EXPECTED_COUNT_MAX: usize = 64;

/// The waiters for the next round. One task at a time runs rounds.
pub(super) struct Rounds<W>(Lock<State<W>>);

struct State<W> {
    is_running: bool,
    waiting: Vec<W>,
    /// The waiters of the last round, and those that arrived during it.
    expected_count: usize,
}

impl<W> Rounds<W> {
    pub(super) fn new() -> Self {
        Self(Lock::new(State {
            is_running: false,
            waiting: Vec::new(),
            expected_count: 0,
        }))
    }

    /// Adds a waiter. Returns whether the caller must start the task.
    pub(super) fn join(&self, waiter: W) -> bool {
        let mut state = self.0.lock();
        state.waiting.push(waiter);
        !std::mem::replace(&mut state.is_running, true)
    }

    /// Takes the waiters of the next round. If there are none, the task must end.
    pub(super) async fn next(&self) -> Option<Vec<W>> {
        for _ in 0..YIELDS_MAX {
            if !self.expects_more() {
                break;
            }
            yield_to_sockets().await;
        }
        let mut state = self.0.lock();
        // Cleared under the lock of the waiters, so that a new one starts the next task.
        state.is_running = !state.waiting.is_empty();
        state.is_running.then(|| std::mem::take(&mut state.waiting))
    }

    /// Only for a planted bug: takes the waiters from their round.
    pub(super) fn steal(&self) -> Vec<W> {
        std::mem::take(&mut self.0.lock().waiting)
    }

    /// Notes the end of a round, before its `count` waiters get the result.
    pub(super) fn finish(&self, count: usize) {
        let mut state = self.0.lock();
        state.expected_count = EXPECTED_COUNT_MAX.min(count + state.waiting.len());
    }

    /// Drops the waiters of a task that has panicked.
    pub(super) fn abandon(&self) {
        let mut state = self.0.lock();
        state.is_running = false;
        state.waiting.clear();
    }

    fn expects_more(&self) -> bool {
        let state = self.0.lock();
        (1..state.expected_count).contains(&state.waiting.len())
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_single_client_never_waits() {
        let rounds = Rounds::new();
        for read in 0..3 {
            assert!(rounds.join(read));
            assert_eq!(rounds.next().now_or_never(), Some(Some(vec![read])));
            rounds.finish(1);
            assert_eq!(rounds.next().now_or_never(), Some(None));
        }
    }

    #[tokio::test]
    async fn a_round_waits_briefly_for_the_clients_of_the_last_one() {
        let rounds = Rounds::new();
        rounds.join('a');
        rounds.finish(1);
        let mut next = pin!(rounds.next());
        assert_eq!(next.as_mut().now_or_never(), None);
        assert!(!rounds.join('b'));
        assert_eq!(next.await, Some(vec!['a', 'b']));
        rounds.finish(2);
        rounds.join('a');
        assert_eq!(rounds.next().await, Some(vec!['a']), "b has left");
    }
}
