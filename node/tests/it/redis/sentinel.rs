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
fn a_named_node_without_a_majority_closes_its_clients_and_names_none() {
    let (mut cluster, mut wires) = three();
    let at = agreed(&cluster, &mut wires);
    for other in (0..3).filter(|other| *other != at) {
        cluster.kill(other);
    }
    assert_eq!(wires[at].next(), None);
    let mut wire = cluster.wire(at);
    wire.check("SENTINEL GET-MASTER-ADDR-BY-NAME orders", "nil");
    wire.check_part("SENTINEL MASTER orders", "s_down,o_down");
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

#[test]
fn a_node_that_was_just_cut_off_does_not_name_itself() {
    let (cluster, mut wires) = three();
    let at = agreed(&cluster, &mut wires);
    let others = (0..3).filter(|other| *other != at);
    let _paused: Vec<_> = others
        .map(|other| cluster.nodes[other].pause_tasks())
        .collect();
    wires[at].start("SENTINEL GET-MASTER-ADDR-BY-NAME orders");
    // It closes its clients when it notices the fault.
    let reply = wires[at].next();
    assert!(matches!(reply.as_deref(), None | Some("nil")), "{reply:?}");
}

#[test]
fn no_user_can_send_an_event() {
    let (_cluster, [mut user, mut direct, mut by_pattern]) = three();
    let subscribed = "[subscribe +switch-master :1]; [subscribe +49 :2]";
    direct.check("SUBSCRIBE +switch-master +49", subscribed);
    by_pattern.check("PSUBSCRIBE *", "[psubscribe * :1]");
    let script = "return(redis.call('publish',ARGV[1],ARGV[2]))";
    for channel in ["+switch-master", "+sdown", "+odown"] {
        let refusal = format!("-ERR the channel '{channel}' is reserved");
        user.check_start(&format!("SPUBLISH {channel} forged"), &refusal);
        user.check_start(&format!("PUBLISH {channel} forged"), &refusal);
        user.check("MULTI", "OK");
        user.check_start(&format!("PUBLISH {channel} forged"), &refusal);
        user.check_start("EXEC", "-EXECABORT");
        user.check_start(&format!("EVAL {script} 0 {channel} forged"), ":");
    }
    // The log delivers in order, so a forged event would come first.
    user.check_start(&format!("EVAL {script} 0 +49 last"), ":");
    direct.expect("[message +49 last]");
    by_pattern.expect("[pmessage * +49 last]");
}

#[test]
fn a_subscriber_of_events_gets_no_redirected_invalidation() {
    let (cluster, mut user) = alone();
    let mut follower = cluster.wire(0);
    let id = follower.ask("CLIENT ID").replace(':', "");
    let subscribed = "[subscribe +switch-master :1]; [subscribe other :2]";
    follower.check("SUBSCRIBE +switch-master other", subscribed);
    user.check(&format!("CLIENT TRACKING ON REDIRECT {id} BCAST"), "OK");
    user.check("SET forged value", "OK");
    user.check("GET forged", "value");
    user.check("PUBLISH other last", ":1");
    follower.expect("[message other last]");
}

#[test]
fn a_name_must_fit_into_a_message() {
    let (_cluster, mut wire) = alone();
    for name in ["a\nb", &"n".repeat(201)] {
        wire.send_words(&[b"SENTINEL", b"MASTER", name.as_bytes()]);
        wire.expect_start("-ERR a master name has");
    }
    wire.check_start("SENTINEL FAILOVER any", "-ERR unknown subcommand");
}
