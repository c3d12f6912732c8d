//! The commands of a connection that other shards execute. Only `parallel` lets them pass its others.
//!
//! ```text
//! for one other shard      collects in a batch, which starts when all earlier commands are answered
//! for several shards       runs alone
//! for a slot that may go   runs here with nothing behind it, so it can follow its slot
//! ```
//!
//! A command is checked when it arrives, and again on its view or in apply. One that fails there
//! is repeated only if no later command of its pipeline can have run.
//!
//! This node learns of no change in another shard, so it invalidates what a client reads there.

mod alone;
pub(crate) mod batch;
pub(crate) mod parallel_shards;
mod round;

use std::collections::VecDeque;
use std::sync::Arc;

use kelp_redis::command::{Command, Group};
use kelp_redis::route::{NodeCommand, Route};
use kelp_redis::table::Flag;
use kelp_seams::mutant;
use kelp_state::GroupId;
use kelp_state::shard::{Coverage, Target};

use super::Next;
use super::blocking::block;
use super::incoming::Incoming;
use super::transaction::WATCH;
use crate::observe::RequestKind;
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::order::{RunKey, StartRule};
use crate::ports::redis_port::plan::{Place, Plan};
use crate::ports::redis_port::relay::{Relayed, may_block, starts_now};
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::scheduler::CommandOrder;
use crate::ports::redis_port::shard::redirection;
use crate::ports::redis_port::state::Queued;
use crate::ports::shard::{Locality, Owner, is_spread};

pub(crate) use alone::{exec_elsewhere, spread, watch_elsewhere};
use batch::Batch;
use parallel_shards::{ParallelShards, RespOrder};
pub(crate) use round::take_preamble;
use round::turn_back;

#[derive(Default)]
pub(crate) struct Relay {
    /// Those for whose next replies no task waits. Several only with `parallel`.
    batches: Vec<Batch>,
    pub(crate) parallel: Option<Box<ParallelShards>>,
    /// The shard of the command that was admitted last, unless that is ordered.
    shard: Option<GroupId>,
    movable: Option<Box<MovableCommand>>,
}

/// What the order says of a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admitted {
    Yes,
    /// It must be presented again.
    Later,
    /// It is behind a shard that has failed.
    Refused {
        is_ordered: bool,
    },
}

/// The last command, which follows its slot if this shard turns out not to serve that.
struct MovableCommand {
    slot: u64,
    call: Arc<Call>,
    /// That of EXEC.
    queue: Vec<Queued>,
}

impl Relay {
    /// Orders a command, if there are several shards.
    #[inline(never)]
    pub(crate) fn admit(
        &mut self,
        connection: &mut Connection,
        order: &mut CommandOrder,
        replies: &mut Replies,
        pass: &mut InputPass,
        plan: Plan,
        incoming: &mut Incoming<'_, '_>,
    ) -> Admitted {
        let (command, next_reply) = (incoming.command, replies.slots.next_reply());
        let slot = incoming
            .meta
            .map_or(replies.slots.next_slot(), |meta| meta.slot);
        self.shard = self.shard_of(connection, order, replies, plan, command, slot);
        let rule = match (self.shard, plan.place) {
            (Some(_), _) => StartRule::With(RunKey::ParallelShards),
            (None, Place::Shard(target)) => {
                start_rule_in_shard(&connection.context, command, target)
            }
            (None, _) => StartRule::Pipelined,
        };
        let awaited = self
            .parallel
            .as_ref()
            .zip(self.shard)
            .map_or(0, |(parallel, shard)| parallel.awaited_by(shard, command));
        if !order.admits(rule, &replies.slots) || !order.admits_after(awaited, &replies.slots) {
            return Admitted::Later;
        }
        if let Some(parallel) = &mut self.parallel {
            if parallel.is_stopped(self.shard, command) {
                parallel.note_refusal(connection, pass);
                let is_ordered = self.shard.is_none();
                return Admitted::Refused { is_ordered };
            }
            parallel.note(self.shard, command, slot, next_reply);
        }
        if command.may_write() {
            note_written(connection, plan.locality);
        }
        if command.group == Group::Scripting && !connection.is_cluster() {
            complete_script(connection, plan.locality, incoming);
        }
        if plan.locality == Locality::MayMove && !connection.transaction.is_open() {
            let meta = incoming.open(connection, replies, pass);
            incoming.meta = Some(meta);
            let call = connection.single_call(incoming.arguments.words().to_vec());
            self.keep(order, replies, &meta, call, Vec::new());
        }
        Admitted::Yes
    }

    /// Lets the stopped shards run again if the input that has just begun is no part of their pipeline.
    #[inline]
    pub(crate) fn input_begins(&mut self, connection: &Connection, replies: &Replies) {
        if let Some(parallel) = &mut self.parallel
            && replies.is_drained()
        {
            parallel.resume(connection.context.port.clock.monotonic());
        }
    }

