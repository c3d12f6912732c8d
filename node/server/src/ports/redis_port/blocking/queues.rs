//! The blocked commands of this node, by key and line, and in order of arrival.
//!
//! A write has all lines of its key tried. A waiter that comes or goes has only those tried that
//! compete with it, so its cost does not depend on how many others wait.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_redis::Blocked;
use kelp_seams::mutant;
use kelp_state::Change;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout_at};

use super::awaited_pushes::{AwaitedPush, COUNT_MAX};
use super::line::Line;
use super::{Call, Client, Executed, Key, Permits};
use crate::ports::failure::Result;
use crate::ports::redis_port::registry::WAIT_MAX;

/// How often a line with CLAIM is tried while entries are applied, because no change of its key shows
/// a delivery.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// At most one waiter per connection.
///
/// Invariant: a waiter has at most one command in flight, and stays until that has its outcome.
/// Transcript: `blocking_offers`.
#[derive(Default)]
pub(crate) struct WaitQueues {
    state: Mutex<State>,
    has_changed: Notify,
    /// Read for each write, without the lock.
    has_any: AtomicBool,
}

pub(super) struct Waiter {
    pub(super) id: u64,
    pub(super) client: Arc<Client>,
    pub(super) call: Call,
    pub(super) blocked: Blocked,
    /// Set if its client is on another node.
    pub(super) permits: Option<Arc<Permits>>,
    line: Line,
    /// Set if a pop behind a push has got an error. Further ones could keep it from the dispatcher.
    pub(super) has_failed: AtomicBool,
}

/// Waiters of one line that must be tried.
#[derive(Clone)]
pub(super) struct Changed {
    pub(super) key: Key,
    pub(super) line: Line,
    /// It ends with the newest waiter then. A view that is taken next may be too old for later ones.
    ids: RangeInclusive<u64>,
}

impl Changed {
    /// Whether none of these waiters gets anything, if the first does not.
    pub(super) fn first_decides(&self) -> bool {
        self.line.competes() || self.ids.start() == self.ids.end()
    }
}

/// The key of the push that a pop follows.
pub(super) struct Push {
    pub(super) key: Key,
    /// That of its queue at the claim.
    write_count: u64,
}

/// Why the command of a waiter is in flight.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Claim {
    /// There is an element for it, so the next one goes to a later waiter.
    Supplied,
    /// It often comes back empty, so the next element is kept for it.
    Guessed,
}

#[derive(Default)]
struct State {
    last_id: u64,
    entries: BTreeMap<u64, Entry>,
    queues: BTreeMap<Key, Queue>,
    /// The keys whose queue has `is_changed`, in order of change.
    changed: Vec<Key>,
    /// Lines to try although their key is unchanged; of a line that does not compete, one waiter.
    woken: BTreeSet<(Key, Line, Option<u64>)>,
    /// The lines with CLAIM, and when those should be polled.
    claiming: BTreeSet<(Key, Line)>,
    poll_at: Option<Instant>,
    /// A poll finds nothing before this time, unless an entry was applied since the last one.
    idle_at: Option<Instant>,
    has_applied: bool,
}

#[derive(Default)]
struct Queue {
    lines: BTreeMap<Line, BTreeSet<u64>>,
    is_changed: bool,
    /// The applied changes of its key.
    write_count: u64,
}

struct Entry {
    waiter: Arc<Waiter>,
    result: oneshot::Sender<Result<Executed>>,
    claim: Option<Claim>,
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

    /// Its id, if no other waiter gains or loses by its turn.
    fn only_id(&self) -> Option<u64> {
        (!self.line.competes()).then_some(self.id)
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
        let mut state = lock(&self.state);
        state.has_applied = true;
        if state.queues.is_empty() {
            return;
        }
        for change in changes {
            self.mark(&mut state, (change.database, change.key.clone()), 1);
        }
    }

