//! The cluster client: sends requests to any node and fails over to the others.
//!
//! A call tries the nodes in turn until its deadline, provided that a retry is safe: the request
//! was not executed, is read-only, or has a session sequence number. Leader addresses and silent
//! connections are not kept after a failed attempt, so the client never sticks to a dead node.

mod attempts;
mod builder;
mod conditional;
mod lane;
mod redis;
mod session;
mod slow_attempt;

use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::Rng;
use kelp_wire::{Expiry, ReadOptions, Request, Revision, SessionToken, Status, WriteOptions};

use crate::connection::Reply;
use crate::error::ClientError;
use crate::options::{RequestOptions, ScanOptions, WatchOptions};
use crate::scan::Scan;
use crate::watch::Watch;
use builder::Settings;
use lane::Lane;

pub use builder::ClientBuilder;
pub use conditional::{Incremented, Outcome, Swapped, Transacted};

/// A handle on a cluster. Clones share the connections, which close with the last clone.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

struct Inner {
    settings: Settings,
    rng: Arc<dyn Rng>,
    lanes: Vec<Arc<Lane>>,
    next_lane: AtomicUsize,
    /// The highest log position in any reply so far.
    seen: Mutex<Option<SessionToken>>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("endpoints", &self.inner.settings.endpoints)
            .finish_non_exhaustive()
    }
}

/// The result of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// Revision that the key has now.
    pub revision: Revision,
    /// A read that carries this sees the write on any node.
    pub token: Option<SessionToken>,
}

/// The result of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deleted {
    /// Whether there was something to delete.
    pub existed: bool,
    /// Revision of the deletion, if the node reports it.
    pub revision: Option<Revision>,
    /// A read that carries this sees the deletion on any node.
    pub token: Option<SessionToken>,
}

/// The result of a get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The value.
    pub value: Bytes,
    /// Revision of the write that set it.
    pub revision: Revision,
    /// The remaining TTL, if the key has one. Not reported inside transactions.
    pub time_left: Option<Duration>,
    /// The log position that the read observed.
    pub token: Option<SessionToken>,
}

