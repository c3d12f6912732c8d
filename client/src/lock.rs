//! A lock with a TTL and a fencing token.
//!
//! The key holds `ID:NAME`, where the id is random. Renewal, release and fenced writes compare that
//! value, which stays while the revision changes. The token is the revision of the first write.

mod lease_clock;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::SystemClock;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use self::lease_clock::LeaseClock;
use crate::{
    Client, ClientError, Condition, Content, Expiry, Operation, OwnedTransaction, RequestOptions,
    Revision, Status, Swapped, WatchOptions,
};

/// The id and its colon.
const ID_BYTES: usize = 33;

/// A renewal may then fail once, or wait for an election.
const RENEWALS_PER_TTL: u32 = 3;

/// A shorter TTL would end during the write that takes the lock.
const TTL_MIN: Duration = Duration::from_millis(10);

/// Far above any lease, and far from the end of the clocks.
const TTL_MAX: Duration = Duration::from_hours(24 * 365);

/// How a [`Lock`] is held.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockOptions {
    /// How long the lock outlives its last renewal. Several seconds outlast a change of leader.
    pub ttl: Duration,
    /// Whether a task renews the lock until it is released or dropped; true by default.
    pub keep_alive: bool,
    /// Shown in the key's value, for people; empty by default.
    pub name: Bytes,
    /// Number of the logical database; 0 by default.
    pub database: u8,
}

impl LockOptions {
    /// The default options with this TTL.
    pub fn new(ttl: Duration) -> Self {
        Self {
            ttl,
            keep_alive: true,
            name: Bytes::new(),
            database: 0,
        }
    }

    pub(crate) fn request(&self) -> RequestOptions {
        RequestOptions {
            database: self.database,
            ..RequestOptions::default()
        }
    }
}

/// A lock that is held. Dropping it releases it in the background.
///
/// A holder that is paused can lose the lock without noticing. So guard each write: use
/// [`Lock::transaction`] in Kelp, and give [`Lock::token`] to any other system.
///
/// ```no_run
/// # async fn example(client: kelp_client::Client) -> Result<(), kelp_client::ClientError> {
/// use std::time::Duration;
/// use kelp_client::{Lock, Operation};
///
/// let lock = Lock::acquire(&client, "locks/report", Duration::from_secs(10)).await?;
/// let write = lock.transaction().then(Operation::put("report", "done"));
/// assert!(client.transact(&write).await?.succeeded);
/// lock.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Lock {
    lease: Arc<Lease>,
    token: Revision,
    renewer: Option<AbortHandle>,
    is_released: bool,
}

#[derive(Debug)]
struct Lease {
    client: Client,
    key: Bytes,
    value: Bytes,
    options: LockOptions,
    clock: LeaseClock<SystemClock>,
    /// The key cannot expire before this time of `clock`. Invariant: once it has passed, it stays.
    end: watch::Sender<Instant>,
}

impl Lock {
    /// Waits until the lock is free, takes it, and keeps it alive. Waiters have no order.
    ///
    /// # Errors
    /// See [`ClientError`]. After `OutcomeUnknown`, or if the future is dropped, the lock may be
    /// taken until its TTL ends.
    pub async fn acquire(
        client: &Client,
        key: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Self, ClientError> {
        Self::acquire_with(client, key, &LockOptions::new(ttl)).await
    }

    /// As [`Lock::acquire`], with options.
    pub async fn acquire_with(
        client: &Client,
        key: impl AsRef<[u8]>,
        options: &LockOptions,
    ) -> Result<Self, ClientError> {
        let key = key.as_ref();
        loop {
            if let Some(lock) = Self::try_acquire_with(client, key, options).await? {
                return Ok(lock);
            }
            wait_for_value(client, key, options, |value| value.is_none()).await?;
        }
    }

    /// As [`Lock::acquire`], but returns `None` if the lock is taken.
    pub async fn try_acquire(
        client: &Client,
        key: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Option<Self>, ClientError> {
        Self::try_acquire_with(client, key, &LockOptions::new(ttl)).await
    }

    /// As [`Lock::try_acquire`], with options.
    pub async fn try_acquire_with(
        client: &Client,
        key: impl AsRef<[u8]>,
        options: &LockOptions,
    ) -> Result<Option<Self>, ClientError> {
        if !(TTL_MIN..=TTL_MAX).contains(&options.ttl) {
            let problem = "the TTL of a lock is from 10 ms to a year".to_owned();
            return Err(ClientError::Configuration { problem });
        }
        let id = format!("{:016x}{:016x}:", client.random(), client.random());
        let value = Bytes::from([id.as_bytes(), &options.name].concat());
        let clock = LeaseClock::new(SystemClock::new());
        let (asked, expiry) = (clock.now(), Expiry::After(options.ttl));
        let request = RequestOptions {
            expiry,
            ..options.request()
        };
        let taken = client.put_if_with(&key, Condition::Absent, &value, &request);
        let Swapped::Done(written) = taken.await? else {
            return Ok(None);
        };
        let lease = Arc::new(Lease {
            client: client.clone(),
            key: Bytes::copy_from_slice(key.as_ref()),
            value,
            options: options.clone(),
            clock,
            end: watch::Sender::new(asked + options.ttl),
        });
        let keep_alive = || tokio::spawn(Arc::clone(&lease).keep_alive()).abort_handle();
        Ok(Some(Self {
            renewer: options.keep_alive.then(keep_alive),
            token: written.revision,
            is_released: false,
            lease,
        }))
    }

    /// The fencing token. It is higher than that of every earlier holder, and renewals keep it.
    pub fn token(&self) -> Revision {
        self.token
    }

    /// A transaction that succeeds only while this lock is held. Send it to the lock's database.
    pub fn transaction(&self) -> OwnedTransaction {
        self.lease.transaction()
    }

    /// Whether the lock is surely held, by this machine's clock, which includes the time that it
    /// has slept. Once false, it stays so.
    pub fn is_held(&self) -> bool {
        self.lease.clock.now() < self.lease.end()
    }

    /// Resolves when the lock may be lost: it was not renewed in time, or its key was replaced.
    pub async fn lost(&self) {
        let mut end = self.lease.end.subscribe();
        loop {
            let left = self.lease.clock.until(*end.borrow_and_update());
            if timeout(left, end.changed()).await.is_err() && !self.is_held() {
                return;
            }
        }
    }

    /// Starts the TTL again. Returns false if the lock is lost.
    ///
    /// # Errors
    /// See [`ClientError`]. The lock is still held until its earlier end.
    pub async fn renew(&self) -> Result<bool, ClientError> {
        self.lease.renew().await
    }

    /// Frees the lock. Returns false if its key had expired or was replaced.
    ///
    /// # Errors
    /// See [`ClientError`]. The lock is then freed when its TTL ends.
    pub async fn release(mut self) -> Result<bool, ClientError> {
        self.is_released = true;
        let lease = Arc::clone(&self.lease);
        drop(self);
        lease.release().await
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let Some(renewer) = &self.renewer {
            renewer.abort();
        }
        // Without a runtime, or after an error, the TTL frees the lock.
        if !self.is_released
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let lease = Arc::clone(&self.lease);
            runtime.spawn(async move { lease.release().await });
        }
    }
}

impl Lease {
    fn end(&self) -> Instant {
        *self.end.borrow()
    }

