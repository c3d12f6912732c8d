//! Writes one key of an RDB file, a page at a time.
//!
//! The format has each count before its items. Where the record lacks it, a first pass counts.

use bytes::{BufMut, Bytes};
use kelp_wire::LARGE_VALUE_BYTES_MAX;

use super::dialect::{Dialect, LONG_STRING_PROPERTY};
use super::writer::{RdbOptions, RdbTotals, put_key, put_property};
use super::{put_length, put_string};
use crate::collection::{Collection, cursor};
use crate::segments::{SEGMENT_BYTES, Segments, Text};
use crate::stored::{Body, Stored};
use crate::types::stream::StreamExport;
use crate::types::{hash, list, sorted_set};
use crate::{Context, Error, Kind, Result, WORK_MAX};

/// A piece ends after this many bytes, with the element that exceeds them.
pub(crate) const PIECE_BYTES: usize = 256 << 10;

/// The elements of a page.
pub(crate) const PAGE_COUNT: u64 = 1_024;

/// A page of a list that needs more is read in smaller ones.
const LIST_PAGE_WORK_MAX: u64 = 16 << 20;

pub(super) struct Parts {
    key: Bytes,
    /// In Unix milliseconds.
    expiry: Option<u64>,
    rest: Rest,
}

/// What is left of the value.
enum Rest {
    Text(Stored, usize),
    /// A long string as its rows: the next offset, and whether it ends with a zero.
    Sparse(Segments, usize, bool),
    /// The next index, and the size of the next page.
    List(Collection, u64, u64),
    /// A hash whose fields may have expired: the cursor, the live fields, their earliest expiry.
    Uncounted(Collection, u64, u64, Option<u64>),
    /// The cursor, and the earliest expiry if fields are written with theirs.
    Members(Collection, u64, Option<u64>),
    Stream(Box<StreamExport>),
    /// Nothing is written yet.
    Whole(Stored),
}

impl Parts {
    pub(super) fn new(key: Bytes, stored: Stored, expiry: Option<u64>) -> Self {
        let rest = Rest::Whole(stored);
        Self { key, expiry, rest }
    }

    /// Returns whether more follows.
    pub(super) fn write_next(
        &mut self,
        context: &mut Context<'_>,
        options: &RdbOptions,
        out: &mut Vec<u8>,
        totals: &mut RdbTotals,
    ) -> Result<bool> {
        match &mut self.rest {
            Rest::Whole(stored) => {
                let stored = stored.clone();
                self.begin(context, stored, options, out, totals)?;
                self.write_next(context, options, out, totals)
            }
            Rest::Text(stored, offset) => {
                let text = Text::of(&self.key, Some(stored.clone()))?;
                let end = text.length().min(*offset + PIECE_BYTES);
                out.put_slice(&text.read(context, *offset..end)?);
                *offset = end;
                Ok(end < text.length())
            }
            Rest::Sparse(segments, offset, ends_with_zero) => {
                let count = PIECE_BYTES / SEGMENT_BYTES;
                let parts = segments.parts_from(context, &self.key, *offset, count)?;
                for (start, bytes) in &parts {
                    put_part(out, *start, bytes);
                    *offset = start + SEGMENT_BYTES;
                }
                if parts.is_empty() && *ends_with_zero {
                    put_part(out, segments.length - 1, &[0]);
                }
                Ok(!parts.is_empty())
            }
            Rest::List(list, index, count) => write_list(context, list, index, count, out),
            Rest::Uncounted(..) => self.count_fields(context, options, out, totals),
            Rest::Members(collection, position, base) => {
                let (next, rows) = live_page(context, collection, *position)?;
                for (name, stored) in rows {
                    match collection.kind {
                        Kind::Hash => {
                            let field = hash::item_of((name, stored))?;
                            let is_wanted = !options.selection.without.field_ttls;
                            totals.lost_field_ttls +=
                                u64::from(field.2.is_some() && base.is_none() && is_wanted);
                            put_field(out, &field, *base, options.dialect);
                        }
                        Kind::SortedSet => {
                            put_string(out, &name);
                            out.put_f64_le(sorted_set::score_of(&stored)?);
                        }
                        _ => put_string(out, &name),
                    }
                }
                *position = next;
                Ok(next != 0)
            }
            Rest::Stream(stream) => stream.write_next(context, out, totals),
        }
    }

