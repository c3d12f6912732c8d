//! Entry points for fuzzers; not a stable API. Each feeds bytes to the decoder of one durable
//! format, which must not panic or allocate out of proportion.

mod hash;
pub(crate) mod tree;

use std::path::Path;
use std::sync::Arc;

pub use self::tree::tree_store;
use crate::base::codec::{index, long};
use crate::base::damage::Quarantine;
use crate::database::backup::Backup;
use crate::database::open::replay::Replayed;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::{DatabaseId, Identity};
use crate::disk::salt::Salt;
use crate::disk::vfs::{MemFs, Vfs};
use crate::entries::sequence_number::SequenceNumber;
use crate::log::hard_state::HardState;
use crate::log::wal::batch_record::{DecodedBatch, decode_keyspaces};
use crate::log::wal::format::{FILE_HEADER_BYTES, FRAME_HEADER_BYTES, RECORD_HEADER_BYTES, padded};
use crate::log::wal::record::Record;
use crate::log::wal::recover;
use crate::tables::catalog::{CatalogRecovery, CatalogSetup};
use crate::tables::manifest::CURRENT_NAME;
use crate::tables::manifest::frame::{
    FILE_HEADER_BYTES as MANIFEST_HEADER_BYTES, FRAME_HEADER_BYTES as MANIFEST_FRAME_HEADER_BYTES,
    frame_bytes, push_frame,
};
use crate::tables::pinned::Description;
use crate::tables::sstable::{
    Birth, BlockCache, EntryCursor, Properties, SstableError, SstableFile, SstableReader, synthetic,
};
use crate::tables::stores::{FileParts, StoreFile, StoreKind};

pub use hash::{hash_store, hash_store_resealed};

const DIRECTORY: &str = "/data";
const IN_MEMORY: &str = "a disk in memory does not fail";

/// The database id assumed for all inputs.
const DATABASE: DatabaseId = DatabaseId::from_bytes([7; 16]);

/// The log file number of inputs. Not 1, so that the file can have a predecessor.
const WAL_FILE: FileNumber = FileNumber::new(2);

/// The manifest number of inputs, and an edit that creates keyspace 1.
const MANIFEST: FileNumber = FileNumber::new(3);
const MANIFEST_STATE: &[u8] = &[
    1, 8, 100, 0, 0, 0, 0, 0, 0, 0, 2, 4, 2, 0, 0, 0, 3, 23, 1, 0, 0, 0, 1, 0, 0, 0, b's', 10, 0,
    0, 0, 0, 0, 0, 0, 0, 16, 0, 0, 1, 10,
];

/// The length of a slot of HARDSTATE, its checksum included.
const SLOT_BYTES: usize = 4096;
/// The length of a checksum at the end of a slot or file.
const CHECK_BYTES: usize = 4;

/// Decodes one record of the write-ahead log.
pub fn wal_record(bytes: &[u8]) {
    let _ = Record::decode(bytes);
    let _ = DecodedBatch::decode(bytes);
    let _ = decode_keyspaces(bytes);
}

/// Recovers a write-ahead log of one file; a repaired log must be readable.
pub fn wal_file(bytes: &[u8]) {
    let (disk, directory) = disk_with(&WAL_FILE.wal_name(), bytes);
    let vfs: Arc<dyn Vfs> = Arc::new(disk.clone());
    let read = |found: &mut Replayed| recover::read(&vfs, directory, DATABASE, None, found);
    let Ok(mut recovery) = read(&mut Replayed::default()) else {
        return;
    };
    if recovery.repair(&disk).is_ok() {
        let again = read(&mut Replayed::default());
        assert!(again.is_ok(), "a repaired log is whole");
    }
}

/// Like [`wal_file`], with all checksums recomputed.
pub fn wal_file_resealed(bytes: &[u8]) {
    if let Some(file) = resealed_wal(bytes) {
        wal_file(&file);
    }
}

/// Decodes a quarantine marker and checks that it round-trips.
pub fn quarantine(bytes: &[u8]) {
    if let Some(found) = Quarantine::decode(bytes) {
        assert_eq!(found.encode(), bytes, "there is one way to write a marker");
    }
}

/// Like [`quarantine`], with a valid checksum appended.
pub fn quarantine_resealed(bytes: &[u8]) {
    let check = crc32fast::hash(bytes);
    let last = format!("check {check:08x}\n");
    quarantine(&[bytes, last.as_bytes()].concat());
}

/// Loads HARDSTATE and writes it back.
pub fn hard_state(bytes: &[u8]) {
    let (disk, directory) = disk_with(crate::log::hard_state::FILE_NAME, bytes);
    if let Ok(state) = HardState::load(&disk, directory, DATABASE) {
        let _ = state.make_durable(directory);
        let _ = state.raise_boot();
    }
}

