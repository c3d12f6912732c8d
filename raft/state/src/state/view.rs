//! Point-in-time reads of the state.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::Rules;
use kelp_seams::mutant;
use kelp_storage::raft::LogPosition;
use kelp_storage::{
    Cached, Database, DatabaseId, Direction, Keyspace, RangeIterator, ReadView, StorageError,
};

use super::StateError;
use super::key::{MetaKey, StateKey, expiry_start, record_key_in};
use super::meta::{
    AppliedRecord, ChainRecord, HashPass, Limits, MembershipRecord, decode_directory,
    decode_features, decode_machine, decode_newest_node, decode_revision_base,
};
use super::progress::NodeProgress;
use super::record::{Form, Record};
use super::scan::{Scan, ScanRange};
use crate::apply::last_revision;
use crate::model::{
    ChainHash, Deadline, DecodeError, GroupId, LogIndex, MachineClock, NodeId, ReplicatedTime,
    Revision, StampMillis,
};

/// The check for overdue keys gives up after this many deleted rows of the expiry index, which take
/// some microseconds.
const DELETED_DEADLINES_MAX: usize = 256;

/// A lookup of a key up to this length does not allocate.
const SHORT_KEY_BYTES: usize = 64;

/// Opens views of the newest state; clones share the keyspace.
#[derive(Clone)]
pub struct StateReader {
    keyspace: Keyspace,
}

impl StateReader {
    /// Opens the state of `group` in `database`, which is behind the log until a replica of the
    /// group has started.
    pub fn open(database: &Database, group: GroupId) -> Result<Self, StorageError> {
        let keyspace = database.unlogged_keyspace(&format!("state.{group}"))?;
        Ok(Self::new(keyspace))
    }

    /// Reads the `state` keyspace of a group.
    pub fn new(keyspace: Keyspace) -> Self {
        Self { keyspace }
    }

    #[inline]
    pub fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// The newest state.
    #[inline]
    pub fn view(&self) -> StateView {
        StateView::new(self.keyspace.view())
    }

    /// The last applied entry, `None` before the first.
    pub fn applied(&self) -> Result<Option<LogIndex>, StateError> {
        self.view().applied()
    }
}

/// The result of a memory-only lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CachedRecord {
    /// The record, or `None` if the key is absent.
    Hit(Option<Record>),
    /// Not cached: use [`StateView::get`], which may read the disk.
    NeedsDisk,
}

/// The state at one point: between two entries, or right after a sub-batch within one.
///
/// Reads may touch the disk. Clones are cheap and read the same state for as long as they live.
#[derive(Clone)]
pub struct StateView {
    view: ReadView,
    /// The position and clock, read on first use.
    applied: OnceLock<Option<AppliedRecord>>,
    /// The rules of the feature version, read on first use.
    rules: OnceLock<Rules>,
    /// The record that the reads of a pipeline share, so that they take no lock for it.
    pub(super) shared_record: OnceLock<Box<kelp_redis::Row>>,
    /// The replicated time of the read request, if known.
    pub(super) asked_at: StampMillis,
    /// The result of [`StateView::may_be_overdue`].
    may_be_overdue: OnceLock<bool>,
    /// The last revision before this view, if it ends within an entry.
    ends_at: Option<Revision>,
}

impl StateView {
    /// Reads a view of a `state` keyspace that ends with an entry.
    #[inline]
    pub fn new(view: ReadView) -> Self {
        Self {
            view,
            applied: OnceLock::new(),
            rules: OnceLock::new(),
            shared_record: OnceLock::new(),
            asked_at: StampMillis::default(),
            may_be_overdue: OnceLock::new(),
            ends_at: None,
        }
    }

    /// Reads a view that ends within an entry, with the change of this revision.
    pub(crate) fn within_entry(view: ReadView, ends_at: Revision) -> Self {
        Self {
            ends_at: Some(ends_at),
            ..Self::new(view)
        }
    }

    /// Sets the replicated time of the read request. A read then fails with [`StateError::Overdue`]
    /// if it meets a key whose deadline is reached at that time, but not by the clock of this view.
    #[must_use]
    #[inline]
    pub fn asked_at(self, time: StampMillis) -> Self {
        Self {
            asked_at: time,
            may_be_overdue: OnceLock::new(),
            ..self
        }
    }

    /// The time of [the request](Self::asked_at), which a later view for it needs.
    pub fn request_time(&self) -> StampMillis {
        self.asked_at
    }

