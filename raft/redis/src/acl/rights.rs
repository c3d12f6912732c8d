//! The rights of one user: parsing rules, describing them, and checking requests.

use std::fmt;

use bytes::Bytes;

use super::key_rules::KeyRules;
use super::key_use::{KeyUse, reads_by_pattern};
use super::targets::CommandSet;
use super::{Action, KeyAccess, KeyRule};
use crate::arguments::shown;
use crate::table::{self, Flag, Keys, Spec};
use crate::{Error, Request};

/// The most command rules of a user: enough to name each command.
pub const COMMAND_RULES_MAX: usize = 512;

const ALL_COMMANDS: [&str; 3] = ["+@all", "+@admin", "+@operate"];

/// What a user may do. It is displayed as rules that give the same rights.
///
/// Invariant: `commands` is the result of `command_rules` in order, plus the free commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rights {
    commands: CommandSet,
    keys: KeyRules,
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
            keys: KeyRules::default(),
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
        for (commands, is_granted) in command_rules.iter().filter_map(|rule| commands_of(rule)) {
            rights.commands.set(&commands, is_granted);
        }
        rights.commands.set(&CommandSet::free(), true);
        rights.command_rules = command_rules;
        Ok(rights)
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
        let is_from_all = self
            .command_rules
            .first()
            .is_some_and(|rule| rule == "+@all");
        let rules = self.command_rules.iter().map(String::as_str);
        let rules: Vec<_> = (!is_from_all)
            .then_some("-@all")
            .into_iter()
            .chain(rules)
            .collect();
        rules.join(" ")
    }

    /// Applies one rule about commands, keys or channels. Rules about channels have no effect.
    pub fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let lower = String::from_utf8_lossy(rule).to_ascii_lowercase();
        match (lower.as_str(), rule.first()) {
            ("allkeys", _) => self.apply(b"~*"),
            ("allcommands", _) => self.apply(b"+@all"),
            ("nocommands", _) => self.apply(b"-@all"),
            ("resetkeys", _) => {
                self.keys = KeyRules::default();
                Ok(())
            }
            (
                "allchannels"
                | "resetchannels"
                | "clearselectors"
                | "sanitize-payload"
                | "skip-sanitize-payload",
                _,
            )
            | (_, Some(b'&')) => Ok(()),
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

    /// Checks a Redis command whose arity is right. The commands of a script are checked as it runs.
    pub fn check_command(&self, spec: &Spec, arguments: &[Bytes]) -> Result<(), Denial> {
        if !self.commands.has_row(spec) {
            return Err(Denial::Command(spec.name));
        }
        if self.keys.allow_all(KeyAccess::ReadWrite) {
            return Ok(());
        }
        if reads_by_pattern(spec, arguments) && !self.keys.allow_all(KeyAccess::Read) {
            return Err(Denial::Range);
        }
        match KeyUse::of(spec, arguments) {
            KeyUse::Nothing => Ok(()),
            KeyUse::All(access) => self
                .keys
                .allow_all(access)
                .then_some(())
                .ok_or(Denial::Range),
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
    fn check_logged(&self, command: &[Bytes]) -> Result<(), Denial> {
        let Ok(spec) = table::resolve_any(command) else {
            return Ok(());
        };
        match spec.name {
            "kelp.stage" => table::resolve(&command[2..])
                .map_or(Ok(()), |staged| self.check_command(staged, &command[2..])),
            "kelp.configure" => {
                let config_set = table::find(b"config|set").expect("it is in the table");
                self.check_command(config_set, &[])
            }
            _ if spec.has(Flag::Internal) && self.are_all() => Ok(()),
            _ => self.check_command(spec, command),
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
        let (commands, is_granted) = commands_of(&rule).ok_or(RuleError::Unknown)?;
        let name = &rule[1..];
        // Only by name: two categories that are nested today may differ in a later version.
        let is_overridden = |earlier: &String| {
            let parent = earlier.get(1..).and_then(|name| name.split('|').next());
            (name == "@all" || earlier.get(1..) == Some(name) || parent == Some(name))
                && commands_of(earlier).is_none_or(|(earlier, _)| commands.includes(&earlier))
        };
        let mut rules = self.command_rules.clone();
        rules.retain(|earlier| !is_overridden(earlier));
        rules.push(rule);
        let denials = rules.iter().take_while(|rule| rule.starts_with('-'));
        rules.drain(..denials.count());
        if rules.len() > COMMAND_RULES_MAX {
            return Err(RuleError::TooMany(COMMAND_RULES_MAX));
        }
        self.command_rules = rules;
        self.commands.set(&commands, is_granted);
        self.commands.set(&CommandSet::free(), true);
        Ok(())
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for rule in self.key_rules() {
            write!(formatter, "{rule} ")?;
        }
        formatter.write_str(&self.describe_commands())
    }
}

/// The commands of a rule, and whether it grants them.
fn commands_of(rule: &str) -> Option<(CommandSet, bool)> {
    let is_granted = rule.starts_with('+');
    Some((CommandSet::named(rule.get(1..)?, is_granted)?, is_granted))
}
