//! The commands of a connection that other shards execute, in strict order with all its others.
//!
//! ```text
//! for one other shard      collects in a batch, which starts when all earlier commands are answered
//! for several shards       runs alone
//! for a slot that may go   runs here with nothing behind it, so it can follow its slot
//! ```

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_raft::shard::{Coverage, Target};
use kelp_redis::Reply;
use kelp_redis::command::Command;
use kelp_redis::route::{DirectCommand, NodeCommand, Route};
use kelp_redis::table::Flag;
use kelp_seams::mutant;
use kelp_wire::{RespArguments, RespVersion};

use super::dispatch::has_block_option;
use super::pops::guarded;
use super::transaction::WATCH;
use super::{Mark, Session};
use crate::access::AccessGate;
use crate::observe::RequestKind;
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::listener::{PortMode, ServerKind};
use crate::ports::redis_port::relay::{PREAMBLE, Relayed};
use crate::ports::redis_port::state::{Queued, SentScripts, WatchedKeys};
use crate::ports::relay::Origin;
use crate::ports::shard::{Locality, Owner, is_spread};

/// Invariant: while a `batch` has not started, no command but its own is executed.
#[derive(Default)]
pub(super) struct Relay {
    /// How many relays the connection's own input has passed.
    hops: u8,
    /// No command is parsed until the slots below this one are answered.
    pub(super) held_until: u64,
    /// `None` also while a task waits for its next replies.
    batch: Option<Box<Batch>>,
    kept: Option<Box<Kept>>,
    /// The slots of the last commands that went to other shards.
    pub(super) slots: Range<u64>,
    pub(super) scripts: SentScripts,
}

struct Batch {
    owner: Owner,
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
    #[inline]
    pub(super) fn has_batch(&self) -> bool {
        self.batch.is_some()
    }

    #[inline]
    pub(super) fn has_work(&self) -> bool {
        self.batch.is_some() || self.kept.is_some()
    }

    fn hold_through(&mut self, slot: u64) {
        self.held_until = self.held_until.max(slot + 1);
    }

    /// Makes later commands wait for all replies to the batch.
    fn close_batch(&mut self) {
        if let Some((last, _)) = self.batch.as_ref().and_then(|batch| batch.commands.back()) {
            self.hold_through(last.slot);
        }
    }
}

impl Session {
    /// The session for the commands that another node relays.
    pub(crate) fn of_relay(
        context: Arc<RedisContext>,
        origin: Origin,
        gate: AccessGate,
        slot: ClientSlot,
    ) -> Self {
        let mode = PortMode {
            address: context.address,
            kind: ServerKind::Standalone,
        };
        let mut session = Self::new(context, Caller::at(origin.address), gate, Some(slot), mode);
        session.relay.hops = origin.hops;
        session
    }

    pub(super) fn origin(&self) -> Origin {
        Origin {
            credential: self.login.gate.actor().credential,
            address: self.login.caller.address(),
            takes_large: true,
            hops: self.relay.hops,
        }
    }

    /// Takes the [`PREAMBLE`] of another node, which has no reply.
    #[cold]
    pub(super) fn take_preamble(
        &mut self,
        name: &[u8],
        arguments: RespArguments<'_>,
    ) -> Option<()> {
        let state = arguments
            .get(1)
            .filter(|_| self.relay.hops > 0 && name == PREAMBLE)?;
        let [database, is_v3, is_transaction] = state.try_into().ok()?;
        self.database = database;
        self.version = if is_v3 == 1 {
            RespVersion::V3
        } else {
            RespVersion::V2
        };
        if is_transaction == 1 {
            self.transaction.begin().ok()?;
        }
        Some(())
    }

    /// Whether a command must be presented again after the replies to the batch.
    pub(super) fn waits_for_batch(&mut self, command: &Command, locality: Locality) -> bool {
        let Some(batch) = &self.relay.batch else {
            return false;
        };
        let joins = matches!(locality, Locality::Elsewhere(target) if self.owner_of(target) == batch.owner)
            && is_batched(command)
            && !self.is_paused(command);
        if !joins {
            self.relay.close_batch();
        }
        !joins
    }

