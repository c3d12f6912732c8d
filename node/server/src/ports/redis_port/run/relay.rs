//! The commands of a connection that other shards execute. Only `lanes` lets them pass its others.
//!
//! ```text
//! for one other shard      collects in a batch, which starts when all earlier commands are answered
//! for several shards       runs alone
//! for a slot that may go   runs here with nothing behind it, so it can follow its slot
//! ```
//!
//! A command is checked when it arrives, and again on its view or in apply. One that fails there
//! is repeated only if no later command of its pipeline can have run.

mod alone;
mod batch;
pub(crate) mod lanes;
mod round;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_redis::command::{Command, Group};
use kelp_redis::route::{NodeCommand, Route};
use kelp_redis::table::Flag;
use kelp_seams::mutant;
use kelp_state::GroupId;
use kelp_state::shard::{Coverage, Target};

use super::blocking::block;
use super::incoming::Incoming;
use super::parts::Parts;
use super::transaction::WATCH;
use crate::observe::RequestKind;
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::order::Order;
use crate::ports::redis_port::order::{RunKey, Turn};
use crate::ports::redis_port::plan::{Place, Plan};
use crate::ports::redis_port::relay::{Relayed, may_block, starts_now};
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::run::parts::turns::Step;
use crate::ports::redis_port::shard::redirection;
use crate::ports::redis_port::state::{Queued, is_plain_read};
use crate::ports::shard::{Locality, Owner, is_spread};

pub(crate) use alone::{exec_elsewhere, spread, watch_elsewhere};
use batch::Batch;
use lanes::{Lanes, RespOrder};
pub(crate) use round::take_preamble;
use round::turn_back;

#[derive(Default)]
pub(crate) struct Relay {
    /// Those for whose next replies no task waits. Several only with `lanes`.
    batches: Vec<Batch>,
    lanes: Option<Box<Lanes>>,
    /// That of the command that was admitted last.
    lane: Option<GroupId>,
    kept: Option<Box<Kept>>,
}

/// What the order says of a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admitted {
    Yes,
    /// It must be presented again.
    Later,
    Refused,
}

