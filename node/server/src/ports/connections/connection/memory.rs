//! How a connection stays within the node's memory: it reserves memory for input before it reads,
//! waits while there is none, and closes with a logged reason when waiting does not help.

use std::time::Duration;

use bytes::BytesMut;
use kelp_seams::Monotonic;

use super::{Connection, End, INPUT_BYTES, ProtocolSession, Reading};
use crate::ports::connections::budget::SMALL_REQUEST_BYTES;
use crate::ports::connections::reclaim::Usage;

/// A request that has had no memory for this long closes its connection. By then, its client has
/// given up.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A client that can neither send nor has read for this long is taken to be deadlocked.
const DEADLOCK_TIME: Duration = Duration::from_secs(5);

/// An idle connection with less state is not worth closing.
const STATE_BYTES_CLOSABLE: usize = 256 << 10;

/// What TLS buffers for a socket that is full.
const TLS_BUFFER_BYTES: usize = 64 << 10;

/// The first piece of read-ahead while memory is scarce. It shows that a blocked client has left.
const PIECE_BYTES_SCARCE: usize = 512;

/// The input that waits for memory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockedInput {
    Request,
    Backlog,
}

impl<D: ProtocolSession> Connection<D> {
    /// Whether a large request must wait before it is read on or parsed: its arguments and its
    /// copies count towards the budget.
    pub(super) fn lacks_budget_for_request(&self) -> bool {
        self.needed > INPUT_BYTES && self.port.budget.is_full()
    }

    /// Where the next bytes go. That buffer has spare capacity afterwards.
    pub(super) fn prepare_reading(&mut self) -> Reading {
        let reading = self.reading();
        let mut starved = match reading {
            Reading::Input if !self.grow_input() => Some(BlockedInput::Request),
            Reading::Backlog if !self.grow_backlog() => Some(BlockedInput::Backlog),
            _ => None,
        };
        let reading = starved.map_or(reading, |_| Reading::Not);
        if self.ending.is_none() && self.lacks_budget_for_request() {
            self.port.budget.note_shortage(self.needed);
            starved = Some(BlockedInput::Request);
        }
        if starved != self.starved.map(|(starved, _)| starved) {
            self.starved = starved.map(|starved| (starved, self.port.clock.monotonic()));
        }
        reading
    }

    /// Whether the input may wait for memory, if it lacks any. Without TLS, the kernel buffers it.
    pub(super) fn may_wait(&mut self) -> bool {
        if self.starved.is_none() || !self.session.caller().is_tls() {
            self.tls_wait_permit = None;
            return true;
        }
        if self.tls_wait_permit.is_none() {
            self.tls_wait_permit = self.port.budget.tls_wait_permit();
        }
        self.tls_wait_permit.is_some()
    }

    /// Whether a request waits for memory, and not for its client.
    pub(super) fn is_request_starved(&self) -> bool {
        matches!(self.starved, Some((BlockedInput::Request, _)))
    }

    /// Closes the connection if waiting for memory will not help.
    pub(super) fn check_starved(&mut self, now: Monotonic) {
        let Some((starved, since)) = self.starved else {
            return;
        };
        let waited = now.saturating_duration_since(since);
        if starved == BlockedInput::Request && waited >= WAIT_MAX {
            self.close_for_memory("its request has waited too long for memory");
        } else if starved == BlockedInput::Backlog && waited >= DEADLOCK_TIME && self.wants_output()
        {
            self.input_share.note_shortage();
        }
    }

    /// Closes the connection if it was chosen for that, or if its request can never have memory.
    pub(super) fn check_memory(&mut self) {
        // It may have begun to wait for the cluster since it was chosen.
        if self.account.take_chosen() && self.closable() != Usage::default() {
            self.close_for_memory(if !self.wants_output() {
                "it holds much memory and sends nothing, while other clients need memory"
            } else if self.starved.is_some() {
                "it sends a pipeline that does not fit into memory, and reads no reply"
            } else {
                "it does not read its replies, while other clients need memory"
            });
        } else if self.needed > INPUT_BYTES
            && self.needed > self.port.budget.plan().restore_bytes_max()
            && self.ending.is_none()
        {
            self.close_for_memory("its request is larger than the memory for one request");
        }
    }

    /// Moves what is left in a large input buffer to a small one, after frames were consumed.
    pub(super) fn shrink_input(&mut self) {
        self.input_share.request_ended();
        if self.large_input_bytes > 0 && self.input.len() <= self.large_input_bytes / 4 {
            self.input = BytesMut::from(&self.input[..]);
            self.large_input_bytes = 0;
            self.note_input_capacity();
        }
    }

    /// Counts the input buffer towards the share for input from now on, if it is large.
    pub(super) fn note_input_capacity(&mut self) {
        if self.input.capacity() > 2 * INPUT_BYTES {
            self.large_input_bytes = self.large_input_bytes.max(self.input.capacity());
        }
    }