    /// Starts a command of the ordinary port, unless this shard executes it. Then it returns its
    /// arguments.
    pub(super) fn relay_command(
        &mut self,
        mark: Mark,
        command: &'static Command,
        arguments: Vec<Bytes>,
    ) -> Option<Vec<Bytes>> {
        if let Some(mut batch) = self.relay.batch.take() {
            let call = self.single_call(arguments);
            batch.relayed.push(Arc::clone(&call));
            batch.commands.push_back((mark, call));
            self.relay.slots.end = mark.slot + 1;
            self.relay.batch = Some(batch);
            return None;
        }
        match self.locality_of(command, &arguments) {
            // It first notes its keys.
            _ if command.route == WATCH => return Some(arguments),
            Locality::Here => return Some(arguments),
            Locality::MayMove => {
                self.keep(mark, self.single_call(arguments.clone()), Vec::new());
                return Some(arguments);
            }
            Locality::Elsewhere(target) => {
                self.send_elsewhere(mark, command, self.single_call(arguments), target);
            }
            Locality::Spread => self.spread(mark, command, arguments),
        }
        None
    }

    /// Relays a WATCH whose keys are noted. Returns false if this shard executes it.
    pub(super) fn relay_watch(
        &mut self,
        mark: Mark,
        command: &'static Command,
        arguments: &[Bytes],
    ) -> bool {
        match self.locality_of(command, arguments) {
            Locality::Elsewhere(target) => {
                self.watch_elsewhere(mark, self.single_call(arguments.to_vec()), target);
                return true;
            }
            Locality::MayMove => self.keep(mark, self.single_call(arguments.to_vec()), Vec::new()),
            Locality::Here | Locality::Spread => {}
        }
        false
    }

    /// Relays EXEC. Returns false if this shard executes it.
    pub(super) fn relay_transaction(
        &mut self,
        mark: Mark,
        call: &Arc<Call>,
        queue: &[Queued],
        watched: Option<&mut WatchedKeys>,
    ) -> bool {
        let Some(slots) = self.own_slots() else {
            return false;
        };
        let exchange = watched.and_then(WatchedKeys::take_complete_exchange);
        let exchange = exchange.filter(|exchange| exchange.origin == self.origin());
        let target = match Locality::of_transaction(slots, call.database, &call.request) {
            Locality::Elsewhere(target) => target,
            // The exchange decides, and not the target.
            _ if exchange.is_some() => Target::FirstShard,
            Locality::MayMove => {
                self.keep(mark, Arc::clone(call), queue.to_vec());
                return false;
            }
            Locality::Here | Locality::Spread => return false,
        };
        let mut relayed = self.relayed(mark, target, call);
        let is_watched_there = exchange.is_some();
        relayed.pin(exchange);
        self.exec_elsewhere(
            mark,
            relayed,
            queue.to_vec(),
            is_watched_there || call.request.watches.is_empty(),
        );
        true
    }

    /// Lets a command with nothing executed behind it follow its slot.
    pub(super) fn keep(&mut self, mark: Mark, call: Arc<Call>, queue: Vec<Queued>) {
        self.relay.kept = Some(Box::new(Kept {
            slot: mark.slot,
            call,
            queue,
        }));
        if !mutant!("repeat_moved_out_of_order") {
            self.relay.hold_through(mark.slot);
        }
    }

    /// Sends a command that this shard has refused to the owner of `target`, if it was kept.
    pub(super) fn follow_slot(&mut self, mark: Mark, target: Target) -> Option<()> {
        let Kept { call, queue, .. } = *self.relay.kept.take_if(|kept| kept.slot == mark.slot)?;
        let command = mark.command?;
        if command.is_exec() {
            let relayed = self.relayed(mark, target, &call);
            self.exec_elsewhere(mark, relayed, queue, call.request.watches.is_empty());
        } else if starts_now(command, &call.request.commands[0]) {
            return None;
        } else if command.route == WATCH {
            self.watch_elsewhere(mark, call, target);
        } else if is_spread(call.database, command, &call.request.commands[0]) {
            self.spread(mark, command, call.request.commands[0].clone());
        } else {
            self.send_elsewhere(mark, command, call, target);
        }
        Some(())
    }

    /// Starts the batch, or asks for its next replies once the client has read the last ones.
    #[inline(never)]
    pub(super) fn continue_relay(&mut self) {
        let next_reply = self.replies.next_reply();
        self.relay.kept.take_if(|kept| kept.slot < next_reply);
        self.relay.close_batch();
        let may_serve = self.memory_use.may_serve() || self.memory_use.output.is_empty();
        let Some(mut batch) = self
            .relay
            .batch
            .take_if(|batch| may_serve && batch.commands[0].0.slot == next_reply)
        else {
            return;
        };
        if !std::mem::replace(&mut batch.has_started, true)
            && self.pipeline.has_failed_before(next_reply)
        {
            return batch
                .commands
                .into_iter()
                .for_each(|(mark, _)| self.refuse_behind_failure(mark));
        }
        let step = async move { (batch.next_replies().await, batch) };
        self.spawn(step.boxed(), |session, (replies, mut batch)| {
            for ((mark, call), result) in batch.commands.drain(..replies.len()).zip(replies) {
                session.answer_relayed(mark, result);
                session.invalidate(mark.command, &call.request.commands[0]);
            }
            if !batch.commands.is_empty() {
                session.relay.batch = Some(batch);
                session.client.wake();
            }
        });
    }