/// The last command, which follows its slot if this shard turns out not to serve that.
struct Kept {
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
        parts: &mut Parts,
        plan: Plan,
        incoming: &mut Incoming<'_, '_>,
    ) -> Admitted {
        let (command, next_reply) = (incoming.command, parts.replies.slots.next_reply());
        let slot = incoming
            .mark
            .map_or(parts.replies.slots.next_slot(), |mark| mark.slot);
        self.lane = self.lane_of(
            &parts.connection,
            &parts.order,
            &parts.replies,
            plan,
            command,
            slot,
        );
        let turn = match (self.lane, plan.place) {
            (Some(_), _) => Turn::With(RunKey::Lanes),
            (None, Place::Shard(target)) => turn_in_shard(&parts.context, command, target),
            (None, _) => Turn::Pipelined,
        };
        let awaited = self
            .lanes
            .as_ref()
            .zip(self.lane)
            .map_or(0, |(lanes, lane)| lanes.awaited_by(lane, command));
        if !parts.order.admits(turn, &parts.replies.slots)
            || !parts.order.admits_after(awaited, &parts.replies.slots)
        {
            return Admitted::Later;
        }
        if let Some(lanes) = &mut self.lanes {
            if lanes.is_stopped(self.lane, command) {
                lanes.note_refusal(&parts.connection, &mut parts.pass);
                let mark = incoming.open(parts);
                parts.refuse_behind_lane(mark, self.lane.is_none());
                return Admitted::Refused;
            }
            lanes.note(self.lane, command, slot, next_reply);
        }
        if command.may_write() {
            note_written(&parts.connection, plan.locality);
        }
        self.prepare(parts, plan, incoming);
        Admitted::Yes
    }

    /// See [`Parts::end_failed_pipeline`].
    #[inline]
    pub(crate) fn input_begins(&mut self, context: &RedisContext, replies: &Replies) {
        if let Some(lanes) = &mut self.lanes
            && replies.slots.len() == 0
            && replies.memory.output.is_empty()
        {
            lanes.resume(context.port.clock.monotonic());
        }
    }

    /// `None` if the command is ordered. A relayed session keeps the order in which it gets its commands.
    fn lane_of(
        &mut self,
        connection: &Connection,
        order: &Order<Step>,
        replies: &Replies,
        plan: Plan,
        command: &Command,
        slot: u64,
    ) -> Option<GroupId> {
        let has_lanes =
            connection.context.order == RespOrder::Slot || mutant!("write_passes_other_lane");
        if !has_lanes || connection.hops > 0 || connection.is_cluster() {
            return None;
        }
        let shards = || connection.context.replica().raft.shard_state();
        match (&mut self.lanes, order.open_batch(&replies.slots)) {
            (None, _) => self.lanes = Some(Box::new(Lanes::new(shards()?, slot))),
            // It may join that batch, and otherwise waits for it.
            (Some(_), Some(RunKey::Shard(_))) => return None,
            (Some(lanes), None) if matches!(plan.place, Place::Shard(_)) => lanes.follow(shards()?),
            (Some(_), _) => {}
        }
        self.lanes.as_ref()?.of(plan, command)
    }

    /// Completes a script, and keeps a command whose slot may move.
    fn prepare(&mut self, parts: &mut Parts, plan: Plan, incoming: &mut Incoming<'_, '_>) {
        if incoming.command.group == Group::Scripting && !parts.connection.is_cluster() {
            complete_script(&mut parts.connection, plan.locality, incoming);
        }
        if plan.locality == Locality::MayMove && !parts.connection.transaction.is_open() {
            let mark = *incoming.mark.insert(incoming.open(parts));
            let call = parts
                .connection
                .single_call(incoming.arguments.words().to_vec());
            self.keep(parts, mark, call, Vec::new());
        }
    }

    /// Starts the command that was admitted last.
    pub(crate) fn start(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        command: &Command,
        words: Vec<Bytes>,
        target: Target,
    ) {
        let (call, lane) = (parts.connection.single_call(words), self.lane);
        self.send_elsewhere(parts, mark, command, call, target, lane);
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
        if self.follow_slot(parts, mark, target) {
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
        !self.batches.is_empty() || self.kept.is_some()
    }

    /// Starts the batches, or asks for their next replies once the client has read the last ones.
    #[inline(never)]
    pub(crate) fn advance(&mut self, parts: &mut Parts) {
        let next_reply = parts.replies.slots.next_reply();
        self.kept.take_if(|kept| kept.slot < next_reply);
        if !self.batches.is_empty() {
            parts.order.close_batch(&parts.replies.slots);
        }
        while let Some(at) = self
            .batches
            .iter()
            .position(|batch| batch.is_due(&parts.replies))
        {
            let mut batch = self.batches.swap_remove(at);
            let are_reads = || {
                batch
                    .commands
                    .iter()
                    .all(|(mark, _)| is_plain_read(mark.command))
            };
            if batch
                .starts_at
                .take()
                .is_some_and(|slot| parts.replies.pipeline.stops(slot, are_reads))
            {
                for (mark, _) in batch.commands {
                    parts.refuse_behind_failure(mark);
                }
                continue;
            }
            let step = async move {
                batch.relayed.advance().await;
                batch
            };
            parts.spawn(step.boxed(), |parts, mut batch| {
                parts.hand_to(|own: &mut Self, parts| {
                    batch.answer(parts, own.lanes.as_deref_mut());
                    if !batch.commands.is_empty() {
                        own.batches.push(batch);
                    }
                    if !own.batches.is_empty() {
                        parts.connection.client.wake();
                    }
                });
            });
        }
    }

    /// Sends a command that this shard has refused to the owner of `target`, if it was kept.
    /// Returns whether it has.
    fn follow_slot(&mut self, parts: &mut Parts, mark: Mark, target: Target) -> bool {
        let kept = self.kept.take_if(|kept| kept.slot == mark.slot);
        let Some((kept, command)) = kept.zip(mark.command) else {
            return false;
        };
        let Kept { call, queue, .. } = *kept;
        if parts.connection.numbers.is_some() {
            turn_back(parts, mark, target);
        } else if command.is_exec() {
            exec_elsewhere(parts, mark, &call, queue, target, None);
        } else if starts_now(command, &call.request.commands[0]) {
            return false;
        } else if command.route == WATCH {
            watch_elsewhere(parts, mark, call, target);
        } else if is_spread(call.database, command, &call.request.commands[0]) {
            spread(parts, mark, command, call.request.commands[0].clone());
        } else {
            self.send_elsewhere(parts, mark, command, call, target, None);
        }
        true
    }

    fn send_elsewhere(
        &mut self,
        parts: &mut Parts,
        mut mark: Mark,
        command: &Command,
        call: Arc<Call>,
        target: Target,
        lane: Option<GroupId>,
    ) {
        if parts.connection.numbers.is_some() {
            turn_back(parts, mark, target);
        } else if is_batched(command) {
            mark.is_relayed = true;
            let batch = self.batch_for(parts, mark, target, lane);
            batch.relayed.push(command, Arc::clone(&call), target);
            hold_if_pop(&mut parts.connection, &mut batch.relayed, command);
            batch.commands.push_back((mark, call));
        } else if may_block(command, &call.request.commands[0]) {
            let mut relayed = relayed(&parts.connection, &mut mark, target, &call);
            hold_if_pop(&mut parts.connection, &mut relayed, command);
            mark.kind = RequestKind::Wait;
            block(parts, mark, call, Some(relayed.into()));
        } else {
            let mut relayed = relayed(&parts.connection, &mut mark, target, &call);
            parts.alone(
                mark,
                async move { relayed.next().await },
                move |parts, result| {
                    answer_relayed(parts, mark, result);
                    invalidate(&parts.connection, mark.command, &call.request.commands[0]);
                },
            );
        }
    }

    /// The order has admitted the command, so it belongs to the open run, if there is one.
    fn batch_for(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        target: Target,
        lane: Option<GroupId>,
    ) -> &mut Batch {
        let key = parts
            .order
            .open_batch(&parts.replies.slots)
            .unwrap_or_else(|| match lane {
                Some(_) => RunKey::Lanes,
                None => RunKey::Shard(owner_of(&parts.context, target)),
            });
        parts.take_turn(mark, Turn::With(key));
        if let Some(at) = self.batches.iter().position(|batch| batch.lane == lane) {
            return &mut self.batches[at];
        }
        let lanes = self.lanes.as_ref().filter(|_| lane.is_some());
        self.batches.push_mut(Batch {
            lane,
            starts_at: Some(lanes.map_or(mark.slot, |lanes| lanes.ordered_until)),
            relayed: relayed_of(&parts.connection),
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
            written.add(
                state
                    .iter()
                    .flat_map(|state| state.map.shards.keys().copied()),
            );
        }
    }
}

/// The turn of a command for another shard.
fn turn_in_shard(context: &RedisContext, command: &Command, target: Target) -> Turn {
    if is_batched(command) {
        Turn::With(RunKey::Shard(owner_of(context, target)))
    } else {
        Turn::Alone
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
fn relayed(connection: &Connection, mark: &mut Mark, target: Target, call: &Arc<Call>) -> Relayed {
    mark.is_relayed = true;
    let mut relayed = relayed_of(connection);
    relayed.push(
        mark.command.expect("it has a plan"),
        Arc::clone(call),
        target,
    );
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

fn answer_relayed(parts: &mut Parts, mark: Mark, result: Result<Executed>) {
    match result {
        Ok(executed) => parts.answer_encoded(mark, executed.reply.into()),
        Err(error) => parts.answer(mark, Err(error)),
    }
}

/// This node learns of no change in another shard, so its client must not cache the value.
fn invalidate(connection: &Connection, command: Option<&Command>, arguments: &[Bytes]) {
    if let Some(command) = command {
        connection.recipient.invalidate_read(command, arguments);
    }
}

fn is_batched(command: &Command) -> bool {
    !command.has(Flag::Blocking)
        && !matches!(command.route, WATCH | Route::Node(NodeCommand::Changes))
}
