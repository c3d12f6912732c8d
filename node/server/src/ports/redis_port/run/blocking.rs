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
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_redis::command::{Command, Group};
use kelp_redis::route::{NodeCommand, Pop, Route, ServerCommand};
use kelp_redis::table::{Flag, Keys};
use kelp_state::{CommandReply, ReplyStatus};
use tokio::sync::oneshot;

use super::Next;
use super::log::Log;
use super::pops::{Pops, deliver};
use crate::observe::RequestKind;
use crate::ports::connections::lane::GROUPED_BYTES_MAX;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::blocking::{Permits, wait_for_element};
use crate::ports::redis_port::changes::changes;
use crate::ports::redis_port::command_meta::{CommandMeta, Wait};
use crate::ports::redis_port::connection::{Connection, Input, blocking_bytes};
use crate::ports::redis_port::copies::{known_copies, wait_for_copies};
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::order::{RunKey, StartRule};
use crate::ports::redis_port::pops::PutBack;
use crate::ports::redis_port::relay::Relayed;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::scheduler::{CommandLane, CommandOrder};
use crate::ports::redis_port::state::Elements;

/// A pop behind its push finds nothing if the push is refused, or if apply defers the pop and
/// another client is faster.
const NOT_SUPPLIED: &str =
    "it would block, but later commands of its pipeline were sent already; not executed";

#[derive(Default)]
pub(crate) struct Blocking {
    /// The last command that was tried. It has at most `GROUPED_BYTES_MAX`.
    newest: Option<Arc<Call>>,
    /// The memory of the largest command that was tried.
    call_bytes_max: usize,
    /// The commands of the run that have found nothing, in order.
    empty: VecDeque<CommandMeta>,
    /// An XREADGROUP that has received entries. So its group is not ahead of its stream, and the
    /// next XADD supplies it.
    served_reader: Option<Arc<Call>>,
    /// Whether the command that is being parsed may block.
    may_block: bool,
}

impl Blocking {
    /// Notes that the command that is being parsed may block.
    pub(crate) fn begin_command(&mut self) {
        self.may_block = true;
    }

    /// Call it after each command, which was the first `bytes` of `input`.
    #[inline]
    pub(crate) fn end_command(&mut self, order: &mut CommandOrder, input: &[u8], bytes: usize) {
        let may_block = std::mem::take(&mut self.may_block);
        order.expect_copy(may_block && input[bytes..].starts_with(&input[..bytes]));
    }

    /// Sees the outcome of a blocking command. It continues as that of `meta`, which becomes an
    /// earlier command of its run if one has found nothing.
    pub(crate) fn tried(
        &mut self,
        order: &mut CommandOrder,
        replies: &Replies,
        pops: &mut Pops,
        meta: &mut CommandMeta,
        reply: &CommandReply,
    ) -> ControlFlow<Next> {
        if reply.status == ReplyStatus::NotFound {
            pops.remove(meta.slot);
            self.served_reader = None;
            if !order.is_in_run(meta.slot) {
                if !replies.slots.is_last(meta.slot) {
                    return ControlFlow::Break(Next::Refuse(Failure::unavailable(NOT_SUPPLIED)));
                }
                order.take_turn(meta.slot, StartRule::With(RunKey::Copies), &replies.slots);
            }
            self.add_empty(*meta);
            return ControlFlow::Break(Next::Pending);
        }
        if !order.is_in_run(meta.slot) {
            return ControlFlow::Continue(());
        }
        let is_served = reply.status == ReplyStatus::Ok && !reply.value.starts_with(b"-");
        if meta.wait == Wait::Request && is_served {
            self.served_reader.clone_from(&self.newest);
        }
        if let Some(oldest) = self.empty.pop_front_if(|oldest| oldest.slot < meta.slot) {
            if let Some(call) = pops.remove(meta.slot) {
                pops.insert(oldest.slot, call);
            }
            self.add_empty(std::mem::replace(meta, oldest));
        }
        ControlFlow::Continue(())
    }

    /// Lets the next command of a run block, once all of the run have their outcomes.
    #[inline]
    pub(crate) fn block_next(
        &mut self,
        lane: &CommandLane,
        order: &mut CommandOrder,
        replies: &Replies,
    ) -> Option<(CommandMeta, Next)> {
        let is_due = |meta: &mut CommandMeta| {
            meta.slot == replies.slots.next_reply() && lane.in_flight_count() == 0
        };
        let meta = self.empty.pop_front_if(is_due)?;
        // No further copy may be tried before this one has its element.
        order.expect_copy(false);
        let call = self.newest.clone().expect("it was tried");
        Some((meta, block(call, None)))
    }

    /// The memory that it keeps after its commands are answered.
    pub(crate) fn allocated(&self) -> usize {
        2 * self.call_bytes_max + self.empty.capacity() * size_of::<CommandMeta>()
    }

