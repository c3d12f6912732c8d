//! The requests of one connection that the node has not answered yet: a table of slots.
//!
//! Pure bookkeeping: no lock, no socket. A slot has two sides that end independently: a reply is
//! pending or not, and a caller waits for it or not. It is free again when both have ended.
//!
//! ```text
//!                    caller leaves                      reply, or the connection ends
//! pending, awaited ───────────────▶ pending, abandoned ───────────────────────────▶ free
//!       │ deadline                         ▲ caller takes the timeout                 ▲
//!       ├──────────▶ pending, timed out ───┘                                          │
//!       └─ reply ──▶ answered ─────────────────────── caller takes it or leaves ──────┘
//! ```

#[cfg(test)]
mod tests;

use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use kelp_wire::{Executed, LARGE_REPLY_BYTES_MAX, Opcode, RequestId, Response};
use tokio::time::Instant;

use super::reply::Reply;
use super::{CallError, CloseReason};

/// More slots would waste memory: the node's own window is far smaller.
const SLOTS_MAX: usize = 65_536;

/// Position of a slot in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SlotIndex(usize);

impl SlotIndex {
    /// The request id of the slot. Never 0, which error frames use when they know no request.
    pub(super) fn request_id(self) -> RequestId {
        RequestId::new(u32::try_from(self.0 + 1).expect("slots are at most 65,536"))
    }

    fn of(id: RequestId) -> Option<Self> {
        let index = usize::try_from(id.get()).ok()?.checked_sub(1)?;
        Some(Self(index))
    }
}

/// A request that the node has not answered yet.
#[derive(Debug)]
pub(super) struct PendingRequest {
    pub(super) opcode: Opcode,
    pub(super) is_write: bool,
    pub(super) deadline: Instant,
    pub(super) frame_bytes: usize,
    /// Where its frame ends in the stream of all bytes that this connection sends.
    pub(super) frame_end: u64,
}

impl PendingRequest {
    /// Whether the request may have taken effect when `handed` bytes went to the socket and no
    /// more will.
    fn executed(&self, handed: u64) -> Executed {
        if self.is_write && self.frame_end <= handed {
            Executed::Unknown
        } else {
            Executed::No
        }
    }
}

#[derive(Debug, Default)]
enum Caller {
    #[default]
    Left,
    Awaits(Option<Waker>),
    HasResult(Result<Reply, CallError>),
}

#[derive(Debug, Default)]
struct Slot {
    pending: Option<PendingRequest>,
    caller: Caller,
    /// The values of the frames of one reply, joined while more frames follow.
    parts: Option<Box<BytesMut>>,
}

/// All slots of a connection.
///
/// Invariants:
/// - `pending_count` slots have a `pending`, and their frames add up to `pending_bytes`.
/// - `free` holds exactly the slots with neither a `pending` nor a caller.
#[derive(Debug)]
pub(super) struct InFlight {
    slots: Vec<Slot>,
    free: Vec<SlotIndex>,
    pending_count: usize,
    pending_bytes: usize,
    slots_max: usize,
    pending_bytes_max: usize,
}

