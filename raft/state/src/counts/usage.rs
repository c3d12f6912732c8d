//! The largest keys and the bytes by prefix, within a scope (docs/adr/0101).
//!
//! A small scope is read in full. For a larger one, each key of `largest` stands for itself, and the
//! sample of the rows stands for all other keys.

mod scope;
mod tally;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_redis::layout::{RECORD, owner_of, prefix_span, record_key};
use kelp_redis::shape::Shape;
use kelp_redis::{Reply, Request, Span};
use kelp_wire::RespVersion;

use super::samples::{Form, UsageSample};
use super::spans::Spans;
use super::{StateCounts, lock};
use crate::state::{StateError, StateView};
use tally::{KEY_PARTS, Tally};

pub use scope::UsageScope;
pub use tally::{KeySize, PrefixSize, Sizes};

/// A scope is read in full if the sample shows at most this much: a tenth of a second from memory.
const READ_ROWS_MAX: u64 = 100_000;
const READ_BYTES_MAX: u64 = 64 << 20;

/// The elements from which MEMORY USAGE estimates a collection.
const MEASURED_ITEMS: &str = "16";

/// When the work on [`Sizes`] must end.
#[derive(Clone, Copy)]
pub struct UsageDeadlines<'a> {
    /// Whether it is too late to read the scope in full.
    pub ends_reading: &'a dyn Fn() -> bool,
    /// Whether it is too late to look up the keys of the samples.
    pub ends_estimating: &'a dyn Fn() -> bool,
}

/// What the samples have of one key.
#[derive(Default)]
struct Sampled {
    /// The form and the size of its record.
    record: Option<(Form, u64)>,
    /// The bytes that the record stands for in the sample of the rows.
    record_weight: u64,
    /// Its other rows there, which may be those of an earlier value.
    rows: Vec<(Bytes, u64)>,
    /// Its rank in `largest`.
    bulk: Option<u64>,
}

impl StateCounts {
    /// Measures the keys of `scope`, and lists up to `limit` of the largest. It may read the disk.
    pub fn measure_usage(
        &self,
        scope: &UsageScope,
        limit: usize,
        deadlines: UsageDeadlines<'_>,
    ) -> Result<Sizes, StateError> {
        let writing = lock(&self.writing);
        let (sample, is_complete) = lock(&self.estimates).sample_usage();
        let view = self.view();
        drop(writing);

        let (resolution, floor) = (sample.resolution, sample.floor);
        let (keys, is_small) = keys_of(sample, scope);
        if is_small && let Some(sizes) = read_all(&view, scope, limit, deadlines.ends_reading)? {
            return Ok(sizes);
        }
        let sizes = estimate(&view, keys, resolution, Tally::new(scope, limit), deadlines)?;
        Ok(Sizes {
            is_complete,
            is_exact: resolution == 1 && is_complete && !sizes.is_late,
            resolution,
            floor: if resolution == 1 { 0 } else { floor },
            ..sizes
        })
    }
}

/// The sampled keys of the scope, and whether it seems small enough to read.
fn keys_of(sample: UsageSample, scope: &UsageScope) -> (BTreeMap<(u8, Bytes), Sampled>, bool) {
    let (mut keys, mut row_count, mut bytes) = (BTreeMap::<_, Sampled>::new(), 0, 0);
    for row in sample.rows {
        let (database, key) = match (&row.key[..], owner_of(&row.key)) {
            ([RECORD, database, ..], _) => (*database, row.key.slice(2..)),
            (_, Some((database, key, _))) => (database, key),
            _ => continue,
        };
        if !scope.has(database, &key) {
            continue;
        }
        row_count += row.weight / row.size.max(1);
        bytes += row.weight;
        let own = keys.entry((database, key)).or_default();
        if row.key[0] == RECORD {
            own.record = Some((row.form, row.size));
            own.record_weight += row.weight;
            own.bulk = own.bulk.or(row.bulk);
        } else {
            own.rows.push((row.key, row.weight));
        }
    }
    (keys, row_count <= READ_ROWS_MAX && bytes <= READ_BYTES_MAX)
}

/// Reads each row of the scope. Returns `None` if that takes too long.
fn read_all(
    view: &StateView,
    scope: &UsageScope,
    limit: usize,
    is_late: &dyn Fn() -> bool,
) -> Result<Option<Sizes>, StateError> {
    let (mut tally, mut spans) = (Tally::new(scope, limit), Spans::new(scope.spans()));
    while !spans.is_empty() {
        if is_late() {
            return Ok(None);
        }
        let mut records = Vec::new();
        spans.step(view.engine(), &mut |row, record| {
            records.push((row.clone(), record));
            Ok(())
        })?;
        for (row, record) in records {
            let (database, key) = (row[1], Bytes::copy_from_slice(&row[2..]));
            if !scope.has(database, &key) {
                continue;
            }
            let shape = shape_of(view, database, &key, &record)?;
            let rows = shape.rows.clone().map(prefix_span);
            let Some(rows_bytes) = bytes_of(view, rows, is_late)? else {
                return Ok(None);
            };
            let bytes = (row.len() + record.len()) as u64 + rows_bytes;
            tally.count(database, &key, KEY_PARTS, bytes);
            tally.rank(KeySize::new(database, key, &shape, bytes));
        }
    }
    Ok(Some(tally.finish()))
}

