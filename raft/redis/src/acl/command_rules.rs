//! The rules with `+` and `-` of one selector, and the commands that they allow.

use bytes::Bytes;

use super::absent::is_absent;
use super::targets::CommandSet;
use super::{Action, RuleError};
use crate::Rules;
use crate::arguments::is;
use crate::table::{self, Flag, Handler, Spec};

/// The most command rules of a user: enough to name each command.
pub const COMMAND_RULES_MAX: usize = 512;

/// Far longer than the name of any command with a first argument.
const RULE_BYTES_MAX: usize = 256;

pub(super) const ALL_COMMANDS: [&str; 3] = ["+@all", "+@admin", "+@operate"];

/// Invariant: all other fields follow from `rules` and `free`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommandRules {
    allowed: CommandSet,
    /// The commands that are also allowed with one first argument, as by `+select|0`.
    first_arguments: Vec<(&'static str, String)>,
    /// `allowed` without `Rules::forbids_whole_categories`.
    allowed_by_table: CommandSet,
    /// `allowed` without `Rules::forbids_free_commands`.
    allowed_or_free: CommandSet,
    /// In lower case, each with its sign.
    rules: Vec<String>,
    /// The commands that need no rule. Only the root selector has some.
    free: CommandSet,
}

impl CommandRules {
    /// A command that only a newer version knows grants nothing.
    pub(super) fn new(rules: Vec<String>, free: CommandSet) -> Self {
        let (mut allowed, mut allowed_by_table) = (free, free);
        let (mut allowed_or_free, mut first_arguments) = (CommandSet::default(), Vec::new());
        for rule in &rules {
            first_arguments.extend(first_argument_of(rule));
            let Some((commands, is_granted)) = commands_of(rule) else {
                continue;
            };
            allowed_or_free.set(&commands, is_granted);
            if is_granted {
                allowed.set(&commands, true);
                allowed_by_table.set(&commands, true);
                continue;
            }
            let mut forbidden = CommandSet::forbidden_by(&rule[1..], &free);
            allowed_by_table.set(&forbidden, false);
            forbidden.set(&CommandSet::unlisted_in(&rule[1..]), true);
            allowed.set(&forbidden, false);
            first_arguments.retain(|(spec, _)| !commands.has_row(spec) && !forbidden.has_row(spec));
        }
        allowed_or_free.set(&free, true);
        let first_arguments = first_arguments.into_iter();
        Self {
            allowed,
            first_arguments: first_arguments
                .map(|(spec, argument)| (spec.name, argument.to_owned()))
                .collect(),
            allowed_by_table,
            allowed_or_free,
            rules,
            free,
        }
    }

    pub(super) fn rules(&self) -> &[String] {
        &self.rules
    }

    /// As ACL GETUSER shows them.
    pub(super) fn describe(&self) -> String {
        let mut rules: Vec<_> = self.rules.iter().map(String::as_str).collect();
        if rules.first() != Some(&"+@all") {
            rules.insert(0, "-@all");
        }
        rules.join(" ")
    }

    /// Whether nothing is forbidden. Apply asks this, so it depends on the rules and not on the
    /// commands that this version knows.
    pub(super) fn are_all(&self) -> bool {
        let last = self.rules.iter().rev();
        let grants = last.take_while(|rule| rule.starts_with('+'));
        let mut all = ALL_COMMANDS.iter();
        all.all(|all| grants.clone().any(|rule| rule == all))
    }

    pub(super) fn has_first_arguments(&self) -> bool {
        !self.first_arguments.is_empty()
    }

    /// What apply enforces under `rules`; `None` if that is the same.
    pub(super) fn under(&self, rules: Rules) -> Option<Self> {
        if rules.forbids_whole_categories() {
            return None;
        }
        let allowed = if rules.forbids_free_commands() {
            self.allowed_by_table
        } else {
            self.allowed_or_free
        };
        (allowed != self.allowed).then(|| Self {
            allowed,
            ..self.clone()
        })
    }

