//! Manifest tests: round trips, damage and golden files.

mod codec;
mod damage;
mod golden;

use std::sync::Arc;

use bytes::Bytes;

use super::*;
use crate::base::codec::index;
use crate::base::error::OpenError;
use crate::base::ids::KeyspaceId;
use crate::disk::file_number::FileNumber;
use crate::disk::testing::{DATABASE, directory, disk, path_of, put_file};
use crate::disk::vfs::MemFs;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::catalog::KeyspaceOptions;
use crate::tables::sstable::Birth;
use crate::tables::table::TableMeta;

const NUMBER: FileNumber = FileNumber::new(3);

pub(crate) fn id(number: u32) -> KeyspaceId {
    KeyspaceId::from_encoded(number).unwrap()
}

pub(crate) fn table(number: u64, smallest: &[u8], largest: &[u8]) -> TableMeta {
    TableMeta {
        number: FileNumber::new(number),
        bytes: 1000 + number,
        hash: 0x0123_4567_89AB_CDEF,
        birth: Birth {
            origin: DATABASE,
            number: FileNumber::new(number),
        },
        smallest: Bytes::copy_from_slice(smallest),
        largest: Bytes::copy_from_slice(largest),
        sequence_min: SequenceNumber::new(number),
        sequence_max: SequenceNumber::new(number + 1),
        entries: 5,
        tombstones: 1,
        epoch: number,
    }
}

pub(crate) fn add_keyspace(number: u32, name: &str, options: KeyspaceOptions) -> Record {
    let (id, name, options) = (id(number), name.into(), options.stored());
    Record::AddKeyspace { id, name, options }
}

pub(crate) fn add_table(keyspace: u32, level: usize, table: TableMeta) -> Record {
    let id = id(keyspace);
    Record::AddTable { id, level, table }
}

pub(crate) fn remove_table(keyspace: u32, level: usize, number: u64) -> Record {
    let (id, number) = (id(keyspace), FileNumber::new(number));
    Record::RemoveTable { id, level, number }
}

pub(crate) fn last_sequence(keyspace: u32, sequence: u64) -> Record {
    Record::LastSequence(id(keyspace), SequenceNumber::new(sequence))
}

pub(crate) fn next_number(number: u64) -> Record {
    Record::NextNumber(FileNumber::new(number))
}

/// The initial state of the test manifest.
fn state() -> Vec<Edit> {
    let added = add_keyspace(1, "state", KeyspaceOptions::unlogged());
    vec![
        vec![next_number(4), Record::NextKeyspace(id(2))],
        vec![added, last_sequence(1, 0)],
    ]
}

/// The appended edits: a flush, a flush that spans sectors, and a compaction.
fn edits() -> Vec<Edit> {
    let first = add_table(1, 0, table(4, b"apple", b"pear"));
    let second = add_table(1, 0, table(5, &[b'b'; 700], b"quince"));
    let merged = add_table(1, 6, table(6, b"apple", b"quince"));
    let (last, remove) = (|last| last_sequence(1, last), |old| remove_table(1, 0, old));
    vec![
        vec![next_number(5), last(10), first],
        vec![next_number(6), last(20), second],
        vec![next_number(7), last(20), remove(4), remove(5), merged],
    ]
}

/// A manifest on a disk of its own.
struct Written {
    disk: MemFs,
    bytes: Vec<u8>,
    /// The end of the state, and that of each edit.
    ends: Vec<usize>,
}

fn write(number: FileNumber, state: &[Edit], edits: &[Edit]) -> Written {
    let disk = disk();
    let vfs = Arc::new(disk.clone());
    let mut writer = ManifestWriter::new(vfs, directory().to_owned(), DATABASE, 4096);
    writer.roll(number, state, &[]).unwrap();
    let mut ends = vec![index(writer.counters().bytes())];
    for edit in edits {
        writer.append(edit).unwrap();
        ends.push(index(writer.counters().bytes()));
    }
    let bytes = disk.read_whole(&path_of(&number.manifest_name()));
    Written { disk, bytes, ends }
}

fn written() -> Written {
    write(NUMBER, &state(), &edits())
}

/// All edits, or the error.
fn read(disk: &MemFs) -> Result<Vec<Edit>, OpenError> {
    let loaded = load(disk, directory(), DATABASE)?.expect("CURRENT is there");
    Ok(loaded.edits.into_iter().map(|(_, edit)| edit).collect())
}

fn all() -> Vec<Edit> {
    state().into_iter().chain(edits()).collect()
}

/// Replaces the manifest with `bytes` and reads it.
fn read_instead(disk: &MemFs, bytes: &[u8]) -> Result<Vec<Edit>, OpenError> {
    put_file(disk, &path_of(&NUMBER.manifest_name()), bytes);
    read(disk)
}
