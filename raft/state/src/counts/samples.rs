//! The samples of one state: of the keys of each database, of the bytes of all live rows, and of
//! the expiry index. The largest keys are kept beside them.

use std::time::Duration;

use bytes::Bytes;
use kelp_redis::cluster::{SLOT_COUNT, slot_of};
use kelp_redis::layout::{names_rows, owner_of, prefix_span, record_key};
use kelp_redis::shape::bulk_of;
use kelp_redis::{DATABASE_COUNT, Kind, Span, has_field_deadlines};
use xxhash_rust::xxh3::xxh3_64;

use super::deleted_ranges::DeletedRanges;
use super::largest::Largest;
use super::sample::Sample;
use crate::model::{Deadline, ReplicatedTime};
use crate::state::{EXPIRY, EXPIRY_DATE, RECORD, Record};

/// The deadlines of which the mean TTL is taken.
const TTL_COUNT_MAX: usize = 512;

/// The keys of one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseCounts {
    /// Its number. [`DATABASE_COUNT`] stands for all databases that only the client port has.
    pub database: u8,
    /// With those that have expired and are not removed yet.
    pub keys: u64,
    /// The keys with a deadline.
    pub expiring_keys: u64,
    /// Their mean time to live.
    pub ttl_mean: Duration,
    /// The hashes in which a field has a deadline.
    pub keys_with_expiring_fields: u64,
    /// Whether the samples have all keys.
    pub is_exact: bool,
}

/// Database 0 by hash slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotCounts {
    /// The keys of each slot, with those that have expired and are not removed yet.
    pub keys: Vec<u64>,
    /// The keys and values of each slot's rows.
    pub bytes: Vec<u64>,
    /// The same of all other databases.
    pub other_bytes: u64,
    /// Whether the samples have all rows.
    pub is_exact: bool,
}

/// A part of the expiry index, chosen at random.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexSample {
    /// The keys and values of the whole index.
    pub bytes: u64,
    /// The keys of some rows, each with its weight among these.
    pub rows: Vec<(Bytes, u64)>,
    /// The keys and values of all live rows.
    pub data_bytes: u64,
}

#[derive(Default)]
pub(super) struct Samples {
    /// By number, up to the highest that was written. Those that Redis lacks share the last place,
    /// which limits the memory.
    databases: Vec<Keys>,
    bytes: Sample<SizedRow>,
    expiry_index: Sample<SizedRow>,
    largest: Largest,
    /// Whether a reader waits for a walk to fill `largest` again.
    is_largest_wanted: bool,
    /// What these three have yet to drop. One pass over them serves many ranges.
    deleted: DeletedRanges,
}

/// Each kind has its own sample, so that a few are counted as well as many. A key has its slot.
#[derive(Default)]
struct Keys {
    lasting: Sample<u16>,
    expiring: Sample<(Deadline, u16)>,
    /// These keys are in one of the other samples too.
    with_expiring_fields: Sample<()>,
}

pub(super) struct SizedRow {
    pub(super) key: Box<[u8]>,
    /// The range deletes before its last write.
    range_count: u64,
    form: Form,
}

/// What a record holds. It means nothing for other rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// All of a string, which can be megabytes.
    String,
    /// All of a small collection.
    Collection,
    /// The head of a collection or a string that has rows.
    Head,
}

/// A copy of the sample of the rows, and of the largest keys.
pub(super) struct UsageSample {
    /// A record can be here twice, once from each.
    pub(super) rows: Vec<UsageRow>,
    /// The bytes that a small row stands for.
    pub(super) resolution: u64,
    /// A key of up to this bulk can be missing.
    pub(super) floor: u64,
}

pub(super) struct UsageRow {
    pub(super) key: Bytes,
    pub(super) form: Form,
    pub(super) size: u64,
    /// The bytes that it stands for; 0 if it is one of the largest keys.
    pub(super) weight: u64,
    /// Its rank, if it is one of those.
    pub(super) bulk: Option<u64>,
}

