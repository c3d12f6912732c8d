//! The subscribers that PUBLISH counts in a script, while clients and nodes come and go.

use kelp_node::members::RequestedChange;

use super::*;

const PUBLISH: &str = "EVAL return(redis.call('publish','news','m')) 0";

fn subscriber(cluster: &TestCluster, at: usize) -> Wire {
    let mut wire = cluster.wire(at);
    wire.check("SUBSCRIBE news", "[subscribe news :1]");
    wire
}

/// Three nodes with a subscriber each, and a publisher on the leader, whose index is returned too.
fn three_subscribers() -> (TestCluster, usize, Wire, [Wire; 3]) {
    let cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let mut publisher = Vec::from(wires(&cluster)).remove(leader);
    let subscribers = [0, 1, 2].map(|at| subscriber(&cluster, at));
    publisher.check(PUBLISH, ":3");
    (cluster, leader, publisher, subscribers)
}

#[test]
fn a_subscription_counts_on_all_nodes_from_its_acknowledgement_to_its_end() {
    let (_cluster, [mut publisher, mut one, mut other]) = three();
    one.check("SUBSCRIBE news", "[subscribe news :1]");
    publisher.check(PUBLISH, ":1");
    let replies = "[psubscribe n* :1]; [ssubscribe news :1]";
    other.check("PSUBSCRIBE n*; SSUBSCRIBE news", replies);
    publisher.check(PUBLISH, ":2");
    let numsub = "EVAL return(redis.call('pubsub','numsub','news')) 0";
    publisher.check(numsub, "[news :1]");
    let replies = "OK; QUEUED; [:1]";
    publisher.check("MULTI; SPUBLISH news m; EXEC", replies);
    one.start("UNSUBSCRIBE");
    drop(other);
    publisher.until(PUBLISH, ":0");
}

#[test]
fn clients_that_come_and_go_never_hide_a_subscriber() {
    let (cluster, [mut publisher, ..]) = three();
    let come_and_go = |client: usize| {
        let mut asker = cluster.wire((client + 1) % 3);
        for _ in 0..10 {
            let _subscriber = subscriber(&cluster, client % 3);
            let count = asker.ask(PUBLISH);
            assert!(count.starts_with(':') && count != ":0", "{count}");
        }
    };
    thread::scope(|scope| {
        for client in 0..20 {
            scope.spawn(move || come_and_go(client));
        }
    });
    publisher.until(PUBLISH, ":0");
}

#[test]
fn the_subscribers_of_stopped_restarted_and_removed_nodes_stop_counting() {
    let (mut cluster, leader, mut publisher, _subscribers) = three_subscribers();
    let (first, last) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.stop(first);
    publisher.until(PUBLISH, ":2");
    cluster.kill(leader);
    // Without a majority, it cannot log that its subscriber has left.
    cluster.stop(last);
    cluster.start_node(first);
    cluster.start_node(last);
    let id = cluster.nodes[leader].id.get();
    let removal = RequestedChange::Remove { id, force: true };
    let mut publisher = cluster.wire(first);
    // Until the next election, both nodes still name the dead leader.
    publisher.until("SET k v", "OK");
    crate::membership::change(&cluster, first, removal).expect("two voters remain");
    publisher.until(PUBLISH, ":0");
}

#[test]
fn the_subscribers_of_a_dead_node_stop_counting() {
    let (mut cluster, leader, mut publisher, _subscribers) = three_subscribers();
    cluster.kill((leader + 1) % 3);
    publisher.check(PUBLISH, ":3");
    publisher.until(PUBLISH, ":2");
}

#[test]
fn without_a_majority_no_subscription_is_acknowledged() {
    let (mut cluster, leader, mut publisher, _subscribers) = three_subscribers();
    cluster.kill((leader + 1) % 3);
    cluster.kill((leader + 2) % 3);
    publisher.check_start("SUBSCRIBE other", "-TRYAGAIN");
    assert_eq!(publisher.next(), None);
}

#[test]
fn a_node_whose_counts_were_removed_closes_its_subscribers_and_counts_new_ones() {
    let cluster = TestCluster::start(1);
    let mut publisher = cluster.wire(0);
    publisher.until(PUBLISH, ":0");
    let mut first = subscriber(&cluster, 0);
    cluster.nodes[0].remove_subscriber_counts();
    assert_eq!(first.next(), None);
    let _second = subscriber(&cluster, 0);
    publisher.until(PUBLISH, ":1");
}

#[test]
fn a_full_disk_refuses_no_subscription() {
    let cluster = TestCluster::start(1);
    cluster.nodes[0].disk.set_free(0);
    let mut publisher = cluster.wire(0);
    publisher.until("SET k v", "-OOM");
    publisher.until(PUBLISH, ":0");
    let _subscriber = subscriber(&cluster, 0);
    publisher.check(PUBLISH, ":1");
}

#[test]
fn a_restored_cluster_has_no_subscribers() {
    let mut cluster = TestCluster::start(1);
    let folder = cluster.backup_folder();
    let subscriber = subscriber(&cluster, 0);
    cluster.wire(0).until(PUBLISH, ":1");
    block_on(kelp_node::backup::take(&cluster.client(0), &folder)).expect("it is taken");
    drop(subscriber);
    cluster.replace_by(&folder).expect("it is restored");
    cluster.start_node(0);
    cluster.wait_for_leader();
    let mut publisher = cluster.wire(0);
    publisher.check(PUBLISH, ":0");
}

#[test]
fn an_upgrade_counts_earlier_subscribers_and_only_then_takes_channel_rules() {
    let mut cluster = TestCluster::start_with(3, release_0_2());
    cluster.wait_for_leader();
    let upgrade = |cluster: &mut TestCluster, at| {
        cluster.stop(at);
        cluster.options.features = None;
        cluster.start_node(at);
        cluster.wait_for_leader();
    };
    upgrade(&mut cluster, 0);
    upgrade(&mut cluster, 1);
    let [_, mut publisher, _] = wires(&cluster);
    let _subscriber = subscriber(&cluster, 0);
    publisher.check(PUBLISH, ":0");
    publisher.check_part("ACL SETUSER u resetchannels", "need feature version 9");

    upgrade(&mut cluster, 2);
    publisher.until(PUBLISH, ":1");
    publisher.until("ACL SETUSER u resetchannels", "OK");
}