    pub(super) fn owner_of(&self, target: Target) -> Owner {
        Owner::of(&self.context.replica().raft, target, Coverage::Cluster)
    }

    fn send_elsewhere(
        &mut self,
        mut mark: Mark,
        command: &Command,
        call: Arc<Call>,
        target: Target,
    ) {
        let mut relayed = self.relayed(mark, target, &call);
        if is_batched(command) {
            let (owner, commands) = (self.owner_of(target), [(mark, call)].into());
            self.relay.batch = Some(Box::new(Batch {
                owner,
                relayed,
                commands,
                has_started: false,
            }));
        } else if may_block(command, &call.request.commands[0]) {
            mark.kind = RequestKind::Wait;
            self.after_earlier(mark, move |session| {
                session.block_at(mark, call, Some(relayed.into()));
            });
        } else {
            let (context, words) = (Arc::clone(&self.context), call.request.commands[0].clone());
            let work = async move { guarded(context, call, relayed.next().await) };
            self.alone(mark, work, move |session, result| {
                session.finish_pop(mark, result);
                session.invalidate(mark.command, &words);
            });
        }
    }

    fn spread(&mut self, mark: Mark, command: &'static Command, arguments: Vec<Bytes>) {
        self.relay.slots = mark.slot..mark.slot + 1;
        let spread = self.context.spread(self.origin(), self.database);
        if command.route == Route::Direct(DirectCommand::Scan) {
            return self.scan_all_shards(mark, spread, arguments);
        }
        let work = async move { (spread.command(command, &arguments).await, arguments) };
        self.alone(mark, work, move |session, (result, arguments)| {
            match result {
                Ok(reply) if !command.may_write() => {
                    session.answer_read(mark, reply.encode(mark.version));
                }
                result => session.answer(mark, result),
            }
            session.invalidate(mark.command, &arguments);
        });
    }

    /// The keys stay watched in the serving session, as long as its exchange is open.
    fn watch_elsewhere(&mut self, mark: Mark, call: Arc<Call>, target: Target) {
        let mut relayed = self.relayed(mark, target, &call);
        relayed.pin(self.transaction.watch(&self.context).take_exchange());
        let work = async move { (relayed.next().await, relayed.into_exchange()) };
        self.alone(mark, work, move |session, (result, exchange)| {
            match exchange.filter(|_| result.as_ref().is_ok_and(|own| own.reply.starts_with(b"+")))
            {
                Some(exchange) => session
                    .transaction
                    .watch(&session.context)
                    .note_relayed(&call, exchange),
                None => session.fail_watch(),
            }
            session.answer_relayed(mark, result);
        });
    }

    /// Revisions of two shards cannot be compared, so keys that are watched in another count as changed.
    fn exec_elsewhere(
        &mut self,
        mark: Mark,
        mut relayed: Relayed,
        queue: Vec<Queued>,
        may_run: bool,
    ) {
        if !may_run {
            return self.answer(mark, Ok(Reply::NullArray));
        }
        self.alone(
            mark,
            async move { relayed.next().await },
            move |session, result| {
                for queued in &queue {
                    session.invalidate(Some(queued.command), &queued.arguments);
                }
                session.finish_transaction(mark, queue, result, Self::answer_relayed);
            },
        );
    }

    fn relayed(&mut self, mark: Mark, target: Target, call: &Arc<Call>) -> Relayed {
        self.relay.slots = mark.slot..mark.slot + 1;
        Relayed::new(&self.context, self.origin(), target, Arc::clone(call))
    }

    fn answer_relayed(&mut self, mark: Mark, result: Result<Executed>) {
        match result {
            Ok(executed) => self.answer_encoded(mark, executed.reply.into()),
            Err(error) => self.answer(mark, Err(error)),
        }
    }

    /// This node learns of no change in another shard, so its client must not cache the value.
    fn invalidate(&self, command: Option<&Command>, arguments: &[Bytes]) {
        if let Some(command) = command {
            self.recipient.invalidate_read(command, arguments);
        }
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
        Route::BlockingIfAsked => has_block_option(arguments),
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
