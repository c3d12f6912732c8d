//! Whether the keys of a request are in this shard. [`super::Owner`] finds the shard that has them.

use bytes::Bytes;
use kelp_raft::Raft;
use kelp_redis::command::{Command, Group, Property};
use kelp_redis::route::{NodeCommand, Route};
use kelp_redis::shard::Joined;
use kelp_redis::table::{Flag, Keys};
use kelp_state::shard::{Coverage, Served, SharedTable, Target, check_served};
use kelp_wire::{Operations, Request};

use super::operation_of_step;
use crate::ports::connections::scan::range_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Locality {
    Here,
    /// This shard may turn out not to serve it: its slot is about to leave, or only a script knows it.
    MayMove,
    /// Another shard has it, or a split is not decided.
    Elsewhere(Target),
    /// Each of several shards executes a part.
    Spread,
}

/// The slots of one shard among several, at one time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnSlots {
    pub(crate) served: Served,
    /// The first slot that a planned split will move.
    pub(crate) leaving: Option<u16>,
}

impl OwnSlots {
    pub(crate) fn new(raft: &Raft, served: Served) -> Self {
        let leaving = raft
            .shard_state()
            .and_then(|state| Some(state.split()?.first_slot));
        Self { served, leaving }
    }
}

impl Locality {
    /// The locality of a Redis command that is sent alone.
    pub(crate) fn of_command(
        slots: OwnSlots,
        database: u8,
        command: &'static Command,
        words: &[Bytes],
    ) -> Self {
        // These two find their shards themselves.
        if command.route == Route::Node(NodeCommand::Range) || is_shared(command, words) {
            return Self::Here;
        }
        let check =
            |served: Served| served.check_command(database, command, words, Coverage::Cluster);
        match Self::by(slots, &check, || has_hidden_keys(command, words)) {
            locality @ (Self::Here | Self::MayMove) if command.is(Property::AtomicPerSlot) => {
                locality
            }
            _ if is_spread(database, command, words) => Self::Spread,
            locality => locality,
        }
    }

    pub(crate) fn of_transaction(
        slots: OwnSlots,
        database: u8,
        request: &kelp_redis::Request,
    ) -> Self {
        let check = |served: Served| served.check_request(database, request, Coverage::Cluster);
        Self::by(slots, &check, || hides_keys(request))
    }

    #[inline]
    pub(crate) fn of_key(slots: OwnSlots, database: u8, key: &[u8]) -> Self {
        let target = Target::of_key(database, key);
        Self::by(
            slots,
            &|served| served.check(target, Coverage::Cluster),
            || false,
        )
    }

    /// The locality of a request of the client port, whose clients repeat what a split has refused.
    pub(crate) fn of_request(served: Served, request: &Request<'_>) -> Self {
        let steps = |database, steps: Operations<'_>| {
            steps
                .steps()
                .try_for_each(|step| check_served(served, database, &operation_of_step(step)))
        };
        let checked = match *request {
            Request::Get { database, key, .. }
            | Request::Put { database, key, .. }
            | Request::Delete { database, key, .. }
            | Request::Expire { database, key, .. }
            | Request::Incr { database, key, .. }
            | Request::Cas { database, key, .. } => served.check_key(database, key),
            Request::Batch {
                database,
                operations,
                ..
            } => steps(database, operations),
            Request::Txn {
                database,
                transaction,
                ..
            } => (transaction.comparisons())
                .try_for_each(|compared| served.check_key(database, compared.key))
                .and_then(|()| steps(database, transaction.then))
                .and_then(|()| steps(database, transaction.otherwise)),
            Request::Watch(watch) if watch.is_prefix => {
                served.check_prefix(watch.database, watch.key)
            }
            Request::Watch(watch) => served.check_key(watch.database, watch.key),
            Request::Scan(scan) => range_of(&scan).map_or(Ok(()), |(first, end)| {
                served.check_range(scan.database, &first, end.as_deref())
            }),
            _ => Ok(()),
        };
        match checked {
            Ok(()) => Self::Here,
            Err(Target::AllSlots) => Self::Spread,
            Err(target) => Self::Elsewhere(target),
        }
    }

    fn by(
        slots: OwnSlots,
        check: &dyn Fn(Served) -> Result<(), Target>,
        is_hidden: impl FnOnce() -> bool,
    ) -> Self {
        let OwnSlots { served, leaving } = slots;
        if let Err(target) = check(served) {
            return Self::Elsewhere(target);
        }

        if leaving.is_some_and(|end| check(Served { end, ..served }).is_err()) || is_hidden() {
            Self::MayMove
        } else {
            Self::Here
        }
    }
}

/// Whether it changes a table that all shards share.
pub(crate) fn is_shared(command: &'static Command, words: &[Bytes]) -> bool {
    SharedTable::changed_by(command.innermost(words).0).is_some()
}

/// Whether it has a script that declares no key.
pub(crate) fn hides_keys(request: &kelp_redis::Request) -> bool {
    let mut commands = request.commands.iter();
    commands
        .any(|words| Command::resolve(words).is_ok_and(|command| has_hidden_keys(command, words)))
}

/// Whether these commands name no key, and one is a KELP.ONCE. Any shard could then execute them and
/// keep the reply, so the client's node sends them to shard 0. A script follows its first key from
/// there, and is not sent back.
pub(crate) fn begins_in_first_shard<'a>(commands: impl IntoIterator<Item = &'a [Bytes]>) -> bool {
    let mut has_once = false;
    for words in commands {
        let Ok(command) = Command::resolve(words) else {
            continue;
        };
        let (inner, words) = command.innermost(words);
        // Any node serves a shard channel, and a shared table is changed in shard 0 anyway.
        if !(inner.has(Flag::PubSub) || inner.keys_of(words).is_empty()) || is_shared(inner, words)
        {
            return false;
        }
        has_once |= command.is(Property::WrapsCommand);
    }
    has_once
}

fn has_hidden_keys(command: &'static Command, words: &[Bytes]) -> bool {
    let (command, words) = command.innermost(words);
    command.group == Group::Scripting
        && matches!(command.keys, Keys::Counted(_))
        && command.keys_of(words).is_empty()
}

/// Whether a command that one shard cannot serve is executed in parts.
pub(crate) fn is_spread(database: u8, command: &Command, words: &[Bytes]) -> bool {
    let slot = |key: &Bytes| Target::of_key(database, key);
    Joined::of(database, command).is_some()
        && (!command.is(Property::AtomicPerSlot)
            || words[2..].iter().any(|key| slot(key) != slot(&words[1])))
}

/// Whether it is FLUSHALL or FLUSHDB.
pub(crate) fn is_flush(command: &Command) -> bool {
    command.is(Property::ClearsAllDatabases) || command.is(Property::ClearsDatabase)
}
