//! The rights of one user: parsing rules, describing them, and checking requests.

mod scoped;

use std::fmt;

use bytes::Bytes;

use super::absent::is_absent;
use super::key_rules::KeyRules;
use super::key_use::{KeyUse, reads_by_pattern};
use super::scope::Scope;
use super::targets::CommandSet;
use super::{Action, KeyAccess, KeyRule};
use crate::arguments::shown;
use crate::command::{Command, Property};
use crate::table::{self, Flag, Keys, Spec};
use crate::{Error, Request};

/// The most command rules of a user: enough to name each command.
pub const COMMAND_RULES_MAX: usize = 512;

const ALL_COMMANDS: [&str; 3] = ["+@all", "+@admin", "+@operate"];

/// What a user may do. It is displayed as rules that give the same rights.
///
/// Invariant: `commands` is the result of `command_rules` in order, from the free commands on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rights {
    commands: CommandSet,
    /// The same as release 0.2.0 has it, where no rule forbids a free command.
    older_commands: CommandSet,
    keys: KeyRules,
    scope: Scope,
    /// In lower case, each with its sign.
    command_rules: Vec<String>,
    user: String,
}

/// Why a rule is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RuleError {
    /// It is no rule.
    #[error("Syntax error")]
    Syntax,
    /// It names nothing that exists.
    #[error("Unknown command or category name in ACL")]
    Unknown,
    /// Its key pattern is no range.
    #[error("A key pattern must be a key, or a prefix followed by one *")]
    Pattern,
    /// It starts a selector.
    #[error("Selectors are not supported; create a second user")]
    Selector,
    /// Its key is over this many bytes.
    #[error("A key pattern has at most {0} bytes")]
    TooLong(usize),
    /// The user already has this many rules of its kind.
    #[error("A user has at most {0} rules of this kind")]
    TooMany(usize),
    /// Its channel pattern is no printable text of at most this many bytes.
    #[error(
        "A channel pattern is at most {0} bytes of UTF-8, without spaces or control characters"
    )]
    Channel(usize),
    /// Its list of databases is malformed.
    #[error("Databases are numbers from 0 to 255, separated by commas")]
    Database,
    /// It forbids a command that works without a user.
    #[error("AUTH, HELLO, QUIT and RESET need no login, so they cannot be forbidden")]
    Unenforceable,
}

/// The right that a user lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The command or action of this name.
    Command(&'static str),
    /// Access to this key.
    Key(Bytes),
    /// Access to a range, or to all keys.
    Range,
}

impl Denial {
    /// The text of Redis 7.2, without its code. It names no key.
    pub fn text(&self, user: &str) -> String {
        match self {
            Self::Command(name) => {
                format!("User {user} has no permissions to run the '{name}' command")
            }
            Self::Key(_) => "No permissions to access a key".to_owned(),
            Self::Range => "No permissions to access all keys that the request covers".to_owned(),
        }
    }

    /// Like `text`, with the start of the key.
    pub fn detailed_text(&self, user: &str) -> String {
        match self {
            Self::Key(key) => format!(
                "User {user} has no permissions to access the '{}' key",
                shown(key)
            ),
            _ => self.text(user),
        }
    }

    /// The error reply.
    pub fn error(&self, user: &str) -> Error {
        Error::new(format!("NOPERM {}", self.text(user)))
    }
}

impl Rights {
    /// The rights of a new user: only the commands that every user may run.
    pub fn none(user: &str) -> Self {
        Self {
            commands: CommandSet::free(),
            older_commands: CommandSet::free(),
            keys: KeyRules::default(),
            scope: Scope::default(),
            command_rules: Vec::new(),
            user: user.to_owned(),
        }
    }

    /// All commands on all keys.
    pub fn all(user: &str) -> Self {
        let mut rights = Self::none(user);
        for rule in ALL_COMMANDS.into_iter().chain(["~*"]) {
            let applied = rights.apply(rule.as_bytes());
            applied.expect("these rules are valid");
        }
        rights
    }

    /// Rights from their stored form. A command that only a newer version knows grants nothing.
    pub fn from_rules(
        user: &str,
        command_rules: Vec<String>,
        key_rules: Vec<KeyRule>,
    ) -> Result<Self, RuleError> {
        let mut rights = Self::none(user);
        for rule in key_rules {
            rights.keys.add(rule)?;
        }
        (rights.commands, rights.older_commands) = allowed_by(&command_rules);
        rights.command_rules = command_rules;
        Ok(rights)
    }

