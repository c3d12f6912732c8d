//! Whether a shard serves a request. This is the only place that decides it (docs/adr/0067).

use std::fmt;
use std::ops::Range;

use bytes::Bytes;

use super::commands::lists_keys;
use super::{SHARDED_DATABASE, Scope, SharedTable};
use crate::cluster::slot_of;
use crate::command::{Command, Property};
use crate::own::range::RangeQuery;
use crate::route::{NodeCommand, Route, ServerCommand};
use crate::table::Flag;
use crate::{Error, Request};

/// The start of the error for a request that was not executed, because another shard may have it.
const NOT_SERVED: &str = "WRONGSHARD this shard does not serve ";

/// What one shard of several serves.
///
/// Invariant: `first <= end <= paused_end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Served {
    /// Its first slot.
    pub first: u16,
    /// The slot after its last one.
    pub end: u16,
    /// The slots from `end` up to this one wait for the decision about a split.
    pub paused_end: u16,
    /// Whether it is shard 0, which has the other databases and changes the shared tables.
    pub has_databases: bool,
}

/// What a request needs of a shard. It displays as the error of one that lacks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Slot(u16),
    /// Another database than 0, or a change of a shared table.
    FirstShard,
    /// A listing or a flush of database 0.
    AllSlots,
}

/// What a listing or a flush of database 0 covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// A cluster client sends it to every shard.
    OwnShard,
    /// No shard can do that alone.
    Cluster,
}

impl Served {
    pub fn slots(self) -> Range<usize> {
        self.first.into()..self.end.into()
    }

    /// Whether it is yet to be decided which shard serves `target`.
    pub fn is_paused(self, target: Target) -> bool {
        match target {
            Target::Slot(slot) => (self.end..self.paused_end).contains(&slot),
            Target::FirstShard => false,
            Target::AllSlots => self.end < self.paused_end,
        }
    }

    /// Whether a stored key belongs to another shard for good.
    pub fn is_foreign(self, database: u8, key: &[u8]) -> bool {
        self.check_key(database, key)
            .is_err_and(|target| !self.is_paused(target))
    }

    pub fn check(self, target: Target, coverage: Coverage) -> Result<(), Target> {
        let is_served = match target {
            Target::Slot(slot) => (self.first..self.end).contains(&slot),
            Target::FirstShard => self.has_databases,
            Target::AllSlots => {
                coverage == Coverage::OwnShard
                    && (!self.is_paused(target) || kelp_seams::mutant!("flush_while_suspended"))
            }
        };
        is_served.then_some(()).ok_or(target)
    }

    #[inline]
    pub fn check_key(self, database: u8, key: &[u8]) -> Result<(), Target> {
        self.check(Target::of_key(database, key), Coverage::Cluster)
    }

    /// Checks all keys of a database.
    pub fn check_database(self, database: u8, coverage: Coverage) -> Result<(), Target> {
        match database {
            SHARDED_DATABASE => self.check(Target::AllSlots, coverage),
            _ => self.check(Target::FirstShard, coverage),
        }
    }

    /// Checks the keys from `first` up to `end`, which is excluded. `None` is the end of all keys.
    pub fn check_range(self, database: u8, first: &[u8], end: Option<&[u8]>) -> Result<(), Target> {
        match Scope::Empty.add_range(database, first, end) {
            Ok(()) => self.check_key(database, first),
            Err(_) => Err(Target::AllSlots),
        }
    }

    /// Checks all keys that begin with `prefix`.
    pub fn check_prefix(self, database: u8, prefix: &[u8]) -> Result<(), Target> {
        let end = kelp_wire::key_after_prefix(prefix);
        self.check_range(database, prefix, end.as_deref())
    }

    /// Checks what a request names. The slot rule keeps its other keys beside these.
    pub fn check_request(
        self,
        mut database: u8,
        request: &Request,
        coverage: Coverage,
    ) -> Result<(), Target> {
        // An empty key stands for a WATCH that was refused.
        for watch in request.watches.iter().filter(|watch| !watch.key.is_empty()) {
            self.check_key(watch.database, &watch.key)?;
        }
        for arguments in &request.commands {
            if let Ok(command) = Command::resolve_any(arguments) {
                self.check_command(database, command, arguments, coverage)?;
                database = command.selected_database(arguments).unwrap_or(database);
            }
        }
        Ok(())
    }

    /// Checks one command, also one that a node executes. Its arity was checked.
    pub fn check_command(
        self,
        database: u8,
        command: &Command,
        arguments: &[Bytes],
        coverage: Coverage,
    ) -> Result<(), Target> {
        if let Some((inner, arguments)) = wrapped(command, arguments) {
            return self.check_command(database, inner, arguments, coverage);
        }
        // Messages reach all nodes, so any node serves a shard channel.
        if !command.has(Flag::PubSub) {
            for key in command.keys_of(arguments) {
                self.check_key(database, key)?;
            }
        }
        match command.route {
            Route::Node(NodeCommand::Changes) => self.check_prefix(database, &arguments[1]),
            Route::Node(NodeCommand::Range) => RangeQuery::parse(arguments)
                .map_or(Ok(()), |query| {
                    self.check_range(database, &query.range.0, query.range.1.as_deref())
                }),
            Route::Node(NodeCommand::Server(ServerCommand::Sync)) => Err(Target::AllSlots),
            _ if command.is(Property::SwapsDatabases)
                || SharedTable::changed_by(command).is_some() =>
            {
                self.check(Target::FirstShard, coverage)
            }
            _ if command.is(Property::ClearsAllDatabases) => self.check(Target::AllSlots, coverage),
            _ if command.is(Property::ClearsDatabase) || lists_keys(command) => {
                self.check_database(database, coverage)
            }
            _ => Ok(()),
        }
    }
}

fn wrapped<'a>(
    command: &Command,
    arguments: &'a [Bytes],
) -> Option<(&'static Command, &'a [Bytes])> {
    if command.name == "kelp.put-back" {
        return Some((Command::resolve(&arguments[1..]).ok()?, &arguments[1..]));
    }
    command.wrapped(arguments)
}

impl Target {
    #[inline]
    pub fn of_key(database: u8, key: &[u8]) -> Self {
        match database {
            SHARDED_DATABASE => {
                Self::Slot(u16::try_from(slot_of(key)).expect("a slot has 14 bits"))
            }
            _ => Self::FirstShard,
        }
    }

    /// The target whose error this is.
    pub fn of_error(text: &[u8]) -> Option<Self> {
        let subject = text.strip_prefix(NOT_SERVED.as_bytes())?.trim_ascii_end();
        let subject = std::str::from_utf8(subject).ok()?;
        match subject.strip_prefix("slot ") {
            Some(slot) => slot.parse().ok().map(Self::Slot),
            None => [Self::FirstShard, Self::AllSlots]
                .into_iter()
                .find(|target| target.subject() == subject),
        }
    }

    /// What it is, within a sentence.
    pub fn subject(self) -> String {
        match self {
            Self::Slot(slot) => format!("slot {slot}"),
            Self::FirstShard => "the other databases and the shared tables".to_owned(),
            Self::AllSlots => "all slots of database 0".to_owned(),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{NOT_SERVED}{}", self.subject())
    }
}

impl From<Target> for Error {
    fn from(target: Target) -> Self {
        Self::new(target.to_string())
    }
}