    /// Records a command that has joined `group` of the lane. Returns whether it cannot block.
    pub(crate) fn note_sent(
        &mut self,
        log: &mut Log,
        group: Option<u64>,
        meta: &CommandMeta,
        command: &Command,
        call: Arc<Call>,
        keys: &[Bytes],
    ) -> bool {
        if meta.wait == Wait::Pop {
            log.pops.insert(meta.slot, (&call).into());
        }
        // The commands with a list of keys, unlike those with a count of keys, take one element.
        let takes_one = matches!(command.keys, Keys::Range(..));
        let wanted = Elements::new(command.group, if takes_one { 1 } else { usize::MAX });
        let footprints = keys.iter().map(|key| Footprint::of_key(call.database, key));
        let has_element = log.pushed.take(group, footprints, wanted);
        let is_same =
            |served: &Arc<Call>| served.database == call.database && served.request == call.request;
        // Of several streams, only one is known to have had entries.
        let is_reader_ready =
            || keys.len() == 1 && self.served_reader.as_ref().is_some_and(is_same);
        let is_supplied = has_element && (command.group != Group::Stream || is_reader_ready());
        self.newest = Some(call);
        self.call_bytes_max = self.call_bytes_max.max(meta.held_bytes);
        is_supplied
    }

    fn add_empty(&mut self, meta: CommandMeta) {
        let at = self.empty.partition_point(|empty| empty.slot < meta.slot);
        self.empty.insert(at, meta);
    }
}

/// The keys on which a command in a pipeline may block, if it may be tried in the log.
pub(crate) fn keys_to_try(
    connection: &Connection,
    replies: &Replies,
    meta: &CommandMeta,
    command: &Command,
    call: &Call,
) -> Option<Vec<Bytes>> {
    let may_try = command.has(Flag::Write)
        && meta.bytes <= GROUPED_BYTES_MAX
        && connection.input == Input::Open
        && !replies.slots.is_silent(meta.slot);
    let queues = &connection.context.registry().waiting;
    // Clients that wait already come first.
    may_try
        .then(|| sources(command, &call.request.commands[0]))
        .filter(|keys| !queues.has_waiters(call.database, keys))
}

/// Starts WAIT or WAITAOF. Later commands need not wait for one that a majority satisfies.
pub(crate) fn count_copies(
    connection: &Connection,
    meta: &mut CommandMeta,
    words: Vec<Bytes>,
) -> Next {
    match known_copies(&connection.context, &connection.client, &words) {
        Ok((_, false)) => {
            meta.kind = RequestKind::Wait;
            block(connection.single_call(words), None)
        }
        known => Next::in_turn(StartRule::AfterEarlier, |_, _| {
            Next::reply(known.map(|(reply, _)| reply))
        }),
    }
}

/// Lets a command block after the earlier ones, in another shard if it is `relayed`.
pub(crate) fn block(call: Arc<Call>, relayed: Option<Box<Relayed>>) -> Next {
    Next::in_turn(StartRule::Alone, |own, meta| {
        block_now(&mut own.connection, &own.replies, meta, call, relayed)
    })
}

fn block_now(
    connection: &mut Connection,
    replies: &Replies,
    meta: &CommandMeta,
    call: Arc<Call>,
    relayed: Option<Box<Relayed>>,
) -> Next {
    if connection.input != Input::Open || connection.client.is_quitting() {
        return Next::close(connection);
    }
    if let Err(error) = connection.may_hold(blocking_bytes(&call), &replies.memory) {
        return Next::Refuse(error);
    }
    let (interrupt, interrupted) = oneshot::channel();
    connection.client.details().interrupt = Some(interrupt);
    connection.blocked = Some(Arc::clone(&call));
    let (context, client) = connection.handles();
    let route = meta.command.map(|command| command.route);
    let origin = connection.origin();
    let relay = connection.numbers.as_ref().zip(connection.signals.clone());
    let permits = relay.map(|(numbers, signals)| Arc::new(Permits::new(signals, numbers.waited)));
    let work = async move {
        let executed = if let Some(relayed) = relayed {
            Box::pin(relayed.block(&client, &call, interrupted)).await?
        } else if route == Some(Route::Node(NodeCommand::Server(ServerCommand::Wait))) {
            let copies = wait_for_copies(&context, &client, &call, origin, interrupted);
            Box::pin(copies).await?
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
    Next::alone(work.map(|result| {
        Next::then(|own, meta| {
            unblocked(
                &mut own.connection,
                &mut own.replies,
                &mut own.pass,
                meta,
                result,
            )
        })
    }))
}

fn unblocked(
    connection: &mut Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    meta: &mut CommandMeta,
    result: Result<PutBack>,
) -> Next {
    let call = connection.blocked.take().expect("it has blocked");
    let mut details = connection.client.details();
    (details.is_blocked, details.interrupt) = (false, None);
    drop(details);
    // The invalidation by the write that ended the wait may have been sent already.
    if let Some(command) = meta.command {
        connection
            .recipient
            .invalidate_read(command, &call.request.commands[0]);
    }
    // The wait is not latency.
    meta.started = pass.now(&connection.context);
    match result {
        _ if connection.client.has_left() || connection.client.is_killed() => {
            Next::close(connection)
        }
        Ok(mut guard) => match guard.executed.take() {
            Some(done) => deliver(replies, meta, &guard.call, done.reply, done.journaled),
            None => Next::close(connection),
        },
        Err(failure) if connection.is_cluster() => Next::Fail(failure),
        // Its slot may have left while it waited.
        Err(failure) => Next::then(|own, meta| {
            own.relay
                .keep(&mut own.order, &own.replies, meta, call, Vec::new());
            Next::Fail(failure)
        }),
    }
}

/// The keys on which a command may block.
fn sources(command: &Command, arguments: &[Bytes]) -> Vec<Bytes> {
    let is_move = command.pop() == Some(Pop::Move);
    let keys = command.keys_of(arguments).into_iter().cloned();
    keys.take(if is_move { 1 } else { usize::MAX }).collect()
}
