//! Finds and removes the expired fields of a hash.
//!
//! The header has the earliest deadline, so a lookup reads no more than the record unless a field
//! is due. The expiry index of keys has an entry at or before that deadline, which starts the sweep.
//!
//! A lookup removes only a few of many expired fields, so commands must skip the others. A hash that
//! a lookup returns has at least one live field.

use bytes::{Buf, Bytes};

use super::fields::{Field, Hash, has_passed};
use crate::collection::Collection;
use crate::collection::members::{HASH_BYTES, hash_bytes, hash_of, short_name};
use crate::context::WRITE_WORK;
use crate::layout::{prefix_span, put_varint, take_count, take_varint};
use crate::{Context, Deadline, Direction, Error, Kind, Result, Settings, Span, Value};

/// The table that orders fields by deadline. The rest of a member's key follows the deadline.
const INDEX: u8 = 2;

/// One sweep of a hash ends after this many fields or bytes of keys: a few milliseconds.
const SWEEP_FIELDS_MAX: usize = 1_000;
const SWEEP_BYTES_MAX: usize = 1 << 20;

/// A lookup removes this many, so that removal keeps up with writes that outpace the sweep.
const LOOKUP_FIELDS_MAX: usize = 128;
/// It removes none once its request has used this part of the budget, which a script needs itself.
const LOOKUP_BUDGET_DIVISOR: u64 = 64;

/// Why expired fields are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purge {
    /// A command needs the hash. Below feature version 9, all are removed.
    Lookup,
    /// The expiry index asks for it. Another sweep is scheduled for the rest.
    Sweep,
}

/// Removes expired fields from the hash with the record `value`, and returns its record after that.
pub(crate) fn purge(
    context: &mut Context<'_>,
    key: &[u8],
    value: Value,
    extent: Purge,
) -> Result<Option<Value>> {
    let summary = Summary::decode(Collection::header_of(&value)?)?;
    if !has_passed(context, summary.earliest()) {
        if extent == Purge::Sweep
            && context.rules.shares_expiry_rows()
            && let Some(date) = summary.earliest()
        {
            context.file_deadline(key, Kind::Hash, Deadline::Date(date))?;
        }
        return Ok(Some(value));
    }
    let key = Bytes::copy_from_slice(key);
    let mut hash = Hash::new(Collection::decode(context, &key, value.clone())?.into())?;
    let environment = context.environment;
    let mut has_live_field =
        summary.count != hash.collection.count || !has_passed(context, Some(summary.latest));
    let mut count_max = (extent == Purge::Sweep).then_some(SWEEP_FIELDS_MAX);
    if has_live_field && context.rules.purges_fields_in_steps() && !hash.collection.is_inline() {
        has_live_field = has_future_deadline(context, &hash.collection)?
            || summary.count != hash.collection.count;
        let may_remove = environment.is_replicated
            && context.work() < environment.work_max / LOOKUP_BUDGET_DIVISOR;
        if has_live_field && extent == Purge::Lookup && !may_remove {
            return Ok(Some(value));
        }
        count_max = count_max.or(Some(LOOKUP_FIELDS_MAX));
    }
    if !environment.is_replicated {
        // WATCH must not see the view's revision, which a later write can also get.
        context.environment.revision = value.revision;
        // The applier sends the notifications.
        context.environment.settings = Settings::default();
    }
    let result = context.housekeeping(|context| {
        if !has_live_field {
            context.discard_elements(&key, &value)?;
            (hash.collection.count, hash.summary.count) = (0, 0);
        } else if hash.collection.is_inline() {
            purge_inline(context, &mut hash)?;
        } else {
            purge_rows(context, &mut hash, count_max)?;
        }
        hash.is_changed = true;
        hash.save(context, &["hexpired"])
    });
    context.environment = environment;
    result.map(|()| hash.collection.saved_record())
}

