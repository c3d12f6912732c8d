//! Damage gives an error, never wrong data.

use super::*;
use crate::base::codec::index;
use crate::entries::internal_key::Kind;

/// A store of two size classes that also holds replaced and deleted records.
fn small_store() -> Fixture {
    let mut store = empty_store();
    store.write(puts(0..5, 1, 8));
    store.write(puts([0], 2, 30).into_iter().chain(deletes([1])));
    store
}

#[test]
fn a_flipped_byte_is_harmless_or_an_error() {
    let store = small_store();
    let (root, bytes) = (store.root(), store.bytes());
    let mut found_count = 0;
    // Each page has its data in the first 200 bytes; the rest is sampled.
    for offset in (4096..root.file_bytes).filter(|at| at % 4096 < 200 || at % 509 == 0) {
        let byte = bytes[index(offset)];
        let flipped = byte ^ 1 << (offset % 8);
        store.output.write_at(&[flipped], offset).unwrap();
        let read_failed = assert_never_wrong(&store.state, &store.model);
        let is_found = check(&store.state).is_err();
        let (entries, lost) = store.salvaged();
        assert_eq!(lost > 0, entries != store.model);
        assert!(is_found || (!read_failed && lost == 0));
        assert!(!read_failed || entries.len() == store.model.len() - 1);
        match open_root(&store, root.clone()) {
            Ok(state) => assert!(!assert_never_wrong(&state, &store.model)),
            Err(_) => assert!(is_found),
        }
        found_count += usize::from(is_found);
        store.output.write_at(&[byte], offset).unwrap();
    }
    // The live records, the block, and the directory twice.
    assert_eq!(found_count, 3 * 30 + 52 + 29 + 2 * 16);
}

#[test]
fn the_record_of_a_dropped_update_does_not_pass_for_that_of_its_retry() {
    for bytes in [8, 20_000] {
        let mut store = empty_store();
        store.prepare(&puts(0..3, 1, bytes)).unwrap();
        store.output.sync_data().unwrap();
        let dropped = store.bytes();
        store.write(puts(0..3, 2, bytes));
        let lost_write = 4096..4096 + bytes.next_multiple_of(4096);
        store.output.write_at(&dropped[lost_write], 4096).unwrap();
        assert!(assert_never_wrong(&store.state, &store.model));
        assert!(open_root(&store, store.root()).is_err());
        assert_eq!(store.salvaged().1, 1);
    }
}

#[test]
fn a_reader_without_a_pin_gets_errors_when_its_pages_are_reused() {
    let mut store = empty_store();
    store.write(puts(0..100, 0, 1000));
    let reader = store.reopened().state;
    let (model, mut has_failed) = (store.model.clone(), false);
    for version in 1..6 {
        store.write(puts(version..100, version, 1000));
        has_failed |= assert_never_wrong(&reader, &model);
    }
    assert!(has_failed);
}

#[test]
fn an_update_neither_copies_nor_replaces_a_damaged_record() {
    for (bytes, changes) in [
        (8, puts([9], 2, 8)),
        (8, deletes([0])),
        (20_000, deletes([0])),
    ] {
        let mut store = empty_store();
        store.write(puts(0..3, 1, bytes));
        store.output.write_at(b"?", 4096 + 10).unwrap();
        assert!(store.prepare(&changes).is_err());
    }
}

#[test]
fn salvage_goes_on_after_an_unreadable_sector_and_a_damaged_block() {
    let mut store = empty_store();
    store.write(puts(0..33 * 64, 0, 1000));
    let (root, path) = (store.root(), store.file.path());
    store.faults.lose_sector(path, 8192..12_288);
    let (entries, lost) = store.salvaged();
    assert_eq!((entries.len(), lost), (33 * 64 - 4, 1));

    // The file ends with two blocks and the two copies of the directory.
    for page in [4, 2] {
        let offset = root.file_bytes - page * 4096;
        store.output.write_at(b"?", offset).unwrap();
    }
    assert!(store.salvaged() == (puts(32 * 64..33 * 64, 0, 1000), 1));
    store.assert_salvage_can_be_stopped();
}

#[test]
fn a_root_that_does_not_fit_the_file_is_refused() {
    let store = small_store();
    let changes: [fn(&mut Root); 6] = [
        |root| root.entries += 1,
        |root| root.edition = 1,
        |root| root.edition = u64::MAX,
        |root| root.file_bytes -= 4096,
        |root| root.file_bytes += 1,
        |root| root.detail = Bytes::new(),
    ];
    for change in changes {
        let mut root = store.root();
        change(&mut root);
        assert!(open_root(&store, root).is_err());
    }
}

#[test]
fn the_key_and_the_expiry_time_of_a_large_record_are_verified_without_its_value() {
    let stored = |bytes| Change::from_stored(Kind::PutUntil, vec![7; bytes].into());
    for (key, header_bytes) in [(key(1), 8), (key(1).repeat(40).into(), 9)] {
        let mut store = empty_store();
        store.write([(key.clone(), stored(20_000))]);
        let (bytes, head_end) = (store.bytes(), 4096 + header_bytes + key.len() as u64 + 8);
        for offset in 4096..=head_end {
            let byte = bytes[index(offset)];
            store.output.write_at(&[byte ^ 1], offset).unwrap();
            let found = store.state.get_omitting_value(HashedKey::new(&key));
            assert_eq!(found.ok(), (offset == head_end).then(|| Some(stored(8))));
            store.output.write_at(&[byte], offset).unwrap();
        }
    }
}
