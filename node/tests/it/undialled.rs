//! Readiness and status of a node that hears the leader and cannot dial it.

use crate::cluster::{TestCluster, wait_until};

#[test]
fn only_the_node_that_cannot_dial_the_leader_is_unready_and_it_recovers_without_traffic() {
    let cluster = TestCluster::start(3);
    let [leader, mute, other] = cluster.roles();
    let transport = &cluster.nodes[mute].transport;
    // Both, so that the test does not depend on who leads.
    let addresses = [leader, other].map(|at| &cluster.nodes[at].member.peer);
    for address in addresses {
        transport.hold_dials(address);
        transport.break_connections(address);
    }
    let has_links = |at: usize| !cluster.nodes[at].failed_checks().contains(&"links");
    wait_until(|| !has_links(mute));
    assert!(has_links(leader) && has_links(other));
    let links = cluster.report(mute).expect("it answers").links;
    assert!(links.iter().all(|link| !link.reached), "{links:?}");
    for address in addresses {
        transport.allow_dials(address);
    }
    wait_until(|| cluster.nodes[mute].failed_checks().is_empty());
}
