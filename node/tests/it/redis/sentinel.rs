//! The nodes as the sentinels of a client.

use super::*;

/// The node that `wire` names, by its position.
fn named(cluster: &TestCluster, wire: &mut Wire) -> Option<usize> {
    let reply = wire.ask("SENTINEL GET-MASTER-ADDR-BY-NAME orders");
    let mut addresses = cluster
        .nodes
        .iter()
        .map(|node| node.resp.replace(':', "\" \""));
    addresses.position(|address| reply == format!("[\"{address}\"]"))
}

/// Waits until all of `wires` name one node.
pub(super) fn agreed(cluster: &TestCluster, wires: &mut [Wire]) -> usize {
    eventually(|| {
        let mut all = wires.iter_mut().map(|wire| named(cluster, wire));
        let first = all.next().flatten()?;
        all.all(|other| other == Some(first)).then_some(first)
    })
}

#[test]
fn a_dead_node_is_replaced_and_subscribers_hear_of_it() {
    let (mut cluster, wires) = three();
    let mut wires = Vec::from(wires);
    let old = agreed(&cluster, &mut wires);
    wires.remove(old);
    wires[0].until("SENTINEL MASTER any", "\"num-other-sentinels\" \"2\"");
    wires[0].check_part("SENTINEL SENTINELS any", "\"flags\" \"sentinel\"");
    wires[0].check("SENTINEL REPLICAS any", "[]");
    let mut subscriber = cluster.wire(usize::from(old == 0));
    subscriber.check("SUBSCRIBE +switch-master", "[subscribe +switch-master :1]");

    cluster.kill(old);
    assert_ne!(named(&cluster, &mut wires[0]), Some(old));
    let new = agreed(&cluster, &mut wires);
    cluster.wire(new).until("SET key value", "OK");
    let from = cluster.nodes[old].resp.replace(':', " ");
    let switched = format!("[\"message\" \"+switch-master\" \"orders {from} ");
    let mut messages = std::iter::from_fn(|| subscriber.next());
    assert!(messages.any(|message| message.starts_with(&switched)));
}

#[test]
fn a_formerly_named_node_without_a_majority_closes_its_clients_too() {
    let (mut cluster, wires) = three();
    let mut wires = Vec::from(wires);
    let old = agreed(&cluster, &mut wires);
    wires.remove(old);
    let paused = cluster.nodes[old].pause_tasks();
    eventually(|| named(&cluster, &mut wires[0]).filter(|new| *new != old));
    drop(paused);
    wires[0].until("SENTINEL MASTER any", "\"num-other-sentinels\" \"2\"");
    let mut client = cluster.wire(old);
    eventually(|| named(&cluster, &mut client).filter(|new| *new != old));
    client.until("SET key value", "OK");

    for other in (0..3).filter(|other| *other != old) {
        cluster.kill(other);
    }
    assert_eq!(client.next(), None);
}
