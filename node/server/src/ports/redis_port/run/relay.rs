//! The commands of a connection that other shards execute, in strict order with all its others.
//!
//! ```text
//! for one other shard      collects in a batch, which starts when all earlier commands are answered
//! for several shards       runs alone
//! for a slot that may go   runs here with nothing behind it, so it can follow its slot
//! ```
//!
//! A command is checked when it arrives, and again on its view or in apply. One that fails there
//! is repeated only if no later command of its pipeline can have run.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_raft::shard::{Coverage, Target};
use kelp_redis::Reply;
use kelp_redis::command::{Command, Group};
use kelp_redis::route::{DirectCommand, NodeCommand, Route};
use kelp_redis::table::Flag;
use kelp_seams::mutant;
use kelp_wire::{RespArguments, RespVersion};

use super::blocking::block;
use super::incoming::Incoming;
use super::parts::Parts;
use super::pops::{finish_pop, guarded};
use super::transaction::{WATCH, finish_transaction};
use super::view::scan::scan_all_shards;
use crate::observe::RequestKind;
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::failure::Result;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::order::{RunKey, Turn};
use crate::ports::redis_port::plan::{Plan, has_block_option};
use crate::ports::redis_port::relay::{PREAMBLE, Relayed, spread_of};
use crate::ports::redis_port::shard::redirection;
use crate::ports::redis_port::state::Queued;
use crate::ports::relay::Exchange;
use crate::ports::shard::{Locality, Owner, is_spread};

#[derive(Default)]
pub(crate) struct Relay {
    /// `None` also while a task waits for its next replies.
    batch: Option<Box<Batch>>,
    kept: Option<Box<Kept>>,
}

struct Batch {
    turn: Turn,
    relayed: Relayed,
    /// The commands without a reply; never empty.
    commands: VecDeque<(Mark, Arc<Call>)>,
    has_started: bool,
}

/// The last command, which follows its slot if this shard turns out not to serve that.
struct Kept {
    slot: u64,
    call: Arc<Call>,
    /// That of EXEC.
    queue: Vec<Queued>,
}

impl Relay {
    /// Sees each command before it starts, if there are several shards.
    #[inline(never)]
    pub(crate) fn prepare(
        &mut self,
        parts: &mut Parts,
        plan: Plan,
        incoming: &mut Incoming<'_, '_>,
    ) {
        if incoming.command.group == Group::Scripting && !parts.connection.is_cluster() {
            complete_script(parts, plan.locality, incoming);
        }
        if plan.locality == Locality::MayMove && !parts.connection.transaction.is_open() {
            let mark = *incoming.mark.insert(incoming.open(parts));
            let call = parts
                .connection
                .single_call(incoming.arguments.words().to_vec());
            self.keep(parts, mark, call, Vec::new());
        }
    }

    /// The order has admitted the command, so an open batch is for its shard.
    pub(crate) fn start(
        &mut self,
        parts: &mut Parts,
        mut mark: Mark,
        command: &Command,
        words: Vec<Bytes>,
        target: Target,
    ) {
        let call = parts.connection.single_call(words);
        let Some(batch) = &mut self.batch else {
            return self.send_elsewhere(parts, mark, command, call, target);
        };
        mark.is_relayed = true;
        parts.take_turn(mark, batch.turn);
        batch.relayed.push(Arc::clone(&call));
        batch.commands.push_back((mark, call));
    }

    /// Lets a command with nothing executed behind it follow its slot.
    pub(crate) fn keep(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        call: Arc<Call>,
        queue: Vec<Queued>,
    ) {
        self.kept = Some(Box::new(Kept {
            slot: mark.slot,
            call,
            queue,
        }));
        if !mutant!("repeat_moved_out_of_order") {
            parts.take_turn(mark, Turn::Last);
        }
    }

    /// Takes a command that this shard has refused: relays it, or replies with the place of `target`.
    pub(crate) fn redirect(&mut self, parts: &mut Parts, mark: Mark, target: Target) {
        if self.follow_slot(parts, mark, target).is_some() {
            return;
        }
        let (context, coverage) = (Arc::clone(&parts.context), parts.connection.coverage());
        let error = async move { redirection(&context, target, coverage, mark.started).await };
        parts.spawn(error.boxed(), move |parts, error| {
            if parts.connection.is_cluster()
                && let Some(watched) = parts.connection.transaction.watched_mut()
            {
                watched.forget_redirected();
            }
            parts.refuse(mark, error);
        });
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.batch.is_some() || self.kept.is_some()
    }

