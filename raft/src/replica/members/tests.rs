//! Groups that grow, shrink and lose their leader while they do.

mod cut_off;
mod late_learner;

use std::assert_matches;

use super::*;
use crate::testing::{Cluster, ClusterOptions, Part, member, until};

const DEADLINE: Duration = Duration::from_secs(5);

fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

fn learner(number: u16) -> Member {
    Member {
        voter: false,
        ..member(number)
    }
}

fn add(number: u16) -> MemberChange {
    MemberChange::Add {
        node: None,
        member: learner(number),
    }
}

/// Adds the fourth learner under the id `number`.
fn add_as(number: u16) -> MemberChange {
    let (node, member) = (Some(node(number)), learner(4));
    MemberChange::Add { node, member }
}

fn id_used(number: u16, next: u16) -> MemberError {
    let (node, next) = (node(number), node(next));
    MemberError::IdUsed { node, next }
}

fn remove(node: NodeId) -> MemberChange {
    MemberChange::Remove { node, force: false }
}

/// Retries on the current leader until the change succeeds or is definitely refused.
async fn change(cluster: &Cluster, change: MemberChange) -> Result<MemberChanged, MemberError> {
    loop {
        let leader = cluster.raft(cluster.leader().await);
        match leader.change_members(change.clone(), None, DEADLINE).await {
            Err(MemberError::Busy | MemberError::NotLeader { .. } | MemberError::NoQuorum) => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            other => return other,
        }
    }
}

/// Waits until the status of a leader has no change in progress and meets `condition`.
async fn wait_for_members(cluster: &Cluster, condition: impl Fn(&RaftStatus) -> bool) {
    until("the expected members", || {
        let statuses = cluster.statuses();
        let leader = statuses.iter().find(|status| status.role == Role::Leader);
        leader.is_some_and(|leader| !leader.members_are_changing && condition(leader))
    })
    .await;
}

async fn voters_are(cluster: &Cluster, expected: &[u16]) {
    let has_voters = |status: &RaftStatus| {
        let voters = status.members.iter().filter(|(_, member)| member.voter);
        voters.map(|(node, _)| node.get()).collect::<Vec<_>>() == expected
    };
    wait_for_members(cluster, has_voters).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_node_catches_up_votes_and_takes_the_place_of_another() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    cluster.put("before", "1").await;
    let added = change(&cluster, add(4)).await.unwrap();
    assert_eq!(added.node, node(4));
    let leader = cluster.leader().await;
    let status = cluster.status(leader);
    assert!(!status.members[&node(4)].voter, "it has nothing yet");
    cluster.join(node(4)).await;
    voters_are(&cluster, &[1, 2, 3, 4]).await;
    let gone = if leader == node(1) { 2 } else { 1 };
    change(&cluster, remove(node(gone))).await.unwrap();
    let left: Vec<u16> = (1..=4).filter(|other| *other != gone).collect();
    voters_are(&cluster, &left).await;
    cluster.crash(node(gone));
    cluster.put("after", "2").await;
    cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_leader_transfers_leadership_first() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    let leader = cluster.leader().await;
    let removal = remove(leader);
    let raft = cluster.raft(leader).clone();
    let refused = raft.change_members(removal.clone(), None, DEADLINE).await;
    let Err(MemberError::NotLeader { leader: Some(next) }) = refused else {
        panic!("{refused:?} names no successor");
    };
    assert_ne!(next, leader);
    change(&cluster, removal).await.unwrap();
    cluster.crash(leader);
    cluster.put("after", "1").await;
    cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn no_id_is_given_twice() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    assert_eq!(change(&cluster, add(4)).await.unwrap().node, node(4));
    change(&cluster, remove(node(4))).await.unwrap();
    assert_eq!(change(&cluster, add_as(4)).await, Err(id_used(4, 5)));
    assert_eq!(change(&cluster, add(5)).await.unwrap().node, node(5));
}

#[tokio::test(start_paused = true)]
async fn invalid_changes_get_specific_errors() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let promote = |number| MemberChange::Promote { node: node(number) };
    let refused = [
        (promote(9), MemberError::NotMember(node(9))),
        (promote(2), MemberError::VotesAlready(node(2))),
        (remove(node(9)), MemberError::NotMember(node(9))),
        (add_as(2), id_used(2, 4)),
        (
            add(3),
            MemberError::AddressTaken {
                node: node(3),
                address: "10.0.0.3:4801".to_owned(),
            },
        ),
    ];
    for (asked, expected) in refused {
        assert_eq!(change(&cluster, asked).await, Err(expected));
    }
    change(&cluster, add(4)).await.unwrap();
    let refused = change(&cluster, promote(4)).await;
    assert_matches!(refused, Err(MemberError::Lagging { behind, .. }) if behind > 0);
}

#[tokio::test(start_paused = true)]
async fn a_change_with_a_stale_expected_index_is_refused() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let raft = cluster.raft(cluster.leader().await);
    let seen = raft.status().members_since;
    let first = raft.change_members(add(4), seen, DEADLINE).await.unwrap();
    let second = raft.change_members(add(5), seen, DEADLINE).await;
    let expected = MemberError::Changed {
        expected: seen.unwrap(),
        found: first.since,
    };
    assert_eq!(second, Err(expected));
}

