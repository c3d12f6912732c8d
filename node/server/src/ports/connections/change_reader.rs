//! Waits for changes of some keys and reads them within the node's memory, for the watches of the
//! client port and for KELP.CHANGES.

use std::time::Duration;

use kelp_redis::Kind;
use kelp_seams::blocking;
use kelp_state::shard::Target;
use kelp_state::{Change, Revision, StateError, Trimmed, TypedChange, VALUE_BYTES_MAX, Watched};
use kelp_wire::{
    LARGE_REPLY_BYTES_MAX, LARGE_VALUE_BYTES_MAX, REPLY_BYTES_MAX, ScanEntry, WatchChange,
};
use tokio::time::{Instant, timeout_at};

use super::{PortContext, Share, check_read};

/// A longer reply needs a reservation. It is small, because one change may wake thousands of watches.
const UNRESERVED_BYTES_MAX: usize = 1 << 10;

/// Changes, and the revision up to which they are complete.
pub(crate) type ChangePage = (Vec<TypedChange>, Revision);

pub(crate) struct ChangeReader<'a> {
    pub(crate) port: &'a PortContext,
    pub(crate) watched: &'a Watched,
    /// The client has all changes up to here. It grows while only other keys change.
    pub(crate) after: Revision,
    pub(crate) bytes_max: usize,
    /// Whether the client takes values over [`VALUE_BYTES_MAX`].
    pub(crate) takes_large: bool,
}

pub(crate) enum ChangeFailure {
    Trimmed(Trimmed),
    /// The client's revision is of another cluster or history. This one has reached only that.
    Ahead(Revision),
    /// The keys may change in another shard.
    Unserved(Target),
    NoMemory,
    Unreadable(StateError),
    /// The connection or the node has ended.
    Abandoned,
}

impl From<Trimmed> for ChangeFailure {
    fn from(trimmed: Trimmed) -> Self {
        Self::Trimmed(trimmed)
    }
}

