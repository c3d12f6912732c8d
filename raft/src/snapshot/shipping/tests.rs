use kelp_seams::{ManualClock, SteppedExecutor};
use kelp_state::testing::keyspace;
use openraft::SnapshotMeta;

use super::*;
use crate::base::type_config::StoredMembership;
use crate::testing::log_id;

/// Bytes per second.
const RATE: u64 = 1 << 20;

fn shipping() -> (Arc<Shipping>, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::new());
    let executor = Arc::new(SteppedExecutor::new(clock.clone()));
    (
        Arc::new(Shipping::new(executor, clock.clone(), RATE)),
        clock,
    )
}

fn meta(index: u64) -> Meta {
    SnapshotMeta {
        last_log_id: Some(log_id(1, 1, index)),
        last_membership: StoredMembership::default(),
    }
}

fn resumable_snapshot(shipping: &Shipping) -> Option<u64> {
    let meta = shipping.resumable_snapshot()?.meta;
    meta.last_log_id.map(|last| last.index)
}

#[test]
fn a_transfer_holds_the_log_while_it_runs_and_a_while_after() {
    let (shipping, clock) = shipping();
    let pinned = keyspace().pin();
    assert_eq!(shipping.first_held_index(), None);
    let older = shipping.start(NodeId::new(2), &meta(10), &pinned);
    let newer = shipping.start(NodeId::new(3), &meta(20), &pinned);
    newer.reached(7);
    let running = shipping.running();
    let running: Vec<_> = running
        .iter()
        .map(|run| (run.to.get(), run.sent_bytes))
        .collect();
    assert_eq!(running, [(2, 0), (3, 7)]);
    assert_eq!(shipping.first_held_index(), Some(LogIndex::new(11)));
    older.finish();
    clock.advance(GRACE_PERIOD / 2);
    assert_eq!(shipping.first_held_index(), Some(LogIndex::new(11)));
    clock.advance(GRACE_PERIOD / 2);
    assert_eq!(shipping.first_held_index(), Some(LogIndex::new(21)));
    drop(newer);
    assert_eq!(shipping.running(), []);
    clock.advance(GRACE_PERIOD);
    assert_eq!(shipping.first_held_index(), None);
    assert_eq!(shipping.counters.sent.load(Ordering::Relaxed), 1);
}

#[test]
fn the_log_is_held_for_a_receiver_for_as_long_as_it_comes_closer() {
    let (shipping, clock) = shipping();
    let pinned = keyspace().pin();
    let node = NodeId::new(2);
    shipping.start(node, &meta(10), &pinned).finish();
    let lag_after = |next: u64, lag_bytes| {
        clock.advance(GRACE_PERIOD / 2);
        shipping.note_lag(node, LogIndex::new(next), lag_bytes);
        shipping.first_held_index().map(LogIndex::get)
    };
    assert_eq!(lag_after(20, 900), Some(11));
    assert_eq!(lag_after(30, 800), Some(30));
    assert_eq!(lag_after(40, 700), Some(40));
    assert_eq!(
        lag_after(50, 700),
        Some(40),
        "it may stand still for a while"
    );
    assert_eq!(lag_after(60, 750), None, "the load is quicker");
    assert_eq!(
        lag_after(70, 0),
        None,
        "a follower without a transfer holds nothing here"
    );
}

#[test]
fn an_interrupted_transfer_resumes_within_the_grace_period() {
    let (shipping, clock) = shipping();
    let pinned = keyspace().pin();
    let broken = shipping.start(NodeId::new(2), &meta(10), &pinned);
    assert_eq!(resumable_snapshot(&shipping), Some(10));
    drop(broken);
    clock.advance(GRACE_PERIOD / 2);
    assert_eq!(resumable_snapshot(&shipping), Some(10));
    clock.advance(GRACE_PERIOD / 2);
    assert_eq!(resumable_snapshot(&shipping), None);
    shipping.start(NodeId::new(2), &meta(30), &pinned).finish();
    assert_eq!(
        resumable_snapshot(&shipping),
        None,
        "a receiver that has it needs no other"
    );
}

#[test]
fn a_snapshot_whose_next_entry_is_purged_is_not_resumed() {
    let (shipping, _clock) = shipping();
    let pinned = keyspace().pin();
    let _running = shipping.start(NodeId::new(2), &meta(10), &pinned);
    shipping.discarded(LogIndex::new(10));
    assert_eq!(resumable_snapshot(&shipping), Some(10));
    shipping.discarded(LogIndex::new(11));
    assert_eq!(resumable_snapshot(&shipping), None);
    let _late = shipping.start(NodeId::new(2), &meta(10), &pinned);
    assert_eq!(
        resumable_snapshot(&shipping),
        None,
        "it was asked for before"
    );
    let _next = shipping.start(NodeId::new(2), &meta(20), &pinned);
    assert_eq!(resumable_snapshot(&shipping), Some(20));
}

#[tokio::test(start_paused = true)]
async fn bytes_leave_at_the_rate_that_is_allowed() {
    let (shipping, _clock) = shipping();
    let start = Instant::now();
    let second = usize::try_from(RATE).unwrap();
    for _ in 0..8 {
        shipping.wait_for_rate_limit(second / 4).await;
    }
    // The last piece left a quarter of a second ago.
    assert_eq!(start.elapsed().as_millis(), 1_750);
}