/// Like [`hard_state`], with the checksums of both slots recomputed.
pub fn hard_state_resealed(bytes: &[u8]) {
    hard_state(&resealed_slots(bytes));
}

/// Decodes IDENTITY.
pub fn identity(bytes: &[u8]) {
    if let Ok(identity) = Identity::decode(bytes) {
        assert_eq!(identity.encode(), bytes);
    }
}

/// Like [`identity`]: the last bytes of `bytes` become the right checksum.
pub fn identity_resealed(bytes: &[u8]) {
    identity(&with_last_bytes_resealed(bytes));
}

fn with_last_bytes_resealed(bytes: &[u8]) -> Vec<u8> {
    sealed(bytes[..bytes.len().saturating_sub(CHECK_BYTES)].to_vec())
}

/// Appends the checksum of `content`.
fn sealed(mut content: Vec<u8>) -> Vec<u8> {
    let check = crc32fast::hash(&content);
    content.extend_from_slice(&check.to_le_bytes());
    content
}

/// Two slots of the right database, which begin with the halves of `bytes`.
fn resealed_slots(bytes: &[u8]) -> Vec<u8> {
    let (first, second) = bytes.split_at(bytes.len() / 2);
    let slots = [first, second].map(|start| {
        let mut slot = start.to_vec();
        slot.resize(SLOT_BYTES - CHECK_BYTES, 0);
        slot[40..56].copy_from_slice(DATABASE.as_bytes());
        sealed(slot)
    });
    slots.concat()
}

/// Fixes the file number, the database id and all checksums of a log file.
fn resealed_wal(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut file = bytes.to_vec();
    let (header, frames) = file.split_first_chunk_mut::<FILE_HEADER_BYTES>()?;
    header[8..16].copy_from_slice(&WAL_FILE.get().to_le_bytes());
    header[16..32].copy_from_slice(DATABASE.as_bytes());
    let check = crc32fast::hash(&header[..60]);
    header[60..].copy_from_slice(&check.to_le_bytes());
    reseal_frames(frames, Salt::new(DATABASE, WAL_FILE));
    Some(file)
}

/// Recomputes the checksums of the frames after a file header.
fn reseal_frames(frames: &mut [u8], salt: Salt) {
    let mut start = 0;
    while let Some(header) = frames.get_mut(start..start + FRAME_HEADER_BYTES) {
        let check = salt.apply(
            crc32fast::hash(&header[8..]),
            long(FILE_HEADER_BYTES + start),
        );
        header[4..8].copy_from_slice(&check.to_le_bytes());
        let body_bytes = number_at(header, 8);
        start += FRAME_HEADER_BYTES;
        let Some(body) = frames.get_mut(start..start + body_bytes) else {
            return;
        };
        reseal_records(body, salt, FILE_HEADER_BYTES + start);
        start += body_bytes;
    }
}

/// Recomputes the record checksums of a frame whose body starts at `body_offset`.
fn reseal_records(body: &mut [u8], salt: Salt, body_offset: usize) {
    let mut position = 0;
    while body.len() - position >= RECORD_HEADER_BYTES {
        let length = number_at(body, position);
        let start = position + RECORD_HEADER_BYTES;
        let Some(payload) = body.get(start..start + length) else {
            return;
        };
        let check = salt.apply(crc32fast::hash(payload), long(body_offset + position));
        body[position + 4..start].copy_from_slice(&check.to_le_bytes());
        position = body.len().min(start + padded(length));
    }
}

/// The u32 at `position`, which must be in bounds.
fn number_at(bytes: &[u8], position: usize) -> usize {
    let bytes = bytes[position..].first_chunk().expect("the caller looked");
    index(u64::from(u32::from_le_bytes(*bytes)))
}

/// Opens a catalog whose manifest is `bytes`. If that succeeds, a second open must too.
pub fn manifest(bytes: &[u8]) {
    let name = MANIFEST.manifest_name();
    let (disk, directory) = disk_with(&name, bytes);
    let current = format!("{name} {:08x}\n", crc32fast::hash(name.as_bytes()));
    add_file(&disk, CURRENT_NAME, current.as_bytes());
    let disk: Arc<dyn Vfs> = Arc::new(disk);
    let open = || {
        CatalogRecovery::read(CatalogSetup {
            clock: Arc::new(kelp_seams::ManualClock::new()),
            vfs: Arc::clone(&disk),
            directory: directory.to_owned(),
            database: DATABASE,
            origin: DATABASE,
            cache: Arc::new(BlockCache::new(0)),
            manifest_bytes_min: 0,
            damage: Arc::default(),
        })
    };
    if open().is_ok() {
        assert!(open().is_ok(), "reading changes nothing");
    }
}

