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
        let (deleted_count, left) = (deleted.len(), live.len() - deleted.len());
        for number in deleted {
            fixture.delete_one(key(number));
            fixture.run();
            live.remove(&number);
        }
        fixture.stage.wait(Duration::from_mins(1));
        assert_eq!(fixture.len().unwrap(), live.len(), "round {round}");
        fill(&fixture, &mut live);
        // A hash store refills only the extents that are at most half full. After scattered
        // deletes, the others keep their gaps.
        let has_gaps = round >= 2 && options.kind() == KeyspaceKind::Hash;
        let has_refilled = if has_gaps {
            (live.len() - left) * 4 >= deleted_count
        } else {
            live.len() * 10 >= fitting * 9
        };
        assert!(
            has_refilled,
            "round {round}: {} of {fitting} fit",
            live.len()
        );
        assert_eq!(fixture.len().unwrap(), live.len(), "round {round}");
    }
    assert!(fixture.disk.used_bytes() <= VOLUME_BYTES);
}
