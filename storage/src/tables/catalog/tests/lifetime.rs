//! Files are kept exactly as long as they may be needed.

use super::super::*;
use super::fixture::*;

fn tables(fixture: &Fixture) -> Vec<String> {
    fixture.executor.run_until_idle();
    fixture.disk.table_names()
}

#[test]
fn a_dead_table_goes_with_its_last_holder() {
    let (fixture, catalog) = Fixture::opened();
    let held = flush(&catalog, &["a"], 1);
    let bytes = held.level(0)[0].meta().bytes;
    let name = held.level(0)[0].meta().number.sstable_name();
    let merged = merge(&catalog, &["a"], 2, 1);
    assert_eq!(tables(&fixture).len(), 2, "a reader holds the old table");
    let metrics = catalog.metrics();
    assert_eq!((metrics.zombie_tables, metrics.zombie_bytes), (1, bytes));
    assert_eq!(value(&held, "a").unwrap(), "a@1");
    drop(held);
    let left = tables(&fixture);
    assert_eq!(left.len(), 1);
    assert!(!left.contains(&name));
    assert_eq!(catalog.metrics().zombie_tables, 0);
    drop(merged);
    assert_eq!(tables(&fixture).len(), 1, "a live table stays");
}

#[test]
fn a_discarded_table_goes_at_once() {
    let (fixture, catalog) = Fixture::opened();
    let meta = write(&catalog, &["a"], 1);
    assert_eq!(tables(&fixture).len(), 1);
    catalog.discard(&[meta.number]);
    assert_eq!(tables(&fixture).len(), 0);
}

#[test]
fn an_open_removes_what_no_version_needs() {
    let (fixture, catalog) = Fixture::opened();
    flush(&catalog, &["a"], 1);
    write(&catalog, &["b"], 2);
    for name in ["MANIFEST-000099", "CURRENT.new", "000007.wal"] {
        fixture.disk.create(&directory().join(name)).unwrap();
    }
    drop(catalog);
    let catalog = fixture.open().unwrap();
    assert_eq!(
        fixture.names(),
        ["000002.sst", "000007.wal", "CURRENT", "MANIFEST-000001"]
    );
    assert!(catalog.next_number() > FileNumber::new(99));
}

#[test]
fn a_stopped_catalog_removes_nothing() {
    let (fixture, catalog) = Fixture::opened();
    flush(&catalog, &["a"], 1);
    merge(&catalog, &["a"], 2, 1);
    catalog.stop();
    assert_eq!(tables(&fixture).len(), 2);
}
