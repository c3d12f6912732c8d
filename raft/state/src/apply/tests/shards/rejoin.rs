//! Shards after a recovery or a restore.

use super::*;

fn rejoin(state: &ShardState, id: u16) -> ShardCommand {
    ShardCommand::ChangeMap(state.rejoin(&[(NodeId::new(id), member(id))].into()))
}

fn restored(replica: &Replica, id: u16) -> ShardState {
    replica
        .shards()
        .restored(NodeId::new(id), &member(id))
        .unwrap()
}

#[test]
fn shard_0_from_before_a_commit_serves_no_slot_until_it_has_taken_the_newer_map() {
    let (mut survivor, mut lost) = (Replica::planned(), Replica::planned());
    let mut child = lost.fork();
    lost.commit(&mut child);
    let state = survivor.shards();
    survivor.put_shards(&state.clone().recovered(Some(&state), None));
    assert!(survivor.moves(redis("set a 1")) && survivor.moves(redis("set b 1")));
    survivor.refuses(&abort(), "another step");
    survivor.refuses(&ShardCommand::Resume, "another step");

    survivor.log(&ShardCommand::CopyMap(child.shards().map));
    survivor.log(&rejoin(&survivor.shards(), 1));
    assert!(survivor.moves(redis("set a 1")) && !survivor.moves(redis("set b 1")));
    survivor.refuses(&rejoin(&survivor.shards(), 1), "another step");
}

#[test]
fn an_abort_that_may_not_be_committed_hides_no_child_and_no_newer_map() {
    let mut survivor = Replica::planned();
    let committed = survivor.shards();
    survivor.log(&abort());
    let previous = Some(committed.map.clone());
    let state = survivor.shards().recovered(Some(&committed), previous);
    assert!(state.is_rejoining);
    assert_eq!(state.map, committed.map);

    survivor.put_shards(&state);
    survivor.log(&rejoin(&state, 1));
    assert!(survivor.shards().map.is_aborted(CHILD) && !survivor.moves(redis("set a 1")));
}

#[test]
fn a_recovered_child_aborts_a_split_that_is_not_decided() {
    let mut parent = Replica::planned();
    let state = parent.fork().shards().recovered(None, None);
    parent.log(&rejoin(&state, 2));
    parent.refuses(&COMMIT, "aborted already");
}

#[test]
fn restored_shards_rejoin_with_free_ids_and_the_keys_of_all_their_slots() {
    let mut first = Replica::planned();
    let mut child = first.fork();
    assert_eq!(first.shards().restored(NodeId::new(1), &member(1)), None);
    first.log(&COMMIT);
    first.put_shards(&restored(&first, 5));
    child.put_shards(&restored(&child, 3));
    assert!(child.moves(redis("set a 1")) && !first.moves(redis("set b 1")));
    first.refuses(&plan(None, 9), "shard 1 is not restored yet");
    first.refuses(&rejoin(&child.shards(), 5), "id 5 was used");
    let mut later = child.shards();
    later.map.shards.get_mut(&CHILD).unwrap().slots.end -= 1;
    first.refuses(&rejoin(&later, 3), "after a split that shard 0 lacks");

    first.log(&rejoin(&child.shards(), 3));
    first.refuses(&rejoin(&child.shards(), 4), "one above 5");
    child.log(&ShardCommand::CopyMap(first.shards().map));
    child.log(&ShardCommand::Resume);
    assert!(!child.moves(redis("set a 1")) && child.shards().cleanup.is_some());
}

#[test]
fn shard_0_does_not_rejoin_below_a_version_that_another_shard_has() {
    let mut first = Replica::planned();
    let mut state = first.shards().restored_in_place();
    state.tables[0] = Revision::new(1 << 50);
    first.put_shards(&state);
    first.refuses(&rejoin(&state, 9), "--after-revision 1125899906842624");
}
