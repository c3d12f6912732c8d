//! A deep merge is suspended when tables pile up in L0.

use std::sync::{Arc, Mutex};

use crate::base::event::Event;
use crate::database::DatabaseOptions;
use crate::database::tests::stage::Stage;
use crate::disk::vfs::MemFs;
use crate::keyspace::Keyspace;
use crate::tables::catalog::KeyspaceOptions;

const VALUE_BYTES: usize = 64 << 10;

fn write(keyspace: &Keyspace, keys: impl Iterator<Item = u32>) {
    for key in keys {
        keyspace.put_one(key.to_be_bytes().to_vec(), vec![7; VALUE_BYTES]);
    }
    keyspace.flush();
}

#[test]
fn tables_leave_l0_in_the_middle_of_a_merge_of_deep_levels() {
    let stage = Stage::on(&MemFs::new());
    let options = DatabaseOptions {
        memtable_bytes: 64 << 20,
        table_bytes: 64 << 20,
        level_base_bytes: 4 << 20,
        level_0_compaction_tables: 4,
        level_0_stop_tables: 12,
        ..DatabaseOptions::for_tests()
    };
    let database = stage.open_with(options).unwrap();
    let plain = KeyspaceOptions::unlogged().uncompressed();
    let old = database.keyspace_with("old", plain).unwrap();
    let new = database.keyspace_with("new", plain).unwrap();
    // The first flush moves down, and the second is later merged with it.
    write(&old, 0..800);
    stage.run();
    let done = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&done);
    database.on_event(Arc::new(move |event| {
        if let Event::Compacted {
            keyspace,
            from_level,
            written_bytes: 1..,
            ..
        } = event
        {
            recorded
                .lock()
                .unwrap()
                .push((keyspace.clone(), *from_level));
        }
    }));
    write(&old, (0..800).step_by(10));
    let begun = |level: usize| done.lock().unwrap().iter().any(|(_, from)| *from >= level);
    let deep = || database.metrics().compaction_debt_bytes;
    while deep() == 0 {
        assert!(stage.executor.step_one(), "nothing has to go down");
    }
    for _ in 0..4 {
        write(&new, 0..2);
        for _ in 0..8 {
            stage.executor.step_one();
        }
    }
    assert!(!begun(0), "the merge takes long");
    stage.run();
    let done = done.lock().unwrap();
    assert_eq!(done[0], ("new".to_owned(), 0), "{done:?}");
    assert!(
        done.iter()
            .any(|(keyspace, from)| keyspace == "old" && *from > 0),
        "{done:?}"
    );
}

#[test]
fn the_base_level_stays_small_while_writes_keep_l0_full() {
    const DATA_BYTES: u64 = 8 << 20;
    let stage = Stage::on(&MemFs::new());
    let options = DatabaseOptions {
        memtable_bytes: 16 << 10,
        table_bytes: 16 << 10,
        level_base_bytes: 64 << 10,
        manifest_bytes: 1 << 20,
        ..DatabaseOptions::for_tests()
    };
    let database = stage.open_with(options).unwrap();
    let plain = KeyspaceOptions::unlogged().uncompressed();
    let keyspace = database.keyspace_with("data", plain).unwrap();
    let largest = Arc::new(Mutex::new(0));
    let recorded = Arc::clone(&largest);
    database.on_event(Arc::new(move |event| {
        if let Event::Compacted {
            from_level: 0,
            read_bytes,
            ..
        } = event
        {
            let mut largest = recorded.lock().unwrap();
            *largest = (*read_bytes).max(*largest);
        }
    }));
    for number in 0..DATA_BYTES >> 11 {
        while !keyspace.has_room() {
            assert!(stage.executor.step_one(), "the stall has no end");
        }
        let key = number.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes();
        keyspace.put_one(key.to_vec(), vec![7; 2 << 10]);
    }
    let largest = *largest.lock().unwrap();
    assert!(
        largest < DATA_BYTES / 16,
        "a compaction of L0 read {largest}"
    );
}
