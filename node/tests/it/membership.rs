//! Adding and removing nodes while the cluster serves.

use kelp_server::ports::services::members::{
    ChangeDone, ChangeRequest, RequestedChange, RequestedMember,
};

use crate::cluster::{TestCluster, TestNode, assert_has, block_on, eventually, long_timeout};

pub(crate) fn change(
    cluster: &TestCluster,
    at: usize,
    change: RequestedChange,
) -> Result<ChangeDone, String> {
    let expected = None;
    let request = ChangeRequest { expected, change }.encode();
    let reply = block_on(cluster.client(at).change_members(&request, &long_timeout()));
    let reply = reply.map_err(|error| error.to_string())?;
    Ok(ChangeDone::decode(&reply).expect("the answer is understood"))
}

pub(crate) fn addition(node: &TestNode, stays_learner: bool) -> RequestedChange {
    RequestedChange::Add {
        id: None,
        member: RequestedMember::from(&node.member),
        stays_learner,
        join_within_ms: None,
    }
}

pub(crate) fn add(cluster: &TestCluster, at: usize, newcomer: usize) -> ChangeDone {
    change(cluster, at, addition(&cluster.nodes[newcomer], false)).expect("it is let in")
}

/// Waits until the node at `at` knows `count` voters and no change is in progress.
pub(crate) fn wait_for_voters(cluster: &TestCluster, at: usize, count: usize) {
    cluster.report_when(at, |report| {
        let voters = report.members.iter().filter(|member| member.voter).count();
        voters == count && !report.members_changing && report.leader.is_some()
    });
}

#[test]
fn a_new_node_copies_the_data_gets_a_vote_and_one_that_is_removed_ends() {
    let mut cluster = TestCluster::start(3);
    cluster.put(0, "before");
    let newcomer = cluster.newcomer(4);
    // Any node accepts the request, not only the leader.
    for through in [0, 1] {
        let unknown = RequestedChange::Promote { id: 9 };
        let refused = change(&cluster, through, unknown).unwrap_err();
        assert_has(&refused, "node 9 is not a member");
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
    assert_has(&reason, &format!("node {id} is not a member"));
    wait_for_voters(&cluster, newcomer, 3);
    eventually(|| {
        let metrics = block_on(cluster.client(newcomer).metrics()).ok()?;
        // The removed peer's metrics disappear, so that they cannot trigger alerts.
        (!metrics.contains(&format!("peer=\"{id}\""))).then_some(())
    });
    cluster.put(newcomer, "after");
    assert_has(&cluster.start_refused(leader), "is not a member");
}

#[test]
fn a_non_member_and_a_node_of_another_cluster_are_refused() {
    let mut cluster = TestCluster::start(1);
    let unrelated = cluster.newcomer(7);
    assert_has(&cluster.start_refused(unrelated), "node 7 is not a member");
    let lost = cluster.newcomer(2);
    cluster.change_authority();
    assert_has(
        &cluster.start_refused(lost),
        "node 1 of cluster 07070707070707070707070707070707 is there",
    );
}

#[test]
fn the_leadership_moves_when_an_operator_wants_it() {
    let cluster = TestCluster::start(3);
    let [leader, next, _] = cluster.roles();
    let id = cluster.nodes[next].id.get();
    let lead = RequestedChange::Lead { id: Some(id) };
    assert_eq!(change(&cluster, leader, lead).expect("it moves").id, id);
    cluster.report_when(next, |report| report.leader == Some(id));
    let nobody = RequestedChange::Lead { id: Some(9) };
    let refused = change(&cluster, next, nobody).unwrap_err();
    assert!(refused.contains("node 9 is not a voter"), "{refused}");
}
