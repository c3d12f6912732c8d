//! Watches a key or a prefix for changes, in revision order.
//!
//! A watch is a revision and holds no server state. Each call asks any node for the changes after
//! it, so none is lost or duplicated when nodes fail or the leader changes. A started watch retries
//! through outages until it is dropped. History is limited: a caller that falls too far behind gets
//! an error, and must read everything again and watch from there.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use kelp_wire::{Request, Revision, Status, Watch as WireWatch, WatchChanges};
use tokio::time::sleep;

use crate::client::Client;
use crate::entry::{Content, Event, Events};
use crate::error::{ClientError, unexpected};
use crate::options::{RequestOptions, WatchOptions, WatchedKeys};

/// A change to a key with a plain value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// Its new value; `None` if it was deleted or has expired.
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

    /// Waits for the next changes. Without a start revision, every write after the first reply of a
    /// node is reported. Cancel-safe: changes that were not returned come again. After its first reply
    /// the watch waits through outages indefinitely; use [`Watch::try_next`] to detect them.
    ///
    /// # Errors
    /// `Unavailable` when no node has answered yet. `Refused` with [`Status::RevisionGone`] when changes are missing that
    /// are not kept any more: read everything again, as with [`Scan::revision`](crate::Scan::revision). After any
    /// other error the same changes may be asked for again.
    pub async fn next_events(&mut self) -> Result<Events, ClientError> {
        loop {
            let next = self.next_reply().await?;
            if !next.events.is_empty() {
                return Ok(next);
            }
        }
    }

    /// As [`Watch::next_events`], for keys that have only plain values. It returns an empty batch
    /// after a second or two, and at once on the first call without a start revision.
    ///
    /// # Errors
    /// As [`Watch::next_events`], and [`ClientError::NoValue`] for a change without its value.
    pub async fn next(&mut self) -> Result<Changes, ClientError> {
        let before = self.options.after;
        let Events { events, revision } = self.next_reply().await?;
        let changes: Result<_, _> = events.into_iter().map(Change::of).collect();
        if changes.is_err() {
            self.options.after = before;
        }
        changes.map(|changes| Changes { changes, revision })
    }

    /// Fixes the start of a watch that has no start revision, so that it reports every later write.
    ///
    /// # Errors
    /// As for any read; see [`ClientError`].
    pub async fn begin(mut self) -> Result<Self, ClientError> {
        if self.options.after.is_none() {
            self.try_next().await?;
        }
        Ok(self)
    }

    async fn next_reply(&mut self) -> Result<Events, ClientError> {
        loop {
            match self.try_next().await {
                Err(ClientError::Unavailable { reason, .. }) if self.has_begun => {
                    tracing::debug!(%reason, "the watch waits for a node");
                    sleep(PAUSE).await;
                }
                decided => return decided,
            }
        }
    }

    /// As [`Watch::next_events`], but returns no events after a second or two, and fails with
    /// `Unavailable` if no node answers within the client's timeout. The watch remains usable.
    ///
    /// # Errors
    /// As [`Watch::next_events`].
    pub async fn try_next(&mut self) -> Result<Events, ClientError> {
        let (key, is_prefix) = match &self.options.keys {
            WatchedKeys::Key(key) => (key, false),
            WatchedKeys::Prefix(prefix) => (prefix, true),
        };
        let watch = WireWatch {
            database: self.options.database,
            key,
            is_prefix,
            with_types: true,
            after: self.options.after,
            ..WireWatch::default()
        };
        let options = RequestOptions::default();
        let reply = self.client.call(Request::Watch(watch), &options).await?;
        let (Status::Ok, Some(revision)) = (reply.status, reply.revision) else {
            return Err(unexpected("answer to a watch"));
        };
        let value = &reply.value;
        let events = WatchChanges::new(value).typed().map(|change| {
            let (change, without_value) =
                change.map_err(|_| unexpected("watched change is cut short"))?;
            let entry = change.entry;
            let plain = (!change.is_gone).then(|| Content::Value(value.slice_ref(entry.value)));
            Ok(Event {
                key: value.slice_ref(entry.key),
                content: without_value.map(Content::from).or(plain),
                revision: entry.revision,
            })
        });
        let events = events.collect::<Result<_, ClientError>>()?;
        self.options.after = Some(revision);
        self.has_begun = true;
        Ok(Events { events, revision })
    }

    /// The changes as a stream that ends only after the first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Events, ClientError>> + Send {
        stream::unfold(Some(self), |watch| async move {
            let mut watch = watch?;
            let next = watch.next_events().await;
            let watch = next.is_ok().then_some(watch);
            Some((next, watch))
        })
    }
}

impl Change {
    fn of(event: Event) -> Result<Self, ClientError> {
        let value = event.content.map(|content| content.into_value(&event.key));
        Ok(Self {
            value: value.transpose()?,
            key: event.key,
            revision: event.revision,
        })
    }
}