    /// Reports the connection's memory use to the budget and to the share for input.
    pub(super) fn report_memory(&mut self) {
        let mut bytes = self.backlog.idle_bytes() + usize::from(self.flush_due) * TLS_BUFFER_BYTES;
        if self.large_input_bytes == 0 {
            bytes += self.input.capacity();
        }
        self.session.report_held(bytes);
        let large = self.large_input_bytes + self.backlog.allocated();
        self.input_share.set(large);
        self.backlog.count(self.input.len());
    }

    /// Called when the connection begins to wait. Frees empty buffers, so that thousands of idle
    /// connections do not use up the budget, and publishes the rest.
    pub(super) fn rest(&mut self) {
        if !self.port.budget.allows_idle_buffers() {
            if self.input.is_empty() {
                (self.input, self.large_input_bytes) = (BytesMut::new(), 0);
            }
            if self.backlog.is_empty() {
                self.backlog.clear();
            }
            if self.session.output().is_empty() {
                self.session.output_mut().clear();
            }
            self.session.release_queues();
            self.report_memory();
        }
        self.account.publish(self.closable());
    }

    /// What closing would free, as far as the client is the one that keeps it in use.
    fn closable(&self) -> Usage {
        let all = Usage {
            held_bytes: self.session.memory_use().reported(),
            input_bytes: self.input_share.weight(),
        };
        let waits_for_node = !self.session.is_idle()
            || self.session.gate().is_waiting()
            || (self.is_request_starved() && !self.port.budget.is_overflowing());
        let is_worthwhile = !self.input.is_empty() || all.held_bytes >= STATE_BYTES_CLOSABLE;
        if self.wants_output() || (is_worthwhile && !waits_for_node) {
            all
        } else {
            Usage::default()
        }
    }

    pub(super) fn close_for_memory(&mut self, reason: &'static str) {
        let bytes = self.session.memory_use().reported() + self.input_share.bytes();
        let client = self.session.caller();
        tracing::warn!(%client, bytes, reason, "closing a connection for lack of memory");
        self.port.budget.memory().count_closed();
        if self.wants_output() {
            self.break_off(End::NoMemory);
        } else {
            let text = format!("this node closes the connection for lack of memory: {reason}");
            self.session.out_of_memory(&self.input, &text);
            self.backlog.clear();
            self.ending = Some(End::Refused);
        }
        (self.input, self.large_input_bytes) = (BytesMut::new(), 0);
        (self.needed, self.starved) = (0, None);
        self.input_share.request_ended();
    }

    /// Makes space in the input buffer; false if there is no memory for it.
    fn grow_input(&mut self) -> bool {
        let (length, capacity) = (self.input.len(), self.input.capacity());
        if capacity - length >= INPUT_BYTES / 4 || (length < self.needed && self.needed <= capacity)
        {
            return true;
        }
        // A length in a header alone reserves nothing.
        let is_large = length >= SMALL_REQUEST_BYTES && self.needed.max(length) > INPUT_BYTES;
        if is_large {
            return self.grow_large_input();
        }
        if length < SMALL_REQUEST_BYTES && !self.port.budget.allows_full_reads() {
            self.input.reserve(SMALL_REQUEST_BYTES - length);
        } else if !self.port.budget.is_full() {
            self.input.reserve(INPUT_BYTES);
        } else if length == capacity {
            self.port.budget.note_shortage(INPUT_BYTES);
            return false;
        }
        self.note_input_capacity();
        true
    }

    /// A request whose length is known gets all its memory at once, so that it can be completed.
    fn grow_large_input(&mut self) -> bool {
        let doubled = (2 * self.input.len()).min(self.port.budget.plan().request_bytes_max());
        let bytes = self.needed.max(self.input.len()).max(doubled) + INPUT_BYTES;
        let more = bytes.saturating_sub(self.large_input_bytes);
        if !self.input_share.reserve_for_request(more) {
            return false;
        }
        let mut larger = BytesMut::with_capacity(bytes);
        larger.extend_from_slice(&self.input);
        (self.input, self.large_input_bytes) = (larger, bytes);
        true
    }

    /// Makes space in the backlog; false if there is no memory for it.
    fn grow_backlog(&mut self) -> bool {
        let Some(mut bytes) = self.backlog.next_piece_bytes() else {
            return true;
        };
        let (is_first, is_needed) = (self.backlog.is_empty(), self.wants_output());
        if is_first && !self.port.budget.allows_idle_buffers() {
            bytes = PIECE_BYTES_SCARCE;
        }
        // Appending even a small piece doubles a full input buffer. A large request would
        // otherwise get that memory without a reservation, again after each pause.
        let needs_reservation = !is_first || self.needed > INPUT_BYTES;
        if needs_reservation && !self.input_share.reserve_for_backlog(bytes, is_needed) {
            return false;
        }
        self.backlog.add_piece(bytes);
        true
    }
}