    /// `None` if the command is ordered. A relayed session keeps the order in which it gets its commands.
    fn shard_of(
        &mut self,
        connection: &Connection,
        order: &CommandOrder,
        replies: &Replies,
        plan: Plan,
        command: &Command,
        slot: u64,
    ) -> Option<GroupId> {
        let is_parallel =
            connection.context.order == RespOrder::Slot || mutant!("write_passes_other_lane");
        if !is_parallel || connection.hops > 0 || connection.is_cluster() {
            return None;
        }
        let shards = || connection.context.replica().raft.shard_state();
        match (&mut self.parallel, order.open_batch(&replies.slots)) {
            (None, _) => self.parallel = Some(Box::new(ParallelShards::new(shards()?, slot))),
            // It may join that batch, and otherwise waits for it.
            (Some(_), Some(RunKey::Shard(_))) => return None,
            (Some(parallel), None) if matches!(plan.place, Place::Shard(_)) => {
                parallel.follow(shards()?);
            }
            (Some(_), _) => {}
        }
        self.parallel.as_ref()?.of(plan, command)
    }

    /// Starts the command that was admitted last.
    pub(crate) fn start(
        &mut self,
        connection: &mut Connection,
        order: &mut CommandOrder,
        replies: &Replies,
        meta: &mut CommandMeta,
        call: Arc<Call>,
        target: Target,
    ) -> Next {
        if connection.numbers.is_some() {
            return turn_back(connection, target);
        }
        let command = meta.command.expect("it has a plan");
        if is_batched(command) {
            meta.is_relayed = true;
            let batch = self.batch_for(connection, order, replies, meta.slot, target);
            batch.relayed.push(command, Arc::clone(&call), target);
            hold_if_pop(connection, &mut batch.relayed, command);
            batch.commands.push_back((*meta, call));
            return Next::Pending;
        }
        let mut relayed = relayed(connection, meta, target, &call);
        if may_block(command, &call.request.commands[0]) {
            hold_if_pop(connection, &mut relayed, command);
            meta.kind = RequestKind::Wait;
            return block(call, Some(relayed.into()));
        }
        Next::alone(async move {
            let result = relayed.next().await;
            Next::then(move |scheduler, _| {
                let recipient = &scheduler.connection.recipient;
                recipient.invalidate_read(command, &call.request.commands[0]);
                answer_relayed(result)
            })
        })
    }

    /// Lets a command with nothing executed behind it follow its slot.
    pub(crate) fn keep(
        &mut self,
        order: &mut CommandOrder,
        replies: &Replies,
        meta: &CommandMeta,
        call: Arc<Call>,
        queue: Vec<Queued>,
    ) {
        self.movable = Some(Box::new(MovableCommand {
            slot: meta.slot,
            call,
            queue,
        }));
        if !mutant!("repeat_moved_out_of_order") {
            order.take_turn(meta.slot, StartRule::Last, &replies.slots);
        }
    }

    /// Takes a command that this shard has refused: relays it, or replies with the place of `target`.
    pub(crate) fn redirect(
        &mut self,
        connection: &mut Connection,
        order: &mut CommandOrder,
        replies: &Replies,
        meta: &mut CommandMeta,
        target: Target,
    ) -> Next {
        let movable = self.movable.take_if(|movable| movable.slot == meta.slot);
        let Some((movable, command)) = movable.zip(meta.command) else {
            return refuse_moved(connection, meta, target);
        };
        let MovableCommand { call, queue, .. } = *movable;
        if connection.numbers.is_some() {
            turn_back(connection, target)
        } else if command.is_exec() {
            exec_elsewhere(connection, meta, &call, queue, target, None)
        } else if starts_now(command, &call.request.commands[0]) {
            refuse_moved(connection, meta, target)
        } else if command.route == WATCH {
            watch_elsewhere(connection, meta, call, target)
        } else if is_spread(call.database, command, &call.request.commands[0]) {
            spread(connection, meta, command, call.request.commands[0].clone())
        } else {
            // Nothing is behind it, so it runs beside no other command.
            self.shard = None;
            self.start(connection, order, replies, meta, call, target)
        }
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        !self.batches.is_empty() || self.movable.is_some()
    }

    /// Lets no further command join a batch.
    pub(crate) fn close_batches(&mut self, order: &mut CommandOrder, replies: &Replies) {
        self.movable
            .take_if(|movable| movable.slot < replies.slots.next_reply());
        if !self.batches.is_empty() {
            order.close_batch(&replies.slots);
        }
    }

    /// Takes out a batch that may be sent, or whose next replies may be asked for.
    pub(crate) fn next_due(&mut self, replies: &Replies) -> Option<Batch> {
        let at = self
            .batches
            .iter()
            .position(|batch| batch.is_due(replies))?;
        Some(self.batches.swap_remove(at))
    }

