use std::num::NonZeroUsize;

use kelp_raft::shard::{FIRST_SHARD, Origin};
use kelp_raft::{ClusterId, GroupId, Revision};

use super::{repository, state};
use crate::{Repository, shard};

const ORIGIN: Origin = Origin {
    parent: FIRST_SHARD,
    revision: Revision::new(20),
    time_ms: 1_796_083_200_000,
};

#[test]
fn an_origin_keeps_its_bytes() {
    let stored = super::formats::golden("origin.bin", &shard::encode(ORIGIN));
    assert_eq!(
        (shard::decode(&stored), &stored),
        (Ok(ORIGIN), &shard::encode(ORIGIN))
    );
}

#[test]
fn a_parent_keeps_the_generation_that_a_descendant_without_one_builds_on() {
    let folder = tempfile::tempdir().unwrap();
    let first = repository(folder.path().join("b").to_str().unwrap(), &[]).unwrap();
    let add = |repository: &Repository, revision| {
        let (_database, generation, mut tables) = state(folder.path(), revision);
        repository.prepare().unwrap();
        repository.add(&generation, &mut tables).unwrap();
    };
    let [child, grandchild] = [1, 2].map(|number| {
        let own = first.of_shard(GroupId::new(number));
        own.prepare().unwrap();
        own.continue_parent(Origin {
            parent: GroupId::new(number - 1),
            ..ORIGIN
        })
        .unwrap();
        own
    });
    for revision in [10, 20, 30] {
        add(&first, revision);
    }
    assert_eq!(child.shards().unwrap(), [0, 1, 2].map(GroupId::new));
    assert!(child.check_cluster(ClusterId::new([8; 16])).is_err());
    assert_eq!(first.prune(NonZeroUsize::MIN).unwrap(), 1);
    add(&child, 40);
    assert_eq!(first.prune(NonZeroUsize::MIN).unwrap(), 0);
    assert_eq!(
        grandchild.plan(None).unwrap().generation.backup.revision,
        20
    );
    add(&grandchild, 50);
    assert_eq!(first.prune(NonZeroUsize::MIN).unwrap(), 1);
    assert_eq!(
        grandchild.plan(None).unwrap().generation.backup.revision,
        50
    );
}
