//! Recent changes to user keys, in order, for watchers.
//!
//! Every replica applies the same log, so a watcher can resume on any node from the last revision
//! it has seen. Changes are kept in memory up to a byte limit, sharing the buffers of their
//! entries. After a restart they cover only the replayed entries. docs/adr/0011 explains why they
//! are not stored on disk.
//!
//! ```text
//! gone  | kept: trimmed < revision <= through | to come
//!       '-- older watchers get Trimmed       '-- watchers here wait for a matching key
//! ```
//!
//! One *large revision*, whose values exceed [`VALUE_BYTES_MAX`], could push out everything else.
//! So the values of the newest one are kept beside the limit, and those of older ones are dropped
//! before any change is. Only the watchers that need these values get [`Trimmed`].

pub(crate) mod in_segments;
mod waiter;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use kelp_redis::Kind;
use tokio::sync::oneshot;

use crate::model::{LARGE_COMMAND_BYTES_MAX, Revision, VALUE_BYTES_MAX};

pub use waiter::Waiter;

/// Memory of a change besides its key and value.
const CHANGE_OVERHEAD_BYTES: usize = 96;

/// A key was written or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The revision of the change; several keys may share one.
    pub revision: Revision,
    /// The database of the key.
    pub database: u8,
    /// The user's key.
    pub key: Bytes,
    /// The new value; `None` if the key was removed, or holds a collection or a string in segments.
    pub value: Option<Bytes>,
}

/// A change, with the type of its key if that now holds a collection or a string in segments.
/// [`Changes::read_whole`] gets the values of such strings.
pub type TypedChange = (Change, Option<Kind>);

/// The keys covered by a watch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Watched {
    /// The database.
    pub database: u8,
    /// A key or a prefix; an empty prefix matches all keys.
    pub key: Bytes,
    /// Whether `key` is a prefix.
    pub is_prefix: bool,
}

impl Watched {
    fn includes(&self, change: &Change) -> bool {
        let fits = if self.is_prefix {
            change.key.starts_with(&self.key)
        } else {
            change.key == self.key
        };
        fits && change.database == self.database
    }
}

/// Some of the requested changes are no longer kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("changes are kept from revision {kept_from} on")]
pub struct Trimmed {
    /// The oldest revision from which a watch can resume.
    pub kept_from: Revision,
}

/// A handle to a replica's recent changes. Clones share their state.
#[derive(Clone)]
pub struct Changes {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The value of a string in segments is its length here, and never leaves this module.
    kept: VecDeque<TypedChange>,
    /// The memory of `kept`, without the values of `large`.
    bytes: usize,
    bytes_max: usize,
    /// The large revisions that have their values, with the bytes of those; the oldest is first.
    large: VecDeque<(Revision, usize)>,
    /// The large revisions without them. A large value is `None` with [`Kind::String`] there, and any
    /// other value is empty.
    stripped: BTreeSet<Revision>,
    /// Changes up to this revision were dropped.
    trimmed: Revision,
    /// Changes up to this revision were published.
    through: Revision,
    /// The waiters, by watched key or prefix.
    waiting: BTreeMap<Watched, BTreeMap<u64, oneshot::Sender<Revision>>>,
    /// The number of the newest waiter.
    waiter_last: u64,
    is_closed: bool,
}

