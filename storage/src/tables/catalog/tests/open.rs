//! Errors at open. Each one names the file.

use super::super::*;
use super::fixture::*;
use crate::base::error::OpenError;
use crate::disk::identity::DatabaseId;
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
    assert_eq!(
        fixture.names(),
        before,
        "a refused directory is not changed"
    );
    error
}

#[test]
fn a_missing_table_is_an_error_that_names_it() {
    let (fixture, name) = fixture_with_tables();
    fixture.disk.remove(&directory().join(&name)).unwrap();
    let error = refused(&fixture);
    assert!(matches!(error, OpenError::Corruption(_)));
    assert!(error.to_string().contains(&name), "{error}");
}

#[test]
fn a_table_of_another_length_is_an_error_that_names_it() {
    let (fixture, name) = fixture_with_tables();
    let path = directory().join(&name);
    for change in [true, false] {
        fixture
            .disk
            .corrupt(&path, |bytes| {
                if change {
                    bytes.push(0);
                } else {
                    bytes.truncate(bytes.len() - 2);
                }
            })
            .unwrap();
        let error = refused(&fixture);
        assert!(error.to_string().contains(&name), "{error}");
    }
}

#[test]
fn another_table_in_its_place_is_an_error_that_names_it() {
    let (fixture, name) = fixture_with_tables();
    let bytes = fixture.disk.read_whole(&directory().join("000003.sst"));
    fixture
        .disk
        .corrupt(&directory().join(&name), |file| *file = bytes)
        .unwrap();
    let error = refused(&fixture);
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
