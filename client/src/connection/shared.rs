//! State shared by callers and the driver, under one lock: queued frames and requests in flight.
//!
//! Wakers are called after the lock is released. No lock is held across an await.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use kelp_wire::{
    Executed, FrameLimits, Request, RequestId, Response, encode_request, encode_within,
};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::in_flight::{InFlight, PendingRequest, SlotIndex};
use super::reply::Reply;
use super::{CallError, CloseReason, ConnectionOptions};

/// Id of pings. No slot has it: slots are at most 65,536.
pub(super) const PING_ID: RequestId = RequestId::new(u32::MAX);

pub(super) struct Shared {
    state: Mutex<State>,
    capacity_freed: Notify,
}

struct State {
    /// Frames that the driver has not taken yet.
    outgoing: BytesMut,
    /// Length of all frames ever put into `outgoing`.
    queued: u64,
    in_flight: InFlight,
    /// Wakes the driver; present while the driver sleeps and has not been woken.
    driver: Option<Waker>,
    /// No deadline in flight is earlier. May be too early, never too late.
    deadline_min: Option<Instant>,
    /// When the number of pending replies last rose from zero.
    pending_since: Instant,
    /// Callers waiting for capacity.
    waiting_count: usize,
    closed: Option<CloseReason>,
}

/// The times from which the driver sets its timer.
pub(super) struct Watch {
    pub(super) deadline_min: Option<Instant>,
    /// Since when replies have been pending, if any are.
    pub(super) pending_since: Option<Instant>,
}

impl Shared {
    pub(super) fn new(options: &ConnectionOptions) -> Self {
        Self {
            state: Mutex::new(State {
                outgoing: BytesMut::new(),
                queued: 0,
                in_flight: InFlight::new(options.requests_max, options.request_bytes_max),
                driver: None,
                deadline_min: None,
                pending_since: Instant::now(),
                waiting_count: 0,
                closed: None,
            }),
            capacity_freed: Notify::new(),
        }
    }

