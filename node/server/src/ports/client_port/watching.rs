//! Watching: a read that waits until a key has changed.
//!
//! A request names the last revision that the client has seen. The reply has the later changes and
//! the next such revision. The node keeps no state per client, so the client may switch nodes. If
//! nothing changes before the deadline, the reply is a progress mark confirmed by a majority.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelp_raft::{Change, ReadError, Revision, StateError, Trimmed, TypedChange, Watched};
use kelp_redis::Kind;
use kelp_seams::blocking;
use kelp_wire::{CollectionType, ScanEntry, Status, Watch, WatchChange};
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

use super::answer;
use super::needs::check_watch;
use super::read::{FRAME_BYTES_TARGET, put_frame};
use super::session::RequestMark;
use crate::access::{AccessRefusal, Actor};
use crate::ports::administration::answer_of;
use crate::ports::connections::disk_read::Shortage;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::connections::{PortContext, Share};
use crate::ports::members::Answer;

/// How long a request without a deadline waits for a change.
const WAIT_DEFAULT: Duration = Duration::from_secs(10);

/// Time reserved before the deadline for the ReadIndex round.
const CONFIRM_TIME_MAX: Duration = Duration::from_secs(1);

/// A longer reply needs a reservation. It is small, because one change may wake thousands of watches.
const UNRESERVED_BYTES_MAX: usize = 1 << 10;

/// An owned watch request.
pub(super) struct WatchJob {
    port: Arc<PortContext>,
    mark: RequestMark,
    watched: Watched,
    after: Option<Revision>,
    bytes_max: usize,
    wait: Duration,
}

/// The reason why a watch failed.
enum WatchFailure {
    Trimmed(Trimmed),
    NoMajority(ReadError),
    Refused(AccessRefusal),
    NoMemory,
    Unreadable(StateError),
    /// The connection has ended.
    Abandoned,
}

impl From<Trimmed> for WatchFailure {
    fn from(trimmed: Trimmed) -> Self {
        Self::Trimmed(trimmed)
    }
}

impl From<ReadError> for WatchFailure {
    fn from(error: ReadError) -> Self {
        Self::NoMajority(error)
    }
}

impl WatchJob {
    pub(super) fn new(
        port: &Arc<PortContext>,
        mark: RequestMark,
        watch: &Watch<'_>,
        deadline_max: Duration,
    ) -> Self {
        Self {
            port: Arc::clone(port),
            mark,
            watched: Watched {
                database: watch.database,
                key: Bytes::copy_from_slice(watch.key),
                is_prefix: watch.is_prefix,
            },
            after: watch.after,
            bytes_max: watch.page_bytes_max(),
            wait: watch.deadline.unwrap_or(WAIT_DEFAULT).min(deadline_max),
        }
    }

    /// The reply, once there is one or `actor` has lost the right to it, and its reservation.
    pub(super) async fn serve(
        self,
        actor: Actor,
        mut user_changes: Receiver<()>,
    ) -> (ServedRead, Option<Share>) {
        let denied = async {
            while user_changes.changed().await.is_ok() {
                self.check(actor)?;
            }
            Err(WatchFailure::Abandoned)
        };
        let mut share = None;
        let changed = tokio::select! {
            biased;
            changed = self.reserved_changes(&mut share) => changed,
            denied = denied => denied,
        };
        let mut reply = BytesMut::new();
        // The table is published before the changes of its entry, so this sees every earlier one.
        let Answer { status, text } = match self.check(actor).and(changed) {
            Ok((changed, through)) => {
                put_changed(&mut reply, self.mark, &changed, through);
                let status = Status::Ok;
                return (ServedRead { status, reply }, share);
            }
            Err(WatchFailure::NoMemory | WatchFailure::Abandoned) => {
                return (Shortage::Busy.served(), None);
            }
            Err(WatchFailure::Refused(refusal)) => {
                answer_of(&self.port.access, actor, refusal.into())
            }
            Err(WatchFailure::Trimmed(Trimmed { kept_from })) => {
                let text = format!(
                    "changes are kept from revision {} on: read everything again, and watch from there",
                    kept_from.get()
                );
                Answer::new(Status::RevisionGone, text)
            }
            Err(WatchFailure::Unreadable(error)) => {
                tracing::error!(%error, "a watch cannot read the state");
                Answer::new(Status::Unavailable, "this node cannot read a changed value")
            }
            Err(WatchFailure::NoMajority(error)) => {
                let text = format!("no majority confirms that nothing has changed: {error}");
                Answer::new(Status::Unavailable, text)
            }
        };
        answer::refusal(&mut reply, self.mark, status, &text, &self.port);
        (ServedRead { status, reply }, share)
    }

    /// Like `changed`, and sets `share` to the reservation for the reply.
    async fn reserved_changes(
        &self,
        share: &mut Option<Share>,
    ) -> Result<(Vec<TypedChange>, Revision), WatchFailure> {
        let (changes, through) = self.changed().await?;
        if let Some(after) = self.after
            && changes.iter().any(is_in_segments)
        {
            drop(changes);
            return self.whole_changes(after, share).await;
        }
        let bytes = self.reply_bytes(&changes, through)?;
        let Some(after) = self.after.filter(|_| bytes > UNRESERVED_BYTES_MAX) else {
            return Ok((changes, through));
        };
        *share = self.port.budget.try_reserve(bytes);
        if share.is_some() {
            return Ok((changes, through));
        }
        // The list may be larger than the reply, so a watch does not keep it while it waits.
        drop(changes);
        let reserved = self.port.budget.reserve(bytes).await;
        *share = Some(reserved.ok_or(WatchFailure::NoMemory)?);
        let (changes, through) = self.read(after, bytes.min(self.bytes_max))?;
        if changes.iter().any(is_in_segments) {
            return self.whole_changes(after, share).await;
        }
        Ok((changes, through))
    }

