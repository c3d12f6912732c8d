//! Random changes of the map.

use std::collections::BTreeSet;

use kelp_seams::{Rng, SeededRng};

use super::*;

fn random_change(map: &ShardMap, step: u32, rng: &SeededRng) -> MapChange {
    let below = |end: u32| u16::try_from(rng.next_u64() % u64::from(end)).unwrap();
    let shard = GroupId::new(below(map.newest_shard.get() + 1).into());
    let member = Member {
        peer: format!("n{step}:1"),
        client: format!("n{step}:2"),
        ..Member::default()
    };
    match below(6) {
        0 | 1 => MapChange::Plan {
            parent: shard,
            first_slot: (below(2) == 0).then(|| below(17) * 1_024),
            members: vec![member],
            numbers: None,
        },
        2 => MapChange::Commit { child: shard },
        3 => MapChange::Abort {
            child: shard,
            cause: String::new(),
        },
        4 => MapChange::Admit {
            shard,
            node: (below(2) == 0).then(|| NodeId::new(below(20))),
            member,
        },
        _ => MapChange::Rejoin {
            shard,
            slots: 0..SLOT_END,
            members: [(NodeId::new(below(20)), member)].into(),
        },
    }
}

/// `parent` is the shard whose split the change has committed.
fn check_slots(old: &ShardMap, new: &ShardMap, parent: Option<GroupId>) {
    let mut ranges: Vec<_> = new.shards.values().map(|shard| &shard.slots).collect();
    ranges.sort_by_key(|slots| slots.start);
    let end = ranges.iter().try_fold(0, |end, slots| {
        (slots.start == end && !slots.is_empty()).then_some(slots.end)
    });
    assert_eq!(end, Some(SLOT_END), "{ranges:?}");
    for (number, shard) in &old.shards {
        let split = shard.split.as_ref().filter(|_| parent == Some(*number));
        let end = split.map_or(shard.slots.end, |split| split.first_slot);
        assert_eq!(new.shards[number].slots, shard.slots.start..end);
    }
}

#[test]
fn no_order_of_changes_loses_a_slot_or_repeats_a_number() {
    let mut commit_count = 0;
    for seed in 0..20 {
        let (rng, first) = (SeededRng::new(seed), NodeId::new(1));
        let mut map = ShardMap::undivided(&[(first, Member::default())].into());
        map.newest_node = first;
        let (mut nodes, mut shards) = (BTreeSet::from([first]), BTreeSet::from([FIRST_SHARD]));
        for step in 0..100 {
            let change = random_change(&map, step, &rng);
            let parent = match change {
                MapChange::Commit { child } => map.parent_of(child),
                _ => None,
            };
            let Ok(new) = map.clone().changed(change) else {
                continue;
            };
            check_slots(&map, &new, parent);
            for (shard, node, _) in new.nodes() {
                assert!(
                    map.shard_of(node) == Some(shard) || nodes.insert(node),
                    "seed {seed}: node {node}"
                );
            }
            for (parent, Split { child, .. }) in new.splits() {
                assert!(
                    map.parent_of(*child) == Some(parent) || shards.insert(*child),
                    "seed {seed}: shard {child}"
                );
            }
            map = new;
        }
        commit_count += map.shards.len() - 1;
    }
    assert!(commit_count >= 20, "{commit_count}");
}
