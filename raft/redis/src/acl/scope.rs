//! The channels and the databases of a user. A stored user without a rule about them has all, so a
//! node gives each new user `resetchannels`.
//!
//! Channel rules are those of Redis 7, and database rules those of Valkey 9.1.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::key_use::KeyUse;
use super::{MissingRight, RuleError};
use crate::arguments::{self, is};
use crate::command::{Command, Group, Property};
use crate::route::{ClientCommand, ClusterCommand, DirectCommand, NodeCommand, Route};
use crate::subscribers::Topic;
use crate::table::Flag;
use crate::{DATABASE_COUNT, Glob};

/// The most channel patterns of a user. Each channel of a command is compared with them in turn.
pub const CHANNEL_RULES_MAX: usize = 256;

/// The longest channel pattern, as for keys.
const PATTERN_BYTES_MAX: usize = 1_024;

/// The matching steps of one check: a tenth of a second. Channels beyond them are refused.
pub(crate) const CHECK_STEPS_MAX: u64 = 64 << 20;

/// `None` stands for all channels, or all databases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Scope {
    /// Glob patterns in UTF-8, each once.
    channels: Option<Vec<Bytes>>,
    databases: Option<BTreeSet<u8>>,
}

/// A command of the right arity, with the database in which it runs.
#[derive(Clone, Copy)]
pub(crate) struct ScopedCall<'a> {
    pub(crate) database: u8,
    pub(crate) command: &'a Command,
    pub(crate) arguments: &'a [Bytes],
}

impl Scope {
    /// Applies a rule. `None` if it is neither about channels nor about databases.
    pub(super) fn apply(&mut self, rule: &[u8]) -> Option<Result<(), RuleError>> {
        match (&rule.to_ascii_lowercase()[..], rule) {
            (b"allchannels" | b"&*", _) => self.channels = None,
            (b"resetchannels", _) => self.channels = Some(Vec::new()),
            (b"alldbs", _) => self.databases = None,
            (b"resetdbs", _) => self.databases = Some(BTreeSet::new()),
            (_, [b'&', pattern @ ..]) => return Some(self.add_channel(pattern)),
            ([b'd', b'b', b'=', list @ ..], _) => return Some(self.set_databases(list)),
            _ => return None,
        }
        Some(Ok(()))
    }

    /// The rules with `&`; `None` for all channels.
    pub(super) fn channel_rules(&self) -> Option<Vec<String>> {
        let patterns = self.channels.as_ref()?.iter();
        let rules = patterns.map(|pattern| format!("&{}", String::from_utf8_lossy(pattern)));
        Some(rules.collect())
    }

    pub(super) fn channel_count(&self) -> usize {
        self.channels.as_ref().map_or(0, Vec::len)
    }

    /// The rule that gives these databases; `None` for all.
    pub(super) fn database_rule(&self) -> Option<String> {
        let numbers: Vec<_> = self.databases()?.iter().map(u8::to_string).collect();
        Some(match &numbers[..] {
            [] => "resetdbs".to_owned(),
            _ => format!("db={}", numbers.join(",")),
        })
    }

    #[inline]
    pub(super) fn databases(&self) -> Option<&BTreeSet<u8>> {
        self.databases.as_ref()
    }

    #[inline]
    pub(super) fn is_all(&self) -> bool {
        self.channels.is_none() && self.databases.is_none()
    }

    #[inline]
    pub(super) fn check_database(&self, database: u8) -> Result<(), MissingRight> {
        if self.databases().is_none_or(|own| own.contains(&database)) {
            Ok(())
        } else {
            Err(MissingRight::Database(database))
        }
    }

    /// Checks a call, and takes the work of matching from `steps`.
    pub(super) fn check(&self, call: ScopedCall<'_>, steps: &mut u64) -> Result<(), MissingRight> {
        if let Some((command, arguments)) = call.command.wrapped(call.arguments) {
            let wrapped = ScopedCall {
                command,
                arguments,
                ..call
            };
            return self.check(wrapped, steps);
        }
        if call.command.has(Flag::PubSub) {
            return self.check_channels(call, steps);
        }
        if self.databases.is_none() {
            return Ok(());
        }
        let mut used = used_databases(call).into_iter();
        used.try_for_each(|database| self.check_database(database))
    }

