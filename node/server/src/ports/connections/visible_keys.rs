//! Which keys a report may name: those that its reader could get.
//!
//! A report has only the start of a key, and not its database. So a user with a limit on databases
//! sees no key.

use kelp_redis::acl::{Action, KeyAccess, Rights, Selector};
use kelp_wire::key_after_prefix;

use super::KeyStart;

/// The keys that a report shows to one user.
pub struct VisibleKeys {
    /// Those that allow `get` in all databases.
    selectors: Vec<Selector>,
}

impl VisibleKeys {
    pub fn of(rights: &Rights) -> Self {
        let selects = (0..=u8::MAX).all(|database| rights.check_named_database(database).is_ok());
        let reads =
            |own: &&Selector| selects && own.allow(Action::Get) && own.allow_all_databases();
        Self {
            selectors: rights.selectors().filter(reads).cloned().collect(),
        }
    }

    /// Whether it has every key, so that a report may also show values and other arguments.
    pub(crate) fn has_all(&self) -> bool {
        let mut selectors = self.selectors.iter();
        selectors.any(|own| own.allow_all_keys(KeyAccess::Read))
    }

    /// Whether it has the key with this start, which is the whole key or at least a [`KeyStart`].
    pub(crate) fn has(&self, start: &[u8]) -> bool {
        let mut selectors = self.selectors.iter();
        if KeyStart::is_whole(start) {
            return selectors.any(|own| own.allow_key(start, KeyAccess::Read));
        }
        let end = key_after_prefix(start);
        selectors.any(|own| own.allow_range((start, end.as_deref()), KeyAccess::Read))
    }

    /// The same for a start as `escape_ascii` writes it.
    pub fn has_escaped(&self, start: &str) -> bool {
        self.has_all() || unescape(start).is_some_and(|start| self.has(&start))
    }
}

/// The reverse of `escape_ascii`.
fn unescape(text: &str) -> Option<Vec<u8>> {
    let (mut rest, mut bytes) = (text.bytes(), Vec::new());
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'\\' => match rest.next()? {
                b't' => b'\t',
                b'r' => b'\r',
                b'n' => b'\n',
                b'x' => {
                    let digits = [rest.next()?, rest.next()?];
                    u8::from_str_radix(str::from_utf8(&digits).ok()?, 16).ok()?
                }
                quoted => quoted,
            },
            plain => plain,
        });
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn visible(rules: &str) -> VisibleKeys {
        let mut rights = Rights::none("ann");
        for rule in rules.split(' ') {
            rights.apply(rule.replace(',', " ").as_bytes()).unwrap();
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
            "~* +@read +select|0 +select|1",
            "~*2 +@read",
            "+get (+set,~*)",
            "(+get,~*,db=1)",
        ] {
            let visible = visible(rules);
            assert!(!visible.has(b"k1") && !visible.has_all(), "{rules}");
        }
        let start = "k".repeat(32);
        let exact = visible(&format!("~{start} +@read"));
        assert!(!exact.has(start.as_bytes()), "the key may be longer");
    }

    #[test]
    fn a_glob_shows_the_start_of_a_key_only_if_it_matches_whatever_follows() {
        let start = format!("{}.tmp", "k".repeat(28));
        assert!(visible("(+get,~*.tmp)").has(b"k.tmp"));
        assert!(!visible("~*.tmp +get").has(start.as_bytes()));
        assert!(visible("~*.t?p* +get").has(start.as_bytes()));
        assert!(visible("~?? +get").has_escaped(r"\xff\n"));
    }

    #[test]
    fn each_byte_is_unescaped() {
        let all: Vec<_> = (0..=u8::MAX).collect();
        assert_eq!(unescape(&all.escape_ascii().to_string()), Some(all));
    }
}
