//! Decides what is done with a command, from its row, its arguments and the [`Facts`].
//!
//! Every command that has passed the check of rights gets its plan here. Nothing is changed, and
//! the arguments of a usual command are not copied.

pub(super) mod facts;
pub(super) mod opcodes;
mod refusals;
#[cfg(test)]
mod tests;

use kelp_redis::arguments::is;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::{
    AllNodesCommand, ClientCommand, ClusterCommand, ConnectionCommand, DirectCommand, NodeCommand,
    Opcode, Route, ServerCommand, TransactionCommand,
};
use kelp_redis::shard::{Violation, has_only_one_key};
use kelp_redis::subscribers::Topic;
use kelp_redis::table::Flag;
use kelp_redis::{Class, Settings};
use kelp_state::shard::{Coverage, Served, Target};

use super::arguments::Arguments;
use super::listener::ServerKind;
use super::order::StartRule;
use crate::ports::admission::runs_on_view;
use crate::ports::failure::{Failure, Result};
use crate::ports::shard::{Locality, OwnSlots, begins_in_first_shard, is_shared};

use facts::{Facts, Pause};

#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) place: Place,
    /// The cluster-mode port relays only a KELP.ONCE without keys.
    pub(super) locality: Locality,
}

/// Where a command runs. `Scheduler::start` names the runner of each.
#[derive(Clone, Copy, Debug)]
pub(super) enum Place {
    /// It needs no state but that of its connection.
    Immediate,
    View(Reading),
    Log(Form),
    /// On a view, and through the log if it writes there.
    Script,
    Blocking,
    /// Through the log, in steps if its result is large.
    Staged,
    /// In a task, outside the lane.
    Task(Work),
    Shard(Target),
    /// Each of several shards executes a part.
    Spread,
    /// It waits for EXEC.
    Queued,
    Transaction(TransactionCommand),
    Publish(Topic, StartRule),
    /// WAIT and WAITAOF, which block if a majority is not enough.
    Copies,
    Node(NodeCommand, StartRule),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Reading {
    Get,
    Handler,
    Size,
    Keys,
    Scan,
}

/// What a write becomes in the log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Form {
    /// See [`opcodes::operation_of`].
    Operation(Opcode),
    /// The batches of MSET.
    Puts,
    /// The batch of a DEL or UNLINK of several keys.
    Deletes,
    Request,
    /// A request whose elements are put back if its reply is not delivered.
    Pop,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Work {
    TryOnView,
    Proposal,
    Frequency,
    /// These three are for the cluster-mode port.
    Libraries,
    OwnSize,
    OwnKeys,
}

/// Why a command has no plan, or none yet.
#[derive(Debug)]
pub(super) enum Obstacle {
    Refused(Failure),
    /// It breaks the slot rule, which may only be under a check.
    CrossSlot(Violation),
    /// On the cluster-mode port, its target is in another shard or waits for a split.
    NotServed(Served, Target),
    /// By CLIENT PAUSE.
    Paused,
}

/// The last obstacle that a command has waited out. Neither that nor an earlier one stops it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Passed {
    Nothing,
    SlotRule,
    Split,
    Pause,
}

/// The arity was checked. Of several errors, a client gets that of the first check here.
#[inline]
pub(super) fn plan(
    command: &'static Command,
    arguments: &Arguments<'_>,
    facts: &Facts<'_>,
) -> Result<Plan, Obstacle> {
    if facts.node.checks_slots && facts.passed < Passed::SlotRule {
        refusals::check_slot_rule(command, arguments, facts).map_err(Obstacle::CrossSlot)?;
    }
    let locality = match facts.node.slots {
        None => Locality::Here,
        Some(slots) => locate(command, arguments, slots, facts)?,
    };
    refusals::check_subscriber(command, facts)?;
    let place = match (command.route, locality) {
        (route, _) if facts.transaction.is_open() && is_queued(route) => Place::Queued,
        // WATCH notes its keys before it is relayed.
        (_, Locality::Here | Locality::MayMove) | (Route::Node(NodeCommand::Transaction(_)), _) => {
            own_place(command, arguments, facts)
        }
        (_, Locality::Elsewhere(target)) => Place::Shard(target),
        (_, Locality::Spread) => Place::Spread,
    };
    let plan = Plan { place, locality };
    // Refusals precede the queue, so that they fail an open transaction.
    refusals::check(command, arguments, plan, facts)?;
    // A command that is refused anyway does not wait for the pause.
    if facts.node.pause != Pause::Off && is_paused(command, facts) {
        return Err(Obstacle::Paused);
    }
    if matches!(plan.place, Place::Queued) && plan.is_for_own_shard() {
        refusals::check_memory(command, facts.node)?;
    }
    Ok(plan)
}

