use std::num::NonZeroUsize;

use kelp_raft::ENTRY_REVISIONS;
use kelp_state::shard::{FIRST_SHARD, Origin};
use kelp_state::{ClusterId, GroupId, Revision};

use super::{CLUSTER, add, admit, now, prune, repository, state, writer};
use crate::{EarlierEnd, Repository, shard};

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
    let first = repository(&folder.path().join("b"));
    let add = |repository: &Repository, revision| {
        let (_database, generation, tables) = state(folder.path(), revision);
        add(&writer(repository), &generation, &tables).unwrap();
    };
    let prune = || prune(&writer(&first), NonZeroUsize::MIN).unwrap();
    let planned = |store: &Repository| now(store.plan(None)).unwrap().generation().backup.revision;
    let [child, grandchild] = [1, 2].map(|number| {
        let own = first.of_shard(GroupId::new(number));
        let parent = GroupId::new(number - 1);
        now(writer(&own).continue_parent(Origin { parent, ..ORIGIN })).unwrap();
        own
    });
    for revision in [10, 20, 30] {
        add(&first, revision);
    }
    assert_eq!(now(child.shards()).unwrap(), [0, 1, 2].map(GroupId::new));
    assert!(admit(&child, ClusterId::new([8; 16])).is_err());
    assert_eq!(prune(), 1);
    add(&child, 40);
    assert_eq!(prune(), 0);
    assert_eq!(planned(&grandchild), 20);
    add(&grandchild, 50);
    assert_eq!(prune(), 1);
    assert_eq!(planned(&grandchild), 50);
}

#[test]
fn an_archive_that_has_not_reached_the_newest_generation_ends_before_it() {
    let folder = tempfile::tempdir().unwrap();
    let first = repository(&folder.path().join("b"));
    let child = first.of_shard(GroupId::new(1));
    let end_before = |newest| now(child.end_before(Revision::new(newest))).unwrap();
    let mut writer = writer(&child);
    assert_eq!(end_before(1 << 20), None);
    now(writer.continue_parent(ORIGIN)).unwrap();
    assert_eq!(end_before(1 << 20), Some(EarlierEnd::Origin(ORIGIN)));

    let entries = super::formats::entries(ENTRY_REVISIONS - 1, vec![Vec::new()]);
    let through = entries.through();
    now(writer.archive(CLUSTER, entries, None)).unwrap();
    assert!(
        matches!(end_before(1 << 20), Some(EarlierEnd::Position(end, Some(_))) if end.revision == through)
    );
    assert_eq!(end_before(through.get()), None);
}
