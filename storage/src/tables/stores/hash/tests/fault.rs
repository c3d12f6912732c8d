//! Failed operations and crashes leave the committed state whole.

use kelp_seams::SeededRng;

use super::*;
use crate::disk::vfs::{Fault, FaultRule};

/// A store with free pages and sparse extents, and changes that use both and extend the file.
fn store_and_changes() -> (Fixture, Model) {
    let mut store = empty_store();
    let large = puts(50..53, 1, 70_000);
    store.write(puts(0..48, 1, 4000).into_iter().chain(large));
    store.write(deletes((0..52).filter(|number| number % 4 != 0)));
    let changes = puts(30..50, 2, 4000).into_iter().chain(deletes([0, 4]));
    let changes = changes
        .chain(puts(52..55, 2, 70_000))
        .chain(puts([60], 2, 1));
    (store, changes.collect())
}

#[test]
fn an_update_can_be_repeated_after_any_failed_operation() {
    let short_write = Fault::ShortWrite {
        bytes: 700,
        errno: 28,
    };
    for skip in 0.. {
        let (mut store, changes) = store_and_changes();
        store.faults.add(FaultRule::once(None, skip, short_write));
        if store.prepare(&changes).is_ok() {
            assert!(skip >= 10, "{skip}");
            break;
        }
        store.assert_holds_model();
        store.write(changes);
        store.reopened().assert_holds_model();
    }
}

#[test]
fn a_crash_in_an_update_leaves_the_old_state_whole() {
    let (mut store, changes) = store_and_changes();
    let next = store.prepare(&changes).unwrap();
    let crash = |store: &Fixture, seed| {
        let after = store.reopened_on(store.disk.crash_clone(&SeededRng::new(seed)), 0);
        after.file.check_header(store.root().file_bytes).unwrap();
        after.assert_holds_model();
    };
    (0..30).for_each(|seed| crash(&store, seed));
    store.install(next, changes);
    crash(&store, 0);
}

/// A drive may destroy all of a sector that it is writing when the power fails.
#[test]
fn an_update_writes_to_no_page_of_the_state_before() {
    let (mut store, changes) = store_and_changes();
    let (old, old_model, before) = (store.root(), store.model.clone(), store.bytes());
    store.write(changes);
    let after = store.bytes();
    let destroy = |bytes: &mut Vec<u8>| {
        let pages = bytes.chunks_mut(4096).zip(before.chunks(4096));
        let written = pages.filter(|(new, old)| new != old);
        written.for_each(|(page, _)| page.fill(0xAA));
    };
    store.disk.corrupt(store.file.path(), destroy).unwrap();
    assert!(store.bytes() != after);
    assert_holds(&open_root(&store, old).unwrap(), &old_model);
}
