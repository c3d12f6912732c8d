//! Finds the rules that would allow a refused request, by trying them.
//!
//! The error of a script ends with them, so what this finds for one command is part of the log format.

use bytes::Bytes;

use super::Rights;
use crate::acl::{
    Denial, KeyAccess, KeyPattern, KeyRule, MissingRight, Refusal, Selector, channel_rule,
};

/// A longer list would not help its reader, and each rule costs further checks.
const ADVISED_RULES_MAX: usize = 8;

impl Rights {
    /// Runs a check, and adds the advice if it fails.
    #[inline]
    pub fn advised<T, E: Into<MissingRight>>(
        &self,
        check: impl Fn(&Self) -> Result<T, E>,
    ) -> Result<T, Box<Refusal>> {
        check(self).map_err(|missing| {
            self.refusal(missing.into(), &mut |own| check(own).err().map(E::into))
        })
    }

    /// The refusal for `missing`, which `find_missing` has returned for these rights.
    #[cold]
    pub fn refusal(
        &self,
        missing: MissingRight,
        find_missing: &mut dyn FnMut(&Self) -> Option<MissingRight>,
    ) -> Box<Refusal> {
        Box::new(Refusal {
            user: self.user.clone(),
            missing,
            rules: self.rules_against(find_missing).unwrap_or_default(),
        })
    }

    /// The rules for the root selector. `None` if it needs many, or if no rule can grant a right.
    fn rules_against(
        &self,
        find_missing: &mut dyn FnMut(&Self) -> Option<MissingRight>,
    ) -> Option<Vec<String>> {
        // What another selector lacks says nothing about the root.
        let mut tried = Self {
            root: self.root.clone(),
            added: Vec::new(),
            user: self.user.clone(),
        };
        let (mut rules, mut lacking) = (Vec::<String>::new(), find_missing(&tried));
        while let Some(missing) = lacking {
            if rules.len() == ADVISED_RULES_MAX {
                return None;
            }
            let rule;
            (rule, tried, lacking) =
                candidates(&tried.root, &missing)
                    .into_iter()
                    .find_map(|rule| {
                        let mut next = tried.clone();
                        next.apply(rule.as_bytes()).ok()?;
                        let lacking = find_missing(&next);
                        (lacking.as_ref() != Some(&missing)).then_some((rule, next, lacking))
                    })?;
            if let MissingRight::Database(_) = missing {
                // The new rule has these databases too.
                rules.retain(|rule| !rule.starts_with("db="));
            }
            rules.push(rule);
        }
        tried.added.clone_from(&self.added);
        tried.check_limits().ok().map(|()| rules)
    }
}

/// The rules that may grant a right, the narrowest first.
fn candidates(root: &Selector, missing: &MissingRight) -> Vec<String> {
    let key_rules = |key: &Bytes, pattern| {
        let rules = [KeyAccess::Read, KeyAccess::ReadWrite].map(|access| KeyRule {
            access,
            key: key.clone(),
            pattern,
        });
        rules.iter().map(KeyRule::to_string).collect()
    };
    match missing {
        MissingRight::Basic(Denial::Command(name)) => vec![format!("+{name}")],
        MissingRight::Basic(Denial::Key(key)) => key_rules(key, KeyPattern::Single),
        MissingRight::Basic(Denial::Range(prefix)) => key_rules(prefix, KeyPattern::Prefix),
        // PSUBSCRIBE needs its pattern as a rule.
        MissingRight::Channel(name) => {
            str::from_utf8(name).map_or_default(|name| vec![channel_rule(name), format!("&{name}")])
        }
        MissingRight::Database(database) => root.scope.databases().map_or_default(|own| {
            let numbers: Vec<_> = own.iter().chain([database]).map(u8::to_string).collect();
            vec![format!("db={}", numbers.join(","))]
        }),
    }
}