    /// False if no read of this view can fail with [`StateError::Overdue`]. It reads only a few rows
    /// from memory, and answers true if they do not decide.
    pub fn may_be_overdue(&self) -> bool {
        let search = || {
            let (time, _) = self.cached_basis()?;
            self.search_due_row(time, ReadView::range_cached).ok()
        };
        let known = self.may_be_overdue.get().copied();
        known.or_else(search).unwrap_or(true)
    }

    /// Like [`StateView::may_be_overdue`], but it may read the disk. Both remember the answer.
    pub fn may_be_overdue_on_disk(&self) -> Result<bool, StateError> {
        match self.may_be_overdue.get() {
            Some(known) => Ok(*known),
            None => Ok(self.search_due_row(self.time()?, ReadView::range)?),
        }
    }

    /// Each deadline has a row in the expiry index, at its time or before it.
    fn search_due_row(
        &self,
        time: ReplicatedTime,
        range: impl Fn(&ReadView, (Bound<Bytes>, Bound<Bytes>), Direction) -> RangeIterator,
    ) -> Result<bool, StorageError> {
        let asked = self.at_request(time);
        let mut may_be_due = false;
        for first in Deadline::FIRST.into_iter().filter(|_| asked != time) {
            let end = first.with_millis(asked.on_scale_of(first).millis().saturating_add(1));
            let bounds = (
                Bound::Included(expiry_start(first)),
                Bound::Excluded(expiry_start(end)),
            );
            let rows = range(&self.view, bounds, Direction::Forward);
            match rows.pausing_after_deleted(DELETED_DEADLINES_MAX).next() {
                None => {}
                Some(Ok(_) | Err(StorageError::ManyDeleted { .. })) => may_be_due = true,
                Some(Err(error)) => return Err(error),
            }
        }
        Ok(*self.may_be_overdue.get_or_init(|| may_be_due))
    }

    /// Advances `time`, which is that of this view, to the request.
    #[inline]
    pub(crate) fn at_request(&self, time: ReplicatedTime) -> ReplicatedTime {
        let clock = time.clock.max(self.asked_at);
        ReplicatedTime { clock, ..time }
    }

    /// The record's remaining TTL; `None` without a deadline, zero if it has expired.
    ///
    /// Counts from the time of the read request, since the stored clock advances only with writes.
    pub fn time_left(&self, record: &Record) -> Result<Option<Duration>, StateError> {
        let Some(deadline) = record.expire_at else {
            return Ok(None);
        };
        Ok(Some(self.at_request(self.time()?).until(deadline)))
    }

    /// Reads `key`; `None` if it is absent or has expired by the replicated clock.
    /// A collection is [`StateError::WrongType`], and a string over the limit of a value is
    /// [`StateError::TooLarge`].
    pub fn get(&self, database: u8, key: &[u8]) -> Result<Option<Record>, StateError> {
        let mut buffer = [0; SHORT_KEY_BYTES];
        let key = record_key_in(&mut buffer, database, key);
        self.stored(&key)?
            .map_or(Ok(None), |(form, record)| self.plain(&key, form, record))
    }

    /// Reads the revision and the deadline of a key of any type. The value is left empty.
    pub fn head(&self, database: u8, key: &[u8]) -> Result<Option<Record>, StateError> {
        let mut buffer = [0; SHORT_KEY_BYTES];
        let key = record_key_in(&mut buffer, database, key);
        let Some((_, mut record)) = self.stored(&key)? else {
            return Ok(None);
        };
        record.value = Bytes::new();
        Ok(self.is_live(&record)?.then_some(record))
    }

    /// The record of the engine's `key`, even if it has expired.
    pub(super) fn stored(&self, key: &[u8]) -> Result<Option<(Form, Record)>, StateError> {
        let Some(value) = self.view.get(key)? else {
            return Ok(None);
        };
        Record::decode_at(key, value).map(Some)
    }

    /// As [`StateView::get`], but from memory alone.
    pub fn get_cached(&self, database: u8, key: &[u8]) -> Result<CachedRecord, StateError> {
        let mut buffer = [0; SHORT_KEY_BYTES];
        let key = record_key_in(&mut buffer, database, key);
        let Cached::Hit(value) = self.view.get_cached(&key) else {
            return Ok(CachedRecord::NeedsDisk);
        };
        let Some(value) = value else {
            return Ok(CachedRecord::Hit(None));
        };
        let (form, record) = Record::decode_at(&key, value)?;
        if form == Form::Segments || (record.expire_at.is_some() && !self.knows_clock()) {
            return Ok(CachedRecord::NeedsDisk);
        }
        self.plain(&key, form, record).map(CachedRecord::Hit)
    }

