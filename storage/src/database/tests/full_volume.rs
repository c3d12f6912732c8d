//! A database that has filled its volume accepts deletes, and after them puts again.

use std::collections::BTreeSet;

use kelp_seams::Rng;

use super::*;
use crate::base::codec::index;

const VOLUME_BYTES: u64 = 40 << 20;
const VALUE_BYTES: usize = 10_000;

/// Scrambles the key order.
fn key(number: u32) -> Vec<u8> {
    number.wrapping_mul(0x9E37_79B1).to_be_bytes().to_vec()
}

/// Puts values that cannot be compressed, until they are refused even after a wait.
fn fill(fixture: &Fixture, live: &mut BTreeSet<u32>) {
    let mut random = vec![0; 1 << 16];
    SeededRng::new(1).fill(&mut random);
    let mut number = live.last().map_or(0, |last| last + 1);
    let mut refusals = 0;
    while refusals < 5 {
        let value = &random[usize::try_from(number).unwrap() % 1_000..][..VALUE_BYTES];
        let written = fixture.insert(key(number), value);
        fixture.run();
        match written {
            Ok(()) => {
                live.insert(number);
                number += 1;
                refusals = 0;
            }
            Err(StorageError::DiskFull { is_visible: false }) => {
                refusals += 1;
                fixture.stage.wait(Duration::from_secs(5));
            }
            Err(error) => panic!("{error}"),
        }
    }
}

#[test]
fn a_volume_is_filled_and_emptied_again_and_again() {
    fill_and_empty(KeyspaceOptions::default());
}

#[test]
fn a_tree_keyspace_fills_and_empties_a_volume() {
    fill_and_empty(KeyspaceOptions::tree());
}

#[test]
fn a_hash_keyspace_fills_and_empties_a_volume() {
    fill_and_empty(KeyspaceOptions::hash());
}

fn fill_and_empty(options: KeyspaceOptions) {
    let disk = MemFs::with_capacity(VOLUME_BYTES);
    let mut fixture = Site::with(disk, DatabaseOptions::default()).with_keyspace("test", options);
    let mut live = BTreeSet::new();
    fill(&fixture, &mut live);
    let fitting = live.len();
    assert!(
        fitting * VALUE_BYTES * 2 > index(VOLUME_BYTES),
        "{fitting} values fit"
    );
    for round in 0..4_u32 {
        if round % 2 == 0 {
            fixture = fixture.reopened();
        }
        // All of them, or every second one.
        let deleted = live
            .iter()
            .copied()
            .filter(|number| round < 2 || number % 2 == 0);
        let deleted: Vec<_> = deleted.collect();
        for number in deleted {
            fixture.delete_one(key(number));
            fixture.run();
            live.remove(&number);
        }
        fixture.stage.wait(Duration::from_mins(1));
        assert_eq!(fixture.len().unwrap(), live.len(), "round {round}");
        fill(&fixture, &mut live);
        assert!(
            live.len() * 10 >= fitting * 9,
            "round {round}: {} of {fitting} fit",
            live.len()
        );
        assert_eq!(fixture.len().unwrap(), live.len(), "round {round}");
    }
    assert!(fixture.disk.used_bytes() <= VOLUME_BYTES);
}

#[test]
fn a_full_store_of_small_values_gives_space_back_after_a_third_is_deleted() {
    for options in [KeyspaceOptions::tree(), KeyspaceOptions::hash()] {
        delete_a_third(options);
    }
}

fn delete_a_third(options: KeyspaceOptions) {
    let disk = MemFs::with_capacity(VOLUME_BYTES);
    let site = Site::with(disk, DatabaseOptions::default());
    let (other, fixture) = (site.keyspace("other"), site.with_keyspace("test", options));
    let mut count = 0;
    while fixture.insert(key(count), [7; 1_000]).is_ok() {
        fixture.run();
        count += 1;
    }
    fixture.stage.wait(Duration::from_secs(10));
    let full_bytes = fixture.disk_bytes();
    for number in (0..count).step_by(3) {
        fixture.delete_one(key(number));
        fixture.run();
    }
    fixture.stage.wait(Duration::from_mins(2));
    other.insert("key", vec![7; 1 << 20]).unwrap();
    let outcome = fixture.request_compaction();
    fixture.stage.wait(Duration::from_secs(1));
    outcome.try_recv().unwrap().unwrap();
    assert!(
        fixture.disk_bytes() < full_bytes * 4 / 5,
        "{} of {full_bytes}",
        fixture.disk_bytes()
    );
    assert_eq!(
        fixture.len().unwrap(),
        (0..count).filter(|at| at % 3 != 0).count()
    );
}
