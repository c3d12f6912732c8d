//! Replays manifest edits into a state. Does no I/O and opens no tables.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use kelp_seams::WallMillis;

use super::StoredOptions;
use crate::base::error::{Corruption, OpenError};
use crate::base::ids::KeyspaceId;
use crate::disk::file_number::FileNumber;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::manifest::{Edit, Record};
use crate::tables::stores::{StoreKind, StoreMeta};
use crate::tables::table::TableMeta;

/// All keyspaces.
///
/// Invariants:
/// - No table or store belongs to two keyspaces, and each was numbered below `next_number`.
/// - An LSM keyspace has no store, and the others have no tables.
/// - A name is bound to one keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) next_number: FileNumber,
    pub(super) next_keyspace: KeyspaceId,
    pub(super) time: Option<WallMillis>,
    pub(super) keyspaces: BTreeMap<KeyspaceId, KeyspaceState>,
    numbers: BTreeSet<FileNumber>,
    names: BTreeSet<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyspaceState {
    pub(super) name: Arc<str>,
    pub(super) options: StoredOptions,
    pub(super) last_sequence: SequenceNumber,
    pub(super) tables: BTreeMap<FileNumber, (usize, TableMeta)>,
    pub(super) store: Option<StoreMeta>,
}

const NO_KEYSPACE: &str = "an edit changes a keyspace that is not there";
const WRONG_KIND: &str = "a file does not fit the kind of its keyspace";

impl State {
    /// The state of a new database.
    pub(super) fn new() -> Self {
        Self {
            next_number: FileNumber::new(1),
            next_keyspace: KeyspaceId::FIRST,
            time: None,
            keyspaces: BTreeMap::new(),
            numbers: BTreeSet::new(),
            names: BTreeSet::new(),
        }
    }

    /// Whether a table or store belongs to a keyspace.
    pub(super) fn holds(&self, number: FileNumber) -> bool {
        self.numbers.contains(&number)
    }

    /// Applies `edits`, each with its offset in the manifest at `path`.
    pub(super) fn apply_edits(
        &mut self,
        path: &Path,
        edits: Vec<(u64, Edit)>,
    ) -> Result<(), OpenError> {
        for (offset, edit) in edits {
            let applied = edit.into_iter().try_for_each(|record| self.apply(record));
            applied.map_err(|fault| Corruption::new(path, offset, fault))?;
        }
        Ok(())
    }

    /// An error says why the record cannot follow the ones before it.
    fn apply(&mut self, record: Record) -> Result<(), &'static str> {
        match record {
            Record::NextNumber(next) => self.next_number = self.next_number.max(next),
            Record::Time(time) => self.time = Some(time),
            Record::NextKeyspace(next) => self.next_keyspace = self.next_keyspace.max(next),
            Record::AddKeyspace { id, name, options } => {
                return self.add_keyspace(id, name, options);
            }
            Record::DropKeyspace(id) => {
                let dropped = self.keyspaces.remove(&id).ok_or(NO_KEYSPACE)?;
                self.names.remove(&dropped.name);
                let store = dropped.store.as_ref().map(|store| &store.birth.number);
                for number in dropped.tables.keys().chain(store) {
                    self.numbers.remove(number);
                }
            }
            Record::LastSequence(id, last) => {
                let keyspace = self.keyspace(id)?;
                if last < keyspace.last_sequence {
                    return Err("a sequence number decreases");
                }
                keyspace.last_sequence = last;
            }
            Record::RemoveTable { id, level, number } => {
                let removed = self.keyspace(id)?.tables.remove(&number);
                if removed.is_none_or(|(found, _)| found != level) {
                    return Err("an edit removes a table that is not there");
                }
                self.numbers.remove(&number);
            }
            Record::AddTable { id, level, table } => return self.add_table(id, level, table),
            Record::SetStore(id, store) => return self.set_store(id, store),
        }
        Ok(())
    }

    fn add_keyspace(
        &mut self,
        id: KeyspaceId,
        name: Arc<str>,
        options: StoredOptions,
    ) -> Result<(), &'static str> {
        if id >= self.next_keyspace {
            return Err("a keyspace has an id that was not given");
        }
        if self.keyspaces.contains_key(&id) || !self.names.insert(Arc::clone(&name)) {
            return Err("a keyspace is there already");
        }
        let added = KeyspaceState {
            name,
            options,
            last_sequence: SequenceNumber::ZERO,
            tables: BTreeMap::new(),
            store: None,
        };
        self.keyspaces.insert(id, added);
        Ok(())
    }

    fn add_table(
        &mut self,
        id: KeyspaceId,
        level: usize,
        table: TableMeta,
    ) -> Result<(), &'static str> {
        if table.number >= self.next_number {
            return Err("a table has a number that was not given");
        }
        let keyspace = self.keyspaces.get_mut(&id).ok_or(NO_KEYSPACE)?;
        if StoreKind::of(keyspace.options.kind()).is_some() {
            return Err(WRONG_KIND);
        }
        if table.sequence_max > keyspace.last_sequence {
            return Err("a table is newer than its keyspace");
        }
        if !self.numbers.insert(table.number) {
            return Err("a table is added twice");
        }
        keyspace.tables.insert(table.number, (level, table));
        Ok(())
    }

    fn set_store(&mut self, id: KeyspaceId, store: StoreMeta) -> Result<(), &'static str> {
        let number = store.birth.number;
        if number >= self.next_number {
            return Err("a store has a number that was not given");
        }
        let keyspace = self.keyspace(id)?;
        if StoreKind::of(keyspace.options.kind()) != Some(store.kind) {
            return Err(WRONG_KIND);
        }
        if let Some(old) = keyspace.store.replace(store) {
            self.numbers.remove(&old.birth.number);
        }
        if !self.numbers.insert(number) {
            return Err("a store is added twice");
        }
        Ok(())
    }

    fn keyspace(&mut self, id: KeyspaceId) -> Result<&mut KeyspaceState, &'static str> {
        self.keyspaces.get_mut(&id).ok_or(NO_KEYSPACE)
    }
}

#[cfg(test)]
mod tests;