/// Whether `purge` would find an expired field in the hash with this header.
pub(crate) fn has_due_field(context: &Context<'_>, header: &[u8]) -> Result<bool> {
    Ok(has_passed(context, Summary::decode(header)?.earliest()))
}

/// The earliest deadline among the fields of the hash with this record.
pub(crate) fn earliest_date(value: &Value) -> Result<Option<u64>> {
    Ok(Summary::decode(Collection::header_of(value)?)?.earliest())
}

/// Whether this record is that of a hash in which a field has a deadline.
#[inline]
pub fn has_field_deadlines(record: &Bytes) -> bool {
    let has_header = |value| Collection::header_of(&value).is_ok_and(|header| !header.is_empty());
    record.first().copied().and_then(Kind::from_number) == Some(Kind::Hash)
        && Value::decode(record.clone()).is_ok_and(has_header)
}

/// Schedules the sweep for the earliest field deadline of a hash, under its key and the current
/// database.
pub(crate) fn schedule_expiry(context: &mut Context<'_>, collection: &Collection) -> Result<()> {
    let deadline = match Summary::decode(&collection.header)?.earliest() {
        None => return Ok(()),
        due if has_passed(context, due) => {
            Deadline::Clock(context.environment.clock.saturating_add(1))
        }
        Some(date) => Deadline::Date(date),
    };
    context.file_deadline(&collection.key, Kind::Hash, deadline)
}

/// The number of fields that have not expired. It reads the expired or the other deadlines,
/// whichever are fewer.
pub(super) fn live_count(context: &Context<'_>, hash: &Hash) -> Result<u64> {
    let (collection, summary) = (&hash.collection, &hash.summary);
    if collection.is_inline() || !has_passed(context, summary.earliest()) {
        return Ok(collection.count);
    }
    let due = summary.span_through(collection, now(context));
    let mut due = context.scan(due, Direction::Forward);
    let mut future = context.scan(future_span(context, collection), Direction::Forward);
    let mut seen = 0;
    let expired = loop {
        if due.next().transpose()?.is_none() {
            break seen;
        }
        if future.next().transpose()?.is_none() {
            break summary.count.checked_sub(seen).ok_or(CORRUPT)?;
        }
        seen += 1;
    };
    collection.count.checked_sub(expired).ok_or(CORRUPT)
}

/// Whether a field of a hash in rows expires later. Checking the first such deadline also
/// shows a read whether it is overdue.
fn has_future_deadline(context: &Context<'_>, collection: &Collection) -> Result<bool> {
    let Some((key, _)) = context.first(future_span(context, collection), Direction::Forward)?
    else {
        return Ok(false);
    };
    let (date, _) = position_of(&collection.rest_of(&key))?;
    Ok(!has_passed(context, Some(date)))
}

/// The rows of the index whose deadlines have not passed.
fn future_span(context: &Context<'_>, collection: &Collection) -> Span {
    let passed = prefix_span(collection.row_key(INDEX, &now(context).to_be_bytes()));
    passed.end..collection.span(INDEX).end
}

/// The latest deadline that has passed.
fn now(context: &Context<'_>) -> u64 {
    context.unix_of(Deadline::Clock(context.environment.clock))
}

pub(super) fn index_key(collection: &Collection, date: u64, name: &[u8]) -> Bytes {
    position_key(collection, (date, hash_of(name)), &short_name(name))
}

fn position_key(collection: &Collection, (date, hash): Position, name: &[u8]) -> Bytes {
    let rest = [&date.to_be_bytes()[..], &hash_bytes(hash), name].concat();
    collection.row_key(INDEX, &rest)
}

fn purge_inline(context: &mut Context<'_>, hash: &mut Hash) -> Result<()> {
    for (name, stored) in hash.collection.inline.clone().rows() {
        let field = Field::decode(stored)?;
        if has_passed(context, field.date) {
            hash.remove(context, &name, &field)?;
        }
    }
    Ok(())
}

