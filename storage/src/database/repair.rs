//! Salvages the readable data of a damaged database.
//!
//! A new database is built in `lost/new` from the intact tables and the write-ahead log up to its
//! first damaged record. Then the old files move to `lost/` and the new ones replace them. IDENTITY
//! moves out first and in last, so a half-moved directory cannot be opened. A marker records
//! progress.

mod stores;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::checkpoint::link;
use super::open::replay::Replayed;
use super::open::{LOCK_NAME, lock, require_database};
use super::{Database, DatabaseOptions, Seams};
use crate::base::durability::{Durability, WriteOptions};
use crate::base::error::{Corruption, OpenError, StorageError};
use crate::database::inspect::Inspection;
use crate::disk::file_number::FileNumber;
use crate::disk::identity;
use crate::disk::vfs::{Vfs, read_full};
use crate::entries::batch::{Operation, WriteBatch};
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::Keyspace;
use crate::log::hard_state::HardState;
use crate::log::wal::batch_record::{BatchPlace, DecodedBatch};
use crate::log::wal::recover::scan::{SEALED, walk};
use crate::log::wal::{record, recover};
use crate::tables::manifest::{CURRENT_NAME, Edit, Loaded, ManifestWriter, Record};

/// The directory for the old files.
const LOST: &str = "lost";
/// Its subdirectory in which the new database is built.
const NEW: &str = "new";

/// The report is also the progress marker. These are its names in each phase.
const MOVING_OUT: &str = "REPAIR-OUT";
const MOVING_IN: &str = "REPAIR-IN";
const REPORT: &str = "REPORT";

/// Single writes are not synced; there is one sync at the end.
const QUICK: WriteOptions = WriteOptions::new(Durability::Buffered);

/// Why a repair failed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum RepairError {
    /// The directory is a replica. Dropping its entries or votes would be unsafe for the cluster.
    Replica(PathBuf),
    /// Files set aside by an earlier repair would be overwritten.
    Earlier(PathBuf),
    /// The directory is open, is not a database, or has a damaged IDENTITY or manifest.
    Open(OpenError),
    /// The new database could not be written. The old one is as it was.
    Storage(StorageError),
}

impl fmt::Display for RepairError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replica(path) => write!(
                out,
                "{} is a replica: it is replaced from the others, and not repaired",
                path.display()
            ),
            Self::Earlier(path) => {
                let path = path.display();
                write!(out, "{path} is of an earlier repair: move it away first")
            }
            Self::Open(error) => error.fmt(out),
            Self::Storage(error) => error.fmt(out),
        }
    }
}

impl Error for RepairError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Replica(_) | Self::Earlier(_) => None,
            Self::Open(error) => error.source(),
            Self::Storage(error) => error.source(),
        }
    }
}

impl From<OpenError> for RepairError {
    fn from(error: OpenError) -> Self {
        Self::Open(error)
    }
}

impl From<StorageError> for RepairError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

impl From<io::Error> for RepairError {
    fn from(error: io::Error) -> Self {
        Self::Storage(error.into())
    }
}

impl Database {
    /// Rebuilds the database in `directory` from its readable data and moves the old files to
    /// `lost/`. Returns one line per loss, as also written to `lost/REPORT`.
    ///
    /// If a table is lost, values that it overwrote or deleted reappear. A tree or hash
    /// keyspace loses only the entries of its damaged parts. The write-ahead log is
    /// lost from its first damage on. After an interruption the directory cannot be opened, and the
    /// next repair resumes the work.
    ///
    /// # Errors
    /// See [`RepairError`].
    pub fn repair(
        directory: &Path,
        options: DatabaseOptions,
        seams: &Seams,
    ) -> Result<Vec<String>, RepairError> {
        let vfs = &*seams.vfs;
        let (out, into) = (directory.join(MOVING_OUT), directory.join(MOVING_IN));
        // Before the lock, whose file must not appear in a foreign directory.
        if !vfs.exists(&out)? && !vfs.exists(&into)? {
            require_database(vfs, directory)?;
        }
        let _lock = lock(vfs, directory)?;
        let lost = directory.join(LOST);
        if !vfs.exists(&into)? {
            // As long as IDENTITY is there, the directory may have been used since.
            if !vfs.exists(&out)? || vfs.exists(&directory.join(identity::FILE_NAME))? {
                build(directory, options, seams)?;
            }
            move_out(vfs, directory, &lost)?;
            vfs.rename(&out, &into)?;
            vfs.sync_dir(directory)?;
        }
        move_in(vfs, &lost.join(NEW), directory)?;
        let report = lost.join(REPORT);
        vfs.rename(&into, &report)?;
        vfs.sync_dir(&lost)?;
        vfs.sync_dir(directory)?;
        let report = vfs.open_to_read(&report)?;
        let mut text = vec![0; usize::try_from(report.len()?).unwrap_or(0)];
        read_full(&*report, &mut text, 0)?;
        let text = String::from_utf8_lossy(&text);
        Ok(text.lines().map(str::to_owned).collect())
    }
}

