//! Which formats the tables on the disk have.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::database::{open, put_and_wait};
use crate::database::tests::stage::Fixture;
use crate::disk::vfs::MemFs;
use crate::entries::batch::WriteBatch;
use crate::tables::sstable::{SstableFormat, TABLE_BYTES_MIN};

/// Where the footer has the version.
const VERSION_AT: usize = 40;

/// The versions in the footers of all tables.
fn versions(fixture: &Fixture) -> BTreeSet<u8> {
    let version = |path: &PathBuf| {
        let bytes = fixture.disk.read_whole(path);
        bytes[bytes.len() - TABLE_BYTES_MIN + VERSION_AT]
    };
    let tables = fixture.disk.paths_with(".sst");
    tables.iter().map(version).collect()
}

/// Writes each key twice, so that all tables are merged.
fn rewrite(fixture: &Fixture) {
    for number in 0..4_000_u64 {
        put_and_wait(fixture, &(number % 2_000).to_be_bytes(), &[7; 40]);
    }
    fixture.settle();
}

#[test]
fn tables_of_all_levels_have_the_format_that_was_asked_for() {
    let fixture = open(MemFs::new());
    fixture.database.write_sstables(SstableFormat::V1);
    rewrite(&fixture);
    let metrics = fixture.metrics();
    assert!(metrics.level_tables[2..].iter().any(|count| *count > 0));
    assert_eq!(versions(&fixture), [1].into());
    fixture.database.write_sstables(SstableFormat::V2);
    rewrite(&fixture);
    assert!(versions(&fixture).contains(&2));
}

#[test]
fn a_table_that_deletes_a_range_always_has_the_format_that_knows_it() {
    let fixture = open(MemFs::new());
    fixture.database.write_sstables(SstableFormat::V1);
    let mut batch = WriteBatch::new();
    batch.put("b", "value");
    batch.delete_range("a", "c");
    fixture.keyspace.write(batch).unwrap();
    fixture.settle();
    assert!(versions(&fixture).is_subset(&[2].into()));
}
