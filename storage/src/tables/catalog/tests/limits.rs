//! The limits on keyspaces and their IDs.

use super::fixture::Fixture;
use crate::base::limits::KEYSPACES_MAX;
use crate::disk::vfs::MemFs;
use crate::tables::catalog::*;
use crate::tables::version::Levels;

#[test]
fn a_drop_makes_space_for_a_keyspace_beyond_the_limit() {
    let catalog = Fixture::new(MemFs::new()).open().unwrap();
    let options = KeyspaceOptions::default().stored();
    // In memory only, which saves a sync for each.
    for number in 1..KEYSPACES_MAX {
        let mut inner = catalog.lock();
        let (id, last) = (inner.next_keyspace, SequenceNumber::ZERO);
        let version = Arc::new(Version::new(id, options, last, Levels::default()));
        inner.bind(number.to_string().into(), &version);
    }
    let last = catalog.keyspace("last", options).unwrap();
    let refused = catalog.keyspace("beyond", options).unwrap_err();
    let text = "keyspaces of 65537, at most 65536 are allowed";
    assert_eq!(refused.to_string(), text);
    assert_eq!(catalog.keyspace("last", options).unwrap().id(), last.id());
    catalog.drop_keyspace(last.id(), || ()).unwrap();
    catalog.keyspace("beyond", options).unwrap();
}

#[test]
fn the_last_keyspace_id_leaves_a_manifest_that_opens() {
    let (fixture, catalog) = Fixture::opened();
    catalog.lock().next_keyspace = KeyspaceId::LAST;
    let options = KeyspaceOptions::default().stored();
    let last = catalog.keyspace("last", options).unwrap();
    let cleared = catalog.clear_keyspace(last.id(), SequenceNumber::ZERO, |_| ());
    assert!(matches!(cleared, Err(StorageError::TooLarge { .. })));
    let created = catalog.keyspace("beyond", options);
    assert!(matches!(created, Err(StorageError::TooLarge { .. })));
    catalog.stop();
    assert_eq!(fixture.open().unwrap().keyspace_names(), ["last"]);
}
