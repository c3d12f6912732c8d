//! Which keys a report may name: those that its reader could get.
//!
//! A report has only the start of a key, and not its database. So a user with a limit on databases
//! sees no key.

use kelp_redis::acl::{Action, KeyAccess, Rights};

use super::KeyStart;

/// The keys that a report shows to one user.
pub struct VisibleKeys {
    /// Escaped, each with whether it is a prefix. An escaped key starts with an escaped prefix
    /// exactly if the bytes do.
    rules: Vec<(String, bool)>,
}

impl VisibleKeys {
    pub fn of(rights: &Rights) -> Self {
        let reads = rights.allow(Action::Get)
            && rights.allow_all_databases()
            && rights.check_named_database(1).is_ok();
        let rules = rights.key_rules().iter().filter(|rule| {
            let is_decisive = rule.is_prefix || KeyStart::is_whole(&rule.key);
            reads && rule.access != KeyAccess::Write && is_decisive
        });
        let rules = rules.map(|rule| (rule.key.escape_ascii().to_string(), rule.is_prefix));
        Self {
            rules: rules.collect(),
        }
    }

    /// Whether it has every key, so that a report may also show values and other arguments.
    pub(crate) fn has_all(&self) -> bool {
        let mut rules = self.rules.iter();
        rules.any(|(key, is_prefix)| key.is_empty() && *is_prefix)
    }

    /// Whether it has the key with this start, which is the whole key or at least a [`KeyStart`].
    pub(crate) fn has(&self, start: &[u8]) -> bool {
        self.has_escaped(&start.escape_ascii().to_string())
    }

    /// The same for a start as `escape_ascii` writes it.
    pub fn has_escaped(&self, start: &str) -> bool {
        let mut rules = self.rules.iter();
        rules.any(|(key, is_prefix)| start == key || (*is_prefix && start.starts_with(key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn visible(rules: &str) -> VisibleKeys {
        let mut rights = Rights::none("ann");
        for rule in rules.split(' ') {
            rights.apply(rule.as_bytes()).unwrap();
        }
        VisibleKeys::of(&rights)
    }

    #[test]
    fn a_key_is_visible_only_to_its_readers() {
        assert!(visible("%R~* +@read").has_all());
        assert!(visible("%R~é* +@read").has("ét".as_bytes()));
        assert!(visible("~k +@read").has(b"k"));
        for rules in [
            "+@metrics",
            "~* +@metrics",
            "%W~* +@all",
            "~k +@read",
            "~k12* +@read",
            "~* +@read db=1",
            "~* +@read -select",
        ] {
            let visible = visible(rules);
            assert!(!visible.has(b"k1") && !visible.has_all(), "{rules}");
        }
        let start = "k".repeat(32);
        let exact = visible(&format!("~{start} +@read"));
        assert!(!exact.has(start.as_bytes()), "the key may be longer");
    }
}
