//! Watching: a read that waits until a key has changed.
//!
//! A request names the last revision that the client has seen. The reply has the later changes and
//! the next such revision. The node keeps no state per client, so the client may switch nodes. If
//! nothing changes before the deadline, the reply is a progress mark confirmed by a majority.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelp_raft::ReadError;
use kelp_state::shard::Coverage;
use kelp_state::{Revision, Trimmed, TypedChange, Watched};
use kelp_wire::{Status, Watch};
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

use super::needs::check_watch;
use super::read::{FRAME_BYTES_TARGET, put_frame};
use super::session::RequestMark;
use super::{answer, entry_types};
use crate::access::{AccessRefusal, Actor};
use crate::ports::connections::change_reader::{
    ChangeFailure, ChangePage, ChangeReader, check_served, watch_change,
};
use crate::ports::connections::disk_read::Shortage;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::connections::scan::without_value;
use crate::ports::connections::{PortContext, Share};
use crate::ports::services::administration::answer_of;
use crate::ports::services::members::Answer;
use crate::ports::shard::Owner;

/// How long a request without a deadline waits for a change.
const WAIT_DEFAULT: Duration = Duration::from_secs(10);

/// Time reserved before the deadline for the ReadIndex round.
const CONFIRM_TIME_MAX: Duration = Duration::from_secs(1);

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
    Read(ChangeFailure),
    NoMajority(ReadError),
    Refused(AccessRefusal),
    /// The client cannot read one of the changes.
    EntryType(Status, String),
}

impl From<ChangeFailure> for WatchFailure {
    fn from(failure: ChangeFailure) -> Self {
        Self::Read(failure)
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
            Err(ChangeFailure::Abandoned.into())
        };
        let mut share = None;
        let changed = tokio::select! {
            biased;
            changed = self.changed(&mut share) => changed,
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
            Err(WatchFailure::Read(ChangeFailure::NoMemory | ChangeFailure::Abandoned)) => {
                return (Shortage::Busy.served(), None);
            }
            Err(WatchFailure::Refused(refusal)) => answer_of(refusal.into()),
            Err(WatchFailure::Read(ChangeFailure::Trimmed(Trimmed { kept_from }))) => {
                let text = format!(
                    "changes are kept from revision {} on: read everything again, and watch from there",
                    kept_from.get()
                );
                Answer::new(Status::RevisionGone, text)
            }
            Err(WatchFailure::Read(ChangeFailure::Ahead(reached))) => {
                let text = format!(
                    "this cluster has only reached revision {reached}: read everything again, and watch from there"
                );
                Answer::new(Status::RevisionGone, text)
            }
            Err(WatchFailure::Read(ChangeFailure::Unreadable(error))) => {
                tracing::error!(%error, "a watch cannot read the state");
                Answer::new(Status::Unavailable, "this node cannot read a changed value")
            }
            Err(WatchFailure::Read(ChangeFailure::Unserved(target))) => {
                let raft = &self.port.replica.raft;
                match Owner::of(raft, target, Coverage::Cluster) {
                    Owner::Shard(_) if self.after.is_some() => Answer::new(
                        Status::RevisionGone,
                        "a split has moved the keys: read everything again, and watch from there",
                    ),
                    owner => {
                        Answer::new(Status::Unavailable, owner.refusal(raft, target).to_string())
                    }
                }
            }
            Err(WatchFailure::EntryType(status, text)) => Answer::new(status, text),
            Err(WatchFailure::NoMajority(error)) => {
                let text = format!("no majority confirms that nothing has changed: {error}");
                Answer::new(Status::Unavailable, text)
            }
        };
        answer::refusal(&mut reply, self.mark, status, &text, &self.port);
        (ServedRead { status, reply }, share)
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

    /// The changes, or a progress mark. `share` becomes the reservation for the reply.
    async fn changed(&self, share: &mut Option<Share>) -> Result<ChangePage, WatchFailure> {
        let Some(after) = self.after else {
            // A new watch: return the revision after which the client sees all changes.
            let through = self.confirmed(self.wait).await?;
            check_served(&self.port, &self.watched)?;
            return Ok((Vec::new(), through));
        };
        let mut reader = ChangeReader {
            port: &self.port,
            watched: &self.watched,
            after,
            bytes_max: self.bytes_max,
            takes_large: self.mark.takes_large,
        };
        let end = Instant::now() + self.wait;
        if reader.is_ahead() {
            self.confirmed(self.wait).await?;
            reader.check_reached()?;
        }
        let left = end.saturating_duration_since(Instant::now());
        let quiet = left.saturating_sub(CONFIRM_TIME_MAX.min(self.wait / 2));
        if !reader.wait(quiet).await? {
            self.confirmed(CONFIRM_TIME_MAX).await?;
        }
        let (changes, through) = reader.page(share).await?;
        for (_, kind) in &changes {
            entry_types::check(self.mark, kind.map(without_value))
                .map_err(|(status, text)| WatchFailure::EntryType(status, text))?;
        }
        Ok((changes, through))
    }

    /// A revision that includes everything that is committed by now.
    async fn confirmed(&self, deadline: Duration) -> Result<Revision, ReadError> {
        let raft = &self.port.replica.raft;
        let confirmed = tokio::time::timeout(deadline, raft.applied_read_index(deadline)).await;
        confirmed.unwrap_or(Err(ReadError::Timeout))?;
        Ok(raft.changes().through())
    }
}

/// Appends the frames of an answer.
fn put_changed(out: &mut BytesMut, mark: RequestMark, changes: &[TypedChange], through: Revision) {
    let mut frame = BytesMut::new();
    for (change, kind) in changes {
        let change = watch_change(change);
        if !frame.is_empty() && frame.len() + change.encoded_bytes() > FRAME_BYTES_TARGET {
            put_frame(out, mark, &frame, None);
            frame.clear();
        }
        change.encode_typed(kind.map(without_value), &mut frame);
    }
    put_frame(out, mark, &frame, Some((&[], through)));
}