    pub(crate) fn wake_all(&self) {
        let mut state = lock(&self.state);
        let keys: Vec<_> = state.queues.keys().cloned().collect();
        for key in keys {
            self.mark(&mut state, key, 0);
        }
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
                        .lines
                        .keys()
                        .any(|line| matches!(line, Line::Consumers { .. }))
                })
                .count(),
        ]
    }

    /// Has a waiter tried again, and those that may get what it leaves.
    pub(super) fn wake(&self, waiter: &Waiter) {
        let State { queues, woken, .. } = &mut *lock(&self.state);
        let (own, only) = (&waiter.line, waiter.only_id());
        for key in waiter.keys() {
            let Some(queue) = queues.get(&key) else {
                continue;
            };
            let lines = queue
                .lines
                .range(own.first_sharing()..)
                .map(|(line, _)| line);
            for line in lines.take_while(|line| line.shares_with(own)) {
                woken.insert((key.clone(), line.clone(), only));
                self.has_changed.notify_one();
            }
        }
    }

    /// Has the lines with CLAIM tried after this time, also if nothing is applied.
    pub(super) fn expect_idle_entry(&self, after: Duration) {
        let at = Instant::now() + after.min(WAIT_MAX);
        let idle_at = &mut lock(&self.state).idle_at;
        *idle_at = Some(idle_at.map_or(at, |other| other.min(at)));
    }

    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    pub(crate) fn has_waiters(&self, database: u8, keys: &[Bytes]) -> bool {
        let state = lock(&self.state);
        keys.iter()
            .any(|key| state.queues.contains_key(&(database, key.clone())))
    }

    /// It is tried again, because its keys may have changed since it read them.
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
        self.has_any.store(true, Ordering::Relaxed);
        let waiter = Arc::new(Waiter {
            id: state.last_id,
            client: Arc::clone(client),
            line: Line::of(blocked.kind, &call.request.commands[0]),
            call,
            blocked,
            permits,
            has_failed: AtomicBool::new(false),
        });
        waiter.end_try();
        if waiter.line.claims() {
            state
                .poll_at
                .get_or_insert_with(|| Instant::now() + POLL_INTERVAL);
        }
        for key in waiter.keys() {
            if waiter.line.claims() {
                state.claiming.insert((key.clone(), waiter.line.clone()));
            }
            if !mutant!("wait_without_recheck") {
                state
                    .woken
                    .insert((key.clone(), waiter.line.clone(), waiter.only_id()));
                self.has_changed.notify_one();
            }
            let lines = &mut state.queues.entry(key).or_default().lines;
            lines
                .entry(waiter.line.clone())
                .or_default()
                .insert(waiter.id);
        }
        state.entries.insert(
            waiter.id,
            Entry {
                waiter: Arc::clone(&waiter),
                result,
                claim: None,
                is_leaving: false,
            },
        );
        (waiter, receiver)
    }

    /// Closes the waiter's channel, now or after a command in flight has come back empty.
    pub(super) fn leave(&self, id: u64) {
        let mut state = lock(&self.state);
        match state.entries.get_mut(&id) {
            Some(entry) if entry.claim.is_some() => entry.is_leaving = true,
            _ => drop(self.remove(&mut state, id)),
        }
    }

    /// Returns false if the waiter has left, or is claimed already.
    pub(super) fn claim(&self, id: u64) -> bool {
        lock(&self.state)
            .entries
            .get_mut(&id)
            .filter(|entry| entry.claim.is_none())
            .map(|entry| entry.claim = Some(Claim::Supplied))
            .is_some()
    }

    pub(super) fn is_claimed(&self, id: u64) -> bool {
        lock(&self.state)
            .entries
            .get(&id)
            .is_some_and(|entry| entry.claim.is_some())
    }

    /// Claims the oldest waiters for each push, up to the first that only the dispatcher may serve.
    /// One with several keys comes with its push, unless that is a guess.
    pub(super) fn claim_for(&self, pushes: &[AwaitedPush]) -> Vec<(Arc<Waiter>, Option<Push>)> {
        let State {
            entries, queues, ..
        } = &mut *lock(&self.state);
        let mut claimed = Vec::new();
        for awaited in pushes {
            let Some(queue) = queues.get(&awaited.key) else {
                continue;
            };
            let lines = queue.lines.iter();
            for (_, ids) in lines.filter(|(line, _)| line.follows(awaited.group)) {
                let (mut ids, end) = (ids.iter(), COUNT_MAX.min(claimed.len() + awaited.count));
                while claimed.len() < end
                    && let Some(entry) = next_in_turn(entries, &mut ids)
                    && entry.claim.is_none()
                    && entry.waiter.permits.is_none()
                    && !entry.waiter.has_failed.load(Ordering::Relaxed)
                {
                    entry.claim = Some(awaited.claim());
                    let has_others = entry.waiter.blocked.keys.len() > 1;
                    let push = (has_others && awaited.claim() == Claim::Supplied).then(|| Push {
                        key: awaited.key.clone(),
                        write_count: queue.write_count,
                    });
                    claimed.push((Arc::clone(&entry.waiter), push));
                }
            }
        }
        claimed
    }

    /// Whether its key was written since the claim, which must not have ended.
    pub(super) fn has_written(&self, push: &Push) -> bool {
        let queues = &lock(&self.state).queues;
        queues
            .get(&push.key)
            .is_some_and(|queue| queue.write_count > push.write_count)
    }

    /// The waiters of a line that still need an element, oldest first. Each step takes the lock.
    pub(super) fn waiters(&self, changed: &Changed) -> impl Iterator<Item = Arc<Waiter>> {
        let mut first_id = *changed.ids.start();
        std::iter::from_fn(move || {
            let State {
                entries, queues, ..
            } = &mut *lock(&self.state);
            let ids = queues.get(&changed.key)?.lines.get(&changed.line)?;
            let waiter = &next_in_turn(entries, &mut ids.range(first_id..))?.waiter;
            first_id = waiter.id + 1;
            changed.ids.contains(&waiter.id).then(|| Arc::clone(waiter))
        })
    }

    /// Ends a claim. Without a result the waiter keeps its place.
    pub(super) fn release(&self, id: u64, result: Option<Result<Executed>>) {
        let mut state = lock(&self.state);
        if let Some(entry) = state
            .entries
            .get_mut(&id)
            .filter(|entry| result.is_none() && !entry.is_leaving)
        {
            entry.claim = None;
        } else if let (Some(entry), Some(result)) = (self.remove(&mut state, id), result) {
            // The receiver is gone only when the node stops.
            drop(entry.result.send(result));
        }
    }

    /// Waits until there may be waiters to try, and returns them.
    pub(super) async fn next_changed(&self) -> Vec<Changed> {
        let poll_at = lock(&self.state).poll_at;
        match poll_at {
            None => self.has_changed.notified().await,
            Some(at) if at <= Instant::now() => lock(&self.state).poll_claiming(),
            Some(at) => {
                let _changed_or_due = timeout_at(at, self.has_changed.notified()).await;
            }
        }
        let State {
            changed,
            woken,
            queues,
            last_id,
            ..
        } = &mut *lock(&self.state);
        let is_unchanged = |key: &Key| queues.get(key).is_some_and(|queue| !queue.is_changed);
        let mut woken = std::mem::take(woken);
        woken.retain(|(key, ..)| is_unchanged(key));
        let mut lines = Vec::new();
        for key in changed.drain(..) {
            if let Some(queue) = queues.get_mut(&key)
                && std::mem::take(&mut queue.is_changed)
            {
                lines.extend(queue.lines.keys().map(|line| Changed {
                    key: key.clone(),
                    line: line.clone(),
                    ids: 0..=*last_id,
                }));
            }
        }
        lines.extend(woken.into_iter().map(|(key, line, only)| Changed {
            key,
            line,
            ids: only.map_or(0..=*last_id, |id| id..=id),
        }));
        lines
    }

    /// Has all waiters of a key tried.
    fn mark(&self, state: &mut State, key: Key, write_count: u64) {
        let Some(queue) = state.queues.get_mut(&key) else {
            return;
        };
        queue.write_count += write_count;
        if !std::mem::replace(&mut queue.is_changed, true) {
            state.changed.push(key);
            self.has_changed.notify_one();
        }
    }

    fn remove(&self, state: &mut State, id: u64) -> Option<Entry> {
        let entry = state.entries.remove(&id)?;
        self.has_any
            .store(!state.entries.is_empty(), Ordering::Relaxed);
        let line = &entry.waiter.line;
        for key in entry.waiter.keys() {
            if let Some(Queue { lines, .. }) = state.queues.get_mut(&key) {
                if lines
                    .get_mut(line)
                    .is_some_and(|ids| ids.remove(&id) && ids.is_empty())
                {
                    lines.remove(line);
                    if line.claims() {
                        state.claiming.remove(&(key.clone(), line.clone()));
                    }
                }
                if lines.is_empty() {
                    state.queues.remove(&key);
                }
            }
        }
        Some(entry)
    }
}

impl State {
    fn poll_claiming(&mut self) {
        let now = Instant::now();
        self.poll_at = (!self.claiming.is_empty()).then(|| now + POLL_INTERVAL);
        if std::mem::take(&mut self.has_applied) || self.idle_at.is_some_and(|at| at <= now) {
            self.idle_at = None;
            let lines = self.claiming.iter().cloned();
            self.woken
                .extend(lines.map(|(key, line)| (key, line, None)));
        }
    }
}

/// The next of `ids` that still needs an element.
fn next_in_turn<'a, 'b>(
    entries: &'a mut BTreeMap<u64, Entry>,
    ids: &mut impl Iterator<Item = &'b u64>,
) -> Option<&'a mut Entry> {
    let id = ids.find(|id| entries[*id].claim != Some(Claim::Supplied))?;
    entries.get_mut(id)
}

#[cfg(test)]
mod tests;