impl SizedRow {
    pub(super) fn new(key: &[u8]) -> Self {
        Self {
            key: key.into(),
            range_count: 0,
            form: Form::Head,
        }
    }

    fn note_write(&mut self, value: &[u8], range_count: u64) {
        self.range_count = range_count;
        self.form = match value.first() {
            Some(kind) if *kind == Kind::String as u8 => Form::String,
            _ if names_rows(value) => Form::Head,
            _ => Form::Collection,
        };
    }
}

/// The number that stands for the engine's `key` in all samples.
pub(super) fn hash_of(key: &[u8]) -> u64 {
    xxh3_64(key)
}

/// The two parts of the expiry index.
pub(super) fn expiry_index_spans() -> [Span; 2] {
    [EXPIRY, EXPIRY_DATE].map(|first| prefix_span(vec![first].into()))
}

impl Samples {
    /// Notes a put or a delete. If it replaces a sampled key with a deadline, returns that deadline
    /// and the number of keys that it stands for.
    pub(super) fn write(
        &mut self,
        hash: u64,
        key: &[u8],
        value: Option<&Bytes>,
    ) -> Option<(Deadline, u128)> {
        match value {
            Some(value) => self.put_row(hash, key, value),
            None => drop(self.sample_of(key).remove(hash)),
        }
        let [RECORD, database, ..] = *key else {
            return None;
        };
        match value {
            Some(record) => self.rank(hash, key, record),
            None => self.largest.remove(hash),
        }
        let database = database.min(DATABASE_COUNT);
        if self.databases.len() <= usize::from(database) {
            (self.databases).resize_with(usize::from(database) + 1, Keys::default);
        }
        let keys = &mut self.databases[usize::from(database)];
        keys.write(hash, &key[2..], value)
    }

    /// Notes a range delete. Returns false if it covers a part of a database, whose keys are then
    /// unknown. No command deletes such a range.
    pub(super) fn delete_range(&mut self, range: &Span) -> bool {
        self.deleted.add(range);
        if self.deleted.is_overfull() {
            self.drop_deleted();
        }
        if range.start.first() > Some(&RECORD) {
            return true;
        }
        for (database, keys) in (0..=u8::MAX).zip(&mut self.databases) {
            let all = records_of(database);
            if range.start <= all.start && all.end <= range.end {
                *keys = Keys::default();
            } else if range.start < all.end && all.start < range.end {
                return false;
            }
        }
        true
    }

    /// The keys and values of all live rows.
    pub(super) fn bytes(&mut self) -> u64 {
        self.drop_deleted();
        self.bytes.total()
    }

    pub(super) fn rows(&mut self) -> Vec<(Bytes, u64)> {
        self.drop_deleted();
        weighted_keys(&self.bytes).collect()
    }

    pub(super) fn usage(&mut self) -> UsageSample {
        self.drop_deleted();
        let copy = |row: &SizedRow, size, weight, bulk| UsageRow {
            key: Bytes::copy_from_slice(&row.key),
            form: row.form,
            size,
            weight,
            bulk,
        };
        let sampled = self.bytes.sized().filter(|(_, _, weight)| *weight > 0);
        let sampled = sampled.map(|(row, size, weight)| copy(row, size, weight, None));
        let largest = self.largest.records();
        let largest = largest.map(|own| copy(&own.row, own.size, 0, Some(own.bulk)));
        UsageSample {
            rows: sampled.chain(largest).collect(),
            resolution: self.bytes.resolution(),
            floor: self.largest.floor(),
        }
    }

    /// Returns whether the largest keys need a walk, and lets the next one find them.
    pub(super) fn want_largest(&mut self) -> bool {
        self.drop_deleted();
        self.is_largest_wanted = self.largest.is_depleted();
        self.is_largest_wanted
    }

    /// The keys and values of the expiry index, and up to `count_max` of its rows at random.
    pub(super) fn expiry_index(&mut self, count_max: usize) -> IndexSample {
        self.drop_deleted();
        IndexSample {
            bytes: self.expiry_index.total(),
            rows: weighted_keys(&self.expiry_index).take(count_max).collect(),
            data_bytes: self.bytes.total(),
        }
    }

