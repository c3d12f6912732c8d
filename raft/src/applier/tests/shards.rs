//! Snapshots that reach node 1 during a split.

use kelp_state::shard::{ShardState, Suspension};
use kelp_state::{GroupId, MetaKey};

use super::*;
use crate::testing::{planned_split, stage_copy};

fn flush_record(state: &ShardState, opened: &SteppedDatabase, keyspace: &Keyspace) {
    let mut batch = WriteBatch::new();
    batch.put(MetaKey::ShardState.to_bytes(), state.record());
    keyspace.write(batch).unwrap();
    keyspace.flush();
    opened.executor.run_until_idle();
}

fn replica(state: &ShardState) -> (SteppedDatabase, Applier) {
    let opened = SteppedDatabase::on(MemFs::new());
    let keyspace = opened.keyspace();
    flush_record(state, &opened, &keyspace);
    let unflushed = Arc::new(Unflushed::new(u64::MAX));
    let parts = applier_parts(opened.clock.clone(), keyspace, unflushed);
    let applier = Applier::spawn(&*opened.executor, parts).unwrap();
    (opened, applier)
}

fn snapshot(state: &ShardState, receiver: &SteppedDatabase) -> StagedVersion {
    let sender = receiver.database.unlogged_keyspace("sender").unwrap();
    flush_record(state, receiver, &sender);
    stage_copy(&sender.pin(), &receiver.database, &receiver.keyspace())
}

/// Suspended by the first entry.
fn suspended(mut state: ShardState) -> ShardState {
    state.suspension = Some(Suspension {
        child: GroupId::new(1),
        index: LogIndex::new(0),
    });
    state
}

fn is_suspended(opened: &SteppedDatabase) -> bool {
    let state = StateView::new(opened.keyspace().view()).shard_state();
    state.unwrap().unwrap().suspension.is_some()
}

#[test]
fn a_new_node_installs_no_snapshot_that_is_queued_behind_suspend() {
    for (parent, new) in [(2, 1), (1, 2)] {
        let (opened, applier) = replica(&suspended(planned_split(parent, new)));
        let mut chunk = Chunk::default();
        chunk.push(entry_of(0, &[Operation::OpenSession]), 0, None);
        let later = snapshot(&planned_split(parent, new), &opened);
        drop(applier.apply(chunk, ApplyMode::Running).now_or_never());
        drop(applier.install(later).now_or_never());
        opened.executor.run_until_idle();
        assert_eq!(is_suspended(&opened), new == 1);
    }
}

#[test]
fn slots_are_withdrawn_before_a_snapshot_without_them_is_visible() {
    let (opened, applier) = replica(&planned_split(1, 2));
    let served = || applier.published.slot_guard.served().unwrap().slots();
    assert_eq!(served(), 0..16_384);
    let later = snapshot(&suspended(planned_split(1, 2)), &opened);
    drop(applier.install(later).now_or_never());
    while !is_suspended(&opened) {
        assert!(opened.executor.step_one());
    }
    assert_eq!(served(), 0..8_192);
}
