//! ZADD and ZINCRBY. GEOADD adds its members the same way.

use bytes::Bytes;

use super::changes::{Change, Changes};
use super::{Item, SortedSet};
use crate::arguments::{float, is};
use crate::{Context, Error, Reply, Result};

/// The options of ZADD.
#[derive(Clone, Copy, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a keyword of the command"
)]
pub(crate) struct AddOptions {
    pub(crate) only_new: bool,
    pub(crate) only_existing: bool,
    only_greater: bool,
    only_less: bool,
    counts_changed: bool,
    increments: bool,
}

pub(super) fn zadd(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    add_pairs(context, arguments, false)
}

pub(super) fn zincrby(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    add_pairs(context, arguments, true)
}

fn add_pairs(context: &mut Context<'_>, arguments: &[Bytes], increments: bool) -> Result<Reply> {
    let (mut options, pairs) = AddOptions::parse(&arguments[2..], true);
    options.increments |= increments;
    if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
        return Err(Error::syntax());
    }
    if options.only_new && options.only_existing {
        return Err(Error::of(
            "ERR XX and NX options at the same time are not compatible",
        ));
    }
    if u8::from(options.only_new) + u8::from(options.only_greater) + u8::from(options.only_less) > 1
    {
        return Err(Error::of(
            "ERR GT, LT, and/or NX options at the same time are not compatible",
        ));
    }
    if options.increments && pairs.len() > 2 {
        return Err(Error::of(
            "ERR INCR option supports a single increment-element pair",
        ));
    }
    if let [score, name] = pairs {
        return options.add(context, &arguments[1], &[(name.clone(), float(score)?)]);
    }
    let items = pairs
        .chunks(2)
        .map(|pair| Ok((pair[1].clone(), float(&pair[0])?)));
    options.add(context, &arguments[1], &items.collect::<Result<Vec<_>>>()?)
}

impl AddOptions {
    /// Reads leading options and returns the rest. GT, LT and INCR need `has_scores`.
    pub(crate) fn parse(mut arguments: &[Bytes], has_scores: bool) -> (Self, &[Bytes]) {
        let mut options = Self::default();
        while let [word, rest @ ..] = arguments
            && word.first().is_some_and(u8::is_ascii_alphabetic)
        {
            match word {
                _ if is(word, "nx") => options.only_new = true,
                _ if is(word, "xx") => options.only_existing = true,
                _ if is(word, "ch") => options.counts_changed = true,
                _ if has_scores && is(word, "gt") => options.only_greater = true,
                _ if has_scores && is(word, "lt") => options.only_less = true,
                _ if has_scores && is(word, "incr") => options.increments = true,
                _ => break,
            }
            arguments = rest;
        }
        (options, arguments)
    }

    /// Applies the items in turn, and writes the result once.
    pub(crate) fn add(
        self,
        context: &mut Context<'_>,
        key: &Bytes,
        items: &[Item],
    ) -> Result<Reply> {
        let set = SortedSet::open(context, key)?;
        let mut changes = Changes::default();
        let (mut count, mut new) = (0, None);
        for (name, score) in items {
            let (old, current) = match changes.get(name) {
                Some(change) => (change.old, change.new),
                None => set.score(context, name).map(|old| (old, old))?,
            };
            new = self.new_score(current, *score)?;
            if new.is_some() && new != current {
                count += i64::from(current.is_none() || self.counts_changed);
                changes.insert(name, Change { old, new });
            }
        }
        let (event, reply) = if self.increments {
            ("zincr", new.map_or(Reply::Null, Reply::Double))
        } else {
            ("zadd", Reply::Integer(count))
        };
        if !changes.is_empty() {
            set.change(context, &changes.sorted(), event)?;
        }
        Ok(reply)
    }

    /// The score that a member gets, unless a condition excludes it.
    fn new_score(self, current: Option<f64>, given: f64) -> Result<Option<f64>> {
        let current = match current {
            None => return Ok((!self.only_existing).then_some(given)),
            Some(_) if self.only_new => return Ok(None),
            Some(current) => current,
        };
        let new = if self.increments {
            current + given
        } else {
            given
        };
        if new.is_nan() {
            return Err(Error::of("ERR resulting score is not a number (NaN)"));
        }
        let is_excluded =
            (self.only_greater && new <= current) || (self.only_less && new >= current);
        Ok((!is_excluded).then_some(new))
    }
}
