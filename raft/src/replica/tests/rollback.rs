//! Two of three disks are rolled back while the third node, which has the lost writes, is down.

use kelp_seams::SeededRng;

use super::snapshots::{PURGE_PAUSE, minimal_retention};
use super::*;

const NODES: [NodeId; 3] = [FIRST, NodeId::new(2), NodeId::new(3)];
const KEEPER: NodeId = NODES[2];

/// Enough writes to discard the log with `minimal_retention`.
const MANY: usize = 300;

/// Above the longest pause between two appends to a node that is down.
const BACKOFF_MAX: Duration = Duration::from_millis(700);

/// The leaders of one term, before and after the rollback.
#[derive(Clone, Copy, Debug)]
struct Leaders {
    before: NodeId,
    after: NodeId,
}

const GREATER_VOTE: Leaders = Leaders {
    before: NODES[0],
    after: NODES[1],
};
const SMALLER_VOTE: Leaders = Leaders {
    before: KEEPER,
    after: NODES[0],
};
const SAME_VOTE: Leaders = Leaders {
    before: NODES[0],
    after: NODES[0],
};

fn crash_all(cluster: &mut Cluster) {
    for node in NODES {
        cluster.crash(node);
    }
}

/// Starts `nodes` and has `leader` elected.
async fn start(cluster: &mut Cluster, nodes: &[NodeId], leader: NodeId) {
    for node in nodes {
        cluster.restart(*node).await;
    }
    let core = &cluster.raft(leader).inner.raft;
    core.trigger().elect(false).await.unwrap();
    assert_eq!(cluster.leader().await, leader);
}

/// Writes `value` to one key `count` times. After `MANY`, waits for the log to be discarded.
async fn write(cluster: &Cluster, value: &str, count: usize) {
    let mut id = kelp_state::testing::id(9, 1, 1);
    for _ in 0..count {
        cluster.submit(&sub_batch(id, &[put("key", value)])).await;
        id.batch = id.batch.next();
    }
    if count == MANY {
        sleep(PURGE_PAUSE * 2).await;
    }
}

/// Asserts that the keeper stops with its data, at each start, and that the others continue.
async fn check(leaders: Leaders, lost: usize, written: usize) {
    let case = format!("{leaders:?}, {lost} lost, {written} written");
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    cluster.settle().await;
    crash_all(&mut cluster);
    let image = |node| (node, cluster.disk(node).crash_clone(&SeededRng::new(1)));
    let images = [NODES[0], NODES[1]].map(image);

    start(&mut cluster, &NODES, leaders.before).await;
    write(&cluster, "lost", lost).await;
    // The sync of one more entry also makes the commit index durable.
    cluster.put("other", "value").await;
    cluster.settle().await;
    let kept = cluster.status(KEEPER);
    assert!(lost < MANY || kept.snapshots.purged.is_some(), "{case}");
    crash_all(&mut cluster);

    for (node, image) in images {
        cluster.replace_disk(node, image);
    }
    start(&mut cluster, &NODES[..2], leaders.after).await;
    write(&cluster, "new", written).await;
    // openraft builds an append before its backoff. One from before the first commit shows no
    // conflict to a node with a greater vote, which would then cause an election.
    sleep(BACKOFF_MAX).await;
    let leader = cluster.status(leaders.after);
    assert_eq!(leader.term, kept.term, "{case}");
    let needs_snapshot = leader.snapshots.purged > kept.last_log;
    assert_eq!(needs_snapshot, written == MANY, "{case}");

    for _ in 0..2 {
        cluster.restart(KEEPER).await;
        let stopped = cluster.raft(KEEPER).stopped();
        let reason = tokio::time::timeout(Duration::from_secs(10), stopped).await;
        assert!(
            matches!(reason, Ok(StopReason::CommittedElsewhere(_))),
            "{case}: {reason:?}"
        );
        // The process takes some time to exit.
        sleep(Duration::from_millis(200)).await;
        assert_eq!(cluster.read(KEEPER, "key").unwrap(), "lost", "{case}");
        assert_eq!(cluster.status(KEEPER).last_log, kept.last_log);
        cluster.crash(KEEPER);
    }
    assert_eq!(cluster.leader().await, leaders.after, "{case}");
}

#[tokio::test(start_paused = true)]
async fn a_shorter_equal_or_longer_log_of_the_leader_stops_the_node_with_the_lost_writes() {
    for leaders in [GREATER_VOTE, SMALLER_VOTE, SAME_VOTE] {
        for (lost, written) in [(5, 1), (5, 6), (1, 9)] {
            check(leaders, lost, written).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_conflict_with_entries_that_are_discarded_here_is_found() {
    check(GREATER_VOTE, MANY, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_does_not_replace_the_lost_writes() {
    for leaders in [GREATER_VOTE, SMALLER_VOTE] {
        check(leaders, 1, MANY).await;
    }
}
