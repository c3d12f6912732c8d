//! The violations of one check, grouped so that each line is one place in an application.

use std::collections::BTreeMap;

use kelp_redis::shard::Violation;

/// More kinds of request than an application has. With the next limit, a report has below 2 MB.
const REQUEST_COUNT_MAX: usize = 128;

/// Keys whose ids have no digits make a new pattern each, and must not displace other requests.
const PATTERN_COUNT_MAX: usize = 8;

/// What one node has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// By the kind of request.
    pub listed: BTreeMap<String, Vec<Finding>>,
    /// The violations beyond the limits.
    pub unlisted_count: u64,
}

/// Violations that differ only in the ids within their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The cause, with `*` for each word that has a digit.
    pub pattern: String,
    /// The cause of the first one.
    pub example: String,
    /// Its client. It is empty for a call of a script.
    pub client: String,
    pub count: u64,
}

impl Findings {
    pub(super) fn add(&mut self, violation: &Violation, client: &str) {
        if self.listed.len() == REQUEST_COUNT_MAX && !self.listed.contains_key(&violation.request) {
            self.unlisted_count += 1;
            return;
        }
        let known = self.listed.entry(violation.request.clone()).or_default();
        let example = violation.cause.to_string();
        let pattern = pattern_of(&example);
        if let Some(finding) = known.iter_mut().find(|finding| finding.pattern == pattern) {
            finding.count += 1;
        } else if known.len() < PATTERN_COUNT_MAX {
            let client = client.to_owned();
            known.push(Finding {
                pattern,
                example,
                client,
                count: 1,
            });
        } else {
            self.unlisted_count += 1;
        }
    }
}

/// A hyphen is part of a word, so that a UUID is one.
fn pattern_of(cause: &str) -> String {
    let is_in_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'-';
    let words = cause
        .as_bytes()
        .chunk_by(|one, next| is_in_word(one) && is_in_word(next));
    let masked = words.flat_map(|word| {
        if word.iter().any(u8::is_ascii_digit) {
            b"*"
        } else {
            word
        }
    });
    masked.copied().map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use kelp_redis::shard::{Cause, check_request};

    use super::*;
    use crate::testing::redis::request;

    fn of(lines: impl IntoIterator<Item = String>) -> Findings {
        let mut findings = Findings::default();
        for line in lines {
            findings.add(&check_request(0, &request(&line)).unwrap_err(), "app");
        }
        findings
    }

    #[test]
    fn keys_that_differ_in_their_ids_are_one_finding() {
        let findings =
            of(["7", "1042", "9f1c-abcd-4e2a"].map(|id| format!("RENAME cart:{id} order:{id}")));
        let [finding] = &findings.listed["rename"][..] else {
            panic!("{findings:?}");
        };
        assert_eq!(
            finding.pattern,
            "'cart:*' is in slot *, 'order:*' in slot *"
        );
        assert!(finding.example.starts_with("'cart:7' is in slot"));
        assert_eq!(finding.count, 3);
    }

    #[test]
    fn many_patterns_of_one_request_leave_space_for_others() {
        let many = ('b'..='z').map(|name| format!("RENAME a {name}"));
        let mut findings = of(many.chain(["SINTER a b".to_owned()]));
        assert_eq!(findings.listed["rename"].len(), PATTERN_COUNT_MAX);
        assert_eq!(
            (findings.listed["sinter"].len(), findings.unlisted_count),
            (1, 17)
        );
        for number in 0..REQUEST_COUNT_MAX {
            findings.add(&Cause::AllKeys.of(format!("keys in fcall {number}")), "");
        }
        assert_eq!(
            (findings.listed.len(), findings.unlisted_count),
            (REQUEST_COUNT_MAX, 19)
        );
    }
}