    fn read(
        &self,
        after: Revision,
        bytes_max: usize,
    ) -> Result<(Vec<TypedChange>, Revision), Trimmed> {
        let changes = self.port.replica.raft.changes();
        if self.mark.takes_large {
            changes.read_with_large(&self.watched, after, bytes_max)
        } else {
            changes.read_typed(&self.watched, after, bytes_max)
        }
    }

    /// Like `reserved_changes`, for changes whose values must be read from the state.
    async fn whole_changes(
        &self,
        after: Revision,
        share: &mut Option<Share>,
    ) -> Result<(Vec<TypedChange>, Revision), WatchFailure> {
        let raft = &self.port.replica.raft;
        let value_bytes_max = self.mark.value_bytes_max();
        let read = || {
            let (view, changes) = (raft.state().view(), raft.changes());
            changes.read_whole(view, &self.watched, after, self.bytes_max, value_bytes_max)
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
            *share = Some(reserved.ok_or(WatchFailure::NoMemory)?);
        };
        let completed = blocking(&*self.port.executor, move || changes.complete()).await;
        let (changes, through) = completed
            .map_err(|_| WatchFailure::Abandoned)?
            .map_err(WatchFailure::Unreadable)?;
        self.reply_bytes(&changes, through)?;
        Ok((changes, through))
    }

    /// The length of the reply, unless that is more than the client takes.
    fn reply_bytes(&self, changes: &[TypedChange], through: Revision) -> Result<usize, Trimmed> {
        let sizes = changes.iter().map(|(change, _)| watch_change(change));
        let bytes: usize = sizes.map(|change| change.encoded_bytes()).sum();
        if bytes > self.mark.reply_bytes_max() {
            return Err(Trimmed { kept_from: through });
        }
        Ok(bytes)
    }

    fn check(&self, actor: Actor) -> Result<(), WatchFailure> {
        let watch = Watch {
            key: &self.watched.key,
            is_prefix: self.watched.is_prefix,
            ..Watch::default()
        };
        let access = &self.port.access;
        let checked = access.check(&access.table(), actor, |rights| {
            check_watch(rights, &watch)?;
            rights.check_named_database(self.watched.database)
        });
        checked.map_err(WatchFailure::Refused)
    }

    async fn changed(&self) -> Result<(Vec<TypedChange>, Revision), WatchFailure> {
        let changes = self.port.replica.raft.changes();
        let Some(after) = self.after else {
            // A new watch: return the revision after which the client sees all changes.
            let through = self.confirmed(self.wait).await?;
            return Ok((Vec::new(), through));
        };
        let quiet = self
            .wait
            .saturating_sub(CONFIRM_TIME_MAX.min(self.wait / 2));
        let change = async {
            let mut seen = after;
            loop {
                let (news, through) = self.read(after, self.bytes_max)?;
                if !news.is_empty() || changes.is_closed() {
                    return Ok::<_, WatchFailure>((news, through));
                }
                seen = through.max(seen);
                changes.wait(&self.watched, seen).await;
            }
        };
        if let Ok(changed) = tokio::time::timeout(quiet, change).await {
            return changed;
        }
        self.confirmed(CONFIRM_TIME_MAX).await?;
        Ok(self.read(after, self.bytes_max)?)
    }

    /// A revision that includes everything that is committed by now.
    async fn confirmed(&self, deadline: Duration) -> Result<Revision, ReadError> {
        let raft = &self.port.replica.raft;
        let until = Instant::now() + deadline;
        let point = raft.read_index(deadline).await?;
        let left = until.saturating_duration_since(Instant::now());
        raft.wait_applied(point.index, left).await?;
        Ok(raft.changes().through())
    }
}

/// Appends the frames of an answer.
fn put_changed(out: &mut BytesMut, mark: RequestMark, changes: &[TypedChange], through: Revision) {
    let mut frame = BytesMut::new();
    for (change, kind) in changes {
        let collection = kind.and_then(|kind| CollectionType::from_byte(kind as u8));
        let change = watch_change(change);
        if !frame.is_empty() && frame.len() + change.encoded_bytes() > FRAME_BYTES_TARGET {
            put_frame(out, mark, &frame, None);
            frame.clear();
        }
        change.encode_typed(collection.filter(|_| mark.is_redis), &mut frame);
    }
    put_frame(out, mark, &frame, Some((&[], through)));
}

fn is_in_segments((_, kind): &TypedChange) -> bool {
    *kind == Some(Kind::String)
}

fn watch_change(change: &Change) -> WatchChange<'_> {
    WatchChange {
        is_gone: change.value.is_none(),
        entry: ScanEntry {
            key: &change.key,
            value: change.value.as_deref().unwrap_or_default(),
            revision: change.revision,
        },
    }
}