impl ChangeReader<'_> {
    /// Whether this node has yet to reach the client's revision, and may only be behind.
    pub(crate) fn is_ahead(&self) -> bool {
        self.after > self.port.replica.raft.changes().through()
    }

    /// Call it after a read index. Waiting for a foreign revision would hide all changes before it.
    pub(crate) fn check_reached(&self) -> Result<(), ChangeFailure> {
        let through = self.port.replica.raft.changes().through();
        check_served(self.port, self.watched)?;
        if self.after > through {
            return Err(ChangeFailure::Ahead(through));
        }
        Ok(())
    }

    /// Returns true once there are changes or the node stops, and false after `time`.
    pub(crate) async fn wait(&mut self, time: Duration) -> Result<bool, ChangeFailure> {
        let (changes, end) = (self.port.replica.raft.changes(), Instant::now() + time);
        let mut shards = self.port.replica.raft.shard_watch();
        loop {
            check_served(self.port, self.watched)?;
            let (news, through) = self.read(1)?;
            if !news.is_empty() || changes.is_closed() {
                return Ok(true);
            }
            let mut waiter = changes.waiter(self.watched, through);
            let is_over = tokio::select! {
                biased;
                result = timeout_at(end, waiter.changed()) => result.is_err(),
                _ = shards.changed() => false,
            };
            self.after = waiter.unchanged_through();
            if is_over {
                return Ok(false);
            }
        }
    }

    /// The changes that this node has. `share` becomes the reservation for their reply.
    pub(crate) async fn page(
        &self,
        share: &mut Option<Share>,
    ) -> Result<ChangePage, ChangeFailure> {
        let page = self.reserved_page(share).await?;
        check_served(self.port, self.watched).map(|()| page)
    }

    async fn reserved_page(&self, share: &mut Option<Share>) -> Result<ChangePage, ChangeFailure> {
        let page = self.read(self.bytes_max)?;
        if has_segments(&page) {
            drop(page);
            return self.whole_page(share).await;
        }
        let bytes = self.reply_bytes(&page)?;
        if bytes <= UNRESERVED_BYTES_MAX {
            return Ok(page);
        }
        *share = self.port.budget.try_reserve(bytes);
        if share.is_some() {
            return Ok(page);
        }
        // The list may be larger than the reply, so a watch does not keep it while it waits.
        drop(page);
        let reserved = self.port.budget.reserve(bytes).await;
        *share = Some(reserved.ok_or(ChangeFailure::NoMemory)?);
        let page = self.read(bytes.min(self.bytes_max))?;
        if has_segments(&page) {
            return self.whole_page(share).await;
        }
        Ok(page)
    }

    fn read(&self, bytes_max: usize) -> Result<ChangePage, Trimmed> {
        let changes = self.port.replica.raft.changes();
        if self.takes_large {
            changes.read_with_large(self.watched, self.after, bytes_max)
        } else {
            changes.read(self.watched, self.after, bytes_max)
        }
    }

    /// Like `page`, for changes whose values must be read from the state.
    async fn whole_page(&self, share: &mut Option<Share>) -> Result<ChangePage, ChangeFailure> {
        let raft = &self.port.replica.raft;
        let value_bytes_max = if self.takes_large {
            LARGE_VALUE_BYTES_MAX
        } else {
            VALUE_BYTES_MAX
        };
        let read = || {
            let (view, changes) = (raft.state().view(), raft.changes());
            changes.read_whole(
                view,
                self.watched,
                self.after,
                self.bytes_max,
                value_bytes_max,
            )
        };
        let mut reserved_bytes = 0;
        let changes = loop {
            let changes = read()?;
            if changes.bytes_max() <= reserved_bytes {
                break changes;
            }
            // A watch keeps neither the list nor the view while it waits. Both may grow meanwhile.
            reserved_bytes = changes.bytes_max() + changes.bytes_max() / 8;
            drop((changes, share.take()));
            let reserved = self.port.budget.reserve(reserved_bytes).await;
            *share = Some(reserved.ok_or(ChangeFailure::NoMemory)?);
        };
        let completed = blocking(&*self.port.executor, move || changes.complete()).await;
        let page = completed
            .map_err(|_| ChangeFailure::Abandoned)?
            .map_err(ChangeFailure::Unreadable)?;
        self.reply_bytes(&page)?;
        Ok(page)
    }

    /// The length of the reply, unless that is more than the client takes.
    fn reply_bytes(&self, (changes, through): &ChangePage) -> Result<usize, Trimmed> {
        let sizes = changes.iter().map(|(change, _)| watch_change(change));
        let bytes: usize = sizes.map(|change| change.encoded_bytes()).sum();
        let bytes_max = if self.takes_large {
            LARGE_REPLY_BYTES_MAX
        } else {
            REPLY_BYTES_MAX
        };
        if bytes > bytes_max {
            return Err(Trimmed {
                kept_from: *through,
            });
        }
        Ok(bytes)
    }
}

/// Call it after reading a revision. One from after a suspension would hide changes in the child.
pub(crate) fn check_served(port: &PortContext, watched: &Watched) -> Result<(), ChangeFailure> {
    let checked = check_read(&port.replica.raft, |served| {
        if watched.is_prefix {
            served.check_prefix(watched.database, &watched.key)
        } else {
            served.check_key(watched.database, &watched.key)
        }
    });
    checked.map_err(ChangeFailure::Unserved)
}

fn has_segments((changes, _): &ChangePage) -> bool {
    changes.iter().any(|(_, kind)| *kind == Some(Kind::String))
}

pub(crate) fn watch_change(change: &Change) -> WatchChange<'_> {
    WatchChange {
        is_gone: change.value.is_none(),
        entry: ScanEntry {
            key: &change.key,
            value: change.value.as_deref().unwrap_or_default(),
            revision: change.revision,
        },
    }
}
