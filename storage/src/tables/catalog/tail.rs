//! Follows the catalog that another process changes. Writes nothing.
//!
//! Only new edits are read, and only new tables are opened. The writer may remove a table before it
//! is opened here; the caller then reads the manifest again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelp_seams::WallMillis;

use super::open::open_keyspace;
use super::replay::{KeyspaceState, State};
use super::{CatalogSetup, DeadFiles};
use crate::base::error::OpenError;
use crate::base::ids::KeyspaceId;
use crate::disk::file_number::FileNumber;
use crate::tables::manifest::{self, ManifestPosition, Record};
use crate::tables::stores::Store;
use crate::tables::table::{Table, TableMeta};
use crate::tables::version::Version;

/// The catalog as of the last read of the manifest.
pub(crate) struct CatalogTail {
    setup: CatalogSetup,
    /// `None` while the directory has no manifest.
    position: Option<ManifestPosition>,
    state: State,
    /// Whether the next read must start at the beginning of the manifest.
    is_doubted: bool,
    /// The keyspaces whose versions are not opened yet as `state` has them.
    changed: BTreeSet<KeyspaceId>,
    /// The open tables. They outlast a failed attempt to open their version.
    tables: BTreeMap<KeyspaceId, BTreeMap<FileNumber, Arc<Table>>>,
    /// The last opened version of each keyspace that has a store.
    stores: BTreeMap<KeyspaceId, Arc<Version>>,
    /// Stays empty: no table is marked dead here.
    dead_files: Arc<DeadFiles>,
}

/// The name and the version of a keyspace.
pub(crate) type NamedVersion = (Arc<str>, Arc<Version>);

/// How the state relates to the one before a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuity {
    /// It is the same or a later one.
    Continued,
    /// The writer has withdrawn an edit whose sync failed.
    Withdrawn,
}

impl CatalogTail {
    pub(crate) fn new(setup: CatalogSetup) -> Self {
        Self {
            setup,
            position: None,
            state: State::new(),
            is_doubted: false,
            changed: BTreeSet::new(),
            tables: BTreeMap::new(),
            stores: BTreeMap::new(),
            dead_files: Arc::default(),
        }
    }

    pub(crate) fn position(&self) -> Option<ManifestPosition> {
        self.position
    }

    /// A keyspace with a lower ID is in the catalog or was dropped.
    pub(crate) fn next_keyspace(&self) -> KeyspaceId {
        self.state.next_keyspace
    }

    /// The time up to which values may have expired.
    pub(crate) fn time(&self) -> Option<WallMillis> {
        self.state.time
    }

    /// Makes the next read check the whole manifest.
    pub(crate) fn require_full_check(&mut self) {
        self.is_doubted = true;
    }

    /// Reads the manifest to its end. Opens no table.
    pub(crate) fn read(&mut self) -> Result<Continuity, OpenError> {
        let (vfs, directory) = (&*self.setup.vfs, &self.setup.directory);
        if let Some(position) = self.position.filter(|_| !self.is_doubted)
            && let Some(appended) = position.read_appended(vfs, directory, self.setup.database)?
        {
            let path = directory.join(position.number.manifest_name());
            let records = appended.edits.iter().flat_map(|(_, edit)| edit);
            self.changed.extend(records.filter_map(keyspace_of));
            let replayed = self.state.apply_edits(&path, appended.edits);
            self.is_doubted = replayed.is_err();
            replayed?;
            self.position = Some(appended.position);
            return Ok(Continuity::Continued);
        }
        let (mut state, mut position) = (State::new(), None);
        if let Some(loaded) = manifest::load(vfs, directory, self.setup.database)? {
            position = Some(loaded.position());
            state.apply_edits(&loaded.path, loaded.edits)?;
        }
        let number = |position: Option<ManifestPosition>| position.map(|found| found.number);
        if number(position) < number(self.position) {
            let directory = directory.clone();
            return Err(OpenError::Replaced { directory });
        }
        let continuity = continuity(&self.state, &state);
        let (old, new) = (&self.state.keyspaces, &state.keyspaces);
        let is_changed =
            |id: &&KeyspaceId| continuity == Continuity::Withdrawn || old.get(id) != new.get(id);
        self.changed
            .extend(old.keys().chain(new.keys()).filter(is_changed));
        (self.state, self.position, self.is_doubted) = (state, position, false);
        Ok(continuity)
    }

    /// Opens the keyspaces that have changed and passes each on, a dropped one as `None`. After a
    /// withdrawn edit, all count as changed. After an error, the next call does the rest.
    pub(crate) fn open_changed(
        &mut self,
        mut receiver: impl FnMut(KeyspaceId, Option<NamedVersion>),
    ) -> Result<(), OpenError> {
        while let Some(&id) = self.changed.first() {
            receiver(id, self.open(id)?);
            self.changed.remove(&id);
        }
        Ok(())
    }

    fn open(&mut self, id: KeyspaceId) -> Result<Option<NamedVersion>, OpenError> {
        let (Some(keyspace), Some(position)) = (self.state.keyspaces.get(&id), self.position)
        else {
            self.tables.remove(&id);
            self.stores.remove(&id);
            return Ok(None);
        };
        let mut parts = self.setup.file_parts(&self.dead_files);
        parts.damage = None;
        if let Some(meta) = &keyspace.store {
            let earlier = self.stores.get(&id).and_then(|version| version.store());
            let store = Store::follow(parts, meta.clone(), earlier.map(Arc::as_ref))?;
            let version = Version::of_store(id, keyspace.options, keyspace.last_sequence, store);
            let version = Arc::new(version);
            self.stores.insert(id, Arc::clone(&version));
            return Ok(Some((Arc::clone(&keyspace.name), version)));
        }
        let tables = self.tables.entry(id).or_default();
        tables.retain(|number, _| keyspace.tables.contains_key(number));
        let mut table = |meta: &TableMeta| {
            let known = tables.get(&meta.number);
            if let Some(known) = known.filter(|known| known.meta() == meta) {
                return Ok(Arc::clone(known));
            }
            let table = Arc::new(self.setup.open_table(meta.clone(), &self.dead_files)?);
            tables.insert(meta.number, Arc::clone(&table));
            Ok(table)
        };
        let manifest = self.setup.directory.join(position.number.manifest_name());
        let version = open_keyspace(parts, &manifest, id, keyspace, &mut table)?;
        Ok(Some((Arc::clone(&keyspace.name), version)))
    }
}

/// The keyspace that `record` changes.
fn keyspace_of(record: &Record) -> Option<KeyspaceId> {
    match record {
        Record::NextNumber(_) | Record::NextKeyspace(_) | Record::Time(_) => None,
        Record::AddKeyspace { id, .. }
        | Record::DropKeyspace(id)
        | Record::LastSequence(id, _)
        | Record::SetStore(id, _)
        | Record::RemoveTable { id, .. }
        | Record::AddTable { id, .. } => Some(*id),
    }
}

fn continuity(old: &State, new: &State) -> Continuity {
    let continues = |(id, keyspace): (&KeyspaceId, &KeyspaceState)| match old.keyspaces.get(id) {
        Some(before) => {
            before.name == keyspace.name && before.last_sequence <= keyspace.last_sequence
        }
        None => *id >= old.next_keyspace,
    };
    if old.next_keyspace <= new.next_keyspace && new.keyspaces.iter().all(continues) {
        Continuity::Continued
    } else {
        Continuity::Withdrawn
    }
}