fn purge_rows(context: &mut Context<'_>, hash: &mut Hash, count_max: Option<usize>) -> Result<()> {
    let (collection, summary) = (&mut hash.collection, &mut hash.summary);
    let (mut due, mut bytes) = (Vec::new(), 0);
    let span = summary.span_through(collection, now(context));
    for row in context.scan(span, Direction::Forward) {
        let key = row?.0;
        bytes += key.len();
        due.push(key);
        context.require(due.len() as u64, 2 * WRITE_WORK)?;
        if count_max.is_some_and(|count_max| due.len() >= count_max || bytes >= SWEEP_BYTES_MAX) {
            break;
        }
    }
    for key in due {
        let mut rest = collection.rest_of(&key);
        summary.first = position_of(&rest)?;
        summary.remove(rest.try_get_u64()?)?;
        collection.count = collection.count.checked_sub(1).ok_or(CORRUPT)?;
        collection.delete_member(context, &rest)?;
        context.delete(key)?;
    }
    Ok(())
}

const CORRUPT: Error = Error::Corrupt("field deadlines");

/// A deadline and the hash of a name: the order of the index.
type Position = (u64, u64);

fn position_of(mut rest: &[u8]) -> Result<Position> {
    Ok((rest.try_get_u64()?, rest.try_get_uint(HASH_BYTES)?))
}

/// The header of a hash.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Summary {
    /// The number of fields with a deadline.
    count: u64,
    /// Where the index starts. Scans begin here, behind the tombstones of expired fields.
    first: Position,
    /// No deadline is later than this.
    latest: u64,
    /// Whether `first` is only a lower bound, until `refresh`.
    is_stale: bool,
}

impl Summary {
    #[inline]
    pub(super) fn decode(mut header: &[u8]) -> Result<Self> {
        if header.is_empty() {
            return Ok(Self::default());
        }
        let count = take_count(&mut header)?;
        let mut take = || take_varint(&mut header);
        Ok(Self {
            count,
            first: (take()?, take()?),
            latest: take()?,
            is_stale: false,
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        if self.count > 0 {
            for number in [self.count, self.first.0, self.first.1, self.latest] {
                put_varint(&mut out, number);
            }
        }
        out
    }

    pub(super) fn earliest(&self) -> Option<u64> {
        (self.count > 0).then_some(self.first.0)
    }

    pub(super) fn add(&mut self, date: u64, name: &[u8]) {
        let position = (date, hash_of(name));
        if self.count == 0 || position < self.first {
            (self.first, self.is_stale) = (position, false);
        }
        self.latest = self.latest.max(date);
        self.count += 1;
    }

    pub(super) fn remove(&mut self, date: u64) -> Result<()> {
        self.count = self.count.checked_sub(1).ok_or(CORRUPT)?;
        self.is_stale |= date == self.first.0;
        Ok(())
    }

    /// Finds the earliest deadline again, if its field may be gone.
    pub(super) fn refresh(&mut self, context: &Context<'_>, collection: &Collection) -> Result<()> {
        if !std::mem::take(&mut self.is_stale) || self.count == 0 {
            return Ok(());
        }
        if collection.is_inline() {
            *self = Self::default();
            for (name, stored) in collection.inline.rows() {
                if let Some(date) = Field::decode(stored)?.date {
                    self.add(date, &name);
                }
            }
        } else {
            let span = self.span_through(collection, self.latest);
            let (key, _) = context.first(span, Direction::Forward)?.ok_or(CORRUPT)?;
            self.first = position_of(&collection.rest_of(&key))?;
        }
        Ok(())
    }

    /// The rows of the index with deadlines up to and including `date`.
    fn span_through(&self, collection: &Collection, date: u64) -> Span {
        let last = prefix_span(collection.row_key(INDEX, &date.to_be_bytes()));
        position_key(collection, self.first, &[])..last.end
    }
}
