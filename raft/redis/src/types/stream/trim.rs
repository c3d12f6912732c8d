//! Removes entries: XDEL, XTRIM and the trimming options of XADD.
//!
//! Approximate trimming removes whole chunks. The record alone shows whether one is due.

use bytes::Bytes;

use super::id::ALL;
use super::record::{CHUNK_ENTRIES, Stream};
use super::references::{Policy, References};
use super::unsigned;
use crate::arguments::is;
use crate::{Context, Direction, Error, Reply, Result, StreamId};

/// The most entries that approximate trimming removes without LIMIT, as in Redis.
const DEFAULT_LIMIT: u64 = 100 * CHUNK_ENTRIES;

/// The trimming options of a command.
#[derive(Default)]
pub(super) struct Trim {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<u64>,
    pub(super) policy: Option<Policy>,
}

#[derive(Clone, Copy)]
enum Threshold {
    Length(u64),
    Id(StreamId),
}

impl Trim {
    /// Reads leading options and returns the other arguments.
    pub(super) fn take_options<'a>(
        &mut self,
        mut rest: &'a [Bytes],
        knows_policies: bool,
    ) -> Result<&'a [Bytes]> {
        while let [name, values @ ..] = rest {
            if knows_policies
                && self.policy.is_none()
                && let Some(policy) = Policy::named(name)
            {
                (self.policy, rest) = (Some(policy), values);
                continue;
            }
            let [value, tail @ ..] = values else { break };
            if is(name, "limit") {
                self.limit = Some(unsigned(value, "ERR The LIMIT argument must be >= 0.")?);
                rest = tail;
                continue;
            }
            if !is(name, "maxlen") && !is(name, "minid") {
                break;
            }
            if self.threshold.is_some() {
                return Err(Error::of(
                    "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
                ));
            }
            self.is_approximate = value == "~";
            let (value, tail) = tail
                .split_first()
                .filter(|_| value == "~" || value == "=")
                .unwrap_or((value, tail));
            self.threshold = Some(if is(name, "maxlen") {
                Threshold::Length(unsigned(value, "ERR The MAXLEN argument must be >= 0.")?)
            } else {
                Threshold::Id(StreamId::parse(value)?)
            });
            rest = tail;
        }
        Ok(rest)
    }

    pub(super) fn validate(&self, needs_threshold: bool) -> Result<()> {
        let reason = match (self.threshold, self.limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if needs_threshold => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => {
                "LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        };
        Err(Error::new(format!("ERR syntax error, {reason}")))
    }

    /// Removes the entries that are due and returns their number. The caller saves.
    pub(super) fn apply(&self, context: &mut Context<'_>, stream: &mut Stream) -> Result<u64> {
        if let Some(policy @ (Policy::Delete | Policy::Acknowledged)) = self.policy {
            return self.apply_with(context, stream, policy);
        }
        let length = stream.entries.count;
        let (count, kept) = match self.threshold {
            None => return Ok(0),
            Some(Threshold::Length(kept)) => {
                (self.removable(stream, length.saturating_sub(kept)), None)
            }
            Some(Threshold::Id(id)) if id > stream.entries.ceiling => {
                (self.removable(stream, length), None)
            }
            Some(Threshold::Id(id)) => self.removable_below(context, stream, id)?,
        };
        remove_oldest(context, stream, count, kept).map(|()| count)
    }

    /// Like `apply`, entry by entry. As in Redis, `~` then only limits their number.
    fn apply_with(
        &self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        policy: Policy,
    ) -> Result<u64> {
        let length = stream.entries.count;
        let (mut count_max, least) = match self.threshold {
            Some(Threshold::Length(kept)) => (length.saturating_sub(kept), None),
            Some(Threshold::Id(least)) if least > stream.entries.first => (length, Some(least)),
            _ => (0, None),
        };
        if let limit @ 1.. = self.limit.unwrap_or(DEFAULT_LIMIT)
            && self.is_approximate
        {
            count_max = count_max.min(limit);
        }
        if count_max == 0 {
            return Ok(0);
        }
        let mut references = References::open(context, stream, policy)?;
        let ids = StreamId::MIN..=references.last_removable();
        let (mut due, mut oldest_count) = (Vec::new(), 0);
        for (seen, row) in (0..).zip(stream.entries.scan(context, ids, Direction::Forward)) {
            let (id, _) = row?;
            if due.len() as u64 == count_max || least.is_some_and(|least| id >= least) {
                break;
            }
            if !references.protects(context, id)? {
                oldest_count += usize::from(seen == due.len());
                due.push(id);
            }
        }
        remove_oldest(context, stream, oldest_count as u64, None)?;
        for id in &due[oldest_count..] {
            stream.remove(context, *id)?;
        }
        for id in &due {
            references.remove(context, *id)?;
        }
        references.save(context).map(|()| due.len() as u64)
    }

    /// How many of the first `due` entries the chunks and the limit allow to remove.
    fn removable(&self, stream: &Stream, due: u64) -> u64 {
        if !self.is_approximate {
            return due;
        }
        let due = match self.limit.unwrap_or(DEFAULT_LIMIT) {
            0 => due,
            limit => due.min(limit),
        };
        if due == stream.entries.count {
            return due;
        }
        due.saturating_sub((stream.chunk_trimmed + due) % CHUNK_ENTRIES)
    }

    /// Counts the removable entries below `least`, and may find the first entry that stays.
    ///
    /// If the ids suggest that most of a long stream is due, the entries that stay are counted too.
    /// The count that ends first gives the result, so a wrong guess only doubles the work.
    fn removable_below(
        &self,
        context: &Context<'_>,
        stream: &mut Stream,
        least: StreamId,
    ) -> Result<(u64, Option<StreamId>)> {
        if least <= stream.entries.first || (self.is_approximate && least <= stream.chunk_end) {
            return Ok((0, None));
        }
        let count_max = self.removable(stream, stream.entries.count);
        let entries = &stream.entries;
        let is_most_due = least.millis > entries.first.millis.midpoint(entries.ceiling.millis);
        let mut staying = (is_most_due && count_max > DEFAULT_LIMIT)
            .then(|| entries.scan(context, least..=entries.ceiling, Direction::Reverse));
        let (mut count, mut kept, mut lowest_staying) = (0, None, None);
        for (seen, row) in (1..).zip(entries.scan(context, ALL, Direction::Forward)) {
            let (id, _) = row?;
            if let Some(rows) = &mut staying {
                let Some((lower, _)) = rows.next().transpose()? else {
                    let due = entries.count - (seen - 1);
                    let count = self.removable(stream, due);
                    return Ok((count, lowest_staying.filter(|_| count == due)));
                };
                lowest_staying = Some(lower);
            }
            kept = kept.or(Some(id));
            let may_cut = self.removable(stream, seen) == seen;
            if count == count_max || (may_cut && id >= least) {
                stream.chunk_end = id;
                break;
            }
            if may_cut {
                (count, kept) = (seen, None);
            }
        }
        Ok((count, kept))
    }
}

/// Removes the first `count` entries. `kept` is the one after them, if it is known.
fn remove_oldest(
    context: &mut Context<'_>,
    stream: &mut Stream,
    count: u64,
    kept: Option<StreamId>,
) -> Result<()> {
    let entries = &mut stream.entries;
    let length = entries.count;
    if count == length {
        entries.clear(context)?;
    } else if count > 0 {
        let kept = match kept {
            Some(kept) => kept,
            None if count <= length / 2 => entries.nth(context, count, Direction::Forward)?,
            None => entries.nth(context, length - count - 1, Direction::Reverse)?,
        };
        entries.remove_before(context, kept, count)?;
        stream.chunk_trimmed = (stream.chunk_trimmed + count) % CHUNK_ENTRIES;
    }
    Ok(())
}

pub(super) fn xtrim(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut trim = Trim::default();
    let knows_policies = context.rules.has_reference_policies();
    let rest = trim.take_options(&arguments[2..], knows_policies)?;
    if !rest.is_empty() {
        return Err(Error::syntax());
    }
    trim.validate(true)?;
    let Some(mut stream) = Stream::open(context, &arguments[1])? else {
        return Ok(Reply::Integer(0));
    };
    let count = trim.apply(context, &mut stream)?;
    if count > 0 {
        stream.save(context, "xtrim")?;
    }
    Ok(Reply::count(count))
}

pub(super) fn xdel(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let Some(mut stream) = Stream::open(context, &arguments[1])? else {
        return Ok(Reply::Integer(0));
    };
    let mut count = 0;
    for id in StreamId::parse_all(&arguments[2..])? {
        count += i64::from(stream.delete(context, id)?);
    }
    if count > 0 {
        stream.save(context, "xdel")?;
    }
    Ok(Reply::Integer(count))
}