/// Like [`manifest`], with `bytes` as the edit that follows the state of a database with one
/// keyspace.
pub fn manifest_edit(bytes: &[u8]) {
    if bytes.is_empty() {
        return;
    }
    let salt = Salt::new(DATABASE, MANIFEST);
    let mut file = vec![0; MANIFEST_HEADER_BYTES];
    for payload in [MANIFEST_STATE, bytes] {
        let offset = long(file.len());
        push_frame(&mut file, payload, offset, salt);
    }
    manifest(&with_manifest_header(file));
}

/// Like [`manifest`], with all checksums recomputed.
pub fn manifest_resealed(bytes: &[u8]) {
    let mut file = vec![0; MANIFEST_HEADER_BYTES];
    let mut rest = bytes.get(MANIFEST_HEADER_BYTES..).unwrap_or_default();
    while let Some((header, behind)) = rest.split_first_chunk::<MANIFEST_FRAME_HEADER_BYTES>() {
        let length = number_at(header, 0);
        let Some(payload) = behind.get(..length).filter(|payload| !payload.is_empty()) else {
            break;
        };
        let offset = long(file.len());
        push_frame(&mut file, payload, offset, Salt::new(DATABASE, MANIFEST));
        rest = rest.get(frame_bytes(length)..).unwrap_or_default();
    }
    manifest(&with_manifest_header(file));
}

/// Fills in the header of a manifest whose frames are in place.
fn with_manifest_header(mut file: Vec<u8>) -> Vec<u8> {
    let bytes = long(file.len());
    file[..4].copy_from_slice(b"KMAN");
    file[4..6].copy_from_slice(&1_u16.to_le_bytes());
    file[8..16].copy_from_slice(&MANIFEST.get().to_le_bytes());
    file[16..32].copy_from_slice(DATABASE.as_bytes());
    file[32..40].copy_from_slice(&bytes.to_le_bytes());
    file[40..48].copy_from_slice(&long(MANIFEST_HEADER_BYTES).to_le_bytes());
    let check = crc32fast::hash(&file[..60]);
    file[60..MANIFEST_HEADER_BYTES].copy_from_slice(&check.to_le_bytes());
    file
}

/// Decodes the metadata of a backup.
pub fn backup(bytes: &[u8]) {
    if let Ok(backup) = Backup::decode(bytes) {
        assert_eq!(backup.encode(), bytes);
        assert!(backup.files().is_ok(), "the files were checked");
    }
}

/// Like [`backup`]: the last bytes of `bytes` become the right checksum.
pub fn backup_resealed(bytes: &[u8]) {
    backup(&with_last_bytes_resealed(bytes));
}

/// Decodes the description of a transferred snapshot.
pub fn description(bytes: &[u8]) {
    if let Ok(description) = Description::decode(bytes) {
        assert_eq!(description.encode(), bytes);
    }
}

/// Like [`description`]: the last bytes of `bytes` become the right checksum.
pub fn description_resealed(bytes: &[u8]) {
    description(&with_last_bytes_resealed(bytes));
}

/// The table origin assumed for all inputs.
const BIRTH: Birth = Birth {
    origin: DATABASE,
    number: FileNumber::new(1),
};

/// Opens an sstable, looks keys up and walks it in both directions.
pub fn sstable(bytes: &[u8]) {
    let Ok(reader) = open_sstable(bytes) else {
        return;
    };
    for key in [b"".as_slice(), b"key \x01", &bytes[..bytes.len().min(8)]] {
        let _ = reader.get(key, SequenceNumber::MAX);
        let _ = reader.get_omitting_value(key, SequenceNumber::MAX);
    }
    let mut cursor = EntryCursor::once(Arc::new(reader));
    let mut left = bytes.len();
    let mut walked = cursor.seek_first();
    while walked.is_ok() && cursor.entry().is_some() && left > 0 {
        walked = cursor.next();
        left -= 1;
    }
    let mut walked = cursor.seek_last();
    while walked.is_ok() && cursor.entry().is_some() && left > 0 {
        walked = cursor.prev();
        left -= 1;
    }
}

/// Like [`sstable`], with a table whose only data block is `bytes`.
pub fn sstable_block(bytes: &[u8]) {
    sstable(&synthetic::table(BIRTH, bytes, &[], None));
}

/// A block with one entry (empty key and value), its restart point and the trailer.
const BLOCK: [u8; 11] = [0, 0, 0, 1, 1, 0, 0, 1, 0, 0, 0];

/// Like [`sstable`], with a table whose filter is `bytes`.
pub fn sstable_filter(bytes: &[u8]) {
    sstable(&synthetic::table(BIRTH, &BLOCK, bytes, None));
}

/// Like [`sstable`], with a table whose index is `bytes`.
pub fn sstable_index(bytes: &[u8]) {
    sstable(&synthetic::table(BIRTH, &BLOCK, &[], Some(bytes)));
}