    fn transaction(&self) -> OwnedTransaction {
        OwnedTransaction::new().when(&self.key, Condition::value(&self.value))
    }

    async fn keep_alive(self: Arc<Self>) {
        let period = self.options.ttl / RENEWALS_PER_TTL;
        let mut next = self.end() - period * (RENEWALS_PER_TTL - 1);
        loop {
            sleep(self.clock.until(next)).await;
            next = self.clock.now() + period;
            match self.renew().await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => tracing::warn!(%error, "a lock was not renewed"),
            }
        }
    }

    async fn renew(&self) -> Result<bool, ClientError> {
        let (asked, ttl) = (self.clock.now(), self.options.ttl);
        if self.end() <= asked {
            // After a sleep of the machine, the timer of `lost` is late.
            self.end.send_modify(|_| {});
            return Ok(false);
        }
        let renewal = self
            .transaction()
            .then(Operation::expire(&self.key, Expiry::After(ttl)));
        let renewed = self
            .client
            .transact_with(&renewal, &self.options.request())
            .await?;
        let now = self.clock.now();
        self.end.send_modify(|end| {
            let is_held = renewed.succeeded && now < *end;
            *end = if is_held {
                (*end).max(asked + ttl)
            } else {
                (*end).min(now)
            };
        });
        Ok(now < self.end())
    }

    async fn release(&self) -> Result<bool, ClientError> {
        let (own, request) = (Condition::value(&self.value), self.options.request());
        let deleted = self.client.delete_if_with(&self.key, own, &request).await?;
        Ok(matches!(deleted, Swapped::Done(_)))
    }
}

/// The name in the value of a lock. A value of another form is its own name.
pub(crate) fn name_in(value: &Bytes) -> Bytes {
    let has_id = value.get(ID_BYTES - 1) == Some(&b':');
    value.slice(if has_id { ID_BYTES } else { 0 }..)
}

/// Waits until a lock's key has a value, or none, that `is_wanted`, and returns that.
pub(crate) async fn wait_for_value(
    client: &Client,
    key: &[u8],
    options: &LockOptions,
    is_wanted: impl Fn(Option<&Bytes>) -> bool,
) -> Result<Option<Bytes>, ClientError> {
    let database = options.database;
    loop {
        let watch = client.watch(WatchOptions {
            database,
            ..WatchOptions::of_key(key)
        });
        let mut watch = watch.begin().await?;
        let record = client.get_with(key, &options.request()).await?;
        let mut value = record.map(|record| record.value);
        loop {
            if is_wanted(value.as_ref()) {
                return Ok(value);
            }
            match watch.next_events().await {
                Ok(mut news) => match news.events.pop().and_then(|event| event.content) {
                    None => value = None,
                    Some(Content::Value(new)) => value = Some(new),
                    // A get finds the value, or says why there is none.
                    Some(Content::Collection(_) | Content::OmittedValue) => break,
                },
                Err(ClientError::Refused {
                    status: Status::RevisionGone,
                    ..
                }) => break,
                Err(error) => return Err(error),
            }
        }
    }
}