/// Builds the new database, then writes the report as `MOVING_OUT`.
fn build(directory: &Path, options: DatabaseOptions, seams: &Seams) -> Result<(), RepairError> {
    let vfs = &*seams.vfs;
    let inspection = Inspection::new(directory, Arc::clone(&seams.vfs))?;
    if inspection.identity().owner.is_some() {
        return Err(RepairError::Replica(directory.to_owned()));
    }
    let lost = directory.join(LOST);
    if vfs.exists(&lost.join(REPORT))? {
        return Err(RepairError::Earlier(lost));
    }
    let new = lost.join(NEW);
    vfs.create_dir_all(&new)?;
    for name in vfs.list(&new)? {
        vfs.remove(&new.join(name))?;
    }
    let mut faults = Vec::new();
    let manifest = find_manifest(&inspection, &mut faults)?;
    if let Some(manifest) = &manifest {
        save_tables(&inspection, manifest, &new, seams, &mut faults)?;
    }
    HardState::create(vfs, &new, inspection.identity().database)?;
    inspection.identity().store(vfs, &new)?;
    let database = Database::open(&new, options, seams.clone())?;
    let saved = save_log(&inspection, manifest.as_ref(), &database, &mut faults);
    let closed = database.close();
    saved?;
    closed?;

    let written = lost.join(MOVING_OUT);
    if vfs.exists(&written)? {
        vfs.remove(&written)?;
    }
    let report = vfs.create(&written)?;
    let lines = faults.iter().map(|fault| format!("{fault}\n"));
    report.write_at(lines.collect::<String>().as_bytes(), 0)?;
    report.sync_all()?;
    vfs.sync_dir(&new)?;
    vfs.rename(&written, &directory.join(MOVING_OUT))?;
    Ok(vfs.sync_dir(directory)?)
}

/// Loads the current manifest, or the newest intact one if CURRENT is damaged.
fn find_manifest(
    inspection: &Inspection,
    faults: &mut Vec<String>,
) -> Result<Option<Loaded>, RepairError> {
    let error = match inspection.load_manifest() {
        Ok(loaded) => return Ok(loaded),
        Err(error) => error,
    };
    let is_current = |damage: &Corruption| damage.path.ends_with(CURRENT_NAME);
    if !matches!(&error, OpenError::Corruption(damage) if is_current(damage)) {
        return Err(error.into());
    }
    let newest = inspection.newest_manifest(|skipped| faults.push(skipped.to_string()))?;
    let Some(newest) = newest else {
        return Err(error.into());
    };
    let name = newest.number.manifest_name();
    faults.push(format!("{error}; taken instead: {name}"));
    Ok(Some(newest))
}

/// Links the intact tables into `new`, saves the stores there, and writes a manifest that lists only those.
fn save_tables(
    inspection: &Inspection,
    loaded: &Loaded,
    new: &Path,
    seams: &Seams,
    faults: &mut Vec<String>,
) -> Result<(), RepairError> {
    let mut broken = BTreeSet::new();
    for table in Inspection::tables(loaded) {
        let name = table.number.sstable_name();
        if let Some(fault) = inspection.fault(&table) {
            faults.push(fault);
            broken.insert(table.number);
        } else {
            link(&*seams.vfs, &inspection.path(&name), &new.join(&name), None)?;
        }
    }
    let is_intact = |record: &Record| match record {
        Record::AddTable { table, .. } => !broken.contains(&table.number),
        Record::RemoveTable { number, .. } => !broken.contains(number),
        Record::SetStore(..) => false,
        _ => true,
    };
    let edits = loaded.edits.iter().filter_map(|(_, edit)| {
        let intact = edit.iter().filter(|record| is_intact(record));
        let edit: Edit = intact.cloned().collect();
        // An edit may have had nothing but broken tables.
        (!edit.is_empty()).then_some(edit)
    });
    let mut writer = ManifestWriter::new(
        Arc::clone(&seams.vfs),
        new.to_owned(),
        inspection.identity().database,
        0,
    );
    let stores = stores::save_stores(inspection, loaded, new, &seams.vfs, faults)?;
    writer.roll(loaded.number, &edits.chain(stores).collect::<Vec<_>>(), &[])?;
    Ok(())
}