/// Decodes table properties and encodes them again.
pub fn sstable_properties(bytes: &[u8]) {
    if let Ok(properties) = Properties::decode(bytes) {
        let _ = properties.encode();
    }
}

fn open_sstable(bytes: &[u8]) -> Result<SstableReader, SstableError> {
    let (disk, directory) = disk_with(&BIRTH.number.sstable_name(), bytes);
    let table = SstableFile {
        number: BIRTH.number,
        bytes: long(bytes.len()),
        birth: BIRTH,
    };
    SstableReader::open(&disk, directory, table, Arc::new(BlockCache::new(0)))
}

/// The file of a store that is not yet created, on a disk of its own.
fn store_file(kind: StoreKind, cache_bytes: u64) -> Arc<StoreFile> {
    let parts = FileParts {
        vfs: Arc::new(empty_disk()),
        directory: DIRECTORY.into(),
        cache: Arc::new(BlockCache::new(cache_bytes)),
        damage: Some(Arc::default()),
        dead_files: Arc::default(),
    };
    Arc::new(StoreFile::new(parts, kind, BIRTH))
}

fn empty_disk() -> MemFs {
    let disk = MemFs::new();
    disk.create_dir_all(Path::new(DIRECTORY)).expect(IN_MEMORY);
    disk
}

fn add_file(disk: &MemFs, name: &str, bytes: &[u8]) {
    let path = Path::new(DIRECTORY).join(name);
    let file = disk.create(&path).expect(IN_MEMORY);
    file.write_at(bytes, 0).expect(IN_MEMORY);
}

fn disk_with(name: &str, bytes: &[u8]) -> (MemFs, &'static Path) {
    let disk = empty_disk();
    add_file(&disk, name, bytes);
    (disk, Path::new(DIRECTORY))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden;

    #[test]
    fn a_damaged_golden_log_is_valid_once_resealed() {
        let mut bytes = golden::load("000001.wal");
        // A payload byte of the first entry.
        bytes[150] ^= 1;
        let file = resealed_wal(&bytes).unwrap();
        let (disk, directory) = disk_with(&WAL_FILE.wal_name(), &file);
        let mut found = Replayed::default();
        let vfs: Arc<dyn Vfs> = Arc::new(disk);
        let recovery = recover::read(&vfs, directory, DATABASE, None, &mut found).unwrap();
        assert_eq!(recovery.next_sequence(), 9, "the golden file has 8 records");
    }

    #[test]
    fn the_manifest_before_a_made_up_edit_holds_a_keyspace() {
        let edit = crate::tables::manifest::decode_edit(MANIFEST_STATE).unwrap();
        assert_eq!(edit.len(), 3);
        for bytes in [
            &b"\x05\x0c\x01\0\0\0\x09\0\0\0\0\0\0\0"[..],
            b"\x01",
            b"\xff",
        ] {
            manifest_edit(bytes);
        }
    }

    #[test]
    fn the_golden_manifest_description_and_backup_pass_their_fuzz_targets() {
        for bytes in [golden::load("backup.bin"), Vec::new()] {
            backup(&bytes);
            backup_resealed(&bytes);
        }
        for bytes in [golden::load("MANIFEST-000003"), Vec::new()] {
            manifest(&bytes);
            manifest_resealed(&bytes);
        }
        for bytes in [golden::load("description.bin"), Vec::new()] {
            description(&bytes);
            description_resealed(&bytes);
        }
    }

    #[test]
    fn a_made_up_block_is_seen_by_lookups_and_scans() {
        let block = [0, 1, 1, 1, 5, b'k', b'v', 0, 0, 1, 0, 0, 0];
        let reader = open_sstable(&synthetic::table(BIRTH, &block, &[], None)).unwrap();
        let found = reader.get(b"k", SequenceNumber::MAX).unwrap();
        assert_eq!(found.unwrap().value, "v");
        let reader = open_sstable(&synthetic::table(BIRTH, b"no block", &[], None)).unwrap();
        assert!(reader.get(b"k", SequenceNumber::MAX).is_err());
        assert!(open_sstable(&synthetic::table(BIRTH, &block, b"no filter", None)).is_err());
        assert!(open_sstable(&synthetic::table(BIRTH, &block, &[], Some(b"no index"))).is_err());
        for bytes in [golden::load("000005.sst"), Vec::new()] {
            sstable(&bytes);
            sstable_block(&bytes);
            sstable_filter(&bytes);
            sstable_index(&bytes);
            sstable_properties(&bytes);
        }
    }

    #[test]
    fn a_golden_hard_state_of_another_database_loads_once_resealed() {
        let file = resealed_slots(&golden::load("HARDSTATE"));
        let (disk, directory) = disk_with(crate::log::hard_state::FILE_NAME, &file);
        let state = HardState::load(&disk, directory, DATABASE).unwrap();
        assert_eq!(state.votes().len(), 1);
    }
}