    fn plain(&self, key: &[u8], form: Form, record: Record) -> Result<Option<Record>, StateError> {
        match form {
            _ if !self.is_live(&record)? => Ok(None),
            Form::Plain => Ok(Some(record)),
            Form::Segments => self.assemble(key, record).map(Some),
            Form::Collection(kind) => Err(StateError::WrongType(kind)),
        }
    }

    /// Whether all of this view's data is in memory.
    pub fn is_in_memory(&self) -> bool {
        self.view.is_cached_only()
    }

    /// The records of `range` in its order, without those whose deadline has passed.
    pub fn scan(&self, range: ScanRange) -> Scan {
        Scan::new(self.clone(), range)
    }

    /// The number of keys of any type in `range`, counted up to `count_max`.
    pub fn count(&self, range: ScanRange, count_max: usize) -> Result<usize, StateError> {
        let mut count = 0;
        for record in self
            .scan(range)
            .with_collections()
            .without_values()
            .take(count_max)
        {
            record?;
            count += 1;
        }
        Ok(count)
    }

    /// The last applied entry, `None` before the first. In the middle of an entry it is that entry.
    pub fn applied(&self) -> Result<Option<LogIndex>, StateError> {
        Ok(self.applied_record()?.map(|record| record.position.index))
    }

    /// The log position of the last applied entry.
    pub fn applied_position(&self) -> Result<Option<LogPosition>, StateError> {
        Ok(self.applied_record()?.map(|record| record.position))
    }

    /// The last applied entry and the replicated clock.
    pub fn applied_record(&self) -> Result<Option<AppliedRecord>, StateError> {
        if let Some(applied) = self.applied.get() {
            return Ok(*applied);
        }
        let applied = self.meta(MetaKey::Applied, |value| AppliedRecord::decode(value))?;
        Ok(*self.applied.get_or_init(|| applied))
    }

    /// The replicated clock; 0 before the first entry.
    pub fn clock(&self) -> Result<StampMillis, StateError> {
        Ok(self.time()?.clock)
    }

    /// The replicated clock and the Unix offset.
    pub fn time(&self) -> Result<ReplicatedTime, StateError> {
        let applied = self.applied_record()?;
        Ok(applied.map_or(ReplicatedTime::default(), |record| record.time))
    }

    /// The machine clock that `node` last recorded, if any.
    pub fn machine_of(&self, node: NodeId) -> Result<Option<MachineClock>, StateError> {
        let key = StateKey::MachineClock { node }.encode();
        self.read(&key, |value| decode_machine(value))
    }

    /// The first indexed deadline at or after `from`, on the same scale. It may be stale or early.
    pub fn first_deadline(&self, from: Deadline) -> Result<Option<Deadline>, StateError> {
        let end = expiry_start(from.with_millis(u64::MAX));
        let bounds = (Bound::Included(expiry_start(from)), Bound::Excluded(end));
        let Some(found) = self.view.range(bounds, Direction::Forward).next() else {
            return Ok(None);
        };
        let (key, _) = found?;
        let corrupt = |source| StateError::corrupt(&key, source);
        match StateKey::decode(&key).map_err(corrupt)? {
            StateKey::Expiry { at, .. } => Ok(Some(at)),
            _ => Err(corrupt(DecodeError::malformed("expiry key"))),
        }
    }

    /// The revision from which to watch: no record in the view exceeds it; all later changes do.
    pub fn revision(&self) -> Result<Revision, StateError> {
        if let Some(ends_at) = self.ends_at {
            return Ok(ends_at);
        }
        let Some(applied) = self.applied()? else {
            return Ok(Revision::ABSENT);
        };
        let base = self.meta(MetaKey::RevisionBase, |value| decode_revision_base(value))?;
        Ok(last_revision(base.unwrap_or_default(), applied))
    }

    /// The chain hash after the last whole entry, [`ChainHash::START`] before the first.
    pub fn chain_hash(&self) -> Result<ChainHash, StateError> {
        Ok(self
            .chain_record()?
            .map_or(ChainHash::START, |record| record.hash))
    }

    /// The chain hash and the entry after which it holds.
    pub fn chain_record(&self) -> Result<Option<ChainRecord>, StateError> {
        self.meta(MetaKey::Chain, |value| ChainRecord::decode(value))
    }

    /// The group's feature version.
    pub fn features(&self) -> Result<u32, StateError> {
        self.rules().map(Rules::version)
    }

    /// The rules of the group's feature version.
    pub fn rules(&self) -> Result<Rules, StateError> {
        let version = self.meta(MetaKey::FeatureVersion, |value| decode_features(value))?;
        Ok(version.map_or(Rules::FIRST, Rules::at))
    }

    /// The range that was hashed last; `None` before the first.
    pub fn hash_pass(&self) -> Result<Option<HashPass>, StateError> {
        self.meta(MetaKey::HashPass, HashPass::decode)
    }