    /// A pattern must equal a rule, as in Redis: to compare what two patterns match is too costly.
    fn check_channels(&self, call: ScopedCall<'_>, steps: &mut u64) -> Result<(), MissingRight> {
        let Some(rules) = &self.channels else {
            return Ok(());
        };
        let (count, topic) = match call.command.route {
            Route::Direct(DirectCommand::Publish(topic)) => (1, topic),
            Route::Node(NodeCommand::Subscribe(topic)) => (usize::MAX, topic),
            _ => return Ok(()),
        };
        let mut allows = |name: &Bytes| match topic {
            Topic::Pattern => rules.contains(name),
            Topic::Channel | Topic::Shard => self.allow_channel(name, steps),
        };
        let mut names = call.arguments.iter().skip(1).take(count);
        match names.find(|name| !allows(name)) {
            Some(name) => Err(MissingRight::Channel(Bytes::copy_from_slice(name))),
            None => Ok(()),
        }
    }

    /// Takes the work of matching from `steps`.
    pub(super) fn allow_channel(&self, channel: &[u8], steps: &mut u64) -> bool {
        let matches =
            |rule: &Bytes| Glob::from(rule.clone()).matches_within(channel, steps) == Some(true);
        let rules = self.channels.as_ref();
        rules.is_none_or(|rules| rules.iter().any(matches))
    }

    /// The first pattern ends the access to all channels.
    fn add_channel(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        let is_blank = |character: char| character.is_whitespace() || character.is_control();
        if !str::from_utf8(pattern).is_ok_and(|text| !text.contains(is_blank))
            || pattern.len() > PATTERN_BYTES_MAX
        {
            return Err(RuleError::Channel(PATTERN_BYTES_MAX));
        }
        let rules = self.channels.get_or_insert_default();
        if !rules.iter().any(|rule| rule == pattern) {
            if rules.len() >= CHANNEL_RULES_MAX {
                return Err(RuleError::TooMany(CHANNEL_RULES_MAX));
            }
            rules.push(Bytes::copy_from_slice(pattern));
        }
        Ok(())
    }

    fn set_databases(&mut self, list: &[u8]) -> Result<(), RuleError> {
        let numbers = list.split(|byte| *byte == b',');
        let numbers = numbers.map(|number| u8::try_from(arguments::integer(number).ok()?).ok());
        self.databases = Some(numbers.collect::<Option<_>>().ok_or(RuleError::Database)?);
        Ok(())
    }
}

/// The rule for the one channel of this name.
pub fn channel_rule(name: &str) -> String {
    let mut rule = "&".to_owned();
    for character in name.chars() {
        rule.extend(r"*?[\".contains(character).then_some('\\'));
        rule.push(character);
    }
    rule
}

/// The databases that a command selects, reads or writes. An invalid number fails the command later.
fn used_databases(call: ScopedCall<'_>) -> Vec<u8> {
    let (current, command, arguments) = (call.database, call.command, call.arguments);
    let number = |argument: &Bytes| arguments::database(argument).ok();
    let from = |first: usize| arguments.get(first..).unwrap_or_default();
    let all = || (0..DATABASE_COUNT).collect();
    let is_tracking = command.route == Route::Node(NodeCommand::Client(ClientCommand::Tracking));
    if command.route == Route::Direct(DirectCommand::Select) || command.is(Property::SwapsDatabases)
    {
        from(1).iter().filter_map(number).collect()
    } else if command.is(Property::DatabaseAfterKey) {
        let target = from(2).iter().filter_map(number);
        [current].into_iter().chain(target).collect()
    } else if command.is(Property::DatabaseOption) {
        let options = from(3).windows(2).filter(|pair| is(&pair[0], "db"));
        let targets = options.filter_map(|pair| number(&pair[1]));
        [current].into_iter().chain(targets).collect()
    } else if is_tracking && from(3).iter().any(|option| is(option, "bcast")) {
        // Its messages name the changed keys of all databases.
        all()
    } else if command.route == Route::Node(NodeCommand::Cluster(ClusterCommand::SlotStatistics)) {
        vec![crate::shard::SHARDED_DATABASE]
    } else if matches!(command.key_use, KeyUse::All(_)) {
        let is_within_database =
            command.is(Property::ClearsDatabase) || command.group == Group::Cluster;
        if is_within_database {
            vec![current]
        } else {
            all()
        }
    } else if command.group == Group::Scripting {
        // A script may select its database first, and each of its commands is checked.
        Vec::new()
    } else if command.has(Flag::ReadOnly)
        || command.has(Flag::Write)
        || !command.keys_of(arguments).is_empty()
    {
        vec![current]
    } else {
        Vec::new()
    }
}