impl Plan {
    /// Whether the state of this shard, such as a full disk, concerns the command.
    #[inline]
    pub(super) fn is_for_own_shard(self) -> bool {
        matches!(self.locality, Locality::Here | Locality::MayMove)
    }
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Self {
        Self::Refused(failure)
    }
}

#[inline(never)]
fn locate(
    command: &'static Command,
    arguments: &Arguments<'_>,
    slots: OwnSlots,
    facts: &Facts<'_>,
) -> Result<Locality, Obstacle> {
    let database = facts.transaction.selected().unwrap_or(facts.database);
    // Any node serves a shard channel.
    let key = (has_only_one_key(command) && !command.has(Flag::PubSub)).then(|| arguments.first());
    if key.is_none() {
        refusals::check_among_shards(command, arguments.words(), facts)?;
        if command.is(Property::WrapsCommand)
            && !(slots.served.has_databases || facts.is_relayed || facts.transaction.is_open())
            && begins_in_first_shard([arguments.words()])
        {
            return Ok(Locality::Elsewhere(Target::FirstShard));
        }
    }
    let checked = match (key, facts.is_cluster()) {
        (Some(key), false) => return Ok(Locality::of_key(slots, database, key)),
        (None, false) => {
            return Ok(Locality::of_command(
                slots,
                database,
                command,
                arguments.words(),
            ));
        }
        (Some(key), true) => slots.served.check_key(database, key),
        (None, true) if is_shared(command, arguments.words()) => Ok(()),
        (None, true) => {
            slots
                .served
                .check_command(database, command, arguments.words(), Coverage::OwnShard)
        }
    };
    match checked {
        // KELP.RANGE merges the shards on both ports.
        Err(Target::AllSlots) if command.route == Route::Node(NodeCommand::Range) => {
            Ok(Locality::Here)
        }
        Err(target) if facts.passed < Passed::Split => {
            Err(Obstacle::NotServed(slots.served, target))
        }
        _ => Ok(Locality::Here),
    }
}

/// The place of a command that this shard executes.
#[inline]
fn own_place(command: &'static Command, arguments: &Arguments<'_>, facts: &Facts<'_>) -> Place {
    if facts.node.slots.is_some()
        && let Some(work) = work_among_shards(command, arguments, facts)
    {
        return Place::Task(work);
    }
    match command.route {
        Route::Opcode(opcode) => opcodes::place_of(opcode, arguments, facts),
        Route::Stateless | Route::Container => Place::Immediate,
        Route::BlockingIfAsked if has_block_option(arguments.sent.from(1)) => Place::Blocking,
        Route::Blocking(_) | Route::Node(NodeCommand::Changes) => Place::Blocking,
        Route::View | Route::Log | Route::LogIfStoring | Route::BlockingIfAsked => {
            if runs_on_view(command, arguments.sent.from(1)) {
                Place::View(Reading::Handler)
            } else {
                Place::Log(Form::Request)
            }
        }
        Route::Pop(_) => Place::Log(Form::Pop),
        Route::ViewThenLog => Place::Script,
        Route::Staged => Place::Staged,
        Route::Direct(direct) => direct_place(direct, facts),
        // MULTI does not wait for earlier commands, so a transaction can be pipelined.
        Route::Node(NodeCommand::Transaction(control)) => Place::Transaction(control),
        Route::Node(NodeCommand::Server(ServerCommand::Wait)) => Place::Copies,
        Route::Node(node) => Place::Node(node, start_rule_of(node)),
    }
}