impl Changes {
    /// Keeps about `bytes_max` bytes of changes.
    pub fn new(bytes_max: usize) -> Self {
        let state = State {
            bytes_max,
            ..State::default()
        };
        Self {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns about `bytes_max` bytes of changes to the watched keys with revisions above `after`,
    /// but at least one complete revision if there is one. A value over [`VALUE_BYTES_MAX`] is `None`.
    /// The changes are complete up to the returned revision.
    ///
    /// # Errors
    /// Some of the changes are no longer kept.
    pub fn read(
        &self,
        watched: &Watched,
        after: Revision,
        bytes_max: usize,
    ) -> Result<(Vec<TypedChange>, Revision), Trimmed> {
        self.read_for(watched, after, bytes_max, false)
    }

    /// Like [`Changes::read`], with the values over [`VALUE_BYTES_MAX`].
    ///
    /// # Errors
    /// Some of the changes are no longer kept.
    pub fn read_with_large(
        &self,
        watched: &Watched,
        after: Revision,
        bytes_max: usize,
    ) -> Result<(Vec<TypedChange>, Revision), Trimmed> {
        self.read_for(watched, after, bytes_max, true)
    }

    fn read_for(
        &self,
        watched: &Watched,
        after: Revision,
        bytes_max: usize,
        takes_large: bool,
    ) -> Result<(Vec<TypedChange>, Revision), Trimmed> {
        let (mut changes, through) = self.read_kept(watched, after, bytes_max, takes_large)?;
        for (change, _) in changes.iter_mut().filter(|(_, kind)| kind.is_some()) {
            change.value = None;
        }
        Ok((changes, through))
    }

    fn read_kept(
        &self,
        watched: &Watched,
        after: Revision,
        bytes_max: usize,
        takes_large: bool,
    ) -> Result<(Vec<TypedChange>, Revision), Trimmed> {
        let state = self.lock();
        if after < state.trimmed {
            let kept_from = state.trimmed;
            return Err(Trimmed { kept_from });
        }
        let first = state
            .kept
            .partition_point(|(change, _)| change.revision <= after);
        let mut changes: Vec<TypedChange> = Vec::new();
        let mut bytes = 0;
        for (change, kind) in state.kept.range(first..) {
            let is_full = bytes >= bytes_max;
            let last = changes.last().map(|(last, _)| last.revision);
            if is_full && last != Some(change.revision) {
                let through = last.unwrap_or(after);
                return Ok((changes, through));
            }
            if watched.includes(change) {
                let needs_value =
                    change.value.is_some() || (takes_large && *kind == Some(Kind::String));
                if needs_value && state.stripped.contains(&change.revision) {
                    let kept_from = change.revision;
                    return Err(Trimmed { kept_from });
                }
                let mut change = (change.clone(), *kind);
                if !takes_large {
                    drop_if_large(&mut change);
                }
                bytes += bytes_of(&change.0);
                changes.push(change);
            }
        }
        Ok((changes, state.through.max(after)))
    }

    /// Resolves at the next change to the watched keys. Resolves immediately if the replica is
    /// already past `after` or the node is stopping.
    pub fn wait(&self, watched: &Watched, after: Revision) -> impl Future<Output = ()> + use<> {
        let mut waiter = self.waiter(watched, after);
        async move { waiter.changed().await }
    }

    /// Whether a watch waits for a change.
    pub fn has_waiters(&self) -> bool {
        !self.lock().waiting.is_empty()
    }

    /// Like [`Changes::wait`], and the waiter also tells how long the keys have stayed unchanged.
    pub fn waiter(&self, watched: &Watched, after: Revision) -> Waiter {
        let (waker, woken) = oneshot::channel();
        let mut state = self.lock();
        state.waiter_last += 1;
        let number = state.waiter_last;
        if state.through <= after && !state.is_closed {
            state
                .waiting
                .entry(watched.clone())
                .or_default()
                .insert(number, waker);
        }
        drop(state);
        Waiter {
            changes: self.clone(),
            watched: watched.clone(),
            number,
            woken,
            unchanged_through: after,
        }
    }

    /// The revision up to which all changes are published.
    pub fn through(&self) -> Revision {
        self.lock().through
    }

    /// Whether this node is stopping.
    pub fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Releases all current and future waiters, for shutdown.
    pub fn close(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        state.waiting.clear();
    }

    /// Publishes the changes of the next entry, whose last revision is `through`.
    pub fn push(&self, mut changes: Vec<TypedChange>, through: Revision) {
        let mut state = self.lock();
        let before = std::mem::replace(&mut state.through, through);
        if !state.waiting.is_empty() {
            for (change, _) in &changes {
                state.wake(change, before);
            }
        }
        state.drop_excess(&mut changes);
        let bytes: usize = changes.iter().map(|(change, _)| bytes_of(change)).sum();
        state.bytes += bytes;
        let large = if bytes > VALUE_BYTES_MAX {
            large_revisions(&changes)
        } else {
            Vec::new()
        };
        // A ring buffer touches all its capacity, so it grows by an eighth instead of doubling.
        let kept_count = state.kept.len();
        if state.kept.capacity() < kept_count + changes.len() {
            state.kept.reserve_exact(changes.len() + kept_count / 8);
        }
        state.kept.extend(changes);
        for (revision, value_bytes) in large {
            state.bytes -= value_bytes;
            // A script can write more than any command brings.
            if value_bytes > LARGE_COMMAND_BYTES_MAX {
                state.strip(revision);
            } else {
                state.large.push_back((revision, value_bytes));
            }
        }
        state.trim();
    }

    /// Drops all changes, after the state was loaded or replaced.
    pub fn restart(&self, through: Revision) {
        let mut state = self.lock();
        state.clear(through);
        state.through = through;
        state.waiting.clear();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nothing panics while it holds this lock")
    }
}

impl State {
    /// Wakes the waiters for this key and for its prefixes. Its entry follows the revision `before`.
    fn wake(&mut self, change: &Change, before: Revision) {
        let exact = Watched {
            database: change.database,
            key: change.key.clone(),
            is_prefix: false,
        };
        self.wake_exactly(&exact, before);
        // A key's prefixes sort before it; the nearest watched key bounds the next length to try.
        let mut length = change.key.len();
        loop {
            let prefix = Watched {
                key: change.key.slice(..length),
                is_prefix: true,
                ..exact
            };
            self.wake_exactly(&prefix, before);
            let nearest = self.waiting.range(..prefix).next_back();
            let shared = nearest.map(|(watched, _)| {
                let pairs = watched.key.iter().zip(&change.key);
                (watched.database, pairs.take_while(|(a, b)| a == b).count())
            });
            match shared {
                Some((database, shared)) if database == change.database && length > 0 => {
                    length = shared.min(length - 1);
                }
                _ => return,
            }
        }
    }

    fn wake_exactly(&mut self, watched: &Watched, before: Revision) {
        for waker in self
            .waiting
            .remove(watched)
            .unwrap_or_default()
            .into_values()
        {
            // A waiter that has ended needs no news.
            let _ = waker.send(before);
        }
    }

    fn clear(&mut self, trimmed: Revision) {
        self.kept.clear();
        self.bytes = 0;
        self.large.clear();
        self.stripped.clear();
        self.trimmed = trimmed;
    }

    /// Drops what `trim` would drop for the number of `new` alone. The ring buffer never shrinks, so
    /// it must not grow for them.
    fn drop_excess(&mut self, new: &mut Vec<TypedChange>) {
        let count_max = self.bytes_max / CHANGE_OVERHEAD_BYTES;
        if let Some((last, _)) = new.iter().nth_back(count_max) {
            self.clear(last.revision);
            new.retain(|(change, _)| change.revision > self.trimmed);
        }
    }

    /// Drops the values of a large revision, which `bytes` does not count.
    fn strip(&mut self, revision: Revision) {
        let first = self
            .kept
            .partition_point(|(change, _)| change.revision < revision);
        let changes = self.kept.range_mut(first..);
        for change in changes.take_while(|(change, _)| change.revision == revision) {
            drop_if_large(change);
            let (change, _) = change;
            change.value = change.value.take().map(|_| Bytes::new());
            // The key may share its buffer with the values.
            change.key = Bytes::copy_from_slice(&change.key);
        }
        self.stripped.insert(revision);
    }

    fn counted_bytes(&self, change: &Change) -> usize {
        if self.large.iter().any(|(at, _)| *at == change.revision) {
            bytes_of(change) - value_bytes_of(change)
        } else {
            bytes_of(change)
        }
    }

    /// The values of the large revisions before the newest.
    fn older_large_bytes(&self) -> usize {
        let older = self.large.iter().rev().skip(1);
        older.map(|(_, bytes)| bytes).sum()
    }

    fn trim(&mut self) {
        while self.large.len() > 1
            && self.bytes + self.older_large_bytes() > self.bytes_max
            && let Some((oldest, _)) = self.large.pop_front()
        {
            self.strip(oldest);
        }
        while self.bytes > self.bytes_max
            && let Some((oldest, _)) = self.kept.pop_front()
        {
            self.bytes -= self.counted_bytes(&oldest);
            self.trimmed = oldest.revision;
        }
        // Never keep part of a revision.
        while let Some((next, _)) = self.kept.front()
            && next.revision <= self.trimmed
        {
            self.bytes -= self.counted_bytes(next);
            self.kept.pop_front();
        }
        let trimmed = self.trimmed;
        self.large.retain(|(revision, _)| *revision > trimmed);
        while self
            .stripped
            .first()
            .is_some_and(|first| *first <= self.trimmed)
        {
            self.stripped.pop_first();
        }
    }
}

fn bytes_of(change: &Change) -> usize {
    CHANGE_OVERHEAD_BYTES + change.key.len() + value_bytes_of(change)
}

fn value_bytes_of(change: &Change) -> usize {
    change.value.as_ref().map_or(0, Bytes::len)
}

/// The large revisions among `changes`, with the bytes of their values.
fn large_revisions(changes: &[TypedChange]) -> Vec<(Revision, usize)> {
    let revisions = changes.chunk_by(|(one, _), (next, _)| one.revision == next.revision);
    let sized = revisions.map(|changes| {
        let bytes = changes.iter().map(|(change, _)| value_bytes_of(change));
        (changes[0].0.revision, bytes.sum())
    });
    sized
        .filter(|(_, bytes)| *bytes > VALUE_BYTES_MAX)
        .collect()
}

/// Leaves only the type of a value over [`VALUE_BYTES_MAX`].
fn drop_if_large((change, kind): &mut TypedChange) {
    if value_bytes_of(change) > VALUE_BYTES_MAX {
        (change.value, *kind) = (None, Some(Kind::String));
    }
}

#[cfg(test)]
mod tests;