    /// Starts the batch, or asks for its next replies once the client has read the last ones.
    #[inline(never)]
    pub(crate) fn advance(&mut self, parts: &mut Parts) {
        let next_reply = parts.replies.slots.next_reply();
        self.kept.take_if(|kept| kept.slot < next_reply);
        let is_due = self.batch.is_some() && parts.order.close_batch(&parts.replies.slots);
        let may_serve = parts.replies.memory.may_serve() || parts.replies.memory.output.is_empty();
        let Some(mut batch) = self
            .batch
            .take_if(|batch| is_due && may_serve && batch.commands[0].0.slot == next_reply)
        else {
            return;
        };
        if !std::mem::replace(&mut batch.has_started, true)
            && parts.replies.pipeline.has_failed_before(next_reply)
        {
            return batch
                .commands
                .into_iter()
                .for_each(|(mark, _)| parts.refuse_behind_failure(mark));
        }
        let step = async move { (batch.next_replies().await, batch) };
        parts.spawn(step.boxed(), |parts, (replies, mut batch)| {
            for ((mark, call), result) in batch.commands.drain(..replies.len()).zip(replies) {
                answer_relayed(parts, mark, result);
                invalidate(parts, mark.command, &call.request.commands[0]);
            }
            if !batch.commands.is_empty() {
                parts.hand_to(|own: &mut Self, _| own.batch = Some(batch));
                parts.connection.client.wake();
            }
        });
    }

    /// Sends a command that this shard has refused to the owner of `target`, if it was kept.
    fn follow_slot(&mut self, parts: &mut Parts, mark: Mark, target: Target) -> Option<()> {
        let Kept { call, queue, .. } = *self.kept.take_if(|kept| kept.slot == mark.slot)?;
        let command = mark.command?;
        if command.is_exec() {
            exec_elsewhere(parts, mark, &call, queue, target, None);
        } else if starts_now(command, &call.request.commands[0]) {
            return None;
        } else if command.route == WATCH {
            watch_elsewhere(parts, mark, call, target);
        } else if is_spread(call.database, command, &call.request.commands[0]) {
            spread(parts, mark, command, call.request.commands[0].clone());
        } else {
            self.send_elsewhere(parts, mark, command, call, target);
        }
        Some(())
    }

    fn send_elsewhere(
        &mut self,
        parts: &mut Parts,
        mut mark: Mark,
        command: &Command,
        call: Arc<Call>,
        target: Target,
    ) {
        let mut relayed = relayed(parts, &mut mark, target, &call);
        if let turn @ Turn::With(_) = turn_in_shard(parts, command, target) {
            parts.take_turn(mark, turn);
            let commands = [(mark, call)].into();
            self.batch = Some(Box::new(Batch {
                turn,
                relayed,
                commands,
                has_started: false,
            }));
        } else if may_block(command, &call.request.commands[0]) {
            mark.kind = RequestKind::Wait;
            block(parts, mark, call, Some(relayed.into()));
        } else {
            let (context, words) = (Arc::clone(&parts.context), call.request.commands[0].clone());
            let work = async move { guarded(context, call, relayed.next().await) };
            parts.alone(mark, work, move |parts, result| {
                finish_pop(parts, mark, result);
                invalidate(parts, mark.command, &words);
            });
        }
    }
}

/// The turn of a command for another shard.
pub(crate) fn turn_in_shard(parts: &Parts, command: &Command, target: Target) -> Turn {
    if is_batched(command) {
        Turn::With(RunKey::Shard(owner_of(parts, target)))
    } else {
        Turn::Alone
    }
}

/// Takes the [`PREAMBLE`] of another node, which has no reply.
#[cold]
pub(crate) fn take_preamble(
    parts: &mut Parts,
    name: &[u8],
    arguments: RespArguments<'_>,
) -> Option<()> {
    let state = arguments
        .get(1)
        .filter(|_| parts.connection.hops > 0 && name == PREAMBLE)?;
    let [database, is_v3, is_transaction] = state.try_into().ok()?;
    parts.connection.database = database;
    parts.connection.version = if is_v3 == 1 {
        RespVersion::V3
    } else {
        RespVersion::V2
    };
    if is_transaction == 1 {
        parts.connection.transaction.begin().ok()?;
    }
    Some(())
}

pub(crate) fn spread(
    parts: &mut Parts,
    mut mark: Mark,
    command: &'static Command,
    arguments: Vec<Bytes>,
) {
    mark.is_relayed = true;
    let spread = spread_of(
        &parts.context,
        parts.connection.origin(),
        parts.connection.database,
    );
    if command.route == Route::Direct(DirectCommand::Scan) {
        return scan_all_shards(parts, mark, spread, arguments);
    }
    let work = async move { (spread.command(command, &arguments).await, arguments) };
    parts.alone(mark, work, move |parts, (result, arguments)| {
        match result {
            Ok(reply) if !command.may_write() => {
                parts.answer_read(mark, reply.encode(mark.version));
            }
            result => parts.answer(mark, result),
        }
        invalidate(parts, mark.command, &arguments);
    });
}