    fn begin(
        &mut self,
        context: &Context<'_>,
        stored: Stored,
        options: &RdbOptions,
        out: &mut Vec<u8>,
        totals: &mut RdbTotals,
    ) -> Result<()> {
        if let Some(segments) = long_string(&stored).filter(|_| options.dialect == Dialect::Records)
        {
            let (text, length) = (Text::of(&self.key, Some(stored))?, segments.length);
            let ends_with_zero = text.read(context, length - 1..length)?[..] == [0];
            put_property(out, LONG_STRING_PROPERTY, length as u64);
            self.put_key(4, out, totals);
            put_length(out, segments.count + u64::from(ends_with_zero));
            self.rest = Rest::Sparse(segments, 0, ends_with_zero);
            return Ok(());
        }
        if stored.kind == Kind::String {
            self.put_key(0, out, totals);
            put_length(
                out,
                Text::of(&self.key, Some(stored.clone()))?.length() as u64,
            );
            self.rest = Rest::Text(stored, 0);
            return Ok(());
        }
        let value = stored.whole().ok_or(Error::Corrupt("record"))?;
        let collection = Collection::decode(context, &self.key, value)?;
        let count = collection.count;
        let number;
        (number, self.rest) = match collection.kind {
            // Only a hash with a header has deadlines.
            Kind::Hash if !collection.header.is_empty() => {
                self.rest = Rest::Uncounted(collection, 0, 0, None);
                return Ok(());
            }
            Kind::Stream => {
                let stream = StreamExport::new(context, collection, options.dialect)?;
                self.put_key(stream.type_number(), out, totals);
                self.rest = Rest::Stream(Box::new(stream));
                return Ok(());
            }
            Kind::List => (1, Rest::List(collection, 0, PAGE_COUNT)),
            Kind::Hash => (4, Rest::Members(collection, 0, None)),
            Kind::SortedSet => (5, Rest::Members(collection, 0, None)),
            Kind::Set | Kind::String => (2, Rest::Members(collection, 0, None)),
        };
        self.put_key(number, out, totals);
        put_length(out, count);
        Ok(())
    }

    fn count_fields(
        &mut self,
        context: &Context<'_>,
        options: &RdbOptions,
        out: &mut Vec<u8>,
        totals: &mut RdbTotals,
    ) -> Result<bool> {
        let Rest::Uncounted(collection, position, count, earliest) = &mut self.rest else {
            return Ok(true);
        };
        let (next, rows) = live_page(context, collection, *position)?;
        (*position, *count) = (next, *count + rows.len() as u64);
        for row in rows {
            *earliest = earliest.iter().copied().chain(hash::item_of(row)?.2).min();
        }
        if next != 0 || *count == 0 {
            return Ok(next != 0);
        }
        let has_ttls = options.dialect != Dialect::Common && !options.selection.without.field_ttls;
        let (count, base) = (*count, earliest.filter(|_| has_ttls));
        self.rest = Rest::Members(collection.clone(), 0, base);
        match (base, options.dialect) {
            (None, _) => self.put_key(4, out, totals),
            (Some(_), Dialect::Valkey) => self.put_key(22, out, totals),
            (Some(base), _) => {
                self.put_key(24, out, totals);
                out.put_u64_le(base);
            }
        }
        put_length(out, count);
        Ok(true)
    }

    fn put_key(&self, type_number: u8, out: &mut Vec<u8>, totals: &mut RdbTotals) {
        put_key(out, self.expiry, type_number, &self.key);
        totals.keys += 1;
    }
}

/// The segments of a string that is longer than a value may be.
pub(super) fn long_string(stored: &Stored) -> Option<Segments> {
    match stored.body {
        Body::Segments(segments) if segments.length > LARGE_VALUE_BYTES_MAX => Some(segments),
        _ => None,
    }
}

/// Appends bytes of a long string as a field, without the zeros before the first other or last byte.
fn put_part(out: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let zeros = bytes.iter().position(|byte| *byte != 0).unwrap_or(0);
    put_string(out, (offset + zeros).to_string().as_bytes());
    put_string(out, &bytes[zeros..]);
}

/// The page of an inline hash also has its expired fields.
fn live_page(
    context: &Context<'_>,
    collection: &Collection,
    position: u64,
) -> Result<(u64, Vec<crate::Row>)> {
    let (next, rows) = cursor::page(context, collection, position, PAGE_COUNT)?;
    let mut live = Vec::with_capacity(rows.len());
    for row in rows {
        if collection.is_live(context, &row)? {
            live.push(row);
        }
    }
    Ok((next, live))
}

fn write_list(
    context: &mut Context<'_>,
    list: &Collection,
    index: &mut u64,
    count: &mut u64,
    out: &mut Vec<u8>,
) -> Result<bool> {
    let end = list.count.min(*index + *count);
    context.environment.work_max = match count {
        1 => WORK_MAX,
        _ => LIST_PAGE_WORK_MAX,
    };
    match list::read_range(context, list, *index..end) {
        Err(Error::OverBudget) if *count > 1 => *count = (*count / 8).max(1),
        items => {
            let length = out.len();
            items?.iter().for_each(|item| put_string(out, item));
            *index = end;
            if out.len() - length < PIECE_BYTES {
                *count = PAGE_COUNT.min(2 * *count);
            }
        }
    }
    Ok(*index < list.count)
}

fn put_field(
    out: &mut Vec<u8>,
    (name, value, expiry): &(Bytes, Bytes, Option<u64>),
    base: Option<u64>,
    dialect: Dialect,
) {
    if let Some(base) = base.filter(|_| dialect != Dialect::Valkey) {
        put_length(out, expiry.map_or(0, |time| time - base + 1));
    }
    put_string(out, name);
    put_string(out, value);
    if base.is_some() && dialect == Dialect::Valkey {
        out.put_u64_le(expiry.unwrap_or(u64::MAX));
    }
}
