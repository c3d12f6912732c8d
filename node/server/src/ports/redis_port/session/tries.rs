//! Blocking commands in a pipeline, which are tried in the log before they wait (docs/adr/0045).
//!
//! Apply cannot hold back the commands behind one that finds nothing. So these follow it into the
//! log only where that is right whatever other clients do:
//!
//! ```text
//! a push of its group supplies it -> it cannot block: all later commands follow
//! otherwise                       -> only copies of it follow, and form a run
//! ```
//!
//! The commands of a run are equal, so each reply with an element goes to the oldest one without.
//! The others then block, one after the other.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kelp_raft::ReplyStatus;
use kelp_redis::command::{Command, Group};
use kelp_redis::route::Pop;
use kelp_redis::table::{Flag, Keys};

use super::{Input, Mark, Session, Wait};
use crate::observe::RequestKind;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::connections::lane::{GROUPED_BYTES_MAX, RequestOutcome};
use crate::ports::failure::Failure;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::state::Supply;
use crate::replica::proposer::outbox::WriteOutcome;

/// A supply fails if its push is refused, or if apply defers the pop and another client is faster.
const NOT_SUPPLIED: &str =
    "it would block, but later commands of its pipeline were sent already; not executed";

/// Invariant: until all slots of `run` are answered, only copies of `newest` are parsed.
#[derive(Default)]
pub(super) struct Tries {
    /// The last command that was tried. It has at most `GROUPED_BYTES_MAX`.
    newest: Option<Arc<Call>>,
    /// The memory of the largest command that was tried.
    call_bytes_max: usize,
    run: Range<u64>,
    /// The commands of the run that have found nothing, in order.
    empty: VecDeque<Mark>,
    /// An XREADGROUP that has received entries. So its group is not ahead of its stream, and the
    /// next XADD supplies it.
    served_reader: Option<Arc<Call>>,
    /// Whether the command that is being parsed may block.
    has_seen_blocking: bool,
    /// Whether the input continues with a copy of such a command.
    is_copy_next: bool,
}

impl Tries {
    /// Whether the next command must wait. `next_reply` is the first slot without a reply.
    #[inline]
    pub(super) fn pause_input(&self, next_reply: u64) -> bool {
        self.may_block(next_reply) && !self.is_copy_next
    }

    /// Whether a command of the run has no reply yet.
    #[inline]
    pub(super) fn may_block(&self, next_reply: u64) -> bool {
        next_reply < self.run.end
    }

    /// Call it after each command, which was the first `bytes` of `input`.
    #[inline]
    pub(super) fn end_command(&mut self, input: &[u8], bytes: usize) {
        self.is_copy_next = std::mem::take(&mut self.has_seen_blocking)
            && input[bytes..].starts_with(&input[..bytes]);
    }

    /// The memory that it keeps after its commands are answered.
    pub(super) fn allocated(&self) -> usize {
        2 * self.call_bytes_max + self.empty.capacity() * size_of::<Mark>()
    }

    fn add_empty(&mut self, mark: Mark) {
        let at = self.empty.partition_point(|empty| empty.slot < mark.slot);
        self.empty.insert(at, mark);
    }
}

impl Session {
    /// Starts a blocking command.
    pub(super) fn run_blocking(&mut self, mut mark: Mark, command: &Command, call: Arc<Call>) {
        mark.kind = RequestKind::Wait;
        self.pops.tries.has_seen_blocking = true;
        let is_pipelined = if self.pops.tries.may_block(self.replies.next_reply()) {
            // The outcomes of one group arrive in order.
            let deadline = self.write_deadline();
            self.lane.may_join_group(deadline)
        } else {
            // Alone, it looks first: a worker whose queue is empty writes nothing to the log.
            self.lane.is_writing() || self.pops.tries.is_copy_next
        };
        let may_try = is_pipelined
            && command.has(Flag::Write)
            && mark.bytes <= GROUPED_BYTES_MAX
            && self.input == Input::Open
            && !self.replies.is_silent(mark.slot)
            && self.is_upgraded();
        let queues = &self.context.registry().waiting;
        // Clients that wait already come first.
        let keys = may_try
            .then(|| sources(command, &call.request.commands[0]))
            .filter(|keys| !queues.has_waiters(call.database, keys));
        match keys {
            Some(keys) => self.try_in_log(mark, command, call, &keys),
            // It reads outside the lane, and must see the connection's earlier writes.
            None => self.after_earlier(mark, move |session| session.block(mark, call)),
        }
    }

