//! Steps that many tests of this crate take. Those that can fail panic.

use std::ops::Bound;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::stage::{directory, entry, must};
use crate::base::direction::Direction;
use crate::database::Database;
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::{Fault, FaultFs, FaultOperation, FaultRule, MemFs, Vfs, read_full};
use crate::entries::batch::WriteBatch;
use crate::keyspace::read_view::{RangeIterator, ReadView};
use crate::keyspace::{Keyspace, Written};
use crate::log::{Log, LogNumber};
use crate::tables::catalog::{CompactionStyle, KeyspaceOptions};

pub(crate) const EIO: i32 = 5;
/// A transient error. EIO would be retried and then count as damage.
pub(crate) const ENOMEM: i32 = 12;
pub(crate) const ENOSPC: i32 = 28;

/// All entries of `view`.
#[track_caller]
pub(crate) fn scan(view: &ReadView, direction: Direction) -> Vec<(Bytes, Bytes)> {
    view.scan_all(direction).collect::<Result<_, _>>().unwrap()
}

impl MemFs {
    /// The files in the database directory whose names contain `part`, oldest first.
    pub(crate) fn paths_with(&self, part: &str) -> Vec<PathBuf> {
        let names = self.list(directory()).unwrap().into_iter();
        let names = names.filter(|name| name.contains(part));
        names.map(|name| directory().join(name)).collect()
    }

    /// The names of the files of one kind in the database directory.
    pub(crate) fn names_of(&self, kind: fn(&str) -> Option<FileNumber>) -> Vec<String> {
        let mut names = self.list(directory()).unwrap();
        names.retain(|name| kind(name).is_some());
        names
    }

    pub(crate) fn table_names(&self) -> Vec<String> {
        self.names_of(FileNumber::from_sstable_name)
    }

    pub(crate) fn wal_names(&self) -> Vec<String> {
        self.names_of(FileNumber::from_wal_name)
    }

    pub(crate) fn read_whole(&self, path: &Path) -> Vec<u8> {
        let file = self.open(path).unwrap();
        let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
        assert_eq!(read_full(&*file, &mut bytes, 0).unwrap(), bytes.len());
        bytes
    }

    /// Flips the lowest bit of the byte at `position`.
    pub(crate) fn flip(&self, path: &Path, position: usize) {
        self.corrupt(path, |bytes| bytes[position] ^= 1).unwrap();
    }

    /// Where the file first has `text`.
    pub(crate) fn offset_of(&self, path: &Path, text: &[u8]) -> usize {
        let bytes = self.read_whole(path);
        let mut parts = bytes.windows(text.len());
        parts.position(|part| part == text).unwrap()
    }
}

impl FaultRule {
    pub(crate) fn for_files(self, name: &str) -> Self {
        let name = Some(name.to_owned());
        Self { name, ..self }
    }

    pub(crate) fn times(self, count: u64) -> Self {
        Self { count, ..self }
    }
}

impl FaultFs {
    /// Fails the next `count` such operations on the files that match `name`.
    pub(crate) fn fail_times(&self, operation: FaultOperation, name: &str, count: u64, errno: i32) {
        let rule = FaultRule::once(Some(operation), 0, Fault::Errno(errno));
        self.add(rule.for_files(name).times(count));
    }

    /// Fails the one such operation that comes after `skip` others.
    pub(crate) fn fail_after(&self, operation: FaultOperation, name: &str, skip: u64, errno: i32) {
        self.add(FaultRule::once(Some(operation), skip, Fault::Errno(errno)).for_files(name));
    }

    pub(crate) fn fail_once(&self, operation: FaultOperation, name: &str, errno: i32) {
        self.fail_times(operation, name, 1, errno);
    }

    pub(crate) fn fail_always(&self, operation: FaultOperation, name: &str, errno: i32) {
        self.fail_times(operation, name, u64::MAX, errno);
    }
}

impl KeyspaceOptions {
    pub(crate) fn uncompressed(mut self) -> Self {
        self.compressed = false;
        self
    }

    pub(crate) fn with_style(self, compaction: CompactionStyle) -> Self {
        Self { compaction, ..self }
    }
}

impl Database {
    #[track_caller]
    pub(crate) fn log_of(&self, number: u32) -> Log {
        self.log(LogNumber::new(number)).unwrap()
    }
}

impl WriteBatch {
    pub(crate) fn of_put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        let mut batch = Self::new();
        batch.put(key, value);
        batch
    }
}

impl Keyspace {
    #[track_caller]
    pub(crate) fn put_one(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Written {
        self.write(WriteBatch::of_put(key, value)).unwrap()
    }

    #[track_caller]
    pub(crate) fn delete_one(&self, key: impl Into<Bytes>) {
        let mut batch = WriteBatch::new();
        batch.delete(key);
        self.write(batch).unwrap();
    }
}

impl ReadView {
    pub(crate) fn scan_all(&self, direction: Direction) -> RangeIterator {
        self.range((Bound::Unbounded, Bound::Unbounded), direction)
    }
}

impl Log {
    /// Appends an entry whose write must succeed.
    #[track_caller]
    pub(crate) fn append_one(&self, index: u64, payload: impl Into<Bytes>) {
        self.append(vec![entry(index, payload)], must()).unwrap();
    }
}