    /// These rights as release 0.2.0 enforces them; `None` if they are the same there. Apply uses
    /// them below feature version 9, where no user has rules about channels or databases.
    pub fn as_in_release_0_2(&self) -> Option<Self> {
        (self.commands != self.older_commands).then(|| Self {
            commands: self.older_commands,
            ..self.clone()
        })
    }

    /// The name of the user, for error texts.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The rules about commands, in order.
    pub fn command_rules(&self) -> &[String] {
        &self.command_rules
    }

    /// The rules about keys.
    pub fn key_rules(&self) -> &[KeyRule] {
        self.keys.rules()
    }

    /// The rules about commands as ACL GETUSER shows them.
    pub fn describe_commands(&self) -> String {
        let mut rules: Vec<_> = self.command_rules.iter().map(String::as_str).collect();
        if rules.first() != Some(&"+@all") {
            rules.insert(0, "-@all");
        }
        rules.join(" ")
    }

    /// Applies one rule about commands, keys, channels or databases.
    pub fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        if let Some(applied) = self.scope.apply(rule) {
            return applied;
        }
        let lower = String::from_utf8_lossy(rule).to_ascii_lowercase();
        match (lower.as_str(), rule.first()) {
            ("allkeys", _) => self.apply(b"~*"),
            ("allcommands", _) => self.apply(b"+@all"),
            ("nocommands", _) => self.apply(b"-@all"),
            ("resetkeys", _) => {
                self.keys = KeyRules::default();
                Ok(())
            }
            // No user has selectors, and RESTORE checks every payload.
            ("clearselectors" | "sanitize-payload" | "skip-sanitize-payload", _) => Ok(()),
            (_, Some(b'~' | b'%')) => self.keys.add(KeyRule::parse(rule)?),
            (_, Some(b'+' | b'-')) => self.add_command_rule(lower),
            (_, Some(b'(')) => Err(RuleError::Selector),
            _ => Err(RuleError::Syntax),
        }
    }

    /// Whether nothing is refused. Apply asks this, so it depends on the rules and not on the
    /// commands that this version knows.
    pub fn are_all(&self) -> bool {
        let last = self.command_rules.iter().rev();
        let grants = last.take_while(|rule| rule.starts_with('+'));
        self.keys.allow_all(KeyAccess::ReadWrite)
            && self.scope.is_all()
            && ALL_COMMANDS
                .iter()
                .all(|all| grants.clone().any(|rule| rule == all))
    }

    /// Whether the user may do this, on no particular key.
    #[inline]
    pub fn allow(&self, action: Action) -> bool {
        self.commands.has_action(action)
    }

    /// Whether the user has this access to a key.
    #[inline]
    pub fn allow_key(&self, key: &[u8], access: KeyAccess) -> bool {
        self.keys.allow(key, access)
    }

    /// Whether the user has this access to every key.
    #[inline]
    pub fn allow_all_keys(&self, access: KeyAccess) -> bool {
        self.keys.allow_all(access)
    }

    /// The half-open ranges of the keys that the user may read, in order and without overlap.
    pub fn readable_ranges(&self) -> Vec<(Bytes, Option<Bytes>)> {
        self.keys.ranges(KeyAccess::Read)
    }

    /// Checks an action that concerns no key.
    #[inline]
    pub fn check(&self, action: Action) -> Result<(), Denial> {
        if self.allow(action) {
            Ok(())
        } else {
            Err(Denial::Command(action.name()))
        }
    }

    /// Checks an action on one key.
    #[inline]
    pub fn check_key(&self, action: Action, key: &[u8], access: KeyAccess) -> Result<(), Denial> {
        self.check(action)?;
        self.check_access(key, access)
    }

    /// Checks an action on the keys from `start` up to `end`, which is excluded.
    pub fn check_range(
        &self,
        action: Action,
        (start, end): (&[u8], Option<&[u8]>),
        access: KeyAccess,
    ) -> Result<(), Denial> {
        self.check(action)?;
        let is_allowed = self.keys.allow_range(start, end, access);
        is_allowed.then_some(()).ok_or(Denial::Range)
    }

    /// Checks the name and the keys of a Redis command whose arity is right; `check_in` checks all.
    /// The commands of a script are checked as it runs.
    pub fn check_command(&self, spec: &Spec, arguments: &[Bytes]) -> Result<(), Denial> {
        if !self.commands.has_row(spec) {
            return Err(Denial::Command(spec.name));
        }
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
            return Err(Denial::Range);
        }
        if reads_by_pattern(command, arguments) && !self.keys.allow_all(KeyAccess::Read) {
            return Err(Denial::Range);
        }
        match KeyUse::of(command, arguments) {
            KeyUse::Nothing => Ok(()),
            KeyUse::All(access) if self.keys.allow_all(access) => Ok(()),
            KeyUse::All(_) => Err(Denial::Range),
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
    pub fn surely_allow(&self, spec: &Spec, first_argument: &[u8]) -> bool {
        self.commands.has_row(spec)
            // Such a command may wrap another, which needs its own right.
            && !matches!(spec.keys, Keys::Found(_))
            && (self.keys.allow_all(KeyAccess::ReadWrite)
                || (matches!(spec.keys, Keys::OneKey)
                    && !matches!(spec.group, "generic")
                    && (self.keys.allow(first_argument, KeyAccess::ReadWrite)
                        || (spec.has(Flag::ReadOnly)
                            && self.keys.allow(first_argument, KeyAccess::Read)))))
    }

    /// Checks the watched keys and the commands of a request. An invalid command fails later.
    pub fn check_request(&self, request: &Request) -> Result<(), Denial> {
        for watch in request.watches.iter().filter(|watch| !watch.key.is_empty()) {
            self.check_access(&watch.key, KeyAccess::Read)?;
        }
        let mut commands = request.commands.iter();
        commands.try_for_each(|command| self.check_logged(command))
    }

    /// An internal command needs the rights of the client's command that it stands for.
    fn check_logged(&self, arguments: &[Bytes]) -> Result<(), Denial> {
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

    #[inline]
    fn check_access(&self, key: &[u8], access: KeyAccess) -> Result<(), Denial> {
        if self.keys.allow(key, access) {
            Ok(())
        } else {
            Err(Denial::Key(Bytes::copy_from_slice(key)))
        }
    }

    /// Appends the rule, and drops the earlier ones that it overrides.
    fn add_command_rule(&mut self, rule: String) -> Result<(), RuleError> {
        let (name, is_denial) = (&rule[1..], rule.starts_with('-'));
        let commands = match commands_of(&rule) {
            Some(_) if is_denial && needs_no_login(name) => return Err(RuleError::Unenforceable),
            Some((commands, _)) => commands,
            None if is_denial && is_absent(name) => CommandSet::default(),
            None => return Err(RuleError::Unknown),
        };
        // Only by name: two categories that are nested today may differ in a later version.
        let is_overridden = |earlier: &String| {
            let parent = earlier.get(1..).and_then(|name| name.split('|').next());
            (name == "@all" || earlier.get(1..) == Some(name) || parent == Some(name))
                && commands_of(earlier).is_none_or(|(earlier, _)| commands.includes(&earlier))
                && !(rule == "-@all" && self.commands.lacks_free_command_by(earlier))
        };
        let mut rules = self.command_rules.clone();
        rules.retain(|earlier| !is_overridden(earlier));
        rules.push(rule);
        let (commands, older_commands) = allowed_by(&rules);
        // Before the first grant, only a free command can be forbidden.
        let mut has_grant = false;
        rules.retain(|rule| {
            has_grant |= rule.starts_with('+');
            has_grant || commands.lacks_free_command_by(rule)
        });
        if rules.len() > COMMAND_RULES_MAX {
            return Err(RuleError::TooMany(COMMAND_RULES_MAX));
        }
        self.command_rules = rules;
        (self.commands, self.older_commands) = (commands, older_commands);
        Ok(())
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for rule in self.key_rules() {
            write!(formatter, "{rule} ")?;
        }
        for rule in self.scope_rules() {
            write!(formatter, "{rule} ")?;
        }
        formatter.write_str(&self.describe_commands())
    }
}

/// The commands that these rules allow, and those that they allow in release 0.2.0.
fn allowed_by(rules: &[String]) -> (CommandSet, CommandSet) {
    let (mut allowed, mut older) = (CommandSet::free(), CommandSet::default());
    for rule in rules {
        let Some((commands, is_granted)) = commands_of(rule) else {
            continue;
        };
        older.set(&commands, is_granted);
        if is_granted {
            allowed.set(&commands, true);
        } else {
            allowed.set(&CommandSet::forbidden_by(&rule[1..]), false);
        }
    }
    older.set(&CommandSet::free(), true);
    (allowed, older)
}

fn needs_no_login(name: &str) -> bool {
    table::find(name.as_bytes()).is_some_and(|spec| spec.has(Flag::NoAuth))
}

/// The commands of a rule, and whether it grants them.
fn commands_of(rule: &str) -> Option<(CommandSet, bool)> {
    let is_granted = rule.starts_with('+');
    Some((CommandSet::named(rule.get(1..)?, is_granted)?, is_granted))
}
