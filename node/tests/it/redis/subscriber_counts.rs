//! The subscribers that PUBLISH counts in a script, while clients and nodes come and go.

use kelp_server::ports::services::backup::{TakeOptions, take};

use super::*;

const PUBLISH: &str = "EVAL return(redis.call('publish','news','m')) 0";

fn subscriber(cluster: &TestCluster, at: usize) -> Wire {
    let mut wire = cluster.wire(at);
    wire.check("SUBSCRIBE news", "[subscribe news :1]");
    wire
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
fn a_restored_cluster_has_no_subscribers() {
    let mut cluster = TestCluster::start(1);
    let folder = cluster.backup_folder();
    let subscriber = subscriber(&cluster, 0);
    cluster.wire(0).until(PUBLISH, ":1");
    block_on(take(
        &cluster.client(0),
        &folder,
        TakeOptions::default(),
        |_, _| {},
    ))
    .expect("it is taken");
    drop(subscriber);
    cluster.replace_by(&folder).expect("it is restored");
    cluster.start_node(0);
    cluster.wait_for_leader();
    let mut publisher = cluster.wire(0);
    publisher.check(PUBLISH, ":0");
}
