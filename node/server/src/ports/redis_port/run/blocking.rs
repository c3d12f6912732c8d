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
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::command::{Command, Group};
use kelp_redis::route::{NodeCommand, Pop, Route, ServerCommand};
use kelp_redis::table::{Flag, Keys};
use kelp_state::{CommandReply, ReplyStatus};
use tokio::sync::oneshot;

use super::log::Log;
use super::parts::Parts;
use super::pops::{Pops, deliver};
use super::relay::Relay;
use crate::observe::RequestKind;
use crate::ports::connections::lane::GROUPED_BYTES_MAX;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::blocking::{Permits, wait_for_element};
use crate::ports::redis_port::changes::changes;
use crate::ports::redis_port::connection::{Input, blocking_bytes};
use crate::ports::redis_port::copies::{known_copies, wait_for_copies};
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::mark::{Mark, Wait};
use crate::ports::redis_port::order::Order;
use crate::ports::redis_port::order::{RunKey, Turn};
use crate::ports::redis_port::pops::PutBack;
use crate::ports::redis_port::relay::Relayed;
use crate::ports::redis_port::run::parts::turns::Step;
use crate::ports::redis_port::state::Supply;

/// A supply fails if its push is refused, or if apply defers the pop and another client is faster.
const NOT_SUPPLIED: &str =
    "it would block, but later commands of its pipeline were sent already; not executed";

#[derive(Default)]
pub(crate) struct Blocking {
    /// The last command that was tried. It has at most `GROUPED_BYTES_MAX`.
    newest: Option<Arc<Call>>,
    /// The memory of the largest command that was tried.
    call_bytes_max: usize,
    /// The commands of the run that have found nothing, in order.
    empty: VecDeque<Mark>,
    /// An XREADGROUP that has received entries. So its group is not ahead of its stream, and the
    /// next XADD supplies it.
    served_reader: Option<Arc<Call>>,
    /// Whether the command that is being parsed may block.
    may_block: bool,
}

impl Blocking {
    pub(crate) fn start(
        &mut self,
        parts: &mut Parts,
        log: &mut Log,
        mut mark: Mark,
        command: &Command,
        words: Vec<Bytes>,
    ) {
        let call = parts.connection.single_call(words);
        mark.kind = RequestKind::Wait;
        self.may_block = true;
        let is_pipelined = if parts.order.may_block(&parts.replies.slots) {
            // The outcomes of one group arrive in order.
            let deadline = parts.write_deadline();
            parts.lane.may_join_group(deadline)
        } else {
            // Alone, it looks first: a worker whose queue is empty writes nothing to the log.
            parts.lane.is_writing() || parts.order.is_copy_next()
        };
        let may_try = is_pipelined
            && command.has(Flag::Write)
            && mark.bytes <= GROUPED_BYTES_MAX
            && parts.connection.input == Input::Open
            && !parts.replies.slots.is_silent(mark.slot);
        let queues = &parts.context.registry().waiting;
        // Clients that wait already come first.
        let keys = may_try
            .then(|| sources(command, &call.request.commands[0]))
            .filter(|keys| !queues.has_waiters(call.database, keys));
        match keys {
            Some(keys) => self.try_in_log(parts, log, mark, command, call, &keys),
            // It reads outside the lane, and must see the connection's earlier writes.
            None => block(parts, mark, call, None),
        }
    }

    /// Call it after each command, which was the first `bytes` of `input`.
    #[inline]
    pub(crate) fn end_command(&mut self, order: &mut Order<Step>, input: &[u8], bytes: usize) {
        let may_block = std::mem::take(&mut self.may_block);
        order.expect_copy(may_block && input[bytes..].starts_with(&input[..bytes]));
    }

