//! The memory budget that all client connections share: the share `replies` of the memory plan.
//!
//! ```text
//! held < soft limit     connections pipeline freely
//! held < hard limit     one request at a time per connection; large replies are still reserved
//! held < overflow       only small requests and replies; large ones wait, then are refused
//! beyond                large replies of writes are dropped; stalled connections are closed at once
//! ```
//!
//! A check that fails notes a shortage, on which [`super::reclaim`] acts.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use super::reclaim::Accounts;
use crate::base::memory_plan::MemoryPlan;
use crate::base::read_threads::ReadThreads;
use crate::observe::{ConnectionMetrics, MemoryMetrics};

/// A reply up to this size needs no reservation. It nearly always goes straight into the socket.
pub const SMALL_REPLY_BYTES: usize = 16 << 10;

/// What a connection may hold for requests when the budget is exhausted: 40 MiB for 10,000.
pub(crate) const SMALL_REQUEST_BYTES: usize = 4 << 10;

/// At this multiple of the soft limit, large output that cannot be refused in advance is not kept
/// either. A ceiling may lower that.
const OVERFLOW_FACTOR: usize = 4;

/// Idle connections keep their empty buffers only while less than this part of the budget is held.
/// With the default budget, that covers more than a thousand connections with small requests.
const IDLE_DIVISOR: usize = 8;

/// What is left above this part of the soft limit holds a small request of each of 10,000 clients.
const FULL_READS_DIVISOR: usize = 4;

/// The wait for a reservation: long enough for a stalled connection to be closed, and shorter than
/// the timeouts of Redis clients.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The wait for a long read's turn: the longest deadline of a request.
const LONG_READ_WAIT_MAX: Duration = Duration::from_mins(1);

/// What TLS buffers for a connection that has stopped reading: one record, encrypted and decrypted.
const TLS_INPUT_BYTES: usize = 40 << 10;

/// How often the first waiter tries again: about the time to send a large reply.
const RETRY_PAUSE: Duration = Duration::from_millis(2);

/// Bytes held by the connections of a node. Cheap to clone.
///
/// A connection reports its usage after each pass, so the sum overshoots by at most one reply for
/// each worker thread, plus the small requests and replies that are always allowed.
#[derive(Clone)]
pub struct Budget(Arc<Shared>);

struct Shared {
    connections: Arc<ConnectionMetrics>,
    memory: Arc<MemoryMetrics>,
    soft_bytes: usize,
    overflow_bytes: usize,
    /// The process is close to its ceiling, which halves the limits.
    is_tight: AtomicBool,
    /// The most bytes that a request has lacked since the last call of `take_shortage`.
    shortage: AtomicUsize,
    /// Held by the first of those that wait for a reservation.
    queue: Mutex<()>,
    long_reads: Semaphore,
    /// The TLS connections whose input may wait for memory. Their buffers count towards no share,
    /// because the requests that wait would then keep each other from ever getting theirs.
    tls_waiters: Arc<Semaphore>,
    accounts: Accounts,
}

/// One connection's share of the budget, or the reservation for a reply. Released on drop.
pub struct Share {
    budget: Budget,
    bytes: usize,
}

impl Budget {
    /// `bytes_max` is the highest soft limit.
    pub(crate) fn new(
        bytes_max: usize,
        connections: Arc<ConnectionMetrics>,
        memory: Arc<MemoryMetrics>,
        threads: ReadThreads,
    ) -> Self {
        let plan = memory.plan;
        let soft_bytes = bytes_max.min(plan.replies / 4 * 3);
        let overflow_bytes = soft_bytes.saturating_mul(OVERFLOW_FACTOR);
        Self(Arc::new(Shared {
            connections,
            memory,
            soft_bytes,
            overflow_bytes: overflow_bytes.min(plan.replies.saturating_add(plan.replies / 3)),
            is_tight: AtomicBool::new(false),
            shortage: AtomicUsize::new(0),
            queue: Mutex::new(()),
            long_reads: Semaphore::new(plan.long_read_count().min(threads.long_count())),
            tls_waiters: Arc::new(Semaphore::new(plan.input / TLS_INPUT_BYTES)),
            accounts: Accounts::default(),
        }))
    }

    pub fn memory(&self) -> &MemoryMetrics {
        &self.0.memory
    }

    pub(crate) fn plan(&self) -> &MemoryPlan {
        &self.0.memory.plan
    }