    pub(super) fn key_count(&self, database: u8) -> u64 {
        let keys = self.databases.get(usize::from(database));
        keys.map_or(0, Keys::count)
    }

    /// The databases that have keys.
    pub(super) fn databases(&self, now: ReplicatedTime) -> Vec<DatabaseCounts> {
        let all = (0..=u8::MAX).zip(&self.databases);
        let counts = all.map(|(database, keys)| DatabaseCounts {
            database,
            keys: keys.count(),
            expiring_keys: keys.expiring.total(),
            ttl_mean: keys.ttl_mean(now),
            keys_with_expiring_fields: keys.with_expiring_fields.total(),
            is_exact: keys.lasting.is_exact()
                && keys.expiring.is_exact()
                && keys.with_expiring_fields.is_exact(),
        });
        counts.filter(|counts| counts.keys > 0).collect()
    }

    pub(super) fn slots(&mut self) -> SlotCounts {
        self.drop_deleted();
        let mut counts = SlotCounts {
            keys: vec![0; SLOT_COUNT],
            bytes: vec![0; SLOT_COUNT],
            other_bytes: 0,
            is_exact: self.bytes.is_exact(),
        };
        for (row, bytes) in self.bytes.weighted() {
            let sum = match (&*row.key, owner_of(&row.key)) {
                ([RECORD, 0, key @ ..], _) => &mut counts.bytes[slot_of(key)],
                (_, Some((0, key, _))) => &mut counts.bytes[slot_of(&key)],
                ([RECORD, ..], _) | (_, Some(_)) => &mut counts.other_bytes,
                // Every shard has the scripts.
                _ => continue,
            };
            *sum = sum.saturating_add(bytes);
        }
        if let Some(Keys {
            lasting, expiring, ..
        }) = self.databases.first()
        {
            counts.is_exact &= lasting.is_exact() && expiring.is_exact();
            let expiring = expiring.weighted().map(|((_, slot), count)| (slot, count));
            for (slot, count) in lasting.weighted().chain(expiring) {
                let sum = &mut counts.keys[usize::from(*slot)];
                *sum = sum.saturating_add(count);
            }
        }
        counts
    }

    pub(super) fn is_depleted(&self) -> bool {
        self.bytes.is_depleted() || self.databases.iter().any(Keys::is_depleted)
    }

    pub(super) fn is_index_depleted(&self) -> bool {
        self.expiry_index.is_depleted()
    }

    /// Prepares the depleted samples for a walk. Returns the spans that it must read, or `None`
    /// for all rows.
    pub(super) fn begin_refill(&mut self) -> Option<Vec<Span>> {
        let mut spans = Vec::new();
        for (database, keys) in (0..=u8::MAX).zip(&mut self.databases) {
            if keys.is_depleted() {
                keys.lasting.begin_refill();
                keys.expiring.begin_refill();
                keys.with_expiring_fields.begin_refill();
                spans.push(records_of(database));
            }
        }
        if std::mem::take(&mut self.is_largest_wanted) || self.bytes.is_depleted() {
            self.largest.begin_refill();
            spans = vec![prefix_span(vec![RECORD].into())];
        }
        if self.expiry_index.is_depleted() {
            self.expiry_index.begin_refill();
            spans.extend(expiry_index_spans());
        }
        if self.bytes.is_depleted() {
            self.bytes.begin_refill();
            return None;
        }
        Some(spans)
    }

    pub(super) fn end_refill(&mut self) {
        self.drop_deleted();
        self.bytes.count_at_shift();
        self.largest.end_refill();
        self.expiry_index.count_at_shift();
        for keys in &mut self.databases {
            keys.lasting.count_at_shift();
            keys.expiring.count_at_shift();
            keys.with_expiring_fields.count_at_shift();
        }
    }

