//! One set of rules about commands, keys, channels and databases. A command must pass all rules of
//! one selector.

use std::fmt;

use bytes::Bytes;

use super::command_rules::CommandRules;
use super::key_rules::KeyRules;
use super::key_use::{KeyUse, reads_by_pattern};
use super::scope::{Scope, ScopedCall};
use super::targets::CommandSet;
use super::{Action, Denial, KeyAccess, KeyRule, MissingRight, RuleError};
use crate::command::{Command, Property};
use crate::table::{self, Flag, Keys, Spec};

/// The rules of a user outside parentheses, which are its root selector, or those within one pair.
/// It is displayed as rules that give the same rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    pub(super) commands: CommandRules,
    pub(super) keys: KeyRules,
    pub(super) scope: Scope,
}

/// A selector as the log and the state hold it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredSelector {
    /// The rules about commands, in order.
    pub commands: Vec<String>,
    /// The rules about keys.
    pub keys: Vec<KeyRule>,
    /// The rules that limit channels and databases; none if it has all.
    pub scope: Vec<String>,
}

impl Selector {
    /// It has no rule, and so all channels and databases. `free` are the commands that need none.
    pub(super) fn new(free: CommandSet) -> Self {
        Self {
            commands: CommandRules::new(Vec::new(), free),
            keys: KeyRules::default(),
            scope: Scope::default(),
        }
    }

    pub(super) fn from_stored(stored: StoredSelector, free: CommandSet) -> Result<Self, RuleError> {
        let mut selector = Self {
            commands: CommandRules::new(stored.commands, free),
            keys: KeyRules::default(),
            scope: Scope::default(),
        };
        for rule in stored.keys {
            selector.keys.add(rule)?;
        }
        for rule in &stored.scope {
            let applied = selector.scope.apply(rule.as_bytes());
            applied.ok_or(RuleError::Syntax)??;
        }
        let is_canonical = selector.scope_rules() == stored.scope;
        is_canonical.then_some(selector).ok_or(RuleError::Syntax)
    }

    /// Parses the text between two parentheses. As in Redis, it starts without channels.
    pub(super) fn parse(text: &[u8]) -> Result<Self, RuleError> {
        if text.contains(&b'"') || text.contains(&b'\'') {
            return Err(RuleError::Quote);
        }
        let mut selector = Self::new(CommandSet::default());
        selector.apply(b"resetchannels")?;
        let mut rules = text.split(u8::is_ascii_whitespace);
        rules.try_for_each(|rule| selector.apply(rule))?;
        Ok(selector)
    }

