//! The keys that a user may read and write: single keys and prefixes.
//!
//! Other glob patterns are refused, because a scan or a range delete cannot be checked against them.

use std::fmt::{self, Write};

use bytes::Bytes;
use kelp_seams::ColdSort;
use kelp_wire::key_after_prefix;

use super::RuleError;

/// The most key rules of a user. Each key of a request is compared with them in turn.
pub const KEY_RULES_MAX: usize = 256;

/// The longest key or prefix in a rule. Names of tenants and tables are far shorter.
const KEY_BYTES_MAX: usize = 1_024;

/// What is done with a key. The numbers are part of the stored form of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum KeyAccess {
    /// Its value is returned or compared.
    Read = 1,
    /// It is changed or removed.
    Write = 2,
    /// Both.
    ReadWrite = 3,
}

impl KeyAccess {
    /// The access with this number.
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Read),
            2 => Some(Self::Write),
            3 => Some(Self::ReadWrite),
            _ => None,
        }
    }

    const fn includes(self, other: Self) -> bool {
        self as u8 & other as u8 == other as u8
    }
}

/// One rule such as `~a:*` or `%R~k`. It is displayed in that form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRule {
    /// What it allows.
    pub access: KeyAccess,
    /// The key or the prefix.
    pub key: Bytes,
    /// Whether it covers all keys that start with `key`.
    pub is_prefix: bool,
}

impl KeyRule {
    /// Parses a rule that starts with `~` or `%`.
    pub(super) fn parse(rule: &[u8]) -> Result<Self, RuleError> {
        let tilde = rule.iter().position(|byte| *byte == b'~');
        let (access, pattern) = rule.split_at(tilde.ok_or(RuleError::Syntax)?);
        let access = match &access.to_ascii_uppercase()[..] {
            b"%R" => KeyAccess::Read,
            b"%W" => KeyAccess::Write,
            b"" | b"%RW" | b"%WR" => KeyAccess::ReadWrite,
            _ => return Err(RuleError::Syntax),
        };
        let (mut key, mut rest) = (Vec::new(), &pattern[1..]);
        while !matches!(rest, [] | [b'*']) {
            let (byte, length) = match rest {
                [b'\\', b'x', high, low, ..] => (hex_byte(*high, *low)?, 4),
                [b'\\', byte, ..] => (*byte, 2),
                [b'*' | b'?' | b'[' | b'\\', ..] => return Err(RuleError::Pattern),
                _ => (rest[0], 1),
            };
            key.push(byte);
            rest = &rest[length..];
        }
        if key.len() > KEY_BYTES_MAX {
            return Err(RuleError::TooLong(KEY_BYTES_MAX));
        }
        Ok(Self {
            access,
            key: key.into(),
            is_prefix: !rest.is_empty(),
        })
    }

    #[inline]
    fn covers(&self, key: &[u8]) -> bool {
        let fits = key.len() == self.key.len() || (self.is_prefix && key.len() > self.key.len());
        // Prefixes are short: this loop takes a third of the instructions of `memcmp`.
        fits && std::iter::zip(&self.key[..], key).all(|(own, other)| own == other)
    }
}

impl fmt::Display for KeyRule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.access {
            KeyAccess::Read => "%R~",
            KeyAccess::Write => "%W~",
            KeyAccess::ReadWrite => "~",
        })?;
        for chunk in self.key.utf8_chunks() {
            for character in chunk.valid().chars() {
                if character.is_control() || character.is_whitespace() {
                    write_hex(formatter, character.to_string().as_bytes())?;
                    continue;
                }
                if matches!(character, '*' | '?' | '[' | '\\') {
                    formatter.write_char('\\')?;
                }
                formatter.write_char(character)?;
            }
            write_hex(formatter, chunk.invalid())?;
        }
        formatter.write_str(if self.is_prefix { "*" } else { "" })
    }
}

/// The key rules of a user. Invariant: no two rules have the same key and kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyRules {
    rules: Vec<KeyRule>,
    /// The bits of the access that all keys have.
    on_all: u8,
}

impl KeyRules {
    pub(super) fn rules(&self) -> &[KeyRule] {
        &self.rules
    }

    pub(super) fn add(&mut self, mut rule: KeyRule) -> Result<(), RuleError> {
        let is_same = |own: &KeyRule| own.key == rule.key && own.is_prefix == rule.is_prefix;
        let same = self.rules.iter().position(is_same);
        if same.is_none() && self.rules.len() >= KEY_RULES_MAX {
            return Err(RuleError::TooMany(KEY_RULES_MAX));
        }
        if rule.is_prefix && rule.key.is_empty() {
            self.on_all |= rule.access as u8;
        }
        match same {
            Some(at) => {
                if self.rules[at].access != rule.access {
                    rule.access = KeyAccess::ReadWrite;
                }
                self.rules[at] = rule;
            }
            None => self.rules.push(rule),
        }
        Ok(())
    }

    #[inline]
    pub(super) fn allow_all(&self, access: KeyAccess) -> bool {
        self.on_all & access as u8 == access as u8
    }

    /// Read and write may come from different rules.
    #[inline]
    pub(super) fn allow(&self, key: &[u8], access: KeyAccess) -> bool {
        let mut missing = access as u8 & !self.on_all;
        let mut rules = self.rules.iter();
        while missing != 0 {
            match rules.next() {
                Some(rule) if rule.covers(key) => missing &= !(rule.access as u8),
                Some(_) => {}
                None => return false,
            }
        }
        true
    }

    /// Whether the rules cover all keys from `start` up to `end`, which is excluded.
    pub(super) fn allow_range(&self, start: &[u8], end: Option<&[u8]>, access: KeyAccess) -> bool {
        if access == KeyAccess::ReadWrite {
            return self.allow_range(start, end, KeyAccess::Read)
                && self.allow_range(start, end, KeyAccess::Write);
        }
        self.allow_all(access)
            || end.is_some_and(|end| end <= start)
            || self.ranges(access).iter().any(|(first, after)| {
                let reaches_end = |after: &Bytes| end.is_some_and(|end| end <= &after[..]);
                &first[..] <= start && after.as_ref().is_none_or(reaches_end)
            })
    }

    /// The half-open ranges with this access: in order, and neither overlapping nor adjacent.
    pub(super) fn ranges(&self, access: KeyAccess) -> Vec<(Bytes, Option<Bytes>)> {
        let mut rules: Vec<_> = self.rules.iter().collect();
        rules.retain(|rule| rule.access.includes(access));
        rules.cold_sort_by_key(|rule| &rule.key);
        let mut ranges: Vec<(Bytes, Option<Bytes>)> = Vec::new();
        for rule in rules {
            let after = if rule.is_prefix {
                key_after_prefix(&rule.key)
            } else {
                Some([&rule.key[..], &[0]].concat().into())
            };
            match ranges.last_mut() {
                Some((_, None)) => {}
                Some((_, end)) if end.as_ref() >= Some(&rule.key) => {
                    *end = after.and_then(|after| end.take().max(Some(after)));
                }
                _ => ranges.push((rule.key.clone(), after)),
            }
        }
        ranges
    }
}

fn hex_byte(high: u8, low: u8) -> Result<u8, RuleError> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = digit(high).zip(digit(low));
    byte.and_then(|(high, low)| u8::try_from(high * 16 + low).ok())
        .ok_or(RuleError::Pattern)
}

fn write_hex(formatter: &mut fmt::Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    bytes
        .iter()
        .try_for_each(|byte| write!(formatter, "\\x{byte:02x}"))
}
