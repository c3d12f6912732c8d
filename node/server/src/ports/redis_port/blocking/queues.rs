//! The blocked commands of this node, by key and in order of arrival.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kelp_raft::Change;
use kelp_redis::Blocked;
use kelp_seams::mutant;
use tokio::sync::{Notify, oneshot};

use super::{Call, Client, Executed, Key, Permits};
use crate::base::lock::lock;
use crate::ports::failure::Result;

/// At most one waiter per connection.
#[derive(Default)]
pub(crate) struct WaitQueues {
    state: Mutex<State>,
    has_changed: Notify,
}

pub(super) struct Waiter {
    pub(super) id: u64,
    pub(super) client: Arc<Client>,
    pub(super) call: Call,
    pub(super) blocked: Blocked,
    /// Set if its client is on another node.
    pub(super) permits: Option<Arc<Permits>>,
}

#[derive(Default)]
struct State {
    last_id: u64,
    entries: BTreeMap<u64, Entry>,
    queues: BTreeMap<Key, Queue>,
    /// The keys whose queue has `is_changed`, in order of change.
    changed: Vec<Key>,
}

#[derive(Default)]
struct Queue {
    waiters: BTreeMap<u64, Arc<Waiter>>,
    is_changed: bool,
}

struct Entry {
    waiter: Arc<Waiter>,
    result: oneshot::Sender<Result<Executed>>,
    /// Its command is in flight, so it must wait for the outcome.
    is_claimed: bool,
    is_leaving: bool,
}

impl Waiter {
    /// Whether later waiters pass it.
    pub(super) fn is_away(&self) -> bool {
        self.permits.as_ref().is_some_and(|own| own.is_away())
    }

    /// The call for its next try; `None` if its node does not allow one in time.
    pub(super) async fn next_try(&self) -> Option<Cow<'_, Call>> {
        match &self.permits {
            Some(permits) => permits.numbered(&self.call).await.map(Cow::Owned),
            None => Some(Cow::Borrowed(&self.call)),
        }
    }

    /// Call it when a try has had no effect, before the next can begin.
    pub(super) fn end_try(&self) {
        if let Some(permits) = &self.permits {
            permits.release();
        }
    }

    fn keys(&self) -> impl Iterator<Item = Key> {
        self.blocked
            .keys
            .iter()
            .map(|key| (self.call.database, key.clone()))
    }
}

impl WaitQueues {
    pub(crate) fn changed(&self, changes: &[Change]) {
        self.mark(
            changes
                .iter()
                .map(|change| (change.database, change.key.clone())),
        );
    }

    pub(crate) fn wake_all(&self) {
        let keys: Vec<_> = lock(&self.state).queues.keys().cloned().collect();
        self.mark(keys.into_iter());
    }

    /// All keys with waiters, and those with a waiter that a removal wakes.
    pub(crate) fn key_counts(&self) -> [usize; 2] {
        let queues = &lock(&self.state).queues;
        [
            queues.len(),
            queues
                .values()
                .filter(|queue| {
                    queue
                        .waiters
                        .values()
                        .any(|waiter| waiter.blocked.wakes_on_removal)
                })
                .count(),
        ]
    }

    pub(super) fn wake(&self, waiter: &Waiter) {
        self.mark(waiter.keys());
    }

    pub(crate) fn has_waiters(&self, database: u8, keys: &[Bytes]) -> bool {
        let state = lock(&self.state);
        keys.iter()
            .any(|key| state.queues.contains_key(&(database, key.clone())))
    }

    /// Its keys count as changed, because they may have changed since it read them.
    pub(super) fn join(
        &self,
        client: &Arc<Client>,
        call: &Call,
        mut blocked: Blocked,
        permits: Option<Arc<Permits>>,
    ) -> (Arc<Waiter>, oneshot::Receiver<Result<Executed>>) {
        let (mut call, (result, receiver)) = (call.clone(), oneshot::channel());
        if let Some(retry) = blocked.retry.take() {
            call.request.commands = vec![retry];
        }
        let mut state = lock(&self.state);
        state.last_id += 1;
        let waiter = Arc::new(Waiter {
            id: state.last_id,
            client: Arc::clone(client),
            call,
            blocked,
            permits,
        });
        waiter.end_try();
        for key in waiter.keys() {
            state
                .queues
                .entry(key)
                .or_default()
                .waiters
                .insert(waiter.id, Arc::clone(&waiter));
        }
        state.entries.insert(
            waiter.id,
            Entry {
                waiter: Arc::clone(&waiter),
                result,
                is_claimed: false,
                is_leaving: false,
            },
        );
        drop(state);
        if !mutant!("wait_without_recheck") {
            self.wake(&waiter);
        }
        (waiter, receiver)
    }

    /// Closes the waiter's channel, now or after a command in flight has come back empty.
    pub(super) fn leave(&self, id: u64) {
        let mut state = lock(&self.state);
        match state.entries.get_mut(&id) {
            Some(entry) if entry.is_claimed => entry.is_leaving = true,
            _ => drop(state.remove(id)),
        }
    }

    /// Returns false if the waiter has left.
    pub(super) fn claim(&self, id: u64) -> bool {
        lock(&self.state)
            .entries
            .get_mut(&id)
            .map(|entry| entry.is_claimed = true)
            .is_some()
    }

    /// Ends a claim. Without a result the waiter keeps its place.
    pub(super) fn release(&self, id: u64, result: Option<Result<Executed>>) {
        let mut state = lock(&self.state);
        if let Some(entry) = state
            .entries
            .get_mut(&id)
            .filter(|entry| result.is_none() && !entry.is_leaving)
        {
            entry.is_claimed = false;
        } else if let (Some(entry), Some(result)) = (state.remove(id), result) {
            // The receiver is gone only when the node stops.
            drop(entry.result.send(result));
        }
    }

    /// Waits for changed keys, and returns them with their waiters.
    pub(super) async fn next_changed(&self) -> Vec<(Key, Vec<Arc<Waiter>>)> {
        loop {
            self.has_changed.notified().await;
            let State {
                changed, queues, ..
            } = &mut *lock(&self.state);
            let changed: Vec<_> = changed
                .drain(..)
                .filter_map(|key| {
                    let queue = queues.get_mut(&key)?;
                    std::mem::take(&mut queue.is_changed)
                        .then(|| (key, queue.waiters.values().cloned().collect()))
                })
                .collect();
            if !changed.is_empty() {
                return changed;
            }
        }
    }

    fn mark(&self, keys: impl Iterator<Item = Key>) {
        let mut state = lock(&self.state);
        if state.queues.is_empty() {
            return;
        }
        for key in keys {
            if state
                .queues
                .get_mut(&key)
                .is_some_and(|queue| !std::mem::replace(&mut queue.is_changed, true))
            {
                state.changed.push(key);
                self.has_changed.notify_one();
            }
        }
    }
}

impl State {
    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        for key in entry.waiter.keys() {
            if let Some(queue) = self.queues.get_mut(&key) {
                queue.waiters.remove(&id);
                if queue.waiters.is_empty() {
                    self.queues.remove(&key);
                }
            }
        }
        Some(entry)
    }
}