impl Client {
    /// Returns a builder with the default settings.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Sets a key. Durable on a majority when it returns.
    ///
    /// # Errors
    /// See [`ClientError`]; after `OutcomeUnknown` the write may have happened.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Written, ClientError> {
        self.put_with(key, value, &RequestOptions::default()).await
    }

    /// As [`Client::put`], with options.
    pub async fn put_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<Written, ClientError> {
        let request = Request::Put {
            database: options.database,
            key: key.as_ref(),
            value: value.as_ref(),
            options: options.write(),
        };
        let reply = self.call(request, options).await?;
        match (reply.status, reply.revision) {
            (Status::Ok, Some(revision)) => Ok(Written {
                revision,
                token: reply.token,
            }),
            (Status::Ok, None) => Err(unexpected(&reply, "put without revision")),
            _ => Err(unexpected(&reply, "status of a put")),
        }
    }

    /// Reads a key; `None` when it is absent.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Record>, ClientError> {
        self.get_with(key, &RequestOptions::default()).await
    }

    /// As [`Client::get`], with options.
    pub async fn get_with(
        &self,
        key: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<Option<Record>, ClientError> {
        self.read(key.as_ref(), false, options).await
    }

    /// Reads a key's metadata and leaves the value empty; `None` if the key is absent. Unlike a get,
    /// it also works on a collection.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn head(
        &self,
        key: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<Option<Record>, ClientError> {
        self.read(key.as_ref(), true, options).await
    }

    async fn read(
        &self,
        key: &[u8],
        without_value: bool,
        options: &RequestOptions,
    ) -> Result<Option<Record>, ClientError> {
        let request = Request::Get {
            database: options.database,
            key,
            without_value,
            options: ReadOptions {
                deadline: None,
                consistency: options.consistency,
                token: options.token,
            },
        };
        let reply = self.call(request, options).await?;
        match (reply.status, reply.revision) {
            (Status::NotFound, _) => Ok(None),
            (Status::Ok, Some(revision)) => Ok(Some(Record {
                value: reply.value,
                revision,
                time_left: reply.time_left,
                token: reply.token,
            })),
            (Status::Ok, None) => Err(unexpected(&reply, "record without revision")),
            _ => Err(unexpected(&reply, "status of a get")),
        }
    }

    /// Removes a key. Durable on a majority when it returns.
    ///
    /// # Errors
    /// See [`ClientError`]; after `OutcomeUnknown` the key may be gone.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<Deleted, ClientError> {
        self.delete_with(key, &RequestOptions::default()).await
    }

    /// As [`Client::delete`], with options.
    pub async fn delete_with(
        &self,
        key: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<Deleted, ClientError> {
        let request = Request::Delete {
            database: options.database,
            key: key.as_ref(),
            options: WriteOptions::default(),
        };
        let reply = self.call(request, options).await?;
        match reply.status {
            Status::Ok | Status::NotFound => Ok(Deleted {
                existed: reply.status == Status::Ok,
                revision: reply.revision,
                token: reply.token,
            }),
            _ => Err(unexpected(&reply, "status of a delete")),
        }
    }

    /// Sets or removes a key's expiry. Returns false if the key does not exist.
    ///
    /// # Errors
    /// See [`ClientError`]; after `OutcomeUnknown` it may have happened.
    pub async fn expire(&self, key: impl AsRef<[u8]>, expiry: Expiry) -> Result<bool, ClientError> {
        let options = RequestOptions {
            expiry,
            ..RequestOptions::default()
        };
        self.expire_with(key, &options).await
    }

    /// As [`Client::expire`], with options that include the expiry.
    pub async fn expire_with(
        &self,
        key: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<bool, ClientError> {
        let request = Request::Expire {
            database: options.database,
            key: key.as_ref(),
            options: options.write(),
        };
        let reply = self.call(request, options).await?;
        match reply.status {
            Status::Ok => Ok(true),
            Status::NotFound => Ok(false),
            _ => Err(unexpected(&reply, "status of an expire")),
        }
    }

    /// Creates a scan. Nothing is sent until the first page is requested.
    pub fn scan(&self, options: ScanOptions) -> Scan {
        Scan::new(self.clone(), options)
    }

    /// Creates a watch. Nothing is sent until the first changes are requested; see [`Watch::begin`].
    pub fn watch(&self, options: WatchOptions) -> Watch {
        Watch::new(self.clone(), options)
    }

    /// Watches a key. Every write after this call is reported.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn watch_key(&self, key: impl AsRef<[u8]>) -> Result<Watch, ClientError> {
        self.watch(WatchOptions::of_key(key)).begin().await
    }

    /// As [`Client::watch_key`], for the keys that begin with `prefix`.
    pub async fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Watch, ClientError> {
        self.watch(WatchOptions::of_prefix(prefix)).begin().await
    }

    pub(crate) fn random(&self) -> u64 {
        self.inner.rng.next_u64()
    }

    /// One node's view of the cluster, as JSON text.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn status(&self) -> Result<String, ClientError> {
        self.text(Request::Status).await
    }

    /// Changes the membership or transfers leadership. `change` and the reply are JSON objects,
    /// described in `docs/formats/wire.md`.
    ///
    /// # Errors
    /// See [`ClientError`]. If the outcome is unknown, the change may still happen: check the
    /// status.
    pub async fn change_members(
        &self,
        change: &str,
        options: &RequestOptions,
    ) -> Result<String, ClientError> {
        let request = Request::Members {
            change: change.as_bytes(),
            deadline: None,
        };
        text_of(&self.call(request, options).await?)
    }

    /// One node's most recent slow requests, as a JSON array.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn slow_log(&self) -> Result<String, ClientError> {
        self.text(Request::SlowLog).await
    }

    /// The metrics of one node, in the text format of Prometheus.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn metrics(&self) -> Result<String, ClientError> {
        self.text(Request::Metrics).await
    }

    /// Runs one step of a backup, given as a JSON object (see `docs/formats/wire.md`). All steps of
    /// a backup must go to the same node.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn backup_step(&self, step: &str) -> Result<Bytes, ClientError> {
        let request = Request::Backup {
            step: step.as_bytes(),
            deadline: None,
        };
        let reply = self.call(request, &RequestOptions::default()).await?;
        value_of(reply, "status of a step of a backup")
    }

    async fn text(&self, request: Request<'_>) -> Result<String, ClientError> {
        text_of(&self.call(request, &RequestOptions::default()).await?)
    }

    /// Sends bytes to a node and back, to check that it responds.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn echo(&self, value: impl AsRef<[u8]>) -> Result<Bytes, ClientError> {
        let request = Request::Echo {
            value: value.as_ref(),
        };
        let reply = self.call(request, &RequestOptions::default()).await?;
        value_of(reply, "status of an echo")
    }

    /// Sends any request with the usual retries and error handling, and sets its deadline option. A
    /// returned reply has a non-error status (below 16).
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn call<'a>(
        &'a self,
        request: Request<'a>,
        options: &RequestOptions,
    ) -> impl Future<Output = Result<Reply, ClientError>> + Send + use<'a> {
        let timeout = options.timeout.unwrap_or(self.inner.settings.timeout);
        let request = match self.inner.seen() {
            Some(token) => request.with_token(token),
            None => request,
        };
        self.call_on(self.next_lane(), request, timeout)
    }

    /// As [`Client::call`], on this lane.
    async fn call_on(
        &self,
        lane: &Arc<Lane>,
        request: Request<'_>,
        timeout: Duration,
    ) -> Result<Reply, ClientError> {
        let reply = attempts::run(&self.inner, lane, request, timeout).await?;
        self.inner.note_token(reply.token);
        Ok(reply)
    }

    /// A dedicated connection, for requests that depend on state held by one node.
    pub(crate) fn private_lane(&self) -> PrivateLane {
        let endpoints = self.inner.settings.endpoints.len();
        let first = self.inner.next_lane.fetch_add(1, Ordering::Relaxed) % endpoints;
        PrivateLane {
            client: self.clone(),
            lane: Arc::new(Lane::new(endpoints, first)),
        }
    }

    /// Opens one connection, if none is open, to learn whether the cluster can be reached.
    async fn reach(&self) -> Result<(), ClientError> {
        attempts::reach(&self.inner, self.next_lane()).await
    }

    fn next_lane(&self) -> &Arc<Lane> {
        let next = self.inner.next_lane.fetch_add(1, Ordering::Relaxed);
        &self.inner.lanes[next % self.inner.lanes.len()]
    }
}

