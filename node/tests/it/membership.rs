//! Adding, removing and moving nodes while the cluster serves.

use kelp_node::members::{ChangeDone, ChangeRequest, RequestedChange, RequestedMember};

use crate::cluster::{TestCluster, eventually, long_timeout, runtime};

pub(crate) fn change(
    cluster: &TestCluster,
    at: usize,
    change: RequestedChange,
) -> Result<ChangeDone, String> {
    runtime().block_on(change_at(cluster, at, change))
}

pub(crate) async fn change_at(
    cluster: &TestCluster,
    at: usize,
    change: RequestedChange,
) -> Result<ChangeDone, String> {
    let request = ChangeRequest {
        expected: None,
        change,
    };
    let client = cluster.client(at);
    let reply = client
        .change_members(&request.encode(), &long_timeout())
        .await;
    let reply = reply.map_err(|error| error.to_string())?;
    Ok(ChangeDone::decode(&reply).expect("the answer is understood"))
}

pub(crate) fn add(cluster: &TestCluster, at: usize, newcomer: usize) -> ChangeDone {
    let member = RequestedMember::from(&cluster.nodes[newcomer].member);
    let added = RequestedChange::Add {
        id: None,
        member,
        stays_learner: false,
        join_within_ms: None,
    };
    change(cluster, at, added).expect("it is let in")
}

/// Waits until the node at `at` knows `count` voters and no change is in progress.
pub(crate) fn wait_for_voters(cluster: &TestCluster, at: usize, count: usize) {
    runtime().block_on(cluster.report_when(at, |report| {
        let voters = report.members.iter().filter(|member| member.voter).count();
        voters == count && !report.members_changing && report.leader.is_some()
    }));
}

#[test]
fn a_new_node_copies_the_data_gets_a_vote_and_one_that_is_removed_ends() {
    let mut cluster = TestCluster::start(3);
    cluster.put(0, "before");
    let newcomer = cluster.newcomer(4);
    // Any node accepts the request, not only the leader.
    for (through, other) in [(0, 1), (1, 2)] {
        let unknown = RequestedChange::Promote { id: 9 };
        let refused = change(&cluster, through, unknown).unwrap_err();
        assert!(
            refused.contains("node 9 is not a member"),
            "{refused} ({other})"
        );
    }
    assert_eq!(add(&cluster, 1, newcomer).id, 4);
    cluster.start_node(newcomer);
    wait_for_voters(&cluster, newcomer, 4);
    assert!(cluster.has(newcomer, "before"));

    let leader = cluster.wait_for_leader();
    let id = cluster.nodes[leader].id.get();
    let removal = RequestedChange::Remove { id, force: false };
    let through = (leader + 1) % 3;
    change(&cluster, through, removal).expect("the leader is removed");
    let reason = cluster.wait_for_failure(leader);
    assert!(
        reason.contains(&format!("node {id} is not a member")),
        "{reason}"
    );
    wait_for_voters(&cluster, newcomer, 3);
    runtime().block_on(eventually(async || {
        let metrics = cluster.client(newcomer).metrics().await.ok()?;
        // The removed peer's metrics disappear, so that they cannot trigger alerts.
        (!metrics.contains(&format!("peer=\"{id}\""))).then_some(())
    }));
    cluster.put(newcomer, "after");
    let again = cluster.start_refused(leader);
    assert!(again.contains("is not a member"), "{again}");
}

#[test]
fn a_non_member_and_a_node_of_another_cluster_are_refused() {
    let mut cluster = TestCluster::start(1);
    let unrelated = cluster.newcomer(7);
    let reason = cluster.start_refused(unrelated);
    assert!(reason.contains("node 7 is not a member"), "{reason}");
    let lost = cluster.newcomer(2);
    cluster.change_authority();
    let reason = cluster.start_refused(lost);
    assert!(
        reason.contains("node 1 of cluster 07070707070707070707070707070707 is there"),
        "{reason}"
    );
}

#[test]
fn nodes_that_have_all_moved_find_each_other_and_notify_the_cluster() {
    let mut cluster = TestCluster::start(3);
    cluster.put(0, "before");
    cluster.stop_all();
    // One seed address is enough, without its node id.
    cluster.move_to_other_ports(1, Vec::new());
    let seed = vec![cluster.nodes[1].member.peer.clone()];
    cluster.move_to_other_ports(0, seed.clone());
    cluster.move_to_other_ports(2, seed);
    cluster.start_all();
    cluster.wait_for_leader();
    assert!(cluster.has(2, "before"));
    let moved = |at: usize| cluster.nodes[at].member.client.clone();
    runtime().block_on(eventually(async || {
        let report = cluster.report(0).await.ok()?;
        let reported = report.members.iter().map(|member| member.client.clone());
        (0..3).map(moved).eq(reported).then_some(())
    }));
}

#[test]
fn the_leadership_moves_when_an_operator_wants_it() {
    let cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let next = (leader + 1) % 3;
    let id = cluster.nodes[next].id.get();
    let lead = RequestedChange::Lead { id: Some(id) };
    assert_eq!(change(&cluster, leader, lead).expect("it moves").id, id);
    runtime().block_on(cluster.report_when(next, |report| report.leader == Some(id)));
    let nobody = RequestedChange::Lead { id: Some(9) };
    let refused = change(&cluster, next, nobody).unwrap_err();
    assert!(refused.contains("node 9 is not a voter"), "{refused}");
}