/// The keys stay watched in the serving session, as long as its exchange is open.
pub(crate) fn watch_elsewhere(parts: &mut Parts, mut mark: Mark, call: Arc<Call>, target: Target) {
    let mut relayed = relayed(parts, &mut mark, target, &call);
    relayed.pin(
        parts
            .connection
            .transaction
            .watch(&parts.context)
            .take_exchange(),
    );
    let work = async move { (relayed.next().await, relayed.into_exchange()) };
    parts.alone(mark, work, move |parts, (result, exchange)| {
        match exchange.filter(|_| result.as_ref().is_ok_and(|own| own.reply.starts_with(b"+"))) {
            Some(exchange) => parts
                .connection
                .transaction
                .watch(&parts.context)
                .note_relayed(&call, exchange),
            None => parts.connection.fail_watch(),
        }
        answer_relayed(parts, mark, result);
    });
}

/// Revisions of two shards cannot be compared, so keys that are watched in another count as changed.
pub(crate) fn exec_elsewhere(
    parts: &mut Parts,
    mut mark: Mark,
    call: &Arc<Call>,
    queue: Vec<Queued>,
    target: Target,
    exchange: Option<Exchange>,
) {
    if exchange.is_none() && !call.request.watches.is_empty() {
        return parts.answer(mark, Ok(Reply::NullArray));
    }
    let mut relayed = relayed(parts, &mut mark, target, call);
    relayed.pin(exchange);
    parts.alone(
        mark,
        async move { relayed.next().await },
        move |parts, result| {
            for queued in &queue {
                invalidate(parts, Some(queued.command), &queued.arguments);
            }
            finish_transaction(parts, mark, queue, result, answer_relayed);
        },
    );
}

/// Gives EVALSHA the source of its script, if its shard may lack that.
fn complete_script(parts: &mut Parts, locality: Locality, incoming: &mut Incoming<'_, '_>) {
    let owner = match locality {
        Locality::Elsewhere(target) => owner_of(parts, target),
        _ => Owner::Here,
    };
    let words = incoming.arguments.words_mut();
    if parts
        .connection
        .scripts
        .complete(incoming.command, words, owner)
    {
        incoming.command = Command::find(&words[0]).expect("it has become EVAL or EVAL_RO");
    }
}

fn relayed(parts: &Parts, mark: &mut Mark, target: Target, call: &Arc<Call>) -> Relayed {
    mark.is_relayed = true;
    Relayed::new(
        &parts.context,
        parts.connection.origin(),
        target,
        Arc::clone(call),
    )
}

fn owner_of(parts: &Parts, target: Target) -> Owner {
    Owner::of(&parts.context.replica().raft, target, Coverage::Cluster)
}

fn answer_relayed(parts: &mut Parts, mark: Mark, result: Result<Executed>) {
    match result {
        Ok(executed) => parts.answer_encoded(mark, executed.reply.into()),
        Err(error) => parts.answer(mark, Err(error)),
    }
}

/// This node learns of no change in another shard, so its client must not cache the value.
fn invalidate(parts: &Parts, command: Option<&Command>, arguments: &[Bytes]) {
    if let Some(command) = command {
        parts
            .connection
            .recipient
            .invalidate_read(command, arguments);
    }
}

impl Batch {
    /// Waits for one reply, and adds those that have arrived behind it.
    async fn next_replies(&mut self) -> Vec<Result<Executed>> {
        let (mut replies, mut bytes) = (vec![self.relayed.next().await], 0);
        while replies.len() < self.commands.len()
            && bytes < SMALL_REPLY_BYTES
            && let Some(result) = self.relayed.next().now_or_never()
        {
            bytes += result.as_ref().map_or(0, |own| own.reply.len());
            replies.push(result);
        }
        replies
    }
}

/// Pops go alone, so that a task outlives the connection and puts their elements back.
fn is_batched(command: &Command) -> bool {
    command.pop().is_none()
        && !command.has(Flag::Blocking)
        && !matches!(command.route, WATCH | Route::Node(NodeCommand::Changes))
}

fn may_block(command: &Command, arguments: &[Bytes]) -> bool {
    match command.route {
        Route::BlockingIfAsked => has_block_option(arguments.iter()),
        route => matches!(
            route,
            Route::Blocking(_) | Route::Node(NodeCommand::Changes)
        ),
    }
}

/// Whether it may have waited for what is new since its arrival, which another shard cannot know.
fn starts_now(command: &Command, arguments: &[Bytes]) -> bool {
    command.route == Route::Node(NodeCommand::Changes)
        || (command.route == Route::BlockingIfAsked && arguments.iter().any(|word| word == "$"))
}