    /// Sees the outcome of a blocking command. Returns the command that it answers, if any.
    pub(crate) fn tried(
        &mut self,
        parts: &mut Parts,
        pops: &mut Pops,
        mark: Mark,
        reply: &CommandReply,
    ) -> Option<Mark> {
        if reply.status == ReplyStatus::NotFound {
            pops.remove(mark.slot);
            self.served_reader = None;
            if !parts.order.is_in_run(mark.slot) {
                if !parts.replies.slots.is_last(mark.slot) {
                    parts.refuse(mark, Failure::unavailable(NOT_SUPPLIED));
                    return None;
                }
                parts.take_turn(mark, Turn::With(RunKey::Copies));
            }
            self.add_empty(mark);
            return None;
        }
        if !parts.order.is_in_run(mark.slot) {
            return Some(mark);
        }
        let is_served = reply.status == ReplyStatus::Ok && !reply.value.starts_with(b"-");
        if mark.wait == Wait::Request && is_served {
            self.served_reader.clone_from(&self.newest);
        }
        let Some(oldest) = self.empty.pop_front_if(|oldest| oldest.slot < mark.slot) else {
            return Some(mark);
        };
        self.add_empty(mark);
        if let Some(call) = pops.remove(mark.slot) {
            pops.insert(oldest.slot, call);
        }
        Some(oldest)
    }

    /// Lets the next command of a run block, once all of the run have their outcomes.
    #[inline]
    pub(crate) fn block_next(&mut self, parts: &mut Parts) -> bool {
        let is_due = |mark: &mut Mark| {
            mark.slot == parts.replies.slots.next_reply() && parts.lane.in_flight_count() == 0
        };
        let Some(mark) = self.empty.pop_front_if(is_due) else {
            return false;
        };
        // No further copy may be tried before this one has its element.
        parts.order.expect_copy(false);
        block(
            parts,
            mark,
            self.newest.clone().expect("it was tried"),
            None,
        );
        true
    }

    /// The memory that it keeps after its commands are answered.
    pub(crate) fn allocated(&self) -> usize {
        2 * self.call_bytes_max + self.empty.capacity() * size_of::<Mark>()
    }

    fn add_empty(&mut self, mark: Mark) {
        let at = self.empty.partition_point(|empty| empty.slot < mark.slot);
        self.empty.insert(at, mark);
    }

    fn try_in_log(
        &mut self,
        parts: &mut Parts,
        log: &mut Log,
        mut mark: Mark,
        command: &Command,
        call: Arc<Call>,
        keys: &[Bytes],
    ) {
        mark.wait = command.pop().map_or(Wait::Request, |_| Wait::Pop);
        if log.enqueue_call(parts, mark, &call).is_none() {
            return;
        }
        if mark.wait == Wait::Pop {
            log.pops.insert(mark.slot, (&call).into());
        }
        // The commands with a list of keys, unlike those with a count of keys, take one element.
        let takes_one = matches!(command.keys, Keys::Range(..));
        let wanted = Supply::new(command.group, if takes_one { 1 } else { usize::MAX });
        let footprints = keys.iter().map(|key| Footprint::of_key(call.database, key));
        let group = parts.lane.open_group();
        let has_element = log.supplies.take(group, footprints, wanted);
        let is_same =
            |served: &Arc<Call>| served.database == call.database && served.request == call.request;
        // Of several streams, only one is known to have had entries.
        let is_reader_ready =
            || keys.len() == 1 && self.served_reader.as_ref().is_some_and(is_same);
        let is_supplied = has_element && (command.group != Group::Stream || is_reader_ready());
        if !is_supplied || parts.order.may_block(&parts.replies.slots) {
            parts.take_turn(mark, Turn::With(RunKey::Copies));
        }
        self.newest = Some(call);
        self.call_bytes_max = self.call_bytes_max.max(mark.held_bytes);
    }
}

