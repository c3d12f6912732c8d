//! The rights of one user: its selectors, and the checks of requests that are no Redis commands.
//!
//! A request is allowed if one selector allows its command together with its keys and its database.
//! So each check here takes all of them. The root selector is asked first, and most users have no other.

mod advice;
mod scoped;

use std::fmt;

use super::command_rules::ALL_COMMANDS;
use super::targets::CommandSet;
use super::{
    Action, CHANNEL_RULES_MAX, CHECK_STEPS_MAX, COMMAND_RULES_MAX, Denial, GLOB_RULES_MAX,
    KEY_RULES_MAX, KeyAccess, MissingRight, ReadableKeys, Selector, StoredSelector,
};
use crate::Rules;
use crate::table;

/// The most selectors of a user besides the root. A refused command is checked against each.
pub const SELECTORS_MAX: usize = 64;

/// What a user may do. It is displayed as rules that give the same rights.
///
/// Invariant: the limits on the number of rules hold for all selectors together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rights {
    root: Selector,
    added: Vec<Selector>,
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
    /// Its glob pattern has over this many elements.
    #[error("A key pattern has at most {0} characters or classes from its first *, ?, [ or \\ on")]
    LongGlob(usize),
    /// It is a selector with a quote, which Redis would remove.
    #[error("A selector takes no quotes; write \\x22 or \\x27 for one in a key")]
    Quote,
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
}