fn bytes_of(
    view: &StateView,
    rows: Option<Span>,
    is_late: &dyn Fn() -> bool,
) -> Result<Option<u64>, StateError> {
    let (mut spans, mut bytes) = (Spans::new(rows.into_iter().collect()), 0);
    while !spans.is_empty() {
        if is_late() {
            return Ok(None);
        }
        spans.step(view.engine(), &mut |row, value| {
            bytes += (row.len() + value.len()) as u64;
            Ok(())
        })?;
    }
    Ok(Some(bytes))
}

fn estimate(
    view: &StateView,
    keys: BTreeMap<(u8, Bytes), Sampled>,
    resolution: u64,
    mut tally: Tally<'_>,
    deadlines: UsageDeadlines<'_>,
) -> Result<Sizes, StateError> {
    // The largest come first, so that a slow disk spoils only the figures of small keys.
    let mut keys: Vec<_> = keys.into_iter().collect();
    keys.sort_by_key(|(_, own)| Reverse(own.weight(&[]).max(own.bulk.unwrap_or(0))));
    let (mut counted, mut is_late) = (BTreeMap::new(), false);
    for ((database, key), own) in keys {
        if let Some((form @ (Form::String | Form::Collection), bytes)) = own.record {
            // The record is all of the key. Only the type of a listed collection needs a lookup.
            if form == Form::String {
                tally.rank(KeySize::new(
                    database,
                    key.clone(),
                    &Shape::WHOLE_STRING,
                    bytes,
                ));
            } else if tally.would_rank(bytes)
                && let Some((shape, _)) = look_up(view, database, &key)?
            {
                tally.rank(KeySize::new(database, key.clone(), &shape, bytes));
            }
            counted.insert((database, key), own.share(own.record_weight, bytes));
        } else if (deadlines.ends_estimating)() {
            is_late = true;
            counted.insert((database, key), (KEY_PARTS, own.weight(&[])));
        } else if let Some((size, weight)) = own.estimate(view, database, &key, resolution)? {
            counted.insert((database, key), own.share(weight, size.bytes));
            tally.rank(size);
        }
    }
    for ((database, key), (key_parts, bytes)) in counted {
        tally.count(database, &key, key_parts, bytes);
    }
    Ok(Sizes {
        is_late,
        ..tally.finish()
    })
}

impl Sampled {
    /// The bytes that its record and its rows with this prefix stand for.
    fn weight(&self, prefix: &[u8]) -> u64 {
        let rows = self.rows.iter().filter(|(row, _)| row.starts_with(prefix));
        self.record_weight + rows.map(|(_, weight)| weight).sum::<u64>()
    }

    /// The keys in [`KEY_PARTS`] and the bytes that it adds to the sums, if it has `bytes` itself.
    fn share(&self, weight: u64, bytes: u64) -> (u64, u64) {
        match self.bulk {
            Some(_) => (KEY_PARTS, bytes),
            None => (weight.saturating_mul(KEY_PARTS) / bytes, weight),
        }
    }

    /// Its size, and the weight of its live rows. `None` if it has only rows that nothing names.
    fn estimate(
        &self,
        view: &StateView,
        database: u8,
        key: &Bytes,
        resolution: u64,
    ) -> Result<Option<(KeySize, u64)>, StateError> {
        let Some((shape, record_bytes)) = look_up(view, database, key)? else {
            return Ok(None);
        };
        let weight = (shape.rows.as_ref()).map_or(self.record_weight, |rows| self.weight(rows));
        if weight == 0 && self.bulk.is_none() {
            return Ok(None);
        }
        let bytes = match shape.rows {
            None => record_bytes,
            Some(_) if resolution == 1 => weight,
            Some(_) => plausible(memory_usage(view, database, key)?, weight, resolution),
        };
        let size = KeySize {
            is_exact: shape.rows.is_none() || resolution == 1,
            ..KeySize::new(database, key.clone(), &shape, bytes.max(record_bytes))
        };
        Ok(Some((size, weight)))
    }
}

/// The first elements give a good estimate if all are alike. If the sample contradicts it by three
/// standard errors, they are not, and the `weight` of the sampled rows is the better one.
fn plausible(measured: Option<u64>, weight: u64, resolution: u64) -> u64 {
    let Some(measured) = measured else {
        return weight;
    };
    if measured.abs_diff(weight) <= 3 * (measured.max(weight) / resolution + 1).isqrt() * resolution
    {
        measured
    } else {
        weight.max(resolution)
    }
}

/// `None` if the key has expired.
fn memory_usage(view: &StateView, database: u8, key: &Bytes) -> Result<Option<u64>, StateError> {
    let mut words = ["memory", "usage", "", "samples", MEASURED_ITEMS].map(Bytes::from);
    words[2] = key.clone();
    let request = Request::command(words.into(), RespVersion::V2);
    Ok(match view.redis(0)?.execute(database, &request)?.reply {
        Reply::Integer(bytes) => u64::try_from(bytes).ok(),
        _ => None,
    })
}

/// The shape of a key, and the size of its record.
fn look_up(view: &StateView, database: u8, key: &[u8]) -> Result<Option<(Shape, u64)>, StateError> {
    let row = record_key(database, key);
    let Some(record) = view.engine().get(&row)? else {
        return Ok(None);
    };
    let bytes = (row.len() + record.len()) as u64;
    Ok(Some((shape_of(view, database, key, &record)?, bytes)))
}

fn shape_of(
    view: &StateView,
    database: u8,
    key: &[u8],
    record: &Bytes,
) -> Result<Shape, StateError> {
    // Only a corrupt record pays for the view, which names its error.
    Shape::of(database, key, record).or_else(|error| view.redis(0)?.read(|_| Err(error)))
}
