//! Reads that wait for a view, and those that walk the keys: SCAN and KEYS.
//!
//! They visit only the ranges in which the user may read keys, and filter those of its glob patterns.

use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::acl::{ReadFilter, Rights};
use kelp_redis::arguments::{integer, is, keyword};
use kelp_redis::cluster::slot_of;
use kelp_redis::{Error, Glob, REPLY_BYTES_MAX, Reply};
use kelp_state::{CachedRecord, Record, ScanRange, ScanStep, StateError, StateView};
use kelp_wire::{RespEncoder, Status, key_after_prefix};

use super::Registry;
use super::cursors::{Cursor, Position};
use super::execute::Call;
use super::subscriptions::MATCH_STEPS_MAX;
use crate::ports::connections::disk_read::ReadLimit;

/// The default COUNT.
const PAGE_KEYS: usize = 10;
/// The maximum COUNT, because a page is served in one step.
const PAGE_KEYS_MAX: usize = 10_000;
/// The longest pattern, which bounds the matching time per key.
const PATTERN_BYTES_MAX: usize = 1_024;

/// Maximum key bytes that a scan page examines, regardless of COUNT.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// Keys of a page that is served on the connection's task.
const QUICK_PAGE_KEYS: usize = 100;

/// Approximate maximum of deleted keys that a page skips (0.1 s). After a mass delete there may be
/// millions between two live keys; the page is then empty, with a cursor past the skipped keys.
const SKIPPED_MAX: usize = 1 << 16;

/// The same for a page that is served on the connection's task.
const SKIPPED_INLINE_MAX: usize = 1 << 11;

/// The limit is checked after this many consecutive deleted keys.
const SKIPPED_STEP: usize = 64;

/// A read. The number is its database.
#[derive(Clone)]
pub(super) enum Read {
    /// Becomes a `Request` unless [`cached_value`] answers it.
    Get(u8, Bytes),
    Request(Arc<Call>),
    Size(u8),
    Keys(u8, Glob),
    Scan(u8, Box<ScanJob>),
}

/// One page of a scan.
#[derive(Clone)]
pub(super) struct ScanJob {
    pub(super) registry: Arc<Registry>,
    pub(super) filter: KeyFilter,
}

/// The last key that a page has passed, unless it is the last page, and its keys.
pub(super) type KeyPage = (Option<Bytes>, Vec<Bytes>);

/// Which keys a page has.
#[derive(Clone)]
pub(super) struct KeyFilter {
    /// The last key of the page before.
    pub(super) after: Option<Bytes>,
    pub(super) pattern: Option<Glob>,
    pub(super) count: usize,
    /// The name of the only type that is returned.
    pub(super) kind: Option<Bytes>,
    /// The only hash slots whose keys are returned.
    pub(super) slots: Option<Range<usize>>,
}

/// The storage that a read may access.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// Only memory: the read runs on the connection's task.
    Memory,
    /// Also the disk: the read runs on a blocking thread.
    Disk,
}

/// A string or its absence, if that is in memory and not overdue.
pub(super) fn cached_value(view: &StateView, database: u8, key: &[u8]) -> Option<Reply> {
    let Ok(CachedRecord::Hit(record)) = view.get_cached(database, key) else {
        return None;
    };
    Some(Reply::optional(record.map(|record| record.value)))
}

impl ScanJob {
    /// Appends the reply; `None`, with nothing appended, if it needs more than `access`.
    pub(super) fn serve(
        &self,
        database: u8,
        view: &StateView,
        rights: &Rights,
        access: Access,
        encoder: &mut RespEncoder<'_>,
    ) -> Result<Option<Status>, StateError> {
        let page = self.filter.page(database, view, rights, access)?;
        Ok(page
            .map(|page| self.put_reply(database, page, encoder))
            .map(|()| Status::Ok))
    }

    pub(super) fn put_reply(
        &self,
        database: u8,
        (reached, keys): KeyPage,
        encoder: &mut RespEncoder<'_>,
    ) {
        let position = reached.map(|key| Position {
            database,
            key,
            slots: self.filter.slots.clone(),
        });
        let cursor = position.map(|position| self.registry.cursors.keep(position));
        let cursor = cursor.map_or(0, Cursor::number);
        encoder.array(2);
        encoder.bulk(cursor.to_string().as_bytes());
        encoder.array(keys.len());
        for key in &keys {
            encoder.bulk(key);
        }
    }
}

impl KeyFilter {
    /// [MATCH pattern] [COUNT count] [TYPE type].
    pub(super) fn parse(options: &[Bytes]) -> kelp_redis::Result<Self> {
        let mut filter = Self {
            after: None,
            pattern: None,
            count: PAGE_KEYS,
            kind: None,
            slots: None,
        };
        for option in options.chunks(2) {
            let value = option.get(1).ok_or_else(Error::syntax)?;
            match &keyword(&option[0])[..] {
                b"match" if value.len() > PATTERN_BYTES_MAX => {
                    return Err(Error::new(format!(
                        "ERR a pattern has at most {PATTERN_BYTES_MAX} bytes"
                    )));
                }
                b"match" => filter.pattern = Some(Glob::new(value)),
                b"type" => filter.kind = Some(value.clone()),
                b"count" => match usize::try_from(integer(value)?) {
                    Ok(count @ 1..) => filter.count = count.min(PAGE_KEYS_MAX),
                    _ => return Err(Error::syntax()),
                },
                _ => return Err(Error::syntax()),
            }
        }
        Ok(filter)
    }