impl Rights {
    /// The rights of a new user: only the commands that every user may run.
    pub fn none(user: &str) -> Self {
        Self {
            root: Selector::new(CommandSet::free()),
            added: Vec::new(),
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
    pub fn from_stored(
        user: &str,
        root: StoredSelector,
        added: Vec<StoredSelector>,
    ) -> Result<Self, RuleError> {
        let mut rights = Self {
            root: Selector::from_stored(root, CommandSet::free())?,
            added: Vec::new(),
            user: user.to_owned(),
        };
        for stored in added {
            let selector = Selector::from_stored(stored, CommandSet::default())?;
            rights.added.push(selector);
            rights.check_limits()?;
        }
        Ok(rights)
    }

    /// Applies one rule about commands, keys, channels or databases, or adds one whole selector.
    pub fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let mut next = self.clone();
        match (&rule.to_ascii_lowercase()[..], rule) {
            (b"clearselectors", _) => next.added.clear(),
            // RESTORE checks every payload.
            (b"sanitize-payload" | b"skip-sanitize-payload", _) => {}
            (_, [b'(', text @ .., b')']) => next.added.push(Selector::parse(text)?),
            _ => next.root.apply(rule)?,
        }
        next.check_limits()?;
        *self = next;
        Ok(())
    }

    fn check_limits(&self) -> Result<(), RuleError> {
        let sum = |count: fn(&Selector) -> usize| self.selectors().map(count).sum::<usize>();
        let counts = [
            (self.added.len(), SELECTORS_MAX),
            (sum(|own| own.commands.rules().len()), COMMAND_RULES_MAX),
            (sum(|own| own.key_rules().len()), KEY_RULES_MAX),
            (self.glob_count(), GLOB_RULES_MAX),
            (sum(|own| own.scope.channel_count()), CHANNEL_RULES_MAX),
        ];
        let exceeded = counts.iter().find(|(count, count_max)| count > count_max);
        exceeded.map_or(Ok(()), |(_, count_max)| Err(RuleError::TooMany(*count_max)))
    }

    /// Whether it has a selector, a glob of keys or a first argument; see [`Rules::has_acl_selectors`].
    pub fn needs_selectors(&self) -> bool {
        !self.added.is_empty() || self.glob_count() > 0 || self.root.commands.has_first_arguments()
    }

    /// These rights as apply enforces them under `rules`; `None` if they are the same.
    #[inline]
    pub fn under(&self, rules: Rules) -> Option<Self> {
        let commands = self.root.commands.under(rules)?;
        let mut older = self.clone();
        older.root.commands = commands;
        Some(older)
    }

    /// The name of the user, for error texts.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The rules outside parentheses.
    pub fn root(&self) -> &Selector {
        &self.root
    }

    /// The selectors in parentheses.
    pub fn added_selectors(&self) -> &[Selector] {
        &self.added
    }

    /// The root, and then the others.
    pub fn selectors(&self) -> impl Iterator<Item = &Selector> + Clone {
        std::iter::once(&self.root).chain(&self.added)
    }

    /// Whether nothing is refused.
    pub fn are_all(&self) -> bool {
        self.root.are_all()
    }

    /// Whether the user may do this, on no particular key.
    #[inline]
    pub fn allow(&self, action: Action) -> bool {
        self.root.allow(action) || self.added.iter().any(|own| own.allow(action))
    }

    /// Whether the user may do this with each key that any of its commands may use.
    #[inline]
    pub fn allow_on_each_key(&self, action: Action) -> bool {
        self.root.allow(action) && self.added.iter().all(|own| own.allow(action))
    }

    /// Whether a rule matches this channel.
    pub fn allow_channel(&self, channel: &[u8]) -> bool {
        let mut steps = CHECK_STEPS_MAX;
        self.selectors()
            .any(|own| own.scope.allow_channel(channel, &mut steps))
    }

    /// Whether the user has read access to every key of a database.
    pub fn read_all_keys_in(&self, database: u8) -> bool {
        self.selectors()
            .any(|own| own.allow_all_keys(KeyAccess::Read) && own.allow_database(database))
    }

    /// The keys of a database to which any selector gives read access.
    pub fn readable_keys(&self, database: u8) -> ReadableKeys {
        let selectors = self.selectors().filter(|own| own.allow_database(database));
        ReadableKeys::of(selectors.map(|own| &own.keys))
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
    pub fn check_key(
        &self,
        action: Action,
        database: u8,
        key: &[u8],
        access: KeyAccess,
    ) -> Result<(), MissingRight> {
        let root = &self.root;
        if root.allow(action) && root.allow_key(key, access) && root.allow_database(database) {
            return Ok(());
        }
        self.check_key_in_each(action, database, key, access)
    }

    #[inline(never)]
    fn check_key_in_each(
        &self,
        action: Action,
        database: u8,
        key: &[u8],
        access: KeyAccess,
    ) -> Result<(), MissingRight> {
        self.check_any(|own| {
            if !own.commands.allow_first_argument(action.name(), key) {
                own.check_action(action)?;
            }
            own.check_access(key, access)?;
            own.scope.check_database(database)
        })
    }

    /// Checks an action on the keys from a start up to an end, which is excluded.
    pub fn check_range(
        &self,
        action: Action,
        database: u8,
        range: (&[u8], Option<&[u8]>),
        access: KeyAccess,
    ) -> Result<(), MissingRight> {
        self.check_any(|own| {
            own.check_action(action)?;
            if !own.allow_range(range, access) {
                return Err(Denial::of_range(range.0, range.1).into());
            }
            own.scope.check_database(database)
        })
    }

    /// Checks an action on all keys of all databases.
    pub fn check_all_keys(&self, action: Action, access: KeyAccess) -> Result<(), Denial> {
        self.check(action)?;
        let is_allowed = self.selectors().any(|own| {
            own.allow(action) && own.allow_all_keys(access) && own.allow_all_databases()
        });
        is_allowed.then_some(()).ok_or(Denial::ALL_KEYS)
    }

    /// Checks that some selector has a database. It does not replace the check of a key.
    #[inline]
    pub fn check_database(&self, database: u8) -> Result<(), MissingRight> {
        let has_it = |own: &Selector| own.allow_database(database);
        if has_it(&self.root) || self.added.iter().any(has_it) {
            Ok(())
        } else {
            Err(MissingRight::Database(database))
        }
    }

    /// Like `check_database`, for a request that names its database instead of sending SELECT.
    #[inline]
    pub fn check_named_database(&self, database: u8) -> Result<(), MissingRight> {
        if database == 0 {
            return self.check_database(database);
        }
        let select = table::find(b"select").expect("it is in the table");
        self.check_any(|own| {
            let is_listed = || {
                let number = database.to_string();
                own.commands
                    .allow_first_argument(select.name, number.as_bytes())
            };
            if !own.commands.allow_row(select) && !is_listed() {
                return Err(Denial::Command(select.name).into());
            }
            own.scope.check_database(database)
        })
    }

    /// Passes if one selector does. Otherwise it returns the refusal of the one that got furthest.
    fn check_any(
        &self,
        mut check: impl FnMut(&Selector) -> Result<(), MissingRight>,
    ) -> Result<(), MissingRight> {
        let Err(mut furthest) = check(&self.root) else {
            return Ok(());
        };
        for selector in &self.added {
            match check(selector) {
                Ok(()) => return Ok(()),
                Err(missing) if missing.rank() > furthest.rank() => furthest = missing,
                Err(_) => {}
            }
        }
        Err(furthest)
    }

    #[inline]
    fn glob_count(&self) -> usize {
        let added = self.added.iter().map(|own| own.keys.glob_count());
        self.root.keys.glob_count() + added.sum::<usize>()
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.fmt(formatter)?;
        let mut added = self.added.iter();
        added.try_for_each(|selector| write!(formatter, " ({selector})"))
    }
}
