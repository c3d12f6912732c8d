//! The keyspaces of a database that another process writes, rebuilt from its catalog and its log.
//!
//! Versions and batches are collected first, in any order. Only when the caller knows that they
//! belong together do they become views. Does no I/O.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::Sources;
use super::read_view::ReadView;
use crate::base::codec::long;
use crate::base::ids::KeyspaceId;
use crate::entries::batch::Operation;
use crate::entries::sequence_number::SequenceNumber;
use crate::log::wal::tail::TailRecord;
use crate::tables::catalog::NamedVersion;
use crate::tables::version::Version;

/// All keyspaces that the catalog or the log has named.
#[derive(Default)]
pub(crate) struct FollowedKeyspaces {
    known: BTreeMap<KeyspaceId, Followed>,
    /// A keyspace with a lower ID that is not known was dropped.
    next_keyspace: Option<KeyspaceId>,
    /// The keyspaces whose versions are not yet compared with the log.
    unchecked: Vec<KeyspaceId>,
}

/// Invariants:
/// - `unflushed` holds no part that the version of `flushed` has.
/// - The memtable of `sources` holds exactly the first `inserted` parts of `unflushed`. An ingested
///   table is newer than flushed operations, so none of those may stay above it.
#[derive(Default)]
struct Followed {
    /// The name and the version; `None` while only the log has named the keyspace.
    flushed: Option<NamedVersion>,
    unflushed: VecDeque<Part>,
    /// The highest number that the log has named.
    logged: SequenceNumber,
    sources: Option<Arc<Sources>>,
    inserted: usize,
}

/// The operations of one batch in one keyspace.
struct Part {
    first: SequenceNumber,
    last: SequenceNumber,
    operations: Vec<Operation>,
}

impl FollowedKeyspaces {
    /// Takes the next version of a keyspace; `None` if it was dropped.
    pub(crate) fn set_version(&mut self, id: KeyspaceId, version: Option<NamedVersion>) {
        if let Some((name, version)) = version {
            self.known.entry(id).or_default().set_version(name, version);
            self.unchecked.push(id);
        } else {
            self.known.remove(&id);
        }
    }

    /// Notes that each keyspace below `next` has got its version or was dropped.
    pub(crate) fn set_next_keyspace(&mut self, next: KeyspaceId) {
        let first = self
            .next_keyspace
            .replace(next)
            .unwrap_or(KeyspaceId::FIRST);
        let added = self.known.range(first..next);
        let dropped = added.filter(|(_, keyspace)| keyspace.flushed.is_none());
        for id in dropped.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.known.remove(&id);
        }
    }

    /// Takes the next record of the log.
    pub(crate) fn add(&mut self, record: TailRecord) {
        match record {
            TailRecord::Batch(batch) => {
                for (place, operations) in batch.parts {
                    if let Some(keyspace) = self.unless_dropped(place.keyspace) {
                        keyspace.add(place.first, operations);
                    }
                }
            }
            TailRecord::Marks(marks) => {
                for (id, last) in marks {
                    if let Some(keyspace) = self.unless_dropped(id) {
                        keyspace.logged = keyspace.logged.max(last);
                    }
                }
            }
        }
    }

    /// Whether a version since the last call has operations that the log has not named. An install
    /// or a clear can cause that, or damage that hides the end of the log.
    pub(crate) fn take_ahead_of_log(&mut self) -> bool {
        let mut is_ahead = false;
        for id in self.unchecked.drain(..) {
            if let Some(keyspace) = self.known.get_mut(&id)
                && let Some((_, version)) = &keyspace.flushed
                && version.options().is_logged
                && version.last_sequence() > keyspace.logged
            {
                keyspace.logged = version.last_sequence();
                is_ahead = true;
            }
        }
        is_ahead
    }

    /// The views of all keyspaces of the catalog. An error says which operations are missing.
    pub(crate) fn views(&mut self) -> Result<BTreeMap<Arc<str>, ReadView>, String> {
        let keyspaces = self.known.values_mut();
        keyspaces
            .filter_map(|keyspace| keyspace.view().transpose())
            .collect()
    }

    fn unless_dropped(&mut self, id: KeyspaceId) -> Option<&mut Followed> {
        if Some(id) < self.next_keyspace {
            return self.known.get_mut(&id);
        }
        Some(self.known.entry(id).or_default())
    }
}

impl Followed {
    fn last_flushed(&self) -> SequenceNumber {
        let flushed = self.flushed.as_ref();
        flushed.map_or(SequenceNumber::ZERO, |(_, version)| version.last_sequence())
    }

    fn set_version(&mut self, name: Arc<str>, version: Arc<Version>) {
        let last = version.last_sequence();
        if last != self.last_flushed() {
            self.unflushed.retain(|part| part.last > last);
            (self.sources, self.inserted) = (None, 0);
        } else if let Some(sources) = &mut self.sources {
            *sources = Arc::new(sources.with_version(&version, &[]));
        }
        self.flushed = Some((name, version));
    }

    fn add(&mut self, first: SequenceNumber, operations: Vec<Operation>) {
        let last = SequenceNumber::from_encoded(first.get() + long(operations.len()) - 1);
        // Numbers out of range are left out, which `view` then reports.
        self.logged = self.logged.max(last.unwrap_or(first));
        if let Some(last) = last.filter(|last| *last > self.last_flushed()) {
            self.unflushed.push_back(Part {
                first,
                last,
                operations,
            });
        }
    }

    /// Inserts the new parts into the memtable, where earlier views do not see them.
    fn view(&mut self) -> Result<Option<(Arc<str>, ReadView)>, String> {
        let Some((name, version)) = &self.flushed else {
            return Ok(None);
        };
        let sources = self.sources.get_or_insert_with(|| {
            let start = version.last_sequence();
            Arc::new(Sources::new(Arc::clone(version), start, &Arc::default()))
        });
        let memtable = sources.active();
        for part in self.unflushed.range(self.inserted..) {
            let published = memtable.published();
            if part.first.get() != published.get() + 1 {
                let first = part.first;
                return Err(format!(
                    "operation {first} of keyspace {name} is out of sequence after {published}"
                ));
            }
            memtable.insert(part.first, &part.operations);
            memtable.publish(part.last);
            self.inserted += 1;
        }
        let (last, found) = (self.logged, memtable.published());
        if found < last {
            return Err(format!(
                "keyspace {name} had {last} operations, {found} are there"
            ));
        }
        let view = ReadView::new(Arc::clone(sources), found);
        Ok(Some((Arc::clone(name), view)))
    }
}
