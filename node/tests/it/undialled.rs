//! Readiness and status of a node that hears the leader and cannot dial it.

use crate::cluster::{TestCluster, eventually, runtime};

#[test]
fn only_the_node_that_cannot_dial_the_leader_is_unready_and_it_recovers_without_traffic() {
    let cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let (mute, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let transport = &cluster.nodes[mute].transport;
    // Both, so that the test does not depend on who leads.
    let addresses = [leader, other].map(|at| &cluster.nodes[at].member.peer);
    for address in addresses {
        transport.hold_dials(address);
        transport.break_connections(address);
    }
    let has_links = |at| !cluster.failed_checks(at).contains(&"links");
    runtime().block_on(async {
        eventually(async || (!has_links(mute)).then_some(())).await;
        assert!(has_links(leader) && has_links(other));
        let links = cluster.report(mute).await.expect("it answers").links;
        assert!(links.iter().all(|link| !link.reached), "{links:?}");
        for address in addresses {
            transport.allow_dials(address);
        }
        eventually(async || cluster.failed_checks(mute).is_empty().then_some(())).await;
    });
}
