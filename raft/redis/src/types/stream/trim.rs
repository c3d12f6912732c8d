//! Removes entries: XDEL, XTRIM and the trimming options of XADD.
//!
//! Approximate trimming removes whole chunks. The record alone shows whether one is due.

use bytes::Bytes;

use super::id::ALL;
use super::record::{CHUNK_ENTRIES, Stream};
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
}

#[derive(Clone, Copy)]
enum Threshold {
    Length(u64),
    Id(StreamId),
}

impl Trim {
    /// Reads leading options and returns the other arguments.
    pub(super) fn take_options<'a>(&mut self, mut rest: &'a [Bytes]) -> Result<&'a [Bytes]> {
        while let [name, value, tail @ ..] = rest {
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
        let entries = &mut stream.entries;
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
        Ok(count)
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

pub(super) fn xtrim(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut trim = Trim::default();
    if !trim.take_options(&arguments[2..])?.is_empty() {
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
        if stream.entries.get(context, id)?.is_some() {
            stream.entries.remove(context, id)?;
            stream.max_deleted_id = stream.max_deleted_id.max(id);
            if id >= stream.chunk_end && stream.chunk_count() <= 1 {
                stream.chunk_end = StreamId::MIN;
            }
            count += 1;
        }
    }
    if count > 0 {
        stream.save(context, "xdel")?;
    }
    Ok(Reply::Integer(count))
}
