//! What opens and the readers of other processes cost and keep.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::disk::vfs::{Hook, HookedFs, VfsFile};

/// Counts the bytes that are read.
#[derive(Default)]
pub(super) struct Reads(pub(super) AtomicUsize);

impl Hook for Reads {
    fn read_at(&self, file: &dyn VfsFile, out: &mut [u8], offset: u64) -> std::io::Result<usize> {
        let count = file.read_at(out, offset)?;
        self.0.fetch_add(count, Ordering::Relaxed);
        Ok(count)
    }
}

/// A hash keyspace of 4 MB, and a disk that counts the reads of it.
fn large_hash() -> (Modelled, HookedFs<Reads>) {
    let mut fixture = Modelled::new(KeyspaceKind::Hash);
    fixture.change(0..4_000, |_| Some(vec![1; 1_000].into()));
    fixture.flush();
    let counted = HookedFs::new(fixture.disk.clone(), Reads::default());
    (fixture, counted)
}

#[test]
fn an_open_reads_no_record_of_a_hash() {
    let (fixture, counted) = large_hash();
    fixture.database.close().unwrap();
    let stage = Stage::new(Arc::new(counted.clone()));
    let database = stage.open_with(options()).unwrap();
    let keyspace = database.keyspace_with("data", KeyspaceOptions::hash());
    stage.idle();
    assert!(counted.hook().0.load(Ordering::Relaxed) < 400_000);
    assert!(keyspace.unwrap().contains_key(key(7)).unwrap());
}

#[test]
fn a_reader_of_a_hash_reads_only_the_extents_that_a_flush_has_written() {
    let (mut fixture, counted) = large_hash();
    let stage = Stage::new(Arc::new(counted.clone()));
    let mut reader = ReadOnlyDatabase::follow_with(directory(), &uncached(), &stage.seams).unwrap();
    for round in 0..6 {
        let view = reader.view("data").unwrap();
        for number in 0..4_000 {
            assert_eq!(
                view.get(&key(number)).unwrap().as_ref(),
                fixture.expected.get(&key(number))
            );
        }
        fixture.change(
            (round * 50..round * 50 + 60).filter(|at| at % 8 != 0),
            |_| None,
        );
        fixture.flush();
        fixture.change(round * 30..round * 30 + 40, |_| Some(vec![2; 1_001].into()));
        fixture.flush();
        reader.refresh().unwrap();
        counted.hook().0.store(0, Ordering::Relaxed);
        assert!(
            reader
                .view("data")
                .unwrap()
                .contains_key(key(3_999))
                .unwrap()
        );
        assert!(counted.hook().0.load(Ordering::Relaxed) < 400_000);
    }
}

#[test]
fn the_view_of_another_process_lasts_through_flushes_and_rewrites() {
    for kind in KINDS {
        let (folder, stage) = (tempfile::tempdir().unwrap(), Stage::new(Arc::new(RealFs)));
        let database = Database::open(folder.path(), options(), stage.seams.clone()).unwrap();
        let keyspace = database.keyspace_with("data", kind.into()).unwrap();
        let write_all = |round: u8| {
            for number in 0..1_000 {
                keyspace.insert(key(number), [round; 500]).unwrap();
            }
            stage.flush(&keyspace);
        };
        write_all(0);
        let reader = ReadOnlyDatabase::follow_with(folder.path(), &uncached(), &stage.seams);
        let mut reader = reader.unwrap();
        let first = reader.view("data").unwrap();
        for round in 1..8 {
            write_all(round);
            reader.refresh().unwrap();
        }
        let rows = rows_of(&first, kind);
        assert!(rows.len() == 1_000 && rows.values().all(|value| **value == [0; 500]));
    }
}