    #[inline]
    pub(super) fn allow_action(&self, action: Action) -> bool {
        self.allowed.has_action(action)
    }

    /// Whether it is allowed with any arguments.
    #[inline]
    pub(super) fn allow_row(&self, spec: &Spec) -> bool {
        self.allowed.has_row(spec)
    }

    /// Without any word, it asks about a call that has passed this check before.
    #[inline]
    pub(super) fn allow_call(&self, spec: &Spec, arguments: &[Bytes]) -> bool {
        self.allow_row(spec)
            || match arguments {
                [] => self.first_arguments.iter().any(|own| own.0 == spec.name),
                [_] => false,
                [_, first, ..] => self.allow_first_argument(spec.name, first),
            }
    }

    #[cold]
    pub(super) fn allow_first_argument(&self, name: &str, argument: &[u8]) -> bool {
        let mut all = self.first_arguments.iter();
        all.any(|(own, first)| *own == name && is(argument, first))
    }

    /// Appends a rule in lower case, and drops the earlier ones that it overrides.
    pub(super) fn add(&mut self, rule: String) -> Result<(), RuleError> {
        if rule.len() > RULE_BYTES_MAX || !rule.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(RuleError::Unknown);
        }
        let mut next = self.clone();
        if let Some((spec, _)) = first_argument_of(&rule) {
            let without_free = Self::new(self.rules.clone(), CommandSet::default());
            if without_free.allow_row(spec) || spec.has(Flag::NoAuth) {
                return Ok(());
            } else if self.allow_row(spec) {
                // It needs no rule, so `+select|0` would not limit it as in Redis.
                next.add(format!("-{}", spec.name))?;
            }
        } else if commands_of(&rule).is_none() && !is_absent(&rule[1..]) {
            return Err(RuleError::Unknown);
        }
        let rules = next.rules_with(rule);
        if rules.len() > COMMAND_RULES_MAX {
            return Err(RuleError::TooMany(COMMAND_RULES_MAX));
        }
        *self = Self::new(rules, self.free);
        Ok(())
    }

    fn rules_with(&self, rule: String) -> Vec<String> {
        let name = &rule[1..];
        let commands = commands_of(&rule).map_or_default(|(commands, _)| commands);
        let forbids_free = |allowed: &CommandSet, rule: &str| {
            self.free != CommandSet::default() && allowed.lacks_free_command_by(rule)
        };
        // Only by name: two categories that are nested today may differ in a later version.
        let is_overridden = |earlier: &String| {
            let parent = earlier.get(1..).and_then(|name| name.split('|').next());
            (name == "@all" || earlier.get(1..) == Some(name) || parent == Some(name))
                && commands_of(earlier).is_none_or(|(earlier, _)| commands.includes(&earlier))
                && !(rule == "-@all" && forbids_free(&self.allowed, earlier))
        };
        let mut rules = self.rules.clone();
        rules.retain(|earlier| !is_overridden(earlier));
        rules.push(rule);
        let Self {
            allowed, mut rules, ..
        } = Self::new(rules, self.free);
        // Before the first grant, only a free command can be forbidden.
        let mut has_grant = false;
        rules.retain(|rule| {
            has_grant |= rule.starts_with('+');
            has_grant || forbids_free(&allowed, rule)
        });
        rules
    }
}

/// The commands of a rule, and whether it grants them.
fn commands_of(rule: &str) -> Option<(CommandSet, bool)> {
    let is_granted = rule.starts_with('+');
    Some((CommandSet::named(rule.get(1..)?, is_granted)?, is_granted))
}

/// The parts of a rule such as `+select|0`, whose command has no subcommands.
fn first_argument_of(rule: &str) -> Option<(&'static Spec, &str)> {
    let (name, argument) = rule.strip_prefix('+')?.split_once('|')?;
    let spec = table::find(name.as_bytes())?;
    let is_plain = !matches!(spec.handler, Handler::Container) && !spec.has(Flag::Internal);
    (is_plain && !argument.is_empty() && !argument.contains('|')).then_some((spec, argument))
}
