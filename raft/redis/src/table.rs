//! The command table. Parsing, routing, rights, COMMAND, metrics and the manual's list come from it.
//!
//! Each module lists its rows with `commands!`, which `rows` explains. A subcommand is a row named
//! `parent|child`. A [`Spec`] is the public part of a row, and a `Command` all of it.

mod names;
pub(crate) mod rows;

use std::fmt::Write;
use std::sync::LazyLock;

use bytes::Bytes;

use crate::arguments::{SHOWN_BYTES_MAX, shown};
use crate::command::{Command, Property};
use crate::number::parse_integer;
use crate::{
    Context, Error, Reply, Result, Rules, acl, cluster, connection, eviction, keys, own, pubsub,
    rdb, script, sentinel, server, sort, types,
};

pub(crate) use rows::commands;

const PARTS: &[&[Command]] = &[
    acl::COMMANDS,
    cluster::COMMANDS,
    connection::COMMANDS,
    connection::transactions::COMMANDS,
    eviction::COMMANDS,
    keys::COMMANDS,
    keys::database::COMMANDS,
    own::COMMANDS,
    pubsub::COMMANDS,
    rdb::COMMANDS,
    script::COMMANDS,
    sentinel::COMMANDS,
    server::COMMANDS,
    sort::COMMANDS,
    types::bitmap::COMMANDS,
    types::geo::COMMANDS,
    types::hash::COMMANDS,
    types::hyperloglog::COMMANDS,
    types::list::COMMANDS,
    types::set::COMMANDS,
    types::sorted_set::COMMANDS,
    types::stream::COMMANDS,
    types::string::COMMANDS,
];

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// The position in [`all`].
    pub index: usize,
    /// The name in lower case.
    pub name: &'static str,
    /// The number of arguments, including the name. A negative number is a minimum.
    pub arity: i64,
    /// Its properties.
    pub flags: &'static [Flag],
    /// Where its keys are.
    pub keys: Keys,
    /// Its group in the manual.
    pub group: &'static str,
    /// The Redis version that introduced it.
    pub since: &'static str,
    /// What it does.
    pub summary: &'static str,
    /// What executes it.
    pub handler: Handler,
}

/// What executes a command.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// A function of the state. It receives the name and the arguments.
    Data(fn(&mut Context<'_>, &[Bytes]) -> Result<Reply>),
    /// The node that holds the connection.
    Node,
    /// One of its subcommands.
    Container,
}

/// A property of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// It may change keys, so it goes through the log.
    Write,
    /// It reads keys and changes none.
    ReadOnly,
    /// It may add data, and is refused when the store is full.
    DenyOom,
    /// It is for operators.
    Admin,
    /// It belongs to pub/sub.
    PubSub,
    /// A script may not call it.
    NoScript,
    /// It may wait for a key.
    Blocking,
    /// It needs no state, so it works without a leader.
    Loading,
    /// Its cost does not depend on the size of a collection.
    Fast,
    /// It needs no login.
    NoAuth,
    /// It is tried on a read view, and goes through the log only if it writes there.
    MayWrite,
    /// It is in the ACL category of this name.
    Dangerous,
    /// Only nodes send it. Clients and scripts do not see it.
    Internal,
}

/// Where a command's keys are. Position 0 is its name.
#[derive(Clone, Copy, Debug)]
pub enum Keys {
    /// It has none.
    NoKey,
    /// At position 1.
    OneKey,
    /// First, last (from the end if negative) and step.
    Range(usize, isize, usize),
    /// Their number is at this position, and they follow it.
    Counted(usize),
    /// A destination at position 1, then like `Counted(2)`.
    StoreCounted,
    /// A function finds their positions.
    Found(fn(&[Bytes]) -> Vec<usize>),
}

impl Spec {
    /// Whether it has a flag.
    pub fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Whether its reply shows the table itself, which may differ between the versions of replicas.
    pub fn describes_table(&self) -> bool {
        self.command().is(Property::DescribesTable)
    }

    /// Whether apply knows its name under `rules`.
    pub fn is_known(&self, rules: Rules) -> bool {
        self.command().extras.rule.is_none_or(|rule| rule(rules))
    }

    /// The feature version for which a node waits before it proposes this call, or 0. Options that
    /// every serving node knows need none. The arity was checked.
    pub fn needed_features(&self, arguments: &[Bytes]) -> u32 {
        let extras = &self.command().extras;
        let by_name = extras.rule.map_or(0, Rules::first_version_with);
        if let Some((wrapped, arguments)) = self.command().wrapped(arguments) {
            return wrapped.needed_features(arguments).max(by_name);
        }
        match extras.option_rule {
            Some((rule, has_option)) if has_option(arguments) => Rules::first_version_with(rule),
            _ => by_name,
        }
    }

    /// Checks the arity. `count` includes the name.
    pub fn takes(&self, count: usize) -> bool {
        let (count, least) = (count as u64, self.arity.unsigned_abs());
        count == least || (self.arity < 0 && count > least)
    }