    /// The last applied membership.
    pub fn membership(&self) -> Result<Option<MembershipRecord>, StateError> {
        self.meta(MetaKey::Membership, MembershipRecord::decode)
    }

    /// The highest node id ever assigned; 0 before the first membership.
    pub fn newest_node(&self) -> Result<NodeId, StateError> {
        let newest = self.meta(MetaKey::NewestNode, |value| decode_newest_node(value))?;
        Ok(newest.unwrap_or(NodeId::new(0)))
    }

    /// The limits of keys and values.
    pub fn limits(&self) -> Result<Limits, StateError> {
        Ok(self
            .meta(MetaKey::Limits, |value| Limits::decode(value))?
            .unwrap_or_default())
    }

    /// The data directory that `node` announced first; `None` before it did.
    pub fn directory_of(&self, node: NodeId) -> Result<Option<DatabaseId>, StateError> {
        let key = StateKey::NodeDirectory { node }.encode();
        self.read(&key, |value| decode_directory(value))
    }

    /// The data directories of all nodes that have announced one, also of removed nodes.
    pub fn directories(&self) -> Result<BTreeMap<NodeId, DatabaseId>, StateError> {
        let key_of = |node| StateKey::NodeDirectory { node }.encode();
        let [first, last] = [0, u16::MAX].map(|id| Bound::Included(key_of(NodeId::new(id))));
        let mut directories = BTreeMap::new();
        for row in self.view.range((first, last), Direction::Forward) {
            let (key, value) = row?;
            let corrupt = |source| StateError::corrupt(&key, source);
            let StateKey::NodeDirectory { node } = StateKey::decode(&key).map_err(corrupt)? else {
                return Err(corrupt(DecodeError::malformed("directory key")));
            };
            if node.get() > 9 && mutant!("only_small_node_ids") {
                break;
            }
            directories.insert(node, decode_directory(&value).map_err(corrupt)?);
        }
        Ok(directories)
    }

    /// How far the sub-batches of `node` are executed; `None` before its first.
    pub fn progress_of(&self, node: NodeId) -> Result<Option<NodeProgress>, StateError> {
        let key = StateKey::NodeProgress { node }.encode();
        self.read(&key, |value| NodeProgress::decode(value))
    }

    /// Whether the replicated clock can be read from memory.
    pub(super) fn knows_clock(&self) -> bool {
        self.applied.get().is_some()
            || matches!(
                self.view.get_cached(&MetaKey::Applied.encode()),
                Cached::Hit(_)
            )
    }

    /// The time and the feature version, if both are in memory and intact. Each is read once.
    pub(super) fn cached_basis(&self) -> Option<(ReplicatedTime, Rules)> {
        let cached = |key: MetaKey| match self.view.get_cached(&key.encode()) {
            Cached::Hit(value) => Some(value),
            Cached::NeedsDisk => None,
        };
        if self.applied.get().is_none() {
            let applied = cached(MetaKey::Applied)?.map(|value| AppliedRecord::decode(&value));
            let applied = applied.transpose().ok()?;
            self.applied.get_or_init(|| applied);
        }
        if self.rules.get().is_none() {
            let version = cached(MetaKey::FeatureVersion)?.map(|value| decode_features(&value));
            let rules = version.transpose().ok()?.map_or(Rules::FIRST, Rules::at);
            self.rules.get_or_init(|| rules);
        }
        let time = self.applied.get()?.map(|record| record.time);
        Some((time.unwrap_or_default(), *self.rules.get()?))
    }

    #[inline]
    pub fn engine(&self) -> &ReadView {
        &self.view
    }

    /// Reads a metadata record.
    pub(crate) fn meta<T>(
        &self,
        key: MetaKey,
        decode: impl FnOnce(&Bytes) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, StateError> {
        self.read(&key.encode(), decode)
    }

    /// Reads and decodes the value of the engine's `key`.
    fn read<T>(
        &self,
        key: &[u8],
        decode: impl FnOnce(&Bytes) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, StateError> {
        let value = self.view.get(key)?;
        value
            .map(|value| decode(&value).map_err(|source| StateError::corrupt(key, source)))
            .transpose()
    }

    /// Whether `record` still exists by the replicated clock.
    pub(crate) fn is_live(&self, record: &Record) -> Result<bool, StateError> {
        if record.expire_at.is_none() {
            return Ok(true);
        }
        let time = self.time()?;
        if !record.is_dead_at(self.at_request(time)) {
            Ok(true)
        } else if record.is_dead_at(time) {
            Ok(false)
        } else {
            Err(StateError::Overdue)
        }
    }
}
