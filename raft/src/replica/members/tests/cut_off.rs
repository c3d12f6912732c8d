//! Membership changes without a quorum.

use super::*;
use crate::testing::{attempt, put};

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_cut_off_refuses_a_change_for_want_of_a_quorum() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let former = cluster.leader().await;
    let others = cluster.followers(former);
    cluster.network.isolate(&[former]);
    let stale = cluster.raft(former).clone();
    let before = stale.status().members_since;
    let forced = MemberChange::Remove {
        node: others[0],
        force: true,
    };
    let asked = [remove(others[0]), forced, add(4)];
    let asked = asked.map(|change| stale.change_members(change, None, DEADLINE));
    // One after the other, all before it gives up its leadership.
    for asked in asked {
        assert_eq!(asked.await, Err(MemberError::NoQuorum));
    }
    assert_eq!(stale.status().members_since, before);

    // The others decide without it, and it hears of that later.
    cluster.leader_other_than(Some(former)).await;
    change(&cluster, add(4)).await.unwrap();
    cluster.network.heal();
    cluster.settle().await;
    assert!(stale.status().members.contains_key(&node(4)));
}

#[tokio::test(start_paused = true)]
async fn a_forced_removal_stops_writes_until_enough_of_the_others_are_back() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    let leader = cluster.leader().await;
    let [dead, leaving] = cluster.followers(leader)[..] else {
        panic!("there are three");
    };
    cluster.crash(dead);
    let silent = Duration::from_secs(2);
    tokio::time::sleep(silent).await;
    let raft = cluster.raft(leader).clone();
    let forced = MemberChange::Remove {
        node: leaving,
        force: true,
    };
    let refused = raft.change_members(forced, None, DEADLINE).await;
    assert_eq!(refused, Err(MemberError::Unfinished(DEADLINE)));
    let sub_batch = cluster.sub_batch(&[put("key", "value")]);
    assert_eq!(attempt(&raft, &sub_batch).await, None);

    cluster.restart(dead).await;
    let mut left = [leader.get(), dead.get()];
    left.sort_unstable();
    voters_are(&cluster, &left).await;
    cluster.crash(leaving);
    cluster.submit(&sub_batch).await;
    cluster.assert_agreement().await;
}
