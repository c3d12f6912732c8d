//! The keys that a user may read and write: single keys, prefixes and glob patterns.

use std::sync::Arc;

use bytes::Bytes;
use kelp_wire::key_after_prefix;

use super::key_glob::{ELEMENTS_MAX, KeyGlob};
use super::{KeyAccess, KeyPattern, KeyRule, RuleError};

/// The most key rules of a user. Each key of a request is compared with them in turn.
pub const KEY_RULES_MAX: usize = 256;

/// The most of them that are glob patterns. Each can take a step for each byte of a key.
pub(crate) const GLOB_RULES_MAX: usize = 64;

/// The keys from the first up to the second, which is excluded.
type KeyRange = (Bytes, Option<Bytes>);

/// The key rules of a selector. Invariant: no two rules have the same key and kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyRules {
    rules: Vec<KeyRule>,
    /// The glob patterns, each with the position of its rule.
    globs: Vec<(usize, Arc<KeyGlob>)>,
    /// The bits of the access that all keys have.
    on_all: u8,
}

impl KeyRules {
    pub(super) fn rules(&self) -> &[KeyRule] {
        &self.rules
    }

    #[inline]
    pub(super) fn glob_count(&self) -> usize {
        self.globs.len()
    }

    pub(super) fn add(&mut self, mut rule: KeyRule) -> Result<(), RuleError> {
        let is_same = |own: &KeyRule| own.key == rule.key && own.pattern == rule.pattern;
        let same = self.rules.iter().position(is_same);
        if same.is_none() && self.rules.len() >= KEY_RULES_MAX {
            return Err(RuleError::TooMany(KEY_RULES_MAX));
        }
        if same.is_none() && rule.pattern == KeyPattern::Glob {
            if self.globs.len() >= GLOB_RULES_MAX {
                return Err(RuleError::TooMany(GLOB_RULES_MAX));
            }
            let glob = KeyGlob::new(&rule.glob()).ok_or(RuleError::LongGlob(ELEMENTS_MAX))?;
            self.globs.push((self.rules.len(), Arc::new(glob)));
        }
        if rule.pattern == KeyPattern::Prefix && rule.key.is_empty() {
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

    /// Read and write may come from different keys and prefixes. A glob must give both, as in Redis.
    #[inline]
    pub(super) fn allow(&self, key: &[u8], access: KeyAccess) -> bool {
        let mut missing = access as u8 & !self.on_all;
        let mut rules = self.rules.iter();
        while missing != 0 {
            match rules.next() {
                Some(rule) if rule.covers(key) => missing &= !(rule.access as u8),
                Some(_) => {}
                None => return self.allow_by_glob(key, access),
            }
        }
        true
    }

    #[inline(never)]
    fn allow_by_glob(&self, key: &[u8], access: KeyAccess) -> bool {
        self.globs(access).any(|glob| glob.matches(key))
    }

    /// Whether the rules cover all keys from `start` up to `end`, which is excluded. A glob covers
    /// the range only if its keys share a start that makes each of them match.
    pub(super) fn allow_range(&self, start: &[u8], end: Option<&[u8]>, access: KeyAccess) -> bool {
        if access == KeyAccess::ReadWrite {
            return self.allow_range(start, end, KeyAccess::Read)
                && self.allow_range(start, end, KeyAccess::Write);
        }
        let reaches_end = |after: &Bytes| end.is_some_and(|end| end <= &after[..]);
        let covers = |(first, after): &KeyRange| {
            &first[..] <= start && after.as_ref().is_none_or(reaches_end)
        };
        let mut shared = self
            .globs(access)
            .filter_map(|glob| glob.deciding_start(start));
        self.allow_all(access)
            || end.is_some_and(|end| end <= start)
            || merged(self.ranges(access).collect()).iter().any(covers)
            || shared.any(|prefix| key_after_prefix(prefix).as_ref().is_none_or(reaches_end))
    }

    fn globs(&self, access: KeyAccess) -> impl Iterator<Item = &KeyGlob> {
        let globs = self.globs.iter();
        let allowing = globs.filter(move |(at, _)| self.rules[*at].access.includes(access));
        allowing.map(|(_, glob)| &**glob)
    }

    /// The ranges of the keys and prefixes with this access.
    fn ranges(&self, access: KeyAccess) -> impl Iterator<Item = KeyRange> {
        let rules = self.rules.iter();
        let allowing = rules.filter(move |rule| rule.access.includes(access));
        allowing.filter_map(|rule| {
            let after = match rule.pattern {
                KeyPattern::Single => Some([&rule.key[..], &[0]].concat().into()),
                KeyPattern::Prefix => key_after_prefix(&rule.key),
                KeyPattern::Glob => return None,
            };
            Some((rule.key.clone(), after))
        })
    }
}

/// The keys of one database that a listing may show. It visits the ranges, and filters their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadableKeys {
    /// Half-open, in order, and neither overlapping nor adjacent.
    pub ranges: Vec<KeyRange>,
    /// Which keys of the ranges are readable.
    pub filter: ReadFilter,
}

/// Decides on the keys in the ranges of [`ReadableKeys`]. The default passes all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadFilter(Vec<KeyRules>);

impl ReadableKeys {
    /// The keys that any of these rules allows to read.
    pub(super) fn of<'a>(all: impl Iterator<Item = &'a KeyRules> + Clone) -> Self {
        let mut ranges = Vec::new();
        let (mut has_glob, mut has_all) = (false, false);
        for rules in all.clone() {
            ranges.extend(rules.ranges(KeyAccess::Read));
            has_all |= rules.allow_all(KeyAccess::Read);
            for glob in rules.globs(KeyAccess::Read) {
                ranges.push((glob.prefix().clone(), key_after_prefix(glob.prefix())));
                has_glob = true;
            }
        }
        Self {
            ranges: merged(ranges),
            filter: ReadFilter(all.filter(|_| has_glob && !has_all).cloned().collect()),
        }
    }
}

impl ReadFilter {
    /// Whether the user may read this key of the ranges.
    #[inline]
    pub fn passes(&self, key: &[u8]) -> bool {
        self.0.is_empty() || self.0.iter().any(|rules| rules.allow(key, KeyAccess::Read))
    }

    /// The most steps that `passes` takes for globs.
    pub(crate) fn work(&self, key: &[u8]) -> u64 {
        (self.0.iter().map(KeyRules::glob_count).sum::<usize>() * key.len()) as u64
    }
}

/// The same keys as ranges that are in order, and neither overlapping nor adjacent.
fn merged(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.sort();
    let mut merged: Vec<KeyRange> = Vec::new();
    for (first, after) in ranges {
        match merged.last_mut() {
            Some((_, None)) => {}
            Some((_, end)) if end.as_ref() >= Some(&first) => {
                *end = after.and_then(|after| end.take().max(Some(after)));
            }
            _ => merged.push((first, after)),
        }
    }
    merged
}
