//! Redis glob patterns: `*`, `?`, `[a-z]`, `[^a]` and backslash escapes.
//!
//! Matching is O(pattern length x key length): it backtracks only to the last star, which is enough
//! because an earlier star could not match more.

use bytes::Bytes;

use crate::{Context, Error, Result};

/// A pattern for keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Glob {
    pattern: Bytes,
}

impl From<Bytes> for Glob {
    fn from(pattern: Bytes) -> Self {
        Self { pattern }
    }
}

impl Glob {
    /// Reads a pattern; every pattern is valid.
    pub fn new(pattern: &[u8]) -> Self {
        Self {
            pattern: Bytes::copy_from_slice(pattern),
        }
    }

    /// The literal prefix of all matching keys.
    pub fn prefix(&self) -> &[u8] {
        let special = |byte: &u8| matches!(byte, b'*' | b'?' | b'[' | b'\\');
        let end = self.pattern.iter().position(special);
        &self.pattern[..end.unwrap_or(self.pattern.len())]
    }

    /// Whether `text` matches. The caller must bound the lengths.
    pub fn matches(&self, text: &[u8]) -> bool {
        self.matches_within(text, &mut { u64::MAX }) == Some(true)
    }

    /// Like `matches`, charged to the budget of a request.
    pub(crate) fn matches_in(&self, context: &Context<'_>, text: &[u8]) -> Result<bool> {
        let mut steps = context.environment.work_max;
        let matches = self
            .matches_within(text, &mut steps)
            .ok_or(Error::OverBudget)?;
        context.charge(context.environment.work_max - steps)?;
        Ok(matches)
    }

    /// Like `matches`, but takes its work from `steps`; `None` if they run out.
    pub fn matches_within(&self, text: &[u8], steps: &mut u64) -> Option<bool> {
        let (mut pattern, mut rest) = (&self.pattern[..], text);
        // The backtracking point: the remaining pattern and text after the last star.
        let mut star: Option<(&[u8], &[u8])> = None;
        loop {
            // A class may extend to the end of the pattern.
            let cost = if pattern.starts_with(b"[") {
                pattern.len() as u64
            } else {
                1
            };
            *steps = steps.checked_sub(cost)?;
            if pattern == b"*" {
                return Some(true);
            }
            if let [b'*', behind @ ..] = pattern {
                star = Some((behind, rest));
                pattern = behind;
                continue;
            }
            let stepped = match rest {
                [] if pattern.is_empty() => return Some(true),
                [byte, behind @ ..] => {
                    match_element(pattern, *byte).map(|pattern| (pattern, behind))
                }
                [] => None,
            };
            if let Some(stepped) = stepped {
                (pattern, rest) = stepped;
                continue;
            }
            let Some((behind, [_, taken @ ..])) = star else {
                return Some(false);
            };
            star = Some((behind, taken));
            (pattern, rest) = (behind, taken);
        }
    }
}

/// The rest of the pattern if its first element matches the byte.
pub(crate) fn match_element(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', rest @ ..] => match_class(rest, byte),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
    }
}

/// Matches the class after a `[` and returns the rest. An unclosed class extends to the end.
fn match_class(mut pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let negated = pattern.first() == Some(&b'^');
    if negated {
        pattern = &pattern[1..];
    }
    let mut found = false;
    loop {
        pattern = match pattern {
            [] => break,
            [b']', rest @ ..] => {
                pattern = rest;
                break;
            }
            [b'\\', literal, rest @ ..] => {
                found |= *literal == byte;
                rest
            }
            [low, b'-', high, rest @ ..] => {
                found |= (*low.min(high)..=*low.max(high)).contains(&byte);
                rest
            }
            [literal, rest @ ..] => {
                found |= *literal == byte;
                rest
            }
        };
    }
    (found != negated).then_some(pattern)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(pattern: &str, text: &str, expected: bool) {
        let matches = Glob::new(pattern.as_bytes()).matches(text.as_bytes());
        assert_eq!(matches, expected, "{pattern} on {text}");
    }

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text) in [
            ("*", ""),
            ("*", "anything"),
            ("a*c", "abcbc"),
            ("a**c", "ac"),
            ("*a*b*", "xaxbx"),
            ("h?llo", "hello"),
            ("h[ae]llo", "hallo"),
            ("h[^e]llo", "hallo"),
            ("h[a-c]llo", "hbllo"),
            ("h[c-a]llo", "hbllo"),
            ("\\*", "*"),
            ("[\\]]", "]"),
            ("[a", "a"),
            ("a\\", "a\\"),
        ] {
            check(pattern, text, true);
        }
        for (pattern, text) in [
            ("", "a"),
            ("?", ""),
            ("a*c", "abcb"),
            ("h[^e]llo", "hello"),
            ("h[a-c]llo", "hdllo"),
            ("\\*", "a"),
            ("abc", "abcd"),
            ("*a", "ab"),
        ] {
            check(pattern, text, false);
        }
    }

    #[test]
    fn many_stars_take_no_longer_than_pattern_times_key() {
        let pattern = "a*".repeat(500) + "b";
        check(&pattern, &"a".repeat(5_000), false);
    }

    #[test]
    fn literal_start_of_a_pattern_is_its_prefix() {
        for (pattern, prefix) in [
            ("user:*", "user:"),
            ("*", ""),
            ("a\\*", "a"),
            ("abc", "abc"),
        ] {
            assert_eq!(Glob::new(pattern.as_bytes()).prefix(), prefix.as_bytes());
        }
    }
}
