//! Watches a key or a prefix for changes, in revision order.
//!
//! A watch is a revision and holds no server state. Each call asks any node for the changes after
//! it, so none is lost or duplicated when nodes fail or the leader changes. A started watch retries
//! through outages until it is dropped. History is limited: a caller that falls too far behind gets
//! an error, and must read everything again and watch from there.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use kelp_wire::{ExtendedRequest, Revision, Status, Typed, Watch as WireWatch, WatchChanges};
use tokio::time::sleep;

use crate::client::Client;
use crate::entry::{Event, Events};
use crate::error::{ClientError, unexpected};
use crate::options::{RequestOptions, WatchOptions, WatchedKeys};

/// A change to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// Its new value; `None` when it is gone or holds a collection.
    pub value: Option<Bytes>,
    /// When it changed. Keys that were written together have one revision.
    pub revision: Revision,
}

/// A batch of changes, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The changes; empty if there were none for a while.
    pub changes: Vec<Change>,
    /// All changes up to this revision have been returned. A later watch can resume after it.
    pub revision: Revision,
}

/// A watch in progress.
#[derive(Clone, Debug)]
pub struct Watch {
    client: Client,
    options: WatchOptions,
    has_begun: bool,
}

/// Delay before a retry, for calls that fail without a backoff of their own.
const PAUSE: Duration = Duration::from_millis(200);

impl Watch {
    pub(crate) fn new(client: Client, options: WatchOptions) -> Self {
        Self {
            client,
            options,
            has_begun: false,
        }
    }

    /// The revision up to which all changes were returned; a later watch can resume after it.
    /// `None` until the first reply, if no start revision was given.
    pub fn revision(&self) -> Option<Revision> {
        self.options.after
    }

    /// Waits for the next changes, or returns an empty batch after a second or two. Without a start
    /// revision the first call returns immediately, and every later write is reported. Cancel-safe:
    /// changes that were not returned come again. After its first reply the watch waits through
    /// outages indefinitely; use [`Watch::try_next`] to detect them.
    ///
    /// # Errors
    /// `Unavailable` when no node has answered yet. `Refused` with [`Status::RevisionGone`] when changes are missing that
    /// are not kept any more: read everything again, as with [`Scan::revision`](crate::Scan::revision). After any
    /// other error the same changes may be asked for again.
    pub async fn next(&mut self) -> Result<Changes, ClientError> {
        self.next_typed().await.map(without_types)
    }

    /// Waits for the next changes, also through outages. Unlike [`Watch::next`], it tells a
    /// collection from a deletion, and returns only once there is a change. Cancel-safe.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn next_events(&mut self) -> Result<Events, ClientError> {
        loop {
            let (changes, revision) = self.next_typed().await?;
            if !changes.is_empty() {
                let events = changes.into_iter().map(Event::from).collect();
                return Ok(Events { events, revision });
            }
        }
    }

    /// Fixes the start of a watch that has no start revision, so that it reports every later write.
    ///
    /// # Errors
    /// As for any read; see [`ClientError`].
    pub async fn begin(mut self) -> Result<Self, ClientError> {
        if self.options.after.is_none() {
            self.try_next_typed().await?;
        }
        Ok(self)
    }

    async fn next_typed(&mut self) -> Result<(Vec<Typed<Change>>, Revision), ClientError> {
        loop {
            match self.try_next_typed().await {
                Err(ClientError::Unavailable { reason, .. }) if self.has_begun => {
                    tracing::debug!(%reason, "the watch waits for a node");
                    sleep(PAUSE).await;
                }
                decided => return decided,
            }
        }
    }

    /// As [`Watch::next`], but fails with `Unavailable` if no node answers within the client's
    /// timeout. The watch remains usable.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn try_next(&mut self) -> Result<Changes, ClientError> {
        self.try_next_typed().await.map(without_types)
    }

    /// As [`Watch::try_next`], with the type of each key that now holds a collection. Also returns
    /// the revision up to which all changes have been returned.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn try_next_typed(&mut self) -> Result<(Vec<Typed<Change>>, Revision), ClientError> {
        let (key, is_prefix) = match &self.options.keys {
            WatchedKeys::Key(key) => (key, false),
            WatchedKeys::Prefix(prefix) => (prefix, true),
        };
        let watch = WireWatch {
            database: self.options.database,
            key,
            is_prefix,
            after: self.options.after,
            ..WireWatch::default()
        };
        let options = RequestOptions::default();
        let reply = self
            .client
            .call_extended(ExtendedRequest::TypedWatch(watch), &options)
            .await?;
        let (Status::Ok, Some(revision)) = (reply.status, reply.revision) else {
            return Err(unexpected("answer to a watch"));
        };
        let value = &reply.value;
        let changes = WatchChanges::new(value).typed().map(|change| {
            let (change, collection) =
                change.map_err(|_| unexpected("watched change is cut short"))?;
            let entry = change.entry;
            let change = Change {
                key: value.slice_ref(entry.key),
                value: (!change.is_gone).then(|| value.slice_ref(entry.value)),
                revision: entry.revision,
            };
            Ok((change, collection))
        });
        let changes = changes.collect::<Result<_, ClientError>>()?;
        self.options.after = Some(revision);
        self.has_begun = true;
        Ok((changes, revision))
    }

    /// The changes as a stream that ends only after the first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Changes, ClientError>> + Send {
        stream::unfold(Some(self), |watch| async move {
            let mut watch = watch?;
            let next = watch.next().await;
            let watch = next.is_ok().then_some(watch);
            Some((next, watch))
        })
    }
}

fn without_types((changes, revision): (Vec<Typed<Change>>, Revision)) -> Changes {
    let changes = changes.into_iter().map(|(change, _)| change).collect();
    Changes { changes, revision }
}
