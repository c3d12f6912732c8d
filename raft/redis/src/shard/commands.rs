//! The keys that Redis commands name, by their rows in the table.
//!
//! A command with invalid arguments passes, unless its valid ones break the rule. It fails later.

use bytes::Bytes;

use super::{Cause, SHARDED_DATABASE, Scope, Violation};
use crate::acl::KeyUse;
use crate::arguments::{self, is};
use crate::command::{Command, Property};
use crate::own::range::RangeQuery;
use crate::route::{ClientCommand, NodeCommand, Route};
use crate::table::{Flag, Keys};
use crate::{Request, Watch, sort};

/// How a command is sent, which decides whether all of it must be atomic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// MGET and its kind may name any keys, and FLUSHDB or SCAN may cover all.
    Alone,
    /// Only the latter holds.
    InClusterMode,
    /// In a transaction, a script or KELP.ONCE, where neither holds.
    Nested,
}

/// Whether no call of the command alone can break the rule.
#[inline]
pub fn has_only_one_key(command: &Command) -> bool {
    matches!(command.keys, Keys::OneKey)
        && !command.is(Property::DatabaseAfterKey)
        && !command.is(Property::ReadsByPattern)
}

/// Checks one command, also one that a node executes.
pub fn check_command(database: u8, arguments: &[Bytes], sent: Sent) -> Result<Scope, Violation> {
    let mut scope = Scope::Empty;
    if let Ok(command) = Command::resolve_any(arguments)
        && !has_only_one_key(command)
    {
        let added = scope.add_command(database, command, arguments, sent);
        added.map_err(|cause| cause.of(command.innermost(arguments).0.name))?;
    }
    Ok(scope)
}

/// Checks the watched keys and the commands of a transaction that starts in `database`.
pub fn check_transaction<'a>(
    mut database: u8,
    watches: &[Watch],
    commands: impl Iterator<Item = &'a [Bytes]>,
) -> Result<Scope, Violation> {
    let mut scope = Scope::Empty;
    // An empty key stands for a WATCH that was refused.
    for watch in watches.iter().filter(|watch| !watch.key.is_empty()) {
        let added = scope.add_key(watch.database, &watch.key);
        added.map_err(|cause| cause.of("watch in a transaction"))?;
    }
    for arguments in commands {
        if let Ok(command) = Command::resolve_any(arguments) {
            let added = scope.add_command(database, command, arguments, Sent::Nested);
            added.map_err(|cause| cause.of(format!("{} in a transaction", command.name)))?;
            database = command.selected_database(arguments).unwrap_or(database);
        }
    }
    Ok(scope)
}

/// Checks a request. A single command counts as sent alone, because the client port has only
/// transactions.
pub fn check_request(database: u8, request: &Request) -> Result<Scope, Violation> {
    match &request.commands[..] {
        [only] if request.watches.is_empty() => check_command(database, only, Sent::Alone),
        all => check_transaction(database, &request.watches, all.iter().map(Vec::as_slice)),
    }
}

impl Scope {
    /// Adds all that a command reads or writes. Its arity was checked.
    pub(super) fn add_command(
        &mut self,
        database: u8,
        command: &Command,
        arguments: &[Bytes],
        sent: Sent,
    ) -> Result<(), Cause> {
        if let Some((wrapped, arguments)) = command.wrapped(arguments) {
            return self.add_command(database, wrapped, arguments, Sent::Nested);
        }
        if sent == Sent::Alone && command.is(Property::AtomicPerSlot) {
            return Ok(());
        }
        for key in command.keys_of(arguments) {
            self.add_key(database, key)?;
        }
        let number = |text: &Bytes| arguments::database(text).ok();
        if let Route::Node(node) = command.route {
            self.add_node_command(database, node, arguments, sent)
        } else if command.is(Property::ReadsByPattern) {
            let mut prefixes = sort::pattern_prefixes(arguments).into_iter();
            prefixes.try_for_each(|prefix| self.add_prefix(database, prefix))
        } else if command.is(Property::DatabaseAfterKey) {
            number(&arguments[2]).map_or(Ok(()), |target| self.add_key(target, &arguments[1]))
        } else if command.is(Property::DatabaseOption) {
            let options = arguments[3..].windows(2).filter(|pair| is(&pair[0], "db"));
            let mut targets = options.filter_map(|pair| number(&pair[1]));
            targets.try_for_each(|target| self.add_key(target, &arguments[2]))
        } else if command.is(Property::SwapsDatabases) {
            let mut both = arguments[1..].iter().filter_map(number);
            both.try_for_each(|database| self.add_database(database))
        } else if sent != Sent::Nested {
            Ok(())
        } else if command.is(Property::ClearsAllDatabases) {
            self.add_database(SHARDED_DATABASE)
        } else if covers_all_keys(command) {
            self.add_database(database)
        } else {
            Ok(())
        }
    }

    /// Adds the ranges for which a node promises one moment or one order.
    fn add_node_command(
        &mut self,
        database: u8,
        command: NodeCommand,
        arguments: &[Bytes],
        sent: Sent,
    ) -> Result<(), Cause> {
        let broadcasts = || {
            let mut options = arguments[2..].windows(2);
            is(&arguments[2], "on")
                && options.any(|pair| is(&pair[1], "bcast") && !is(&pair[0], "prefix"))
        };
        match command {
            NodeCommand::Changes => self.add_prefix(database, &arguments[1]),
            NodeCommand::Range => match RangeQuery::parse(arguments) {
                Ok(query) if query.is_snapshot => {
                    self.add_range(database, &query.range.0, query.range.1.as_deref())
                }
                _ => Ok(()),
            },
            // A cluster client asks every node for its own slots.
            NodeCommand::Client(ClientCommand::Tracking)
                if sent != Sent::InClusterMode && broadcasts() =>
            {
                self.add_database(database)
            }
            _ => Ok(()),
        }
    }
}

/// Whether it lists or deletes the keys of its database, or changes what all slots share.
fn covers_all_keys(command: &Command) -> bool {
    lists_keys(command) || matches!(command.key_use, KeyUse::All(_))
}

pub(super) fn lists_keys(command: &Command) -> bool {
    matches!(command.keys, Keys::NoKey) && command.has(Flag::ReadOnly)
}
