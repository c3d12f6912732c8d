//! Pending compactions resume after a restart, even without writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_seams::SeededRng;

use crate::base::direction::Direction;
use crate::database::DatabaseOptions;
use crate::database::tests::stage::{Fixture, Site};
use crate::disk::vfs::MemFs;
use crate::entries::batch::WriteBatch;
use crate::tables::catalog::{CompactionStyle, KeyspaceOptions};

const ROUNDS: u8 = 12;
const KEYS: u8 = 60;

fn open(disk: &MemFs, options: DatabaseOptions, style: CompactionStyle) -> Fixture {
    let plain = KeyspaceOptions::default().uncompressed().with_style(style);
    Site::with(disk.clone(), options).with_keyspace("test", plain)
}

fn options() -> DatabaseOptions {
    DatabaseOptions {
        wal_file_bytes: 8 << 20,
        wal_bytes_max: 1 << 30,
        memtable_bytes: 8 << 20,
        table_bytes: 1 << 20,
        level_base_bytes: 1 << 30,
        level_0_compaction_tables: 4,
        level_0_stop_tables: 100,
        ..DatabaseOptions::for_tests()
    }
}

/// Flushes a dozen tables with the same keys; compaction does what `options` allow.
fn write(disk: &MemFs, options: DatabaseOptions, style: CompactionStyle) -> Fixture {
    let fixture = open(disk, options, style);
    for round in 0..ROUNDS {
        let mut batch = WriteBatch::new();
        for key in 0..KEYS {
            batch.put(vec![key], vec![round; 10 << 10]);
        }
        fixture.write(batch).unwrap();
        fixture.settle();
    }
    fixture
}

fn table_files(disk: &MemFs) -> u64 {
    disk.table_names().len() as u64
}

/// Opens the disk, lets jobs run, and writes nothing.
fn check(disk: &MemFs, style: CompactionStyle, context: &str) {
    let fixture = open(disk, options(), style);
    let before = fixture.metrics();
    assert!(
        before.level_tables[0] >= 4,
        "{context}: there is nothing to do"
    );
    fixture.run();
    let after = fixture.metrics();
    assert!(after.compactions > 0, "{context}: nothing was done");
    assert!(after.level_tables[0] < 4, "{context}: {after:?}");
    assert_eq!(after.compaction_debt_bytes, 0, "{context}");
    let tables = after.level_tables.iter().sum::<u64>();
    assert_eq!(table_files(disk), tables, "{context}: files are left over");
    let found = fixture.view().scan_all(Direction::Forward);
    let found: BTreeMap<_, _> = found.map(Result::unwrap).collect();
    let newest = Bytes::from(vec![ROUNDS - 1; 10 << 10]);
    let expected = (0..KEYS).map(|key| (Bytes::from(vec![key]), newest.clone()));
    assert!(found == expected.collect(), "{context}: other entries");
}

#[test]
fn much_to_compact_is_compacted_after_the_next_open() {
    for style in [CompactionStyle::Leveled, CompactionStyle::SizeTiered] {
        let disk = MemFs::new();
        let never = DatabaseOptions {
            level_0_compaction_tables: 1_000,
            level_0_stop_tables: 10_000,
            ..options()
        };
        let database = write(&disk, never, style).database;
        assert_eq!(database.metrics().compactions, 0);
        let killed = disk.kill_clone();
        database.close().unwrap();
        check(&killed, style, "killed");
        check(&disk, style, "closed");
    }
}

#[test]
fn an_interrupted_compaction_is_done_after_the_next_open() {
    for style in [CompactionStyle::Leveled, CompactionStyle::SizeTiered] {
        let disk = MemFs::new();
        // The second step would come after days.
        let slow = DatabaseOptions {
            compaction_bytes_per_second: Some(1),
            ..options()
        };
        let database = write(&disk, slow, style).database;
        let metrics = database.metrics();
        assert_eq!(metrics.compactions, 0);
        let tables = metrics.level_tables.iter().sum::<u64>();
        assert!(table_files(&disk) > tables, "some of the outputs are there");
        let killed = disk.kill_clone();
        let cut = disk.crash_clone(&SeededRng::new(1));
        database.close().unwrap();
        for (disk, context) in [(killed, "killed"), (cut, "power cut"), (disk, "closed")] {
            check(&disk, style, context);
        }
    }
}
