//! Rebuilds the memtables of logged keyspaces from the write-ahead log at open.
//!
//! Sequence numbers and memtable sizes are as originally. Flushed batches are skipped.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Sources;
use crate::base::ids::{KeyspaceId, Lsn};
use crate::entries::batch::Operations;
use crate::entries::memtable::{MEMTABLE_BYTES_MAX, Memtable, Reclaimer};
use crate::entries::sequence_number::SequenceNumber;
use crate::log::wal::batch_record::{BatchPlace, DecodedBatch};
use crate::log::wal::keyspaces::{KeyspaceMark, KeyspaceMarks};
use crate::tables::version::Version;

/// All logged keyspaces while they are rebuilt.
#[derive(Default)]
pub(crate) struct ReplayKeyspaces {
    known: BTreeMap<KeyspaceId, ReplayedKeyspace>,
    reclaimer: Arc<Reclaimer>,
    memtable_bytes: usize,
}

/// A keyspace as it was when the log ended.
pub(crate) struct ReplayedKeyspace {
    pub(crate) name: Arc<str>,
    pub(crate) sources: Sources,
}

impl ReplayKeyspaces {
    /// Starts from the flushed versions in `tables`. A memtable is full at `memtable_bytes`.
    pub(crate) fn new(
        tables: impl Iterator<Item = (Arc<str>, Arc<Version>)>,
        memtable_bytes: usize,
    ) -> Self {
        let reclaimer = Arc::<Reclaimer>::default();
        let known = tables.map(|(name, version)| {
            let (id, start) = (version.id(), version.last_sequence());
            let sources = Sources::new(version, start, &reclaimer);
            (id, ReplayedKeyspace { name, sources })
        });
        Self {
            known: known.collect(),
            reclaimer,
            memtable_bytes: memtable_bytes.min(MEMTABLE_BYTES_MAX),
        }
    }

    pub(crate) fn reclaimer(&self) -> &Arc<Reclaimer> {
        &self.reclaimer
    }

    /// Each keyspace's last sequence number and first needed log position.
    pub(crate) fn marks(&self) -> KeyspaceMarks {
        let mut marks = KeyspaceMarks::default();
        for (id, ReplayedKeyspace { sources, .. }) in &self.known {
            let mark = KeyspaceMark {
                last: sources.active().published(),
                needed_from: sources.logged_from(),
            };
            marks.set(*id, mark);
        }
        marks
    }

    pub(crate) fn into_keyspaces(self) -> impl Iterator<Item = ReplayedKeyspace> {
        self.known.into_values()
    }

    /// Applies the batch logged at `start`. Parts for dropped or replaced keyspaces are ignored.
    pub(crate) fn apply(&mut self, batch: DecodedBatch, start: Lsn) -> Result<(), String> {
        for (place, operations) in batch.parts {
            if let Some(keyspace) = self.known.get_mut(&place.keyspace) {
                let (bytes_max, reclaimer) = (self.memtable_bytes, &self.reclaimer);
                keyspace.apply(place, &operations, start, bytes_max, reclaimer)?;
            }
        }
        Ok(())
    }

    /// Checks that replay has reached the sequence numbers recorded at the start of a log file.
    pub(crate) fn check(&self, marks: &[(KeyspaceId, SequenceNumber)]) -> Result<(), String> {
        for (id, last) in marks {
            let Some(keyspace) = self.known.get(id) else {
                continue;
            };
            let found = keyspace.sources.active().published();
            if found < *last {
                let name = &keyspace.name;
                return Err(format!(
                    "keyspace {name} had {last} operations when the file began, {found} are there"
                ));
            }
        }
        Ok(())
    }
}

impl ReplayedKeyspace {
    fn apply(
        &mut self,
        place: BatchPlace,
        operations: &impl Operations,
        start: Lsn,
        memtable_bytes: usize,
        reclaimer: &Arc<Reclaimer>,
    ) -> Result<(), String> {
        let count = u64::try_from(operations.count()).expect("a length fits 64 bits");
        let first = place.first;
        let last = SequenceNumber::from_encoded(first.get() + count - 1)
            .ok_or("an operation has an invalid sequence number")?;
        if last <= self.sources.version().last_sequence() {
            return Ok(());
        }
        let published = self.sources.active().published();
        if first != published.advanced_by(1) {
            let name = &self.name;
            return Err(format!(
                "operation {first} of keyspace {name} is out of sequence after {published}"
            ));
        }
        let bytes = Memtable::bytes_of(operations);
        let active = self.sources.active();
        if !active.is_empty() && active.bytes().saturating_add(bytes) > memtable_bytes {
            self.sources = self.sources.with_active_frozen(reclaimer);
        }
        let active = self.sources.active();
        active.note_logged(start);
        active.insert(first, operations);
        active.publish(last);
        Ok(())
    }
}