#[tokio::test(start_paused = true)]
async fn exactly_one_of_two_concurrent_changes_succeeds() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let raft = cluster.raft(cluster.leader().await);
    let seen = raft.status().members_since;
    let asked = [4, 5].map(|number| raft.change_members(add(number), seen, DEADLINE));
    let [one, other] = asked;
    let (made, refused, [added, left_out]) = match tokio::join!(one, other) {
        (Ok(made), Err(refused)) => (made, refused, [4, 5]),
        (Err(refused), Ok(made)) => (made, refused, [5, 4]),
        both => panic!("one is made: {both:?}"),
    };
    assert_matches!(refused, MemberError::Busy | MemberError::Changed { .. });
    let again = raft.change_members(add(left_out), seen, DEADLINE).await;
    let expected = MemberError::Changed {
        expected: seen.unwrap(),
        found: made.since,
    };
    assert_eq!(again, Err(expected));
    let status = raft.status();
    let peers = status.members.into_values().map(|member| member.peer);
    let expected = [1, 2, 3, added].map(|number| member(number).peer);
    assert_eq!(peers.collect::<Vec<_>>(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_would_stop_the_others_is_refused_with_the_numbers() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    let leader = cluster.leader().await;
    let [dead, alive] = cluster.followers(leader)[..] else {
        panic!("there are three");
    };
    cluster.crash(dead);
    let silent = Duration::from_secs(2);
    tokio::time::sleep(silent).await;
    let refused = change(&cluster, remove(alive)).await;
    let expected = MemberError::LosesQuorum {
        node: alive,
        voters: 2,
        needed: 2,
        answering: 1,
    };
    assert_eq!(refused, Err(expected));
    change(&cluster, remove(dead)).await.unwrap();
    let alone = change(&cluster, remove(alive)).await;
    alone.unwrap();
    let last = change(&cluster, remove(leader)).await;
    assert_eq!(last, Err(MemberError::OnlyVoter(leader)));
    cluster.put("alone", "1").await;
}

#[tokio::test(start_paused = true)]
async fn a_change_whose_leader_is_lost_half_way_is_finished_by_the_next() {
    let mut cluster = Cluster::start(ClusterOptions::new(5)).await;
    let (leader, gone) = cluster.leader_and_follower().await;
    let removal = remove(gone);
    let raft = cluster.raft(leader).clone();
    let asked = tokio::spawn(async move { raft.change_members(removal, None, DEADLINE).await });
    let has_half = |status: &RaftStatus| status.node != leader && status.members_are_changing;
    until("a follower that has the first half", || {
        cluster.statuses().iter().any(has_half)
    })
    .await;
    cluster.crash(leader);
    assert!(asked.await.unwrap().is_err(), "it was not finished there");
    cluster.leader_other_than(Some(leader)).await;
    wait_for_members(&cluster, |_| true).await;
    cluster.put("after", "1").await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_never_started_is_removed_at_its_join_deadline() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let raft = cluster.raft(cluster.leader().await);
    let soon = kelp_state::StampMillis::new(raft.now_stamp().get() + 2_000);
    let invited = MemberChange::Add {
        node: None,
        member: Member {
            join_by: Some(soon),
            ..learner(4)
        },
    };
    change(&cluster, invited).await.unwrap();
    assert!(raft.status().members.contains_key(&node(4)));
    until("three members again", || raft.status().members.len() == 3).await;
    assert!(raft.now_stamp() >= soon, "it had until then");
}

#[tokio::test(start_paused = true)]
async fn nodes_that_exchanged_their_addresses_say_so_one_after_the_other() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let at = |number, place| MemberChange::Describe {
        node: node(number),
        member: member(place),
    };
    let first = change(&cluster, at(2, 3)).await.unwrap();
    let second = change(&cluster, at(3, 2)).await.unwrap();
    assert!(second.since > first.since);
    let again = change(&cluster, at(3, 2)).await.unwrap();
    assert_eq!(again.since, second.since, "what is known needs no entry");
    let members = cluster.status(cluster.leader().await).members;
    assert_eq!(members[&node(2)].peer, member(3).peer);
    assert_eq!(members[&node(3)].peer, member(2).peer);
}

#[tokio::test(start_paused = true)]
async fn a_voter_whose_disk_hangs_counts_neither_for_a_removal_nor_in_the_status() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let followers = cluster.followers(cluster.leader().await);
    let (hung, healthy) = (followers[0], followers[1]);
    cluster.pause(hung, Part::Disk, true);
    cluster.put("key", "value").await;
    let expected = MemberError::LosesQuorum {
        node: healthy,
        voters: 2,
        needed: 2,
        answering: 1,
    };
    assert_eq!(change(&cluster, remove(healthy)).await, Err(expected));
    let leader = cluster.raft(cluster.leader().await).clone();
    until("an append that times out", || {
        !leader.answering().contains(&hung)
    })
    .await;
    assert!(leader.running().contains(&hung));
    cluster.pause(hung, Part::Disk, false);
    until("its reply", || leader.answering().contains(&hung)).await;
    change(&cluster, remove(healthy)).await.unwrap();
}
