//! A file of the log that was begun before its predecessor was durable.

use super::*;

/// Writes until a second file has frames. No job runs, so the first one is sealed and not synced.
fn with_early_file() -> (Fixture, usize) {
    let fixture = Site::new().with_keyspace("test", KeyspaceOptions::default());
    let mut count = 0_usize;
    while fixture.metrics().wal_files < 2 {
        fixture.insert(count.to_be_bytes(), [7; 1_500]).unwrap();
        count += 1;
    }
    assert_eq!(fixture.metrics().wal_syncs, 0);
    (fixture, count)
}

/// The count of keys that a reader and then a writer find. They must be the first ones.
fn recovered(disk: &MemFs) -> usize {
    let stage = Stage::on(disk);
    let options = DatabaseOptions::for_tests();
    let reader = ReadOnlyDatabase::follow_with(directory(), &options, &stage.seams).unwrap();
    let read = reader.snapshot("test").unwrap().len().unwrap();
    let database = stage.open().unwrap();
    let keyspace = database.keyspace("test").unwrap();
    let keys: Vec<_> = keyspace.keys().map(Result::unwrap).collect();
    assert!(
        (0..read)
            .map(usize::to_be_bytes)
            .eq(keys.iter().map(|key| &key[..]))
    );
    read
}

#[test]
fn a_power_cut_leaves_the_first_writes() {
    let (fixture, count) = with_early_file();
    let rng = SeededRng::new(1);
    let mut found = std::collections::BTreeSet::new();
    for _ in 0..500 {
        found.insert(recovered(&fixture.disk.crash_clone(&rng)));
    }
    assert!(found.len() > 2 && found.last() <= Some(&count), "{found:?}");
}

#[test]
fn an_open_after_a_kill_makes_both_files_durable() {
    let (fixture, count) = with_early_file();
    let (killed, rng) = (fixture.disk.kill_clone(), SeededRng::new(1));
    assert_eq!(recovered(&killed), count);
    for _ in 0..50 {
        assert_eq!(recovered(&killed.crash_clone(&rng)), count);
    }
}

#[test]
fn a_checkpoint_links_no_file_before_it_is_durable() {
    let (fixture, _) = with_early_file();
    fixture.database.checkpoint_to("/copy").unwrap();
    assert_eq!(fixture.metrics().wal_syncs, 1);
}

#[test]
fn a_flush_is_never_durable_before_an_earlier_write_to_another_keyspace() {
    for seed in 0..20 {
        let (site, rng) = (Site::new(), SeededRng::new(seed));
        let (slow, fast) = (site.keyspace("slow"), site.keyspace("fast"));
        for key in 0..60_u8 {
            slow.insert([key], "").unwrap();
            fast.insert([key], [7; 600]).unwrap();
            while !fast.has_room() || kelp_seams::Rng::next_u64(&rng) % 3 > 0 {
                site.stage.executor.step_one();
            }
            let recovered = Site::on(site.disk.crash_clone(&rng));
            let [slow, fast] = ["slow", "fast"].map(|name| recovered.keyspace(name).len().unwrap());
            assert!(
                (fast..=fast + 1).contains(&slow),
                "seed {seed}: {slow}, {fast}"
            );
        }
        assert!(site.database.metrics().flushes > 0);
    }
}
