//! Edits that change the tables of a keyspace.

use std::sync::Arc;

use super::{Catalog, Committed, Entry, Inner, StoredOptions, TableChange, add_table};
use crate::base::error::{Corruption, StorageError};
use crate::base::ids::KeyspaceId;
use crate::disk::file_number::FileNumber;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::manifest::Record;
use crate::tables::staged::StagedVersion;
use crate::tables::table::{Table, TableMeta};
use crate::tables::version::{LEVELS, LevelsFault, Version};

impl Catalog {
    /// Changes the tables of keyspace `id`: opens the new tables, makes the edit durable, calls
    /// `publish` under the edit lock, and marks the removed tables dead. A table that is both
    /// removed and added only moves to another level.
    ///
    /// # Errors
    /// Nothing was published. The edit may be in the manifest or not, so the new tables may only
    /// be committed again, or given to [`Catalog::discard`].
    pub(crate) fn commit(
        &self,
        id: KeyspaceId,
        change: TableChange,
        publish: impl FnOnce(&Arc<Version>),
    ) -> Result<Committed, StorageError> {
        let TableChange {
            added,
            removed,
            last_sequence,
            to_deepest,
        } = change;
        let Some(current) = self.lock().version(id) else {
            return Ok(Committed::Declined);
        };
        // Outside the lock, because it reads the disk. The version is therefore read again below.
        let added = self.open_tables(added, &current)?;
        let mut inner = self.lock();
        let Some(old) = inner.version(id) else {
            return Ok(Committed::Declined);
        };
        let mut added = with_epochs(added, &old);
        if to_deepest {
            let level = lowest_free(&old, &added);
            for (place, _) in &mut added {
                *place = level;
            }
        }
        let Some(levels) = old.levels().changed(&removed, added.iter().cloned()) else {
            return Ok(Committed::Declined);
        };
        let levels = levels.map_err(|fault| self.wrong_tables(&added, fault))?;
        let newest = added.iter().map(|(_, table)| table.meta().sequence_max);
        let last = newest
            .chain(last_sequence)
            .fold(old.last_sequence(), SequenceNumber::max);
        let mut edit = vec![Record::LastSequence(id, last)];
        let remove = |&(level, number)| Record::RemoveTable { id, level, number };
        edit.extend(removed.iter().map(remove));
        let tables = added.iter();
        edit.extend(tables.map(|(level, table)| add_table(id, *level, table)));
        // Durable before it is visible: no reader sees a state that a crash could undo.
        self.append(&mut inner, edit)?;
        let version = Arc::new(Version::new(id, old.options(), last, levels));
        inner.set_version(id, &version);
        // Under the lock, so that versions are published in the order of their edits.
        publish(&version);
        let stays = |number| added.iter().any(|(_, table)| table.meta().number == number);
        let goes = |number| removed.iter().any(|&(_, gone)| gone == number);
        // Last: a dead table is removed with its last reader, so no manifest may still need it.
        for (_, table) in old.tables() {
            let number = table.meta().number;
            if goes(number) && !stays(number) {
                table.mark_dead();
            }
        }
        Ok(Committed::Published(version))
    }