    /// Whether a connection that waits may keep its empty buffers.
    #[inline]
    pub(crate) fn allows_idle_buffers(&self) -> bool {
        self.held_bytes() < self.0.soft_bytes / IDLE_DIVISOR
    }

    /// Whether a connection may read more than a small request at once. Otherwise thousands that wait
    /// for memory would fill the budget with their buffers.
    pub(super) fn allows_full_reads(&self) -> bool {
        self.held_bytes() < self.0.soft_bytes / FULL_READS_DIVISOR
    }

    /// The largest reply that may be produced now without a reservation.
    #[inline]
    pub(crate) fn reply_bytes_free(&self) -> usize {
        let free = self.hard_bytes().saturating_sub(self.held_bytes());
        free.max(SMALL_REPLY_BYTES)
    }

    /// Whether the reply of an executed write may be kept. If not, that counts as a refusal.
    pub(crate) fn may_keep_reply(&self, bytes: usize) -> bool {
        let may_keep = bytes <= SMALL_REPLY_BYTES || !self.is_overflowing();
        if !may_keep {
            self.memory().count_refusal();
        }
        may_keep
    }

    /// Whether the hard limit is reached.
    pub(crate) fn is_full(&self) -> bool {
        self.held_bytes() >= self.hard_bytes()
    }

    pub fn share(&self) -> Share {
        Share {
            budget: self.clone(),
            bytes: 0,
        }
    }

    /// Reserves memory for a reply if that is free now.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Share> {
        let mut share = self.share();
        if self.held_bytes().saturating_add(bytes) <= self.hard_bytes() {
            share.set(bytes);
            // Another thread may have reserved in between.
            if self.held_bytes() <= self.hard_bytes() {
                return Some(share);
            }
        }
        self.note_shortage(bytes);
        None
    }

    /// Waits for a reservation, in the order of the calls. `None` means that the request is refused.
    pub(crate) async fn reserve(&self, bytes: usize) -> Option<Share> {
        if let Some(share) = self.try_reserve(bytes) {
            return Some(share);
        }
        let waiting = async {
            let _first = self.0.queue.lock().await;
            loop {
                match self.try_reserve(bytes) {
                    Some(share) => return share,
                    None => sleep(RETRY_PAUSE).await,
                }
            }
        };
        let share = timeout(WAIT_MAX, waiting).await.ok();
        if share.is_none() {
            self.memory().count_refusal();
        }
        share
    }

    /// Waits until a long read may run. It is refused early only if memory is the cause of the
    /// wait; reads that wait for the processor or the disk keep their order.
    pub(crate) async fn long_read_permit(&self) -> Option<SemaphorePermit<'_>> {
        let permit = self.long_read_permit_unless_short();
        timeout(LONG_READ_WAIT_MAX, permit).await.ok().flatten()
    }

    async fn long_read_permit_unless_short(&self) -> Option<SemaphorePermit<'_>> {
        let mut permit = pin!(self.0.long_reads.acquire());
        loop {
            match timeout(WAIT_MAX, permit.as_mut()).await {
                Ok(permit) => return permit.ok(),
                Err(_) if self.0.queue.try_lock().is_ok() => {}
                Err(_) => {
                    self.memory().count_refusal();
                    return None;
                }
            }
        }
    }

    /// Lets the input of one more TLS connection wait for memory, unless too many do.
    pub(super) fn tls_wait_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0.tls_waiters).try_acquire_owned().ok()
    }

    /// Notes that a request lacks `bytes` of this budget.
    pub fn note_shortage(&self, bytes: usize) {
        self.0.shortage.fetch_max(bytes.max(1), Ordering::Relaxed);
    }

    /// How many bytes must be freed for the requests that have lacked memory since the last call.
    pub(super) fn take_shortage(&self) -> usize {
        let lacked = self.0.shortage.swap(0, Ordering::Relaxed);
        if lacked == 0 && !self.is_overflowing() {
            return 0;
        }
        // Well below the soft limit, so that the next request does not meet a shortage again.
        let target = (self.soft_bytes() / 2).min(self.hard_bytes().saturating_sub(lacked));
        self.held_bytes().saturating_sub(target)
    }

    pub(super) fn is_overflowing(&self) -> bool {
        self.held_bytes() >= self.tightened(self.0.overflow_bytes)
    }

    pub(super) fn set_tight(&self, is_tight: bool) {
        self.0.is_tight.store(is_tight, Ordering::Relaxed);
    }

    /// A limit as it holds now.
    #[inline]
    pub(super) fn tightened(&self, bytes: usize) -> usize {
        bytes >> u32::from(self.0.is_tight.load(Ordering::Relaxed))
    }

    pub(super) fn accounts(&self) -> &Accounts {
        &self.0.accounts
    }

    #[inline]
    pub(super) fn soft_bytes(&self) -> usize {
        self.tightened(self.0.soft_bytes)
    }

    #[inline]
    fn hard_bytes(&self) -> usize {
        self.tightened(self.plan().replies)
    }

    #[inline]
    fn held_bytes(&self) -> usize {
        self.0.connections.held_bytes().load(Ordering::Relaxed)
    }
}