    pub(super) fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        if let Some(applied) = self.scope.apply(rule) {
            return applied;
        }
        let lower = String::from_utf8_lossy(rule).to_ascii_lowercase();
        match (lower.as_str(), rule.first()) {
            (_, None) => Ok(()),
            ("allkeys", _) => self.apply(b"~*"),
            ("allcommands", _) => self.apply(b"+@all"),
            ("nocommands", _) => self.apply(b"-@all"),
            ("resetkeys", _) => {
                self.keys = KeyRules::default();
                Ok(())
            }
            (_, Some(b'~' | b'%')) => self.keys.add(KeyRule::parse(rule)?),
            (_, Some(b'+' | b'-')) => self.commands.add(lower),
            _ => Err(RuleError::Syntax),
        }
    }

    /// Its stored form.
    pub fn to_stored(&self) -> StoredSelector {
        StoredSelector {
            commands: self.commands.rules().to_vec(),
            keys: self.key_rules().to_vec(),
            scope: self.scope_rules(),
        }
    }

    /// The rules about commands as ACL GETUSER shows them.
    pub fn describe_commands(&self) -> String {
        self.commands.describe()
    }

    /// The rules about keys.
    pub fn key_rules(&self) -> &[KeyRule] {
        self.keys.rules()
    }

    /// The rules with `&`; `None` if it has all channels.
    pub fn channel_rules(&self) -> Option<Vec<String>> {
        self.scope.channel_rules()
    }

    /// The rule about databases; `None` if it has all.
    pub fn database_rule(&self) -> Option<String> {
        self.scope.database_rule()
    }

    /// The rules that limit channels and databases; none if it has all.
    pub fn scope_rules(&self) -> Vec<String> {
        let channels = self.channel_rules().into_iter().flat_map(|rules| {
            let reset = std::iter::once("resetchannels".to_owned());
            reset.chain(rules)
        });
        channels.chain(self.database_rule()).collect()
    }

    /// Whether it allows this, on no particular key.
    #[inline]
    pub fn allow(&self, action: Action) -> bool {
        self.commands.allow_action(action)
    }

    /// Whether it gives this access to a key.
    #[inline]
    pub fn allow_key(&self, key: &[u8], access: KeyAccess) -> bool {
        self.keys.allow(key, access)
    }

    /// Whether it gives this access to the keys from `start` up to `end`, which is excluded.
    pub fn allow_range(&self, (start, end): (&[u8], Option<&[u8]>), access: KeyAccess) -> bool {
        self.keys.allow_range(start, end, access)
    }

    /// Whether it gives this access to every key.
    #[inline]
    pub fn allow_all_keys(&self, access: KeyAccess) -> bool {
        self.keys.allow_all(access)
    }

    /// Whether it has this database.
    #[inline]
    pub fn allow_database(&self, database: u8) -> bool {
        self.scope.check_database(database).is_ok()
    }

    /// Whether no rule limits its databases.
    #[inline]
    pub fn allow_all_databases(&self) -> bool {
        self.scope.databases().is_none()
    }

    pub(super) fn are_all(&self) -> bool {
        self.keys.allow_all(KeyAccess::ReadWrite) && self.scope.is_all() && self.commands.are_all()
    }

    #[inline]
    pub(super) fn check_action(&self, action: Action) -> Result<(), Denial> {
        if self.allow(action) {
            Ok(())
        } else {
            Err(Denial::Command(action.name()))
        }
    }

    #[inline]
    pub(super) fn check_access(&self, key: &[u8], access: KeyAccess) -> Result<(), Denial> {
        if self.keys.allow(key, access) {
            Ok(())
        } else {
            Err(Denial::Key(Bytes::copy_from_slice(key)))
        }
    }

    /// Checks all rules, and takes the work of matching channels from `steps`.
    pub(super) fn check(&self, call: ScopedCall<'_>, steps: &mut u64) -> Result<(), MissingRight> {
        self.check_command(call.command, call.arguments)?;
        self.scope.check(call, steps)
    }

    pub(super) fn check_name(&self, spec: &Spec, arguments: &[Bytes]) -> Result<(), Denial> {
        let is_allowed = self.commands.allow_call(spec, arguments);
        is_allowed.then_some(()).ok_or(Denial::Command(spec.name))
    }

    /// Checks the name and the keys of a Redis command whose arity is right.
    pub(super) fn check_command(&self, spec: &Spec, arguments: &[Bytes]) -> Result<(), Denial> {
        self.check_name(spec, arguments)?;
        let command = spec.command();
        if command.is(Property::WrapsCommand) {
            let wrapped = command.wrapped(arguments);
            return wrapped.map_or(Ok(()), |(spec, wrapped)| self.check_command(spec, wrapped));
        }
        if self.keys.allow_all(KeyAccess::ReadWrite) {
            return Ok(());
        }
        if let Some((start, end)) = command.extras.covered_range.and_then(|of| of(arguments))
            && !self
                .keys
                .allow_range(&start, end.as_deref(), KeyAccess::Read)
        {
            return Err(Denial::of_range(&start, end.as_deref()));
        }
        if reads_by_pattern(command, arguments) && !self.keys.allow_all(KeyAccess::Read) {
            return Err(Denial::ALL_KEYS);
        }
        match KeyUse::of(command, arguments) {
            KeyUse::Nothing => Ok(()),
            KeyUse::All(access) if self.keys.allow_all(access) => Ok(()),
            KeyUse::All(_) => Err(Denial::ALL_KEYS),
            KeyUse::Named(first, _) if matches!(spec.keys, Keys::OneKey) => arguments
                .get(1)
                .map_or(Ok(()), |key| self.check_access(key, first)),
            KeyUse::Named(first, others) => {
                let accesses = std::iter::once(first).chain(std::iter::repeat(others));
                let mut keys = spec.keys_of(arguments).into_iter().zip(accesses);
                keys.try_for_each(|(key, access)| self.check_access(key, access))
            }
        }
    }

    /// A part of `check_command` that needs only the first argument, for commands that are parsed
    /// in place. If it returns false, the command may still be allowed.
    #[inline]
    pub(super) fn surely_allow(&self, spec: &Spec, first_argument: &[u8]) -> bool {
        self.commands.allow_row(spec)
            // Such a command may wrap another, which needs its own right.
            && !matches!(spec.keys, Keys::Found(_))
            && (self.keys.allow_all(KeyAccess::ReadWrite)
                || (matches!(spec.keys, Keys::OneKey)
                    && !matches!(spec.group, "generic")
                    && (self.keys.allow(first_argument, KeyAccess::ReadWrite)
                        || (spec.has(Flag::ReadOnly)
                            && self.keys.allow(first_argument, KeyAccess::Read)))))
    }

    /// An internal command needs the rights of the client's command that it stands for.
    pub(super) fn check_logged(&self, arguments: &[Bytes]) -> Result<(), Denial> {
        let Ok(command) = Command::resolve_any(arguments) else {
            return Ok(());
        };
        if command.is(Property::WrapsCommand) && command.has(Flag::Internal) {
            let wrapped = &arguments[2..];
            table::resolve(wrapped).map_or(Ok(()), |spec| self.check_command(spec, wrapped))
        } else if let Some(name) = command.extras.right_of {
            let spec = table::find(name.as_bytes()).expect("it is in the table");
            self.check_command(spec, &[])
        } else if command.has(Flag::Internal) && self.are_all() {
            Ok(())
        } else {
            self.check_command(command, arguments)
        }
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for rule in self.key_rules() {
            write!(formatter, "{rule} ")?;
        }
        if self.channel_rules().is_none() {
            formatter.write_str("&* ")?;
        }
        for rule in self.scope_rules() {
            write!(formatter, "{rule} ")?;
        }
        formatter.write_str(&self.describe_commands())
    }
}
