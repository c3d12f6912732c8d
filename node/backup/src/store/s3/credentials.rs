//! Keeps the credentials of a bucket, and fetches them again before they expire.
//!
//! There is no background work: the request that finds a refresh due does it. Meanwhile, and after
//! a failed refresh, requests use the old credentials until those expire.

mod container;
mod profile;
mod provider;
mod source;
mod text_file;
mod web_identity;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;

use kelp_seams::{Clock, Monotonic, WallMillis};
use kelp_storage::Seams;
use kelp_storage::seams::Vfs;
use rusty_s3::Credentials;

use crate::error::Result;
use source::Issued;

pub(super) use source::Source;

/// A refresh is due this long before the expiry, or after half of a shorter remaining time. It
/// allows for an outage of the provider, and for a clock that is behind.
const MARGIN: Duration = Duration::from_mins(10);

/// The least time between two refreshes of credentials that work, so that a provider that fails,
/// or returns the same ones, does not delay each request.
const REFRESH_PAUSE: Duration = Duration::from_secs(30);

pub(super) struct CredentialCache {
    source: Source,
    vfs: Arc<dyn Vfs>,
    clock: Arc<dyn Clock>,
    held: Mutex<Option<Held>>,
    /// Locked during a fetch, so that the threads of a store share its result.
    fetching: Mutex<()>,
}

#[derive(Clone)]
struct Held {
    credentials: Arc<Credentials>,
    expiry: Option<WallMillis>,
    refresh: Monotonic,
}

impl CredentialCache {
    pub(super) fn new(source: Source, seams: &Seams) -> Self {
        Self {
            source,
            vfs: Arc::clone(&seams.vfs),
            clock: Arc::clone(&seams.clock),
            held: Mutex::new(None),
            fetching: Mutex::new(()),
        }
    }

    /// The credentials for a request, after a refresh if that is due.
    pub(super) fn current(&self) -> Result<Arc<Credentials>> {
        let _fetching = match (self.valid(), self.fetching.try_lock()) {
            (_, Ok(guard)) => guard,
            (Some(held), Err(TryLockError::WouldBlock)) => return Ok(held.credentials),
            (_, Err(TryLockError::WouldBlock)) => lock(&self.fetching),
            (_, Err(TryLockError::Poisoned(poisoned))) => poisoned.into_inner(),
        };
        if let Some(held) = self
            .valid()
            .filter(|held| self.clock.monotonic() < held.refresh)
        {
            return Ok(held.credentials);
        }
        self.fetch().or_else(|error| {
            let Some(mut held) = self.valid() else {
                return Err(error);
            };
            tracing::warn!(%error, "the previous credentials for S3 stay in use");
            held.refresh = self.clock.monotonic() + REFRESH_PAUSE;
            *lock(&self.held) = Some(held.clone());
            Ok(held.credentials)
        })
    }

    /// The credentials for a request that cannot wait for an early refresh.
    pub(super) fn without_delay(&self) -> Result<Arc<Credentials>> {
        self.valid()
            .map_or_else(|| self.current(), |held| Ok(held.credentials))
    }

    /// Fetches credentials in place of those that the store has rejected. Returns whether they differ.
    pub(super) fn replace(&self, rejected: &Credentials) -> Result<bool> {
        let _fetching = lock(&self.fetching);
        let is_replaced = self
            .valid()
            .is_some_and(|held| *held.credentials != *rejected);
        Ok(is_replaced || *self.fetch()? != *rejected)
    }

    fn valid(&self) -> Option<Held> {
        let held = lock(&self.held).clone();
        held.filter(|held| held.expiry.is_none_or(|expiry| self.clock.wall() < expiry))
    }

    /// Returns also credentials that seem to have expired: this host's clock may be ahead.
    fn fetch(&self) -> Result<Arc<Credentials>> {
        let Issued {
            credentials,
            expiry,
        } = self.source.fetch(&*self.vfs)?;
        let interval = expiry.map_or(self.source.interval(), |expiry| {
            let left = Duration::from_millis(expiry.get().saturating_sub(self.clock.wall().get()));
            left.saturating_sub(MARGIN).max(left / 2).max(REFRESH_PAUSE)
        });
        let credentials = Arc::new(credentials);
        *lock(&self.held) = Some(Held {
            credentials: Arc::clone(&credentials),
            expiry,
            refresh: self.clock.monotonic() + interval,
        });
        Ok(credentials)
    }
}

/// Decodes any bytes as a credentials file, and as the reply of each provider.
pub(super) fn fuzz(bytes: &[u8]) {
    let text = text_file::decode(bytes);
    drop(profile::parse(&text, "default"));
    drop((container::parse(&text), web_identity::parse(&text)));
}

/// Each change under these locks is one assignment, so a panic leaves nothing half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