    fn put_row(&mut self, hash: u64, key: &[u8], value: &[u8]) {
        let narrow = |bytes| u32::try_from(bytes).unwrap_or(u32::MAX);
        let range_count = self.deleted.count();
        let new = || (SizedRow::new(key), narrow(key.len()));
        let sample = self.sample_of(key);
        let Some(row) = sample.put(hash, narrow(key.len() + value.len()), new) else {
            return;
        };
        row.note_write(value, range_count);
        if sample.is_overfull() {
            self.drop_deleted();
            self.sample_of(key).shrink();
        }
    }

    #[inline]
    fn rank(&mut self, hash: u64, key: &[u8], record: &[u8]) {
        let bulk = bulk_of(record).saturating_add(key.len() as u64);
        let Some(ranked) = self.largest.put(hash, key, bulk) else {
            return;
        };
        (ranked.size, ranked.bulk) = ((key.len() + record.len()) as u64, bulk);
        ranked.row.note_write(record, self.deleted.count());
        if self.largest.is_overfull() {
            self.drop_deleted();
            self.largest.shrink();
        }
    }

    fn sample_of(&mut self, key: &[u8]) -> &mut Sample<SizedRow> {
        match key {
            [EXPIRY | EXPIRY_DATE, ..] => &mut self.expiry_index,
            _ => &mut self.bytes,
        }
    }

    fn drop_deleted(&mut self) {
        if !self.deleted.is_empty() {
            let is_live = |row: &SizedRow| self.deleted.last_of(&row.key) <= row.range_count;
            self.bytes.retain(is_live);
            self.expiry_index.retain(is_live);
            self.largest.retain(is_live);
            self.deleted.clear();
        }
    }
}

impl Keys {
    fn write(&mut self, hash: u64, key: &[u8], record: Option<&Bytes>) -> Option<(Deadline, u128)> {
        // Only a key that enters a sample pays for this.
        let slot = || u16::try_from(slot_of(key)).expect("a slot has 14 bits");
        let deadline = record.and_then(|record| Record::deadline_in(record));
        if self.lasting.keeps(hash, 1) {
            if record.is_some() && deadline.is_none() {
                add_key(&mut self.lasting, hash, slot);
            } else {
                self.lasting.remove(hash);
            }
        }
        if record.is_some_and(has_field_deadlines) {
            add_key(&mut self.with_expiring_fields, hash, || ());
        } else {
            self.with_expiring_fields.remove(hash);
        }
        if !self.expiring.keeps(hash, 1) {
            return None;
        }
        let replaced = self.expiring.remove(hash);
        if let Some(deadline) = deadline {
            let slot = replaced.map_or_else(slot, |((_, slot), _)| slot);
            add_key(&mut self.expiring, hash, || (deadline, slot));
        }
        replaced.map(|((deadline, _), count)| (deadline, count))
    }

    fn count(&self) -> u64 {
        self.lasting.total().saturating_add(self.expiring.total())
    }

    fn is_depleted(&self) -> bool {
        self.lasting.is_depleted()
            || self.expiring.is_depleted()
            || self.with_expiring_fields.is_depleted()
    }

    fn ttl_mean(&self, now: ReplicatedTime) -> Duration {
        let (mut sum, mut count) = (Duration::ZERO, 0);
        for (deadline, _) in self.expiring.values().take(TTL_COUNT_MAX) {
            sum = sum.saturating_add(now.until(*deadline));
            count += 1;
        }
        sum / count.max(1)
    }
}

fn weighted_keys(sample: &Sample<SizedRow>) -> impl Iterator<Item = (Bytes, u64)> {
    let rows = sample.weighted().filter(|(_, bytes)| *bytes > 0);
    rows.map(|(row, bytes)| (Bytes::copy_from_slice(&row.key), bytes))
}

fn add_key<T>(sample: &mut Sample<T>, hash: u64, value: impl FnOnce() -> T) {
    sample.put(hash, 1, || (value(), 0));
    if sample.is_overfull() {
        sample.shrink();
    }
}

fn records_of(database: u8) -> Span {
    let last = if database < DATABASE_COUNT {
        database
    } else {
        u8::MAX
    };
    record_key(database, &[])..prefix_span(record_key(last, &[])).end
}