    /// Ignores poisoning: a panicking driver closes the connection, so broken state is short-lived.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn closed(&self) -> Option<CloseReason> {
        self.lock().closed.clone()
    }

    /// Encodes a request and assigns it a slot, unless the in-flight limit is reached.
    pub(super) fn enter(
        &self,
        request: &Request<'_>,
        deadline: Instant,
    ) -> Result<Option<SlotIndex>, CallError> {
        let mut guard = self.lock();
        let state = &mut *guard;
        if let Some(reason) = &state.closed {
            return Err(CallError::Lost {
                reason: reason.clone(),
                executed: Executed::No,
            });
        }
        if !state.in_flight.has_capacity() {
            return Ok(None);
        }
        let id = state.in_flight.next().request_id();
        let before = state.outgoing.len();
        encode_within(&mut state.outgoing, id, request, &FrameLimits::LARGE)
            .map_err(CallError::Invalid)?;
        let frame_bytes = state.outgoing.len() - before;
        state.queued += u64::try_from(frame_bytes).expect("a frame is at most a few MiB");
        if !state.in_flight.has_pending() {
            state.pending_since = Instant::now();
        }
        let slot = state.in_flight.insert(PendingRequest {
            opcode: request.opcode(),
            is_write: request.is_write(),
            deadline,
            frame_bytes,
            frame_end: state.queued,
        });
        let earliest = state.deadline_min.get_or_insert(deadline);
        *earliest = deadline.min(*earliest);
        let driver = state.driver.take();
        drop(guard);
        if let Some(driver) = driver {
            driver.wake();
        }
        Ok(Some(slot))
    }

    pub(super) fn poll_reply(
        &self,
        slot: SlotIndex,
        context: &mut Context<'_>,
    ) -> Poll<Result<Reply, CallError>> {
        let mut state = self.lock();
        let result = state.in_flight.poll(slot, context);
        if result.is_ready() {
            self.notify_capacity(state);
        }
        result
    }

    pub(super) fn abandon(&self, slot: SlotIndex) {
        let mut state = self.lock();
        state.in_flight.abandon(slot);
        self.notify_capacity(state);
    }

    // Backpressure: callers beyond the limits wait here, in FIFO order.

    pub(super) fn capacity_freed(&self) -> &Notify {
        &self.capacity_freed
    }

    /// Counts the caller as a waiter until the guard is dropped.
    pub(super) fn wait_for_capacity(self: &Arc<Self>) -> WaiterGuard {
        self.lock().waiting_count += 1;
        WaiterGuard {
            shared: Arc::clone(self),
        }
    }

    /// Called after a waiter was admitted: there may be capacity for the next one too.
    pub(super) fn wake_next_waiter(&self) {
        self.notify_capacity(self.lock());
    }

    fn notify_capacity(&self, state: MutexGuard<'_, State>) {
        let wanted = state.waiting_count > 0 && state.in_flight.has_capacity();
        drop(state);
        if wanted {
            self.capacity_freed.notify_one();
        }
    }

    // Only the driver calls the methods below.

    /// Whether frames wait to be taken.
    pub(super) fn has_output(&self) -> bool {
        !self.lock().outgoing.is_empty()
    }

    /// Swaps the empty `writing` for the frames that wait. When there are none, remembers the
    /// driver's waker for the next caller and returns false.
    pub(super) fn take_output(&self, writing: &mut BytesMut, waker: &Waker) -> bool {
        let mut state = self.lock();
        if state.outgoing.is_empty() {
            state.driver = Some(waker.clone());
            return false;
        }
        std::mem::swap(&mut state.outgoing, writing);
        true
    }

    /// Lets the next caller wake the driver: it may bring an earlier deadline.
    pub(super) fn listen(&self, waker: &Waker) {
        self.lock().driver = Some(waker.clone());
    }

    pub(super) fn watch(&self) -> Watch {
        let state = self.lock();
        Watch {
            deadline_min: state.deadline_min,
            pending_since: state.in_flight.has_pending().then_some(state.pending_since),
        }
    }

    /// Sends an empty echo as a liveness probe.
    pub(super) fn ping(&self) {
        let mut state = self.lock();
        let before = state.outgoing.len();
        encode_request(&mut state.outgoing, PING_ID, &Request::Echo { value: &[] })
            .expect("an empty echo is within all limits");
        let frame_bytes = state.outgoing.len() - before;
        state.queued += u64::try_from(frame_bytes).expect("an empty echo is short");
    }

    /// Runs `deliver` under the lock, then wakes the callers that got a reply.
    pub(super) fn accept_all(
        &self,
        wakers: &mut Vec<Waker>,
        deliver: impl FnOnce(&mut Inbox<'_>) -> Result<(), CloseReason>,
    ) -> Result<(), CloseReason> {
        let mut state = self.lock();
        let result = deliver(&mut Inbox {
            in_flight: &mut state.in_flight,
            wakers,
        });
        self.notify_capacity(state);
        wake_all(wakers);
        result
    }

    /// Fails the calls whose deadline has passed.
    ///
    /// # Errors
    /// The connection must end: a request that timed out still waits to be written.
    pub(super) fn expire(
        &self,
        now: Instant,
        handed: u64,
        wakers: &mut Vec<Waker>,
    ) -> Result<(), CloseReason> {
        let mut state = self.lock();
        let expiry = state.in_flight.expire(now, handed, wakers);
        state.deadline_min = expiry.next;
        drop(state);
        wake_all(wakers);
        if expiry.unsent {
            return Err(CloseReason::Stalled);
        }
        Ok(())
    }

    /// Closes the connection and fails all requests and waiters. The first reason is kept. `handed`
    /// is the number of bytes written to the socket.
    pub(super) fn close(&self, reason: &CloseReason, handed: u64) {
        let mut wakers = Vec::new();
        let mut state = self.lock();
        state.closed.get_or_insert_with(|| reason.clone());
        state.in_flight.fail_all(reason, handed, &mut wakers);
        state.outgoing = BytesMut::new();
        wakers.extend(state.driver.take());
        drop(state);
        wake_all(&mut wakers);
        self.capacity_freed.notify_waiters();
    }
}

fn wake_all(wakers: &mut Vec<Waker>) {
    for waker in wakers.drain(..) {
        waker.wake();
    }
}

/// Where the driver puts replies while it holds the lock.
pub(super) struct Inbox<'a> {
    in_flight: &'a mut InFlight,
    wakers: &'a mut Vec<Waker>,
}

impl Inbox<'_> {
    /// Processes one frame; `own` converts its value to owned bytes.
    pub(super) fn accept(
        &mut self,
        response: &Response<'_>,
        own: impl FnOnce(&[u8]) -> Bytes,
    ) -> Result<(), CloseReason> {
        self.in_flight.accept(response, own, self.wakers)
    }
}

/// Guard that counts a caller as waiting for capacity.
pub(super) struct WaiterGuard {
    shared: Arc<Shared>,
}

impl Drop for WaiterGuard {
    fn drop(&mut self) {
        self.shared.lock().waiting_count -= 1;
    }
}