/// A lane dedicated to one caller.
#[derive(Clone)]
pub(crate) struct PrivateLane {
    client: Client,
    lane: Arc<Lane>,
}

impl PrivateLane {
    /// As [`Client::call`].
    pub(crate) async fn call(
        &self,
        request: Request<'_>,
        options: &RequestOptions,
    ) -> Result<Reply, ClientError> {
        let timeout = options
            .timeout
            .unwrap_or(self.client.inner.settings.timeout);
        self.client.call_on(&self.lane, request, timeout).await
    }
}

impl Inner {
    fn seen(&self) -> Option<SessionToken> {
        *self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note_token(&self, token: Option<SessionToken>) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        *seen = seen.max(token);
    }
}

/// The value of a reply whose status must be `Ok`.
fn value_of(reply: Reply, problem: &'static str) -> Result<Bytes, ClientError> {
    match reply.status {
        Status::Ok => Ok(reply.value),
        _ => Err(unexpected(&reply, problem)),
    }
}

fn text_of(reply: &Reply) -> Result<String, ClientError> {
    if reply.status != Status::Ok {
        return Err(unexpected(reply, "status of a request for text"));
    }
    String::from_utf8(Vec::from(reply.value.clone()))
        .map_err(|_| unexpected(reply, "text is not UTF-8"))
}

fn unexpected(reply: &Reply, problem: &'static str) -> ClientError {
    let executed = reply.status.executed();
    ClientError::UnexpectedReply { problem, executed }
}