    /// The keys among the arguments.
    pub fn keys_of<'a>(&self, arguments: &'a [Bytes]) -> Vec<&'a Bytes> {
        let counted = |at: usize| {
            let count = usize::try_from(parse_integer(arguments.get(at)?)?).ok()?;
            arguments[at + 1..].get(..count)
        };
        match self.keys {
            Keys::NoKey => Vec::new(),
            Keys::OneKey => arguments.get(1).into_iter().collect(),
            Keys::Range(first, last, step) => {
                let last = usize::try_from(last)
                    .unwrap_or_else(|_| arguments.len().saturating_add_signed(last));
                let range = arguments.get(first..=last).unwrap_or_default();
                range.iter().step_by(step).collect()
            }
            Keys::Counted(at) => counted(at).unwrap_or_default().iter().collect(),
            Keys::StoreCounted => counted(2)
                .into_iter()
                .flat_map(|keys| arguments[1..2].iter().chain(keys))
                .collect(),
            Keys::Found(find) => find(arguments)
                .into_iter()
                .filter_map(|at| arguments.get(at))
                .collect(),
        }
    }

    /// Its complete row.
    pub(crate) fn command(&self) -> &'static Command {
        &Command::all()[self.index]
    }

    /// Its subcommands.
    pub fn children(&self) -> impl Iterator<Item = &'static Self> + use<> {
        let name = self.name;
        all()[self.index + 1..]
            .iter()
            .take_while(move |spec| spec.name.split('|').next() == Some(name))
    }
}

/// All rows, sorted by name, each followed by its subcommands.
pub fn all() -> &'static [Spec] {
    static ALL: LazyLock<Vec<Spec>> =
        LazyLock::new(|| Command::all().iter().map(|command| command.spec).collect());
    &ALL
}

/// Finds a row by its name in any case.
#[inline]
pub fn find(name: &[u8]) -> Option<&'static Spec> {
    Command::find(name).map(|command| &command.spec)
}

/// Finds the command or subcommand that a client or script calls, and checks its arity.
#[inline]
pub fn resolve(arguments: &[Bytes]) -> Result<&'static Spec> {
    Command::resolve(arguments).map(|command| &command.spec)
}

impl Command {
    /// All rows, sorted by name, each followed by its subcommands.
    pub fn all() -> &'static [Self] {
        static ALL: LazyLock<Vec<Command>> = LazyLock::new(|| {
            let mut all = PARTS.concat();
            all.sort_by(|one, other| one.name.split('|').cmp(other.name.split('|')));
            for (index, command) in all.iter_mut().enumerate() {
                command.spec.index = index;
                command.is_subcommand = command.name.contains('|');
            }
            all
        });
        &ALL
    }

    /// Finds a row by its name in any case.
    pub fn find(name: &[u8]) -> Option<&'static Self> {
        names::find(name)
    }

    /// Finds the command or subcommand that a client or script calls, and checks its arity.
    pub fn resolve(arguments: &[Bytes]) -> Result<&'static Self> {
        match Self::resolve_any(arguments)? {
            command if command.has(Flag::Internal) => Err(unknown(arguments)),
            command => Ok(command),
        }
    }

    /// Like `resolve`, including internal commands.
    pub(crate) fn resolve_any(arguments: &[Bytes]) -> Result<&'static Self> {
        let mut command = arguments
            .first()
            .and_then(|name| Self::find(name))
            .filter(|command| !command.is_subcommand)
            .ok_or_else(|| unknown(arguments))?;
        if let (Handler::Container, Some(child)) = (command.handler, arguments.get(1)) {
            command = command
                .child(child)
                .ok_or_else(|| command.unknown_child(child))?;
        }
        if command.takes(arguments.len()) {
            Ok(command)
        } else {
            Err(Error::arity(command.name))
        }
    }

    /// The error for an unknown command or subcommand, if `rules` lack this one.
    pub(crate) fn unknown_under(arguments: &[Bytes], rules: Rules) -> Option<Error> {
        let command = Self::find(arguments.first()?)?;
        if !command.is_known(rules) {
            return Some(unknown(arguments));
        }
        let name = arguments
            .get(1)
            .filter(|_| matches!(command.handler, Handler::Container))?;
        (!command.child(name)?.is_known(rules)).then(|| command.unknown_child(name))
    }

    fn child(&self, name: &[u8]) -> Option<&'static Self> {
        Self::find(&[self.name.as_bytes(), b"|", name].concat())
    }

    fn unknown_child(&self, name: &[u8]) -> Error {
        Error::new(format!(
            "ERR unknown subcommand '{}'. Try {} HELP.",
            shown(name),
            self.name.to_uppercase()
        ))
    }
}

/// The handler of every HELP subcommand.
pub(crate) fn help(_: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let parent = find(&arguments[0]).ok_or_else(|| unknown(arguments))?;
    Ok(help_of(parent))
}

/// The reply to the HELP subcommand of `parent`.
pub fn help_of(parent: &Spec) -> Reply {
    let title = format!(
        "{} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        parent.name.to_uppercase()
    );
    let mut lines = vec![title];
    for spec in parent.children() {
        lines.push(spec.name[parent.name.len() + 1..].to_uppercase());
        lines.push(format!("    {}", spec.summary));
    }
    Reply::array(lines.into_iter().map(|line| Reply::Simple(line.into())))
}

pub(crate) fn unknown(arguments: &[Bytes]) -> Error {
    let mut list = String::new();
    for argument in arguments.iter().skip(1) {
        if list.len() >= SHOWN_BYTES_MAX {
            break;
        }
        let start = shown(&argument[..argument.len().min(SHOWN_BYTES_MAX - list.len())]);
        write!(list, "'{start}' ").expect("a string takes all writes");
    }
    let name = shown(arguments.first().map_or(&[], AsRef::as_ref));
    Error::new(format!(
        "ERR unknown command '{name}', with args beginning with: {list}"
    ))
}

#[cfg(test)]
mod manual;
#[cfg(test)]
mod syntax;
#[cfg(test)]
mod tests;