#[inline(never)]
fn work_among_shards(
    command: &'static Command,
    arguments: &Arguments<'_>,
    facts: &Facts<'_>,
) -> Option<Work> {
    let has_task =
        facts.is_cluster() && command.route == Route::Direct(DirectCommand::ChangeLibraries);
    if has_only_one_key(command) || has_task {
        None
    } else if command.name == "randomkey" {
        // Only a trial hides foreign keys from a handler.
        Some(Work::TryOnView)
    } else {
        is_shared(command, arguments.words()).then_some(Work::Proposal)
    }
}

fn direct_place(direct: DirectCommand, facts: &Facts<'_>) -> Place {
    let notifies = |own: Settings| own.notifies(Class::Keyspace) || own.notifies(Class::Keyevent);
    match direct {
        DirectCommand::ChangeLibraries if facts.is_cluster() => Place::Task(Work::Libraries),
        DirectCommand::ChangeLibraries => Place::Task(Work::Proposal),
        DirectCommand::DatabaseSize if facts.is_cluster() => Place::Task(Work::OwnSize),
        DirectCommand::DatabaseSize => Place::View(Reading::Size),
        DirectCommand::Keys if facts.is_cluster() => Place::Task(Work::OwnKeys),
        DirectCommand::Keys => Place::View(Reading::Keys),
        DirectCommand::ObjectFrequency => Place::Task(Work::Frequency),
        DirectCommand::Once => Place::Log(Form::Request),
        // The commands in flight carry their database, so SELECT need not wait for them.
        DirectCommand::Ping | DirectCommand::Select => Place::Immediate,
        // The notifications of later writes must not overtake the message.
        DirectCommand::Publish(topic) if notifies(facts.node.settings) => {
            Place::Publish(topic, StartRule::Between)
        }
        // A subscriber that reads after the message sees the publisher's earlier writes.
        DirectCommand::Publish(topic) => Place::Publish(topic, StartRule::AfterEarlier),
        DirectCommand::Scan => Place::View(Reading::Scan),
    }
}

fn start_rule_of(node: NodeCommand) -> StartRule {
    use ClientCommand::{GetName, Id, SetInfo, SetName};
    match node {
        NodeCommand::Client(GetName | Id | SetInfo | SetName)
        | NodeCommand::Cluster(ClusterCommand::KeySlot | ClusterCommand::NoEffect)
        | NodeCommand::Connection(ConnectionCommand::WhoAmI)
        | NodeCommand::Server(ServerCommand::LastSave | ServerCommand::Role) => {
            StartRule::AfterEarlier
        }
        // So a pipeline of these needs few log entries. Messages still follow the reply.
        NodeCommand::Subscribe(_) => StartRule::Between,
        // It may change the connection or report on it.
        _ => StartRule::Alone,
    }
}

fn is_paused(command: &Command, facts: &Facts<'_>) -> bool {
    let is_write = counts_as_write(command) || (command.is_exec() && facts.transaction.may_write());
    (is_write || facts.node.pause == Pause::All)
        && command.route != Route::Node(NodeCommand::AllNodes(AllNodesCommand::ClientUnpause))
        && facts.kind != ServerKind::Sentinel
        && facts.passed < Passed::Pause
}

pub(super) fn counts_as_write(command: &Command) -> bool {
    command.may_write() || command.is(Property::WritesInRedis)
}

/// Whether an open transaction queues the command.
fn is_queued(route: Route) -> bool {
    match route {
        Route::Node(NodeCommand::Transaction(control)) => control == TransactionCommand::Unwatch,
        Route::Node(NodeCommand::Connection(
            ConnectionCommand::Quit | ConnectionCommand::Reset,
        )) => false,
        _ => true,
    }
}

/// A key may look like the option too. Without the option, the handler does not ask to wait.
pub(super) fn has_block_option(mut words: impl Iterator<Item = impl AsRef<[u8]>>) -> bool {
    words.any(|word| is(word.as_ref(), "block"))
}
