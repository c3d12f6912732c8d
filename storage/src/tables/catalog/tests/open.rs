//! Errors at open. Each one names the file.

use super::super::*;
use super::fixture::*;
use crate::base::error::OpenError;
use crate::disk::identity::DatabaseId;
use crate::disk::testing::{path_of, put_file};
use crate::disk::vfs::MemFs;

fn fixture_with_tables() -> (Fixture, String) {
    let (fixture, catalog) = Fixture::opened();
    flush(&catalog, &["a"], 1);
    let version = flush(&catalog, &["b"], 2);
    let name = version.level(0)[1].meta().number.sstable_name();
    (fixture, name)
}

/// Asserts that the open fails and changes nothing.
fn refused(fixture: &Fixture) -> OpenError {
    let before = fixture.names();
    let error = fixture.open().map(drop).unwrap_err();
    let after = fixture.names();
    assert_eq!(after, before, "a refused directory is not changed");
    error
}

#[test]
fn a_missing_or_wrong_table_is_an_error_that_names_it() {
    let (fixture, name) = fixture_with_tables();
    let path = path_of(&name);
    let bytes = fixture.disk.read_whole(&path);
    let longer = [&bytes[..], &[0]].concat();
    let other = fixture.disk.read_whole(&path_of("000003.sst"));
    for wrong in [&longer[..], &bytes[..bytes.len() - 1], &other[..]] {
        put_file(&fixture.disk, &path, wrong);
        let error = refused(&fixture);
        assert!(error.to_string().contains(&name), "{error}");
    }
    fixture.disk.remove(&path).unwrap();
    let error = refused(&fixture);
    assert!(matches!(error, OpenError::Corruption(_)));
    assert!(error.to_string().contains(&name), "{error}");
}

#[test]
fn a_manifest_of_another_database_is_foreign() {
    let (fixture, _) = fixture_with_tables();
    let setup = CatalogSetup {
        database: DatabaseId::from_bytes([8; 16]),
        ..fixture.setup()
    };
    let error = CatalogRecovery::read(setup).map(drop).unwrap_err();
    assert!(matches!(error, OpenError::ForeignFile { .. }), "{error}");
}

#[test]
fn a_lost_current_is_an_error_unless_the_catalog_was_being_made() {
    let (fixture, _) = fixture_with_tables();
    fixture.disk.remove(&directory().join("CURRENT")).unwrap();
    let error = refused(&fixture);
    assert!(error.to_string().contains("CURRENT"), "{error}");

    let fixture = Fixture::new(MemFs::new());
    drop(fixture.open().unwrap());
    fixture.disk.remove(&directory().join("CURRENT")).unwrap();
    let catalog = fixture.open().unwrap();
    flush(&catalog, &["a"], 1);
    drop(catalog);
    let catalog = fixture.open().unwrap();
    assert_eq!(value(&state(&catalog), "a").unwrap(), "a@1");
}