impl Share {
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Keeps the reservation until the last clone of `bytes` is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        struct Reserved {
            bytes: Bytes,
            _share: Share,
        }
        impl AsRef<[u8]> for Reserved {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Reserved {
            bytes,
            _share: self,
        })
    }

    /// The usage that was reported last.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reports the connection's current usage.
    pub fn set(&mut self, bytes: usize) {
        let held = self.budget.0.connections.held_bytes();
        if bytes > self.bytes {
            held.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else if bytes < self.bytes {
            held.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }

    /// Whether the connection may allocate more. `bytes` is its usage, reported or not.
    pub fn has_budget(&self, bytes: usize) -> bool {
        self.is_below(bytes, self.budget.soft_bytes())
    }

    /// Whether the node holds far more than its budget. `bytes` is as for `has_budget`.
    pub(crate) fn is_overflowing(&self, bytes: usize) -> bool {
        !self.is_below(bytes, self.budget.tightened(self.budget.0.overflow_bytes))
    }

    fn is_below(&self, bytes: usize, limit: usize) -> bool {
        self.budget.held_bytes().saturating_add(bytes) < limit.saturating_add(self.bytes)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use tokio::time::Instant;

    use super::*;

    /// The budget of a node with 512 MiB.
    pub(in crate::ports::connections) fn smallest() -> Budget {
        let memory = MemoryMetrics::new(MemoryPlan::new(512 << 20, 100));
        Budget::new(
            usize::MAX,
            Arc::default(),
            Arc::new(memory),
            ReadThreads::default(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_reservation_waits_for_memory_and_is_refused_in_time() {
        let budget = smallest();
        let all = budget.try_reserve(budget.plan().replies).unwrap();
        assert_eq!(budget.reply_bytes_free(), SMALL_REPLY_BYTES);
        assert_eq!(budget.take_shortage(), 0, "no request has lacked memory");
        let started = Instant::now();
        assert!(budget.reserve(1).await.is_none());
        assert_eq!(started.elapsed(), WAIT_MAX);
        assert!(budget.take_shortage() > budget.plan().replies / 2);
        let release = async {
            sleep(WAIT_MAX / 2).await;
            drop(all);
        };
        let (share, ()) = tokio::join!(budget.reserve(1_000), release);
        assert_eq!(share.map(|share| share.bytes()), Some(1_000));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_read_is_refused_early_only_behind_one_that_waits_for_memory() {
        let budget = smallest();
        let _running = budget.long_read_permit().await.unwrap();
        let started = Instant::now();
        assert!(budget.long_read_permit().await.is_none());
        assert_eq!(started.elapsed(), LONG_READ_WAIT_MAX);
        let lacking = async {
            sleep(WAIT_MAX / 2).await;
            budget.reserve(usize::MAX).await
        };
        let (permit, _) = tokio::join!(budget.long_read_permit(), lacking);
        assert!(permit.is_none());
        assert!(started.elapsed() < LONG_READ_WAIT_MAX + 2 * WAIT_MAX);
    }

    #[test]
    fn what_one_connection_holds_another_cannot_take() {
        let metrics = Arc::new(ConnectionMetrics::default());
        let budget = Budget::new(
            100,
            Arc::clone(&metrics),
            Arc::default(),
            ReadThreads::default(),
        );
        let (mut one, other) = (budget.share(), budget.share());
        one.set(60);
        assert!(other.has_budget(39));
        assert!(!other.has_budget(40));
        assert!(one.has_budget(99), "its own bytes count once");
        assert!(!one.has_budget(100));
        one.set(20);
        assert!(other.has_budget(79));
        drop(one);
        assert_eq!(metrics.held_bytes().load(Ordering::Relaxed), 0);
    }
}