    /// Replaces the keyspace `old` by a staged state: its name is bound to a new incarnation in one
    /// edit. The new version's last sequence number is at least `sequence_min`.
    ///
    /// # Errors
    /// As for [`Catalog::commit`]; the staged files are discarded.
    pub(crate) fn replace(
        &self,
        old: KeyspaceId,
        staged: StagedVersion,
        sequence_min: SequenceNumber,
        publish: impl FnOnce(&Arc<Version>),
    ) -> Result<Committed, StorageError> {
        let shipped = staged.version();
        let mut inner = self.lock();
        let Some(Entry { name, version }) = inner.keyspaces.get(&old) else {
            return Ok(Committed::Declined);
        };
        let (name, replaced) = (Arc::clone(name), Arc::clone(version));
        shipped
            .options()
            .check_replaces(replaced.options().kind())?;
        let id = inner.unused_id()?;
        let last = [sequence_min, replaced.last_sequence()]
            .into_iter()
            .fold(shipped.last_sequence(), SequenceNumber::max);
        let options = StoredOptions {
            is_logged: replaced.options().is_logged,
            ..shipped.options()
        };
        let mut edit = vec![Record::DropKeyspace(old)];
        edit.extend(super::keyspaces::added(id, &name, options));
        edit.push(Record::LastSequence(id, last));
        let tables = shipped.tables();
        edit.extend(tables.map(|(level, table)| add_table(id, level, table)));
        let store = shipped.store();
        edit.extend(store.map(|store| Record::SetStore(id, store.meta().clone())));
        self.append(&mut inner, edit)?;
        for (_, table) in shipped.tables() {
            table.watch(&self.setup.damage);
        }
        let version = Arc::new(match store {
            Some(store) => Version::of_store(id, options, last, Arc::clone(store)),
            None => Version::new(id, options, last, shipped.levels().clone()),
        });
        staged.joined();
        inner.retire(old);
        inner.bind(name, &version);
        publish(&version);
        Ok(Committed::Published(version))
    }

    /// Opens the added tables, reusing those that `current` already has open.
    fn open_tables(
        &self,
        added: Vec<(usize, TableMeta)>,
        current: &Version,
    ) -> Result<Vec<(usize, Arc<Table>)>, StorageError> {
        let open = |(level, meta): (usize, TableMeta)| {
            let known = current
                .tables()
                .find(|(_, table)| table.meta().number == meta.number);
            let table = match known {
                Some((_, table)) => Arc::clone(table),
                None => Arc::new(self.open_table(meta)?),
            };
            table.watch(&self.setup.damage);
            Ok((level, table))
        };
        added.into_iter().map(open).collect()
    }

    /// The error for tables that break the level invariants, due to damaged inputs or a bug.
    fn wrong_tables(&self, added: &[(usize, Arc<Table>)], fault: LevelsFault) -> StorageError {
        let number = added
            .first()
            .map_or(FileNumber::new(0), |(_, table)| table.meta().number);
        let path = self.directory().join(number.sstable_name());
        Corruption::new(path, 0, fault.0).into()
    }
}

impl Inner {
    pub(super) fn version(&self, id: KeyspaceId) -> Option<Arc<Version>> {
        let entry = self.keyspaces.get(&id)?;
        Some(Arc::clone(&entry.version))
    }

    pub(super) fn set_version(&mut self, id: KeyspaceId, version: &Arc<Version>) {
        if let Some(entry) = self.keyspaces.get_mut(&id) {
            entry.version = Arc::clone(version);
        }
    }
}

/// The deepest level for newest data: no table in or above it overlaps `added`.
fn lowest_free(version: &Version, added: &[(usize, Arc<Table>)]) -> usize {
    let metas = || added.iter().map(|(_, table)| table.meta());
    let first = metas().map(|meta| &meta.smallest).min();
    let last = metas().map(|meta| &meta.largest).max();
    let (Some(first), Some(last)) = (first, last) else {
        return 0;
    };
    let meets = |table: &&Arc<Table>| {
        let meta = table.meta();
        meta.smallest <= *last && *first <= meta.largest
    };
    let met = (0..LEVELS).find(|level| version.level(*level).iter().any(|table| meets(&table)));
    met.map_or(LEVELS - 1, |met| met.saturating_sub(1))
}

/// Assigns the next epochs, in order, to the tables that have none.
fn with_epochs(mut added: Vec<(usize, Arc<Table>)>, old: &Version) -> Vec<(usize, Arc<Table>)> {
    let others = old.tables().map(|(_, table)| table.meta().epoch);
    let given = added.iter().map(|(_, table)| table.meta().epoch);
    let mut newest = others.chain(given).max().unwrap_or(0);
    for (_, table) in &mut added {
        // A table without an epoch was just opened, so it is not shared yet.
        if table.meta().epoch == 0
            && let Some(table) = Arc::get_mut(table)
        {
            newest += 1;
            table.set_epoch(newest);
        }
    }
    added
}
