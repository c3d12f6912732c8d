//! Finds the rules that would allow a refused command, by trying them.

use bytes::Bytes;

use super::Rights;
use crate::acl::scope::{CHECK_STEPS_MAX, ScopedCall};
use crate::acl::{Denial, KeyAccess, KeyPattern, KeyRule, MissingRight, Selector, channel_rule};
use crate::command::Command;
use crate::route::{NodeCommand, Route};
use crate::subscribers::Topic;

/// A longer list would not help its reader, and each rule costs another check.
const ADVISED_RULES_MAX: usize = 8;

impl Rights {
    /// The rules with which ACL SETUSER would allow a command in `database`. There are none if it is
    /// allowed, if it needs many, or if no rule can spell one of its keys or channels.
    pub fn rules_for(
        &self,
        database: u8,
        command: &'static Command,
        arguments: &[Bytes],
    ) -> Vec<String> {
        let call = ScopedCall {
            database,
            command,
            arguments,
        };
        let (mut rights, mut rules, mut steps) = (self.clone(), Vec::new(), CHECK_STEPS_MAX);
        if self.check_within(call, &mut steps).is_ok() {
            return rules;
        }
        while let Err(missing) = rights.root.check(call, &mut steps) {
            if let MissingRight::Database(_) = missing {
                // The next rule has these databases too.
                rules.retain(|rule: &String| !rule.starts_with("db="));
            }
            let rule = rule_for(&rights.root, missing, command.innermost(arguments).0);
            let valid = rule.filter(|rule| rights.apply(rule.as_bytes()).is_ok());
            match valid {
                Some(rule) if rules.len() < ADVISED_RULES_MAX => rules.push(rule),
                _ => return Vec::new(),
            }
        }
        rules
    }
}

fn rule_for(root: &Selector, missing: MissingRight, command: &Command) -> Option<String> {
    let key_rule = |key, pattern| {
        let access = if command.may_write() {
            KeyAccess::ReadWrite
        } else {
            KeyAccess::Read
        };
        let rule = KeyRule {
            access,
            key,
            pattern,
        };
        Some(rule.to_string())
    };
    match missing {
        MissingRight::Basic(Denial::Command(_)) => missing.command_rule(),
        MissingRight::Basic(Denial::Key(key)) => key_rule(key, KeyPattern::Single),
        MissingRight::Basic(Denial::Range) => key_rule(Bytes::new(), KeyPattern::Prefix),
        MissingRight::Channel(name) => {
            let name = str::from_utf8(&name).ok()?;
            Some(match command.route {
                Route::Node(NodeCommand::Subscribe(Topic::Pattern)) => format!("&{name}"),
                _ => channel_rule(name),
            })
        }
        MissingRight::Database(database) => {
            let numbers = root.scope.databases()?.iter().chain([&database]);
            let numbers: Vec<_> = numbers.map(u8::to_string).collect();
            Some(format!("db={}", numbers.join(",")))
        }
    }
}