impl InFlight {
    pub(super) fn new(requests_max: usize, request_bytes_max: usize) -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
            pending_count: 0,
            pending_bytes: 0,
            slots_max: requests_max.clamp(1, SLOTS_MAX),
            pending_bytes_max: request_bytes_max,
        }
    }

    /// Whether another request may be sent. The last one admitted may exceed the byte limit.
    pub(super) fn has_capacity(&self) -> bool {
        let slots_used = self.slots.len() - self.free.len();
        slots_used < self.slots_max
            && (self.pending_count == 0 || self.pending_bytes < self.pending_bytes_max)
    }

    /// The slot that [`InFlight::insert`] will fill next.
    pub(super) fn next(&self) -> SlotIndex {
        self.free
            .last()
            .copied()
            .unwrap_or(SlotIndex(self.slots.len()))
    }

    pub(super) fn has_pending(&self) -> bool {
        self.pending_count > 0
    }

    pub(super) fn insert(&mut self, pending: PendingRequest) -> SlotIndex {
        self.pending_count += 1;
        self.pending_bytes += pending.frame_bytes;
        let slot = Slot {
            pending: Some(pending),
            caller: Caller::Awaits(None),
            parts: None,
        };
        if let Some(index) = self.free.pop() {
            self.slots[index.0] = slot;
            index
        } else {
            self.slots.push(slot);
            SlotIndex(self.slots.len() - 1)
        }
    }

    /// Returns the result, or registers the caller's waker.
    pub(super) fn poll(
        &mut self,
        index: SlotIndex,
        context: &mut Context<'_>,
    ) -> Poll<Result<Reply, CallError>> {
        let slot = &mut self.slots[index.0];
        match std::mem::take(&mut slot.caller) {
            Caller::HasResult(result) => {
                self.release_if_done(index);
                Poll::Ready(result)
            }
            Caller::Awaits(Some(waker)) if waker.will_wake(context.waker()) => {
                slot.caller = Caller::Awaits(Some(waker));
                Poll::Pending
            }
            Caller::Awaits(_) | Caller::Left => {
                slot.caller = Caller::Awaits(Some(context.waker().clone()));
                Poll::Pending
            }
        }
    }

    /// The caller of the slot no longer waits.
    pub(super) fn abandon(&mut self, index: SlotIndex) {
        self.slots[index.0].caller = Caller::Left;
        self.release_if_done(index);
    }

    fn release_if_done(&mut self, index: SlotIndex) {
        let slot = &self.slots[index.0];
        if slot.pending.is_none() && matches!(slot.caller, Caller::Left) {
            self.free.push(index);
        }
    }

    /// Processes one reply frame. `own` converts the value of a single-frame reply to owned bytes.
    pub(super) fn accept(
        &mut self,
        response: &Response<'_>,
        own: impl FnOnce(&[u8]) -> Bytes,
        wakers: &mut Vec<Waker>,
    ) -> Result<(), CloseReason> {
        let (index, slot) = SlotIndex::of(response.id)
            .and_then(|index| Some((index, self.slots.get_mut(index.0)?)))
            .ok_or(CloseReason::UnexpectedReply)?;
        let pending = slot.pending.as_ref().ok_or(CloseReason::UnexpectedReply)?;
        let fits = response.opcode == pending.opcode.to_byte()
            || (response.opcode == Opcode::UNKNOWN && response.status.is_error());
        if !fits {
            return Err(CloseReason::UnexpectedReply);
        }
        if response.more {
            let parts = slot.parts.get_or_insert_default();
            parts.extend_from_slice(response.value);
            return if parts.len() > LARGE_REPLY_BYTES_MAX {
                Err(CloseReason::UnexpectedReply)
            } else {
                Ok(())
            };
        }
        let value = match slot.parts.take() {
            Some(mut parts) => {
                parts.extend_from_slice(response.value);
                parts.freeze()
            }
            None => own(response.value),
        };
        self.settle(index, Ok(Reply::new(response, value)), wakers);
        Ok(())
    }

    /// Completes the slot's request with `result`.
    fn settle(
        &mut self,
        index: SlotIndex,
        result: Result<Reply, CallError>,
        wakers: &mut Vec<Waker>,
    ) {
        let slot = &mut self.slots[index.0];
        let pending = slot.pending.take().expect("only pending slots are settled");
        self.pending_count -= 1;
        self.pending_bytes -= pending.frame_bytes;
        slot.parts = None;
        set_result(&mut slot.caller, result, wakers);
        self.release_if_done(index);
    }

    /// Fails the calls whose deadline has passed. Their slots stay in use until the node replies.
    pub(super) fn expire(&mut self, now: Instant, handed: u64, wakers: &mut Vec<Waker>) -> Expiry {
        let mut expiry = Expiry::default();
        for slot in &mut self.slots {
            let (Some(pending), Caller::Awaits(_)) = (&slot.pending, &slot.caller) else {
                continue;
            };
            if pending.deadline <= now {
                expiry.unsent |= pending.frame_end > handed;
                let executed = pending.executed(handed);
                let timed_out = CallError::TimedOut { executed };
                set_result(&mut slot.caller, Err(timed_out), wakers);
            } else {
                let next = expiry.next.get_or_insert(pending.deadline);
                *next = pending.deadline.min(*next);
            }
        }
        expiry
    }

    /// Fails all requests: the connection closed after `handed` bytes were sent.
    pub(super) fn fail_all(&mut self, reason: &CloseReason, handed: u64, wakers: &mut Vec<Waker>) {
        for index in 0..self.slots.len() {
            let Some(pending) = &self.slots[index].pending else {
                continue;
            };
            let lost = CallError::Lost {
                reason: reason.clone(),
                executed: match reason {
                    CloseReason::NodeStops => Executed::No,
                    _ => pending.executed(handed),
                },
            };
            self.settle(SlotIndex(index), Err(lost), wakers);
        }
    }
}

/// The result of [`InFlight::expire`].
#[derive(Debug, Default)]
pub(super) struct Expiry {
    /// The earliest deadline that is still ahead.
    pub(super) next: Option<Instant>,
    /// A request timed out before its frame was fully sent. It was reported as not executed, so
    /// nothing more may be written on this connection.
    pub(super) unsent: bool,
}

fn set_result(caller: &mut Caller, result: Result<Reply, CallError>, wakers: &mut Vec<Waker>) {
    if let Caller::Awaits(waker) = caller {
        wakers.extend(waker.take());
        *caller = Caller::HasResult(result);
    }
}