    /// `None` if it needs more than `access`.
    pub(super) fn page(
        &self,
        database: u8,
        view: &StateView,
        rights: &Rights,
        access: Access,
    ) -> Result<Option<KeyPage>, StateError> {
        // Many keys take long even in memory.
        let is_short = self.count <= QUICK_PAGE_KEYS && view.is_in_memory();
        if access == Access::Memory && !is_short {
            return Ok(None);
        }
        let mut keys = Vec::new();
        let (mut count, mut bytes, mut passed) = (0, 0, 0);
        let mut last = None;
        let mut reached = None;
        let prefix = self.pattern.as_ref().map_or(&[][..], Glob::prefix);
        let (ranges, filter) = readable(rights, database, prefix, self.after.as_deref());
        let steps = ranges.flat_map(|range| {
            let mut steps = view
                .scan(range)
                .with_collections()
                .without_values()
                .steps(SKIPPED_STEP);
            std::iter::from_fn(move || Some((steps.next()?, steps.kind())))
        });
        for (found, kind) in steps {
            let key = match found? {
                ScanStep::Record(key, _) => key,
                ScanStep::Passed(more, key) => {
                    passed += more;
                    let is_full = count >= self.count;
                    if access == Access::Memory && passed >= SKIPPED_INLINE_MAX && !is_full {
                        return Ok(None);
                    }
                    if passed >= SKIPPED_MAX || is_full {
                        reached = Some(key);
                        break;
                    }
                    continue;
                }
            };
            if (count >= self.count || bytes >= PAGE_BYTES_MAX)
                && let Some(key) = last.take()
            {
                reached = Some(key);
                break;
            }
            count += 1;
            bytes += key.len();
            let has_type = self.kind.as_ref().is_none_or(|name| is(name, kind.name()));
            if has_type
                && filter.passes(&key)
                && self.pattern.as_ref().is_none_or(|glob| glob.matches(&key))
            {
                keys.push(key.clone());
            }
            last = Some(key);
        }
        if let Some(slots) = &self.slots {
            keys.retain(|key| slots.contains(&slot_of(key)));
        }
        Ok(Some((reached, keys)))
    }
}

/// KEYS, in a database or in some of its slots.
///
/// Unlike in a script, its work is not limited: it delays no write. Returns `None` if its
/// memory or the keys that it passes exceed `limit`.
pub(super) fn keys(
    view: &StateView,
    rights: &Rights,
    (database, slots): (u8, Option<&Range<usize>>),
    pattern: &Glob,
    limit: ReadLimit,
) -> Result<Option<Reply>, StateError> {
    let (mut found, mut bytes, mut steps) = (Vec::new(), 0, MATCH_STEPS_MAX);
    let mut keys_left = limit.walked_keys_max;
    let (ranges, filter) = readable(rights, database, pattern.prefix(), None);
    let scans = ranges.map(|range| view.scan(range).with_collections().without_values());
    for step in scans.flat_map(|scan| scan.steps(SKIPPED_STEP)) {
        let (count, key) = match step? {
            ScanStep::Record(key, _) => (1, Some(key)),
            ScanStep::Passed(count, _) => (count, None),
        };
        let Some(left) = keys_left.checked_sub(count) else {
            return Ok(None);
        };
        keys_left = left;
        let key = key.filter(|key| filter.passes(key));
        let Some(key) = key.filter(|key| slots.is_none_or(|own| own.contains(&slot_of(key))))
        else {
            continue;
        };
        steps += 64 * key.len() as u64;
        match pattern.matches_within(&key, &mut steps) {
            None => {
                return Ok(Some(
                    Error::of("ERR the pattern takes too long to match").into(),
                ));
            }
            Some(false) => continue,
            // A copy, so that the key does not retain its block.
            Some(true) => found.push(Reply::Bulk(Bytes::copy_from_slice(&key))),
        }
        bytes += key.len() + 16;
        if bytes > REPLY_BYTES_MAX {
            let text = format!("ERR the reply is over {REPLY_BYTES_MAX} bytes; use SCAN");
            return Ok(Some(Error::new(text).into()));
        }
        let held = bytes + found.capacity() * size_of::<Reply>();
        if bytes > limit.reply_bytes_max || held as u64 > limit.work_max {
            return Ok(None);
        }
    }
    Ok(Some(Reply::Array(found)))
}

/// The readable records with a prefix, in order.
pub(super) fn records(
    view: &StateView,
    rights: &Rights,
    database: u8,
    prefix: &[u8],
) -> impl Iterator<Item = Result<(Bytes, Record), StateError>> {
    let (ranges, filter) = readable(rights, database, prefix, None);
    let all = ranges.flat_map(|range| view.scan(range).with_collections().without_values());
    all.filter(move |found| found.as_ref().map_or(true, |(key, _)| filter.passes(key)))
}

/// The ranges of the readable keys that have a prefix and follow `after`, in order, and the filter
/// for their keys. Some may be empty.
fn readable(
    rights: &Rights,
    database: u8,
    prefix: &[u8],
    after: Option<&[u8]>,
) -> (impl Iterator<Item = ScanRange> + use<>, ReadFilter) {
    let next = after.map(|after| Bytes::from([after, &[0]].concat()));
    let first = Bytes::copy_from_slice(prefix).max(next.unwrap_or_default());
    let last = key_after_prefix(prefix);
    let readable = rights.readable_keys(database);
    let ranges = readable.ranges.into_iter().map(move |(start, end)| {
        let end = end.into_iter().chain(last.clone()).min();
        ScanRange {
            start: Bound::Included(start.max(first.clone())),
            end: end.map_or(Bound::Unbounded, Bound::Excluded),
            ..ScanRange::all(database)
        }
    });
    (ranges, readable.filter)
}