    /// Takes back a batch from [`Relay::next_due`], whose replies so far are passed on.
    pub(crate) fn take_back(&mut self, connection: &Connection, batch: Batch) {
        if !batch.commands.is_empty() {
            self.batches.push(batch);
        }
        if !self.batches.is_empty() {
            connection.client.wake();
        }
    }

    /// The order has admitted the command, so it belongs to the open run, if there is one.
    fn batch_for(
        &mut self,
        connection: &Connection,
        order: &mut CommandOrder,
        replies: &Replies,
        slot: u64,
        target: Target,
    ) -> &mut Batch {
        let shard = self.shard;
        let key = order
            .open_batch(&replies.slots)
            .unwrap_or_else(|| match shard {
                Some(_) => RunKey::ParallelShards,
                None => RunKey::Shard(owner_of(&connection.context, target)),
            });
        order.take_turn(slot, StartRule::With(key), &replies.slots);
        if let Some(at) = self.batches.iter().position(|batch| batch.shard == shard) {
            return &mut self.batches[at];
        }
        let parallel = self.parallel.as_ref().filter(|_| shard.is_some());
        self.batches.push_mut(Batch {
            shard,
            starts_at: Some(parallel.map_or(slot, |parallel| parallel.ordered_until)),
            relayed: relayed_of(connection),
            commands: VecDeque::new(),
        })
    }
}

/// Records the shards of a write, for WAIT. [`Relayed`] adds the one that a round goes to.
fn note_written(connection: &Connection, locality: Locality) {
    let written = &connection.client.written;
    match locality {
        Locality::Here | Locality::MayMove => written.add_own(),
        Locality::Elsewhere(_) => {}
        Locality::Spread => {
            let state = connection.context.replica().raft.shard_state();
            let shards = state.iter().flat_map(|state| state.map.shards.keys());
            written.add(shards.copied());
        }
    }
}

fn start_rule_in_shard(context: &RedisContext, command: &Command, target: Target) -> StartRule {
    if is_batched(command) {
        StartRule::With(RunKey::Shard(owner_of(context, target)))
    } else {
        StartRule::Alone
    }
}

/// Gives EVALSHA the source of its script, if its shard may lack that.
fn complete_script(
    connection: &mut Connection,
    locality: Locality,
    incoming: &mut Incoming<'_, '_>,
) {
    let owner = match locality {
        Locality::Elsewhere(target) => owner_of(&connection.context, target),
        _ => Owner::Here,
    };
    let words = incoming.arguments.words_mut();
    if connection.scripts.complete(incoming.command, words, owner) {
        incoming.command = Command::find(&words[0]).expect("it has become EVAL or EVAL_RO");
    }
}

/// A call that travels alone.
fn relayed(
    connection: &Connection,
    meta: &mut CommandMeta,
    target: Target,
    call: &Arc<Call>,
) -> Relayed {
    meta.is_relayed = true;
    let mut relayed = relayed_of(connection);
    let command = meta.command.expect("it has a plan");
    relayed.push(command, Arc::clone(call), target);
    relayed
}

fn relayed_of(connection: &Connection) -> Relayed {
    let mut relayed = Relayed::new(&connection.context, connection.origin());
    relayed.writer = Some(Arc::clone(&connection.client));
    relayed.is_no_touch = connection.client.details().no_touch;
    relayed
}

/// A node that stops waits for its elements, and so do the earlier ones of its connection.
fn hold_if_pop(connection: &mut Connection, relayed: &mut Relayed, command: &Command) {
    if command.pop().is_some() && relayed.holds.is_empty() {
        let own = connection.relayed_pops.get_or_insert_default();
        relayed.holds = vec![connection.context.put_backs.hold(), own.hold()];
    }
}

fn owner_of(context: &RedisContext, target: Target) -> Owner {
    Owner::of(&context.replica().raft, target, Coverage::Cluster)
}

fn answer_relayed(result: Result<Executed>) -> Next {
    Next::encoded(result.map(|executed| executed.reply.into()))
}

/// Replies with the place of `target`.
fn refuse_moved(connection: &Connection, meta: &CommandMeta, target: Target) -> Next {
    let (context, coverage) = (Arc::clone(&connection.context), connection.coverage());
    let started = meta.started;
    Next::Spawn(Box::pin(async move {
        let error = redirection(&context, target, coverage, started).await;
        Next::then(|scheduler, _| {
            if scheduler.connection.is_cluster()
                && let Some(watched) = scheduler.connection.transaction.watched_mut()
            {
                watched.forget_redirected();
            }
            Next::Refuse(error)
        })
    }))
}

fn is_batched(command: &Command) -> bool {
    !command.has(Flag::Blocking)
        && !matches!(command.route, WATCH | Route::Node(NodeCommand::Changes))
}