/// Replays the unflushed writes, up to the first unreadable record or sequence gap.
fn save_log(
    inspection: &Inspection,
    manifest: Option<&Loaded>,
    database: &Database,
    faults: &mut Vec<String>,
) -> Result<(), RepairError> {
    let vfs = &*database.shared.seams.vfs;
    let id = inspection.identity().database;
    let directory = inspection.path("");
    let checked = recover::read(
        &database.shared.seams.vfs,
        &directory,
        id,
        None,
        &mut Replayed::default(),
    );
    if let Err(fault) = checked {
        faults.push(fault.to_string());
    }
    let mut named = BTreeMap::new();
    let edits = manifest.iter().flat_map(|loaded| &loaded.edits);
    for record in edits.flat_map(|(_, edit)| edit) {
        match record {
            Record::AddKeyspace { id, name, options } if options.is_logged => {
                named.insert(*id, (name, options.for_caller()));
            }
            Record::DropKeyspace(id) => drop(named.remove(id)),
            _ => {}
        }
    }
    let mut keyspaces = BTreeMap::new();
    for (id, (name, options)) in named {
        let keyspace = database.keyspace_with(name, options)?;
        let last = keyspace.sources().version().last_sequence();
        keyspaces.insert(id, (keyspace, last));
    }
    for name in inspection.files(FileNumber::from_wal_name)? {
        let number = FileNumber::from_wal_name(&name).unwrap_or(FileNumber::new(0));
        let file = vfs.open_to_read(&inspection.path(&name))?;
        let end = walk(&*file, id, number, |_, payload| {
            if record::Record::decode(payload).is_some() {
                return Err(Stop::Failed(RepairError::Replica(directory.clone())));
            }
            let batch = DecodedBatch::decode(payload);
            for (place, operations) in batch.into_iter().flat_map(|batch| batch.parts) {
                if let Some((keyspace, last)) = keyspaces.get_mut(&place.keyspace) {
                    apply(keyspace, last, place, operations)?;
                }
            }
            Ok(())
        });
        match end? {
            Ok(SEALED) => {}
            Ok(_) => break,
            Err(Stop::Missing(fault)) => {
                faults.push(format!("{name}: {fault}"));
                break;
            }
            Err(Stop::Failed(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Why the replay stopped.
enum Stop {
    /// The sequence numbers have a gap.
    Missing(String),
    Failed(RepairError),
}

/// Writes the part of a batch, unless the tables have it.
fn apply(
    keyspace: &Keyspace,
    last: &mut SequenceNumber,
    place: BatchPlace,
    operations: Vec<Operation>,
) -> Result<(), Stop> {
    let end = last.advanced_by(1);
    let count = u64::try_from(operations.len()).expect("a length fits 64 bits");
    if place.first < end {
        return Ok(());
    }
    if place.first > end {
        let name = keyspace.name();
        return Err(Stop::Missing(format!(
            "operation {end} of keyspace {name} is missing"
        )));
    }
    let mut batch = WriteBatch::new();
    for operation in operations {
        batch.push(operation);
    }
    let written = keyspace.write_with(batch, QUICK);
    written.map_err(|error| Stop::Failed(error.into()))?;
    *last = last.advanced_by(count);
    Ok(())
}

/// Moves the old files away, IDENTITY before all others.
fn move_out(vfs: &dyn Vfs, directory: &Path, lost: &Path) -> io::Result<()> {
    if vfs.exists(&directory.join(identity::FILE_NAME))? {
        vfs.rename(
            &directory.join(identity::FILE_NAME),
            &lost.join(identity::FILE_NAME),
        )?;
        vfs.sync_dir(lost)?;
        vfs.sync_dir(directory)?;
    }
    for name in vfs.list(directory)? {
        if ![LOCK_NAME, LOST, MOVING_OUT].contains(&name.as_str()) {
            vfs.rename(&directory.join(&name), &lost.join(&name))?;
        }
    }
    vfs.sync_dir(lost)?;
    vfs.sync_dir(directory)
}

/// Moves the new files in, IDENTITY after all others.
fn move_in(vfs: &dyn Vfs, new: &Path, directory: &Path) -> io::Result<()> {
    for name in vfs.list(new)? {
        if name != LOCK_NAME && name != identity::FILE_NAME {
            vfs.rename(&new.join(&name), &directory.join(&name))?;
        }
    }
    vfs.sync_dir(directory)?;
    if vfs.exists(&new.join(identity::FILE_NAME))? {
        vfs.rename(
            &new.join(identity::FILE_NAME),
            &directory.join(identity::FILE_NAME),
        )?;
    }
    vfs.sync_dir(new)?;
    vfs.sync_dir(directory)
}
