//! The commands that a rule such as `+@read` or `-config` refers to.

use std::sync::LazyLock;

use super::{Action, KeyUse};
use crate::command::{Group, Property};
use crate::table::{self, Flag, Handler, Spec};

/// The categories of Redis 7, and `metrics` and `operate`.
pub const CATEGORIES: &[&str] = &[
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
    "metrics",
    "operate",
];

/// The commands of `@admin` that `+@all` also grants: applications use them, and they show no secret.
/// CLIENT LIST then has only the user's own connections, see [`Action::ListClients`].
const GRANTED_WITH_ALL: [&str; 2] = ["client|list", "config|get"];

/// Categories with commands that they have in Redis, but not in the table. With
/// `Rules::forbids_whole_categories` they forbid these too. They do not grant them: a stored
/// user must not gain rights.
const UNLISTED: [(&str, &str); 5] = [
    ("@admin", "lastsave role"),
    ("@blocking", "wait waitaof"),
    ("@connection", "wait waitaof"),
    ("@fast", "dbsize move renamenx swapdb xautoclaim"),
    ("@read", "lolwut"),
];

/// The number of the first row of the table. The actions come before.
const ROW_FIRST: usize = 32;

/// Enough bits for the actions and all rows.
const WORD_COUNT: usize = 8;

const _: () = assert!(Action::ALL.len() <= ROW_FIRST);

/// A set of actions and rows of the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CommandSet([u64; WORD_COUNT]);

impl CommandSet {
    /// The commands that need no rule.
    pub(super) fn free() -> Self {
        Self::of(|target| target.is_free)
    }

    /// The commands of a rule without its sign; `None` if the name is unknown.
    ///
    /// Only `@admin`, `@operate` and its own name grant a privileged command. Applications are
    /// usually given `+@all` or `+@slow`, and must not become administrators by that.
    pub(super) fn named(name: &str, is_granted: bool) -> Option<Self> {
        let Some(category) = name.strip_prefix('@') else {
            let set = Self::of(|target| target.is_named(name));
            return (set != Self::default()).then_some(set);
        };
        let may_be_privileged = !is_granted || matches!(category, "admin" | "operate");
        (category == "all" || CATEGORIES.contains(&category)).then(|| {
            Self::of(|target| {
                let is_usual = category == "all"
                    && target.number >= ROW_FIRST
                    && GRANTED_WITH_ALL.contains(&target.name);
                (category == "all" || target.categories.contains(&category))
                    && (may_be_privileged || !target.is_privileged || is_usual)
            })
        })
    }

    /// The commands that the rule `-NAME` forbids. Only its name forbids a command in `free`.
    pub(super) fn forbidden_by(name: &str, free: &Self) -> Self {
        let Some(category) = name.strip_prefix('@') else {
            return Self::of(|target| target.is_named(name) && !target.needs_no_login);
        };
        let mut set = Self::named(name, false).unwrap_or_default();
        let as_in_redis = Self::of(|target| target.forbidden_with.contains(&category));
        set.set(&as_in_redis, true);
        set.set(free, false);
        set
    }

    /// The commands that the category `name` has in Redis, but not in the table.
    pub(super) fn unlisted_in(name: &str) -> Self {
        let listed = UNLISTED.iter().find(|(own, _)| *own == name);
        listed.map_or_default(|(_, names)| {
            Self::of(|target| names.split(' ').any(|name| name == target.name))
        })
    }

    /// Whether `rule` forbids a free command that is not in this set.
    pub(super) fn lacks_free_command_by(&self, rule: &str) -> bool {
        rule.strip_prefix('-').is_some_and(|name| {
            !self.includes(&Self::of(|target| target.is_free && target.is_named(name)))
        })
    }

    #[inline]
    pub(super) fn has_row(&self, spec: &Spec) -> bool {
        self.has(ROW_FIRST + spec.index)
    }

    #[inline]
    pub(super) fn has_action(&self, action: Action) -> bool {
        self.has(action as usize)
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        std::iter::zip(self.0, other.0).all(|(own, other)| other & !own == 0)
    }

    pub(super) fn set(&mut self, commands: &Self, is_granted: bool) {
        for (own, other) in self.0.iter_mut().zip(commands.0) {
            *own = if is_granted {
                *own | other
            } else {
                *own & !other
            };
        }
    }

    #[inline]
    fn has(&self, number: usize) -> bool {
        self.0[number / 64 % WORD_COUNT] >> (number % 64) & 1 == 1
    }

    fn of(selects: impl Fn(&Target) -> bool) -> Self {
        let mut set = Self::default();
        for target in targets().iter().filter(|target| selects(target)) {
            set.0[target.number / 64] |= 1 << (target.number % 64);
        }
        set
    }
}

/// The names of the commands in a category; `None` if it is unknown.
pub fn in_category(category: &str) -> Option<Vec<&'static str>> {
    let members = targets()
        .iter()
        .filter(|target| target.categories.contains(&category));
    let mut names: Vec<_> = members.map(|target| target.name).collect();
    names.sort_unstable();
    names.dedup();
    CATEGORIES.contains(&category).then_some(names)
}

/// Whether a user may run the command unless a rule forbids it by name. Client libraries need these
/// to connect.
pub fn is_free(spec: &Spec) -> bool {
    let command = spec.command();
    match command.group {
        Group::Connection => !command.has(Flag::Admin),
        Group::Cluster => command.key_use == KeyUse::Nothing,
        _ => command.is(Property::Free) || command.is(Property::DescribesTable),
    }
}

/// An action or a row of the table.
struct Target {
    number: usize,
    name: &'static str,
    categories: Vec<&'static str>,
    forbidden_with: &'static [&'static str],
    is_privileged: bool,
    is_free: bool,
    needs_no_login: bool,
}

impl Target {
    /// Whether it has this name, or is a subcommand of it.
    fn is_named(&self, name: &str) -> bool {
        let rest = self.name.strip_prefix(name);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
    }
}

fn targets() -> &'static [Target] {
    static TARGETS: LazyLock<Vec<Target>> = LazyLock::new(|| {
        let target = |number, name, categories: Vec<&'static str>, is_free| Target {
            is_privileged: categories.contains(&"admin")
                || (categories.contains(&"operate") && !categories.contains(&"metrics")),
            number,
            name,
            categories,
            forbidden_with: &[],
            is_free,
            needs_no_login: false,
        };
        let actions = Action::ALL.iter().map(|action| {
            let categories = match table::find(action.name().as_bytes()) {
                Some(spec) => spec.categories(),
                None => action.own_categories().to_vec(),
            };
            target(*action as usize, action.name(), categories, false)
        });
        // A container counts only if it runs without a subcommand, as COMMAND does.
        let rows = table::all().iter().filter(|spec| {
            !spec.has(Flag::Internal)
                && (!matches!(spec.handler, Handler::Container) || spec.takes(1))
        });
        let rows = rows.map(|spec| {
            let number = ROW_FIRST + spec.index;
            assert!(number < WORD_COUNT * 64, "the table outgrew the set");
            Target {
                forbidden_with: spec.command().extras.forbidden_with.unwrap_or_default(),
                needs_no_login: spec.has(Flag::NoAuth),
                ..target(number, spec.name, spec.categories(), is_free(spec))
            }
        });
        actions.chain(rows).collect()
    });
    &TARGETS
}