/// Starts WAIT or WAITAOF. Later commands need not wait for one that a majority satisfies.
pub(crate) fn count_copies(parts: &mut Parts, mut mark: Mark, words: Vec<Bytes>) {
    match known_copies(&parts.context, &parts.connection.client, &words) {
        Ok((_, false)) => {
            mark.kind = RequestKind::Wait;
            block(parts, mark, parts.connection.single_call(words), None);
        }
        known => parts.in_turn(mark, Turn::AfterEarlier, move |parts| {
            parts.answer(mark, known.map(|(reply, _)| reply));
        }),
    }
}

/// Lets a command block after the earlier ones, in another shard if it is `relayed`.
pub(crate) fn block(parts: &mut Parts, mark: Mark, call: Arc<Call>, relayed: Option<Box<Relayed>>) {
    parts.in_turn(mark, Turn::Alone, move |parts| {
        block_now(parts, mark, call, relayed);
    });
}

fn block_now(parts: &mut Parts, mark: Mark, call: Arc<Call>, relayed: Option<Box<Relayed>>) {
    if parts.connection.input != Input::Open || parts.connection.client.is_quitting() {
        return parts.close_unanswered(mark);
    }
    if let Err(error) = parts.may_hold(blocking_bytes(&call)) {
        return parts.refuse(mark, error);
    }
    let (interrupt, interrupted) = oneshot::channel();
    parts.connection.client.details().interrupt = Some(interrupt);
    parts.connection.blocked = Some(Arc::clone(&call));
    let (context, client) = (
        Arc::clone(&parts.context),
        Arc::clone(&parts.connection.client),
    );
    let route = mark.command.map(|command| command.route);
    let origin = parts.connection.origin();
    let relay = parts
        .connection
        .numbers
        .as_ref()
        .zip(parts.connection.signals.clone());
    let permits = relay.map(|(numbers, signals)| Arc::new(Permits::new(signals, numbers.waited)));
    let work = async move {
        let executed = if let Some(relayed) = relayed {
            Box::pin(relayed.block(&client, &call, interrupted)).await?
        } else if route == Some(Route::Node(NodeCommand::Server(ServerCommand::Wait))) {
            Box::pin(wait_for_copies(
                &context,
                &client,
                &call,
                origin,
                interrupted,
            ))
            .await?
        } else if route == Some(Route::Node(NodeCommand::Changes)) {
            changes(&context, &client, &call, interrupted).await?
        } else {
            wait_for_element(&context, &client, &call, permits, interrupted).await?
        };
        Ok(PutBack {
            context,
            call,
            executed,
        })
    };
    parts.reply_alone(mark, work, unblocked);
}

fn unblocked(parts: &mut Parts, mark: Mark, result: Result<PutBack>) {
    let call = parts.connection.blocked.take().expect("it has blocked");
    let mut details = parts.connection.client.details();
    (details.is_blocked, details.interrupt) = (false, None);
    drop(details);
    // The invalidation by the write that ended the wait may have been sent already.
    if let Some(command) = mark.command {
        parts
            .connection
            .recipient
            .invalidate_read(command, &call.request.commands[0]);
    }
    // The wait is not latency.
    let mark = Mark {
        started: parts.now(),
        ..mark
    };
    match result {
        _ if parts.connection.client.has_left() || parts.connection.client.is_killed() => {
            parts.close_unanswered(mark);
        }
        Ok(mut guard) => match guard.executed.take() {
            Some(done) => deliver(parts, mark, &guard.call, done.reply, done.journaled),
            None => parts.close_unanswered(mark),
        },
        Err(failure) if parts.connection.is_cluster() => parts.fail(mark, failure),
        // Its slot may have left while it waited.
        Err(failure) => parts.hand_to(move |relay: &mut Relay, parts| {
            relay.keep(parts, mark, call, Vec::new());
            parts.fail(mark, failure);
        }),
    }
}

/// The keys on which a command may block.
fn sources(command: &Command, arguments: &[Bytes]) -> Vec<Bytes> {
    let is_move = command.pop() == Some(Pop::Move);
    let keys = command.keys_of(arguments).into_iter().cloned();
    keys.take(if is_move { 1 } else { usize::MAX }).collect()
}
