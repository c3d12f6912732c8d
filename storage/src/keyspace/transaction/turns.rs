//! Gives a transaction or a bulk load that keeps losing to other writers its turn.
//!
//! After a few conflicts it claims its keyspaces, and other threads wait before they write to them.
//! Claims are served in the order of their numbers, which is the same in all keyspaces. Each wait
//! has a limit, because the transaction may be waiting for the very thread that wants to write.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::thread::{self, ThreadId};
use std::time::Duration;

use crate::base::error::StorageError;
use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::base::sync::{Condvar, Mutex, MutexGuard, PoisonError, lock};
use crate::keyspace::Keyspace;

/// Others wait for a claim this many times as long as its longest attempt took, and `WAIT_MIN` more.
const WAIT_FACTOR: u32 = 4;
const WAIT_MIN: Duration = Duration::from_millis(250);

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

type Claims = BTreeMap<u64, Claim>;

/// The claims on one keyspace.
#[derive(Default)]
pub(crate) struct Turns {
    /// Whether there is a claim, for writers that take no lock.
    is_claimed: AtomicBool,
    claims: Mutex<Claims>,
    ended: Condvar,
}

#[derive(Clone, Copy)]
struct Claim {
    thread: ThreadId,
    wait_max: Duration,
    /// Any write defeats a load, so one that may not wait is refused.
    is_load: bool,
}

/// A claim on some keyspaces, which ends when this is dropped.
pub(crate) struct Turn<'a> {
    number: u64,
    keyspaces: &'a [&'a Keyspace],
}

impl<'a> Turn<'a> {
    /// Claims `keyspaces` for attempts that take about `duration`, and waits for earlier claims.
    pub(super) fn take(keyspaces: &'a [&'a Keyspace], duration: Duration) -> Self {
        Self::claim(keyspaces, duration, false).awaited()
    }

    /// Like `take`, for a bulk load.
    pub(crate) fn of_load(keyspaces: &'a [&'a Keyspace], duration: Duration) -> Self {
        Self::claim(keyspaces, duration, true).awaited()
    }

    /// For a load that has the writer lock, so that a write that may not wait does not queue for it.
    /// It waits for no other thread, so no writer needs to end its claim.
    pub(crate) fn of_merge(keyspaces: &'a [&'a Keyspace]) -> Self {
        Self::claim(keyspaces, Duration::from_hours(24), true)
    }

    fn claim(keyspaces: &'a [&'a Keyspace], duration: Duration, is_load: bool) -> Self {
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let claim = Claim {
            thread: thread::current().id(),
            is_load,
            wait_max: duration
                .saturating_mul(WAIT_FACTOR)
                .saturating_add(WAIT_MIN),
        };
        for turns in keyspaces.iter().map(|keyspace| &keyspace.shared.turns) {
            let mut claims = lock(&turns.claims);
            claims.insert(number, claim);
            turns.is_claimed.store(true, Ordering::Relaxed);
        }
        Self { number, keyspaces }
    }

    fn awaited(self) -> Self {
        for turns in self.keyspaces.iter().map(|keyspace| &keyspace.shared.turns) {
            turns.wait_before(lock(&turns.claims), self.number);
        }
        self
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        for keyspace in self.keyspaces {
            let turns = &keyspace.shared.turns;
            turns.end(&mut lock(&turns.claims), self.number);
        }
    }
}

impl Turns {
    #[inline]
    pub(in crate::keyspace) fn is_claimed(&self) -> bool {
        self.is_claimed.load(Ordering::Relaxed)
    }

    /// Waits for the claims that other threads have now, unless this thread has one.
    #[cold]
    pub(in crate::keyspace) fn wait(&self, may_wait: bool) -> Result<(), StorageError> {
        let (claims, own) = (lock(&self.claims), thread::current().id());
        if !may_wait && claims.values().any(|claim| claim.is_load) {
            return Err(StorageError::Stalled);
        }
        if may_wait && claims.values().all(|claim| claim.thread != own) {
            self.wait_before(claims, NEXT_NUMBER.load(Ordering::Relaxed));
        }
        Ok(())
    }

    /// Waits for the claims of other threads below number `end`, and ends those that take too long.
    #[cold]
    fn wait_before(&self, mut claims: MutexGuard<'_, Claims>, end: u64) {
        let own = thread::current().id();
        // The first claim of this thread is that of an outer transaction, which has the turn.
        while let Some((&number, &claim)) = claims.range(..end).next()
            && claim.thread != own
        {
            let lasts = |claims: &mut Claims| claims.contains_key(&number);
            let waited = self.ended.wait_timeout_while(claims, claim.wait_max, lasts);
            (claims, _) = waited.unwrap_or_else(PoisonError::into_inner);
            self.end(&mut claims, number);
        }
    }

    fn end(&self, claims: &mut Claims, number: u64) {
        if claims.remove(&number).is_some() {
            self.is_claimed.store(!claims.is_empty(), Ordering::Relaxed);
            self.ended.notify_all();
        }
    }
}