    /// Sees the outcome of a blocking command. Returns the command that it answers, if any.
    pub(super) fn tried(&mut self, mark: Mark, outcome: &RequestOutcome) -> Option<Mark> {
        let RequestOutcome::Written(WriteOutcome::Done { reply, .. }) = outcome else {
            return Some(mark);
        };
        let tries = &mut self.pops.tries;
        if reply.status == ReplyStatus::NotFound {
            self.pops.waiting.remove(&mark.slot);
            tries.served_reader = None;
            if !tries.run.contains(&mark.slot) {
                if !self.replies.is_last(mark.slot) {
                    self.refuse(mark, Failure::unavailable(NOT_SUPPLIED));
                    return None;
                }
                tries.run = mark.slot..mark.slot + 1;
            }
            tries.add_empty(mark);
            return None;
        }
        if !tries.run.contains(&mark.slot) {
            return Some(mark);
        }
        let is_served = reply.status == ReplyStatus::Ok && !reply.value.starts_with(b"-");
        if mark.wait == Wait::Request && is_served {
            tries.served_reader.clone_from(&tries.newest);
        }
        let Some(oldest) = tries.empty.pop_front_if(|oldest| oldest.slot < mark.slot) else {
            return Some(mark);
        };
        tries.add_empty(mark);
        if let Some(call) = self.pops.waiting.remove(&mark.slot) {
            self.pops.waiting.insert(oldest.slot, call);
        }
        Some(oldest)
    }

    /// Lets the next command of a run block, once all of the run have their outcomes.
    pub(super) fn block_after_tries(&mut self) {
        while let Some(&mark) = self.pops.tries.empty.front()
            && mark.slot == self.replies.next_reply()
            && self.lane.in_flight_count() == 0
        {
            self.pops.tries.empty.pop_front();
            // No further copy may be tried before this one has its element.
            self.pops.tries.is_copy_next = false;
            let call = self.pops.tries.newest.clone().expect("it was tried");
            self.after_earlier(mark, move |session| session.block(mark, call));
        }
    }

    fn try_in_log(&mut self, mut mark: Mark, command: &Command, call: Arc<Call>, keys: &[Bytes]) {
        mark.wait = command.pop().map_or(Wait::Request, |_| Wait::Pop);
        if self.enqueue_call(mark, &call).is_none() {
            return;
        }
        if mark.wait == Wait::Pop {
            self.pops.waiting.insert(mark.slot, Arc::clone(&call));
        }
        // The commands with a list of keys, unlike those with a count of keys, take one element.
        let takes_one = matches!(command.keys, Keys::Range(..));
        let wanted = Supply::new(command.group, if takes_one { 1 } else { usize::MAX });
        let footprints = keys.iter().map(|key| Footprint::of_key(call.database, key));
        let group = self.lane.open_group();
        let has_element = self.pops.supplies.take(group, footprints, wanted);
        let tries = &mut self.pops.tries;
        let is_same =
            |served: &Arc<Call>| served.database == call.database && served.request == call.request;
        // Of several streams, only one is known to have had entries.
        let is_reader_ready =
            || keys.len() == 1 && tries.served_reader.as_ref().is_some_and(is_same);
        if tries.may_block(self.replies.next_reply()) {
            tries.run.end = mark.slot + 1;
        } else if !(has_element && (command.group != Group::Stream || is_reader_ready())) {
            tries.run = mark.slot..mark.slot + 1;
        }
        tries.newest = Some(call);
        tries.call_bytes_max = tries.call_bytes_max.max(mark.held_bytes);
    }
}

/// The keys on which a command may block.
fn sources(command: &Command, arguments: &[Bytes]) -> Vec<Bytes> {
    let is_move = command.pop() == Some(Pop::Move);
    let keys = command.keys_of(arguments).into_iter().cloned();
    keys.take(if is_move { 1 } else { usize::MAX }).collect()
}
