//! Which formats the tables on the disk have.

use std::collections::BTreeSet;

use super::database::Subject;
use crate::database::tests::stage::directory;
use crate::disk::vfs::Vfs;
use crate::entries::batch::WriteBatch;
use crate::tables::sstable::{SstableFormat, TABLE_BYTES_MIN};

/// Where the footer has the version.
const VERSION_AT: usize = 40;

/// The versions in the footers of all tables.
fn versions(subject: &Subject) -> BTreeSet<u8> {
    let tables = subject.disk.table_names().into_iter();
    tables
        .map(|name| {
            let file = subject.disk.open(&directory().join(name)).unwrap();
            let mut footer = [0; TABLE_BYTES_MIN];
            let at = file.len().unwrap() - TABLE_BYTES_MIN as u64;
            assert_eq!(file.read_at(&mut footer, at).unwrap(), footer.len());
            footer[VERSION_AT]
        })
        .collect()
}

/// Writes each key twice, so that all tables are merged.
fn rewrite(subject: &Subject) {
    for number in 0..4_000_u64 {
        let key = (number % 2_000).to_be_bytes();
        subject.keyspace.put_one(key.to_vec(), vec![7; 40]);
        while !subject.keyspace.has_room() {
            assert!(subject.stage.executor.step_one(), "nothing makes room");
        }
    }
    subject.settle();
}

#[test]
fn tables_of_all_levels_have_the_format_that_was_asked_for() {
    let subject = Subject::new(1, 1);
    subject.database.write_sstables(SstableFormat::V1);
    rewrite(&subject);
    let metrics = subject.database.metrics();
    assert!(metrics.level_tables[2..].iter().any(|count| *count > 0));
    assert_eq!(versions(&subject), [1].into());
    subject.database.write_sstables(SstableFormat::V2);
    rewrite(&subject);
    assert!(versions(&subject).contains(&2));
}

#[test]
fn a_table_that_deletes_a_range_always_has_the_format_that_knows_it() {
    let subject = Subject::new(1, 1);
    subject.database.write_sstables(SstableFormat::V1);
    let mut batch = WriteBatch::new();
    batch.put("b", "value");
    batch.delete_range("a", "c");
    subject.keyspace.write(batch).unwrap();
    subject.settle();
    assert!(versions(&subject).is_subset(&[2].into()));
}
