//! The subscribers that PUBLISH counts in a script, while clients and nodes come and go.

use std::sync::Arc;

use futures_util::future::join_all;
use kelp_node::members::RequestedChange;
use kelp_storage::{BackupFolder, RealFs};

use super::*;

const PUBLISH: &str = "EVAL return(redis.call('publish','news','m')) 0";

async fn subscriber(cluster: &TestCluster, at: usize) -> Wire {
    let mut wire = Wire::open(&cluster.nodes[at].resp).await;
    wire.check("SUBSCRIBE news", "[subscribe news :1]").await;
    wire
}

/// Three nodes with a subscriber each, and a publisher on the leader, whose index is returned too.
fn three_subscribers(runtime: &Runtime) -> (TestCluster, usize, Wire, Vec<Wire>) {
    let cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let (publisher, subscribers) = runtime.block_on(async {
        let mut publisher = Vec::from(wires(&cluster).await).remove(leader);
        let subscribers = join_all((0..3).map(|at| subscriber(&cluster, at))).await;
        publisher.check(PUBLISH, ":3").await;
        (publisher, subscribers)
    });
    (cluster, leader, publisher, subscribers)
}

#[test]
fn a_subscription_counts_on_all_nodes_from_its_acknowledgement_to_its_end() {
    on_three(async |[mut publisher, mut one, mut other], _| {
        one.check("SUBSCRIBE news", "[subscribe news :1]").await;
        publisher.check(PUBLISH, ":1").await;
        let replies = "[psubscribe n* :1]; [ssubscribe news :1]";
        other.check("PSUBSCRIBE n*; SSUBSCRIBE news", replies).await;
        publisher.check(PUBLISH, ":2").await;
        let numsub = "EVAL return(redis.call('pubsub','numsub','news')) 0";
        publisher.check(numsub, "[news :1]").await;
        let replies = "OK; QUEUED; [:1]";
        publisher
            .check("MULTI; SPUBLISH news m; EXEC", replies)
            .await;
        one.start("UNSUBSCRIBE").await;
        drop(other);
        publisher.until(PUBLISH, ":0").await;
    });
}

#[test]
fn clients_that_come_and_go_never_hide_a_subscriber() {
    on_three(async |[mut publisher, ..], cluster| {
        let clients = (0..20).map(async |client| {
            let mut asker = Wire::open(&cluster.nodes[(client + 1) % 3].resp).await;
            for _ in 0..10 {
                let _subscriber = subscriber(cluster, client % 3).await;
                let count = asker.ask(PUBLISH).await;
                assert!(count.starts_with(':') && count != ":0", "{count}");
            }
        });
        join_all(clients).await;
        publisher.until(PUBLISH, ":0").await;
    });
}

#[test]
fn the_subscribers_of_stopped_restarted_and_removed_nodes_stop_counting() {
    let runtime = runtime();
    let (mut cluster, leader, mut publisher, _subscribers) = three_subscribers(&runtime);
    let (first, last) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.stop(first);
    runtime.block_on(publisher.until(PUBLISH, ":2"));
    cluster.kill(leader);
    // Without a majority, it cannot log that its subscriber has left.
    cluster.stop(last);
    cluster.start_node(first);
    cluster.start_node(last);
    let id = cluster.nodes[leader].id.get();
    let removal = RequestedChange::Remove { id, force: true };
    let mut publisher = runtime.block_on(Wire::open(&cluster.nodes[first].resp));
    // Until the next election, both nodes still name the dead leader.
    runtime.block_on(publisher.until("SET k v", "OK"));
    crate::membership::change(&cluster, first, removal).expect("two voters remain");
    runtime.block_on(publisher.until(PUBLISH, ":0"));
}

#[test]
fn the_subscribers_of_a_dead_node_stop_counting() {
    let runtime = runtime();
    let (mut cluster, leader, mut publisher, _subscribers) = three_subscribers(&runtime);
    cluster.kill((leader + 1) % 3);
    runtime.block_on(async {
        publisher.check(PUBLISH, ":3").await;
        publisher.until(PUBLISH, ":2").await;
    });
}

#[test]
fn without_a_majority_no_subscription_is_acknowledged() {
    let runtime = runtime();
    let (mut cluster, leader, mut publisher, _subscribers) = three_subscribers(&runtime);
    cluster.kill((leader + 1) % 3);
    cluster.kill((leader + 2) % 3);
    runtime.block_on(async {
        publisher.check_start("SUBSCRIBE other", "-TRYAGAIN").await;
        assert_eq!(publisher.next().await, None);
    });
}

#[test]
fn a_node_whose_counts_were_removed_closes_its_subscribers_and_counts_new_ones() {
    let (cluster, runtime) = (TestCluster::start(1), runtime());
    let mut publisher = runtime.block_on(Wire::open(&cluster.nodes[0].resp));
    runtime.block_on(publisher.until(PUBLISH, ":0"));
    let mut first = runtime.block_on(subscriber(&cluster, 0));
    cluster.remove_subscriber_counts(0);
    runtime.block_on(async {
        assert_eq!(first.next().await, None);
        let _second = subscriber(&cluster, 0).await;
        publisher.until(PUBLISH, ":1").await;
    });
}

#[test]
fn a_full_disk_refuses_no_subscription() {
    let cluster = TestCluster::start(1);
    cluster.nodes[0].disk.set_free(0);
    runtime().block_on(async {
        let mut publisher = Wire::open(&cluster.nodes[0].resp).await;
        publisher.until("SET k v", "-OOM").await;
        publisher.until(PUBLISH, ":0").await;
        let _subscriber = subscriber(&cluster, 0).await;
        publisher.check(PUBLISH, ":1").await;
    });
}

#[test]
fn a_restored_cluster_has_no_subscribers() {
    let (mut cluster, runtime) = (TestCluster::start(1), runtime());
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let folder = BackupFolder::new(Arc::new(RealFs), &directory.path().join("backup"));
    runtime.block_on(async {
        let _subscriber = subscriber(&cluster, 0).await;
        let mut publisher = Wire::open(&cluster.nodes[0].resp).await;
        publisher.until(PUBLISH, ":1").await;
        let taken = kelp_node::backup::take(&cluster.client(0), &folder).await;
        taken.expect("it is taken");
    });
    cluster.stop(0);
    cluster.change_authority();
    cluster.restore(0, &folder).expect("it is restored");
    cluster.start_node(0);
    cluster.wait_for_leader();
    runtime.block_on(async {
        let mut publisher = Wire::open(&cluster.nodes[0].resp).await;
        publisher.check(PUBLISH, ":0").await;
    });
}

#[test]
fn an_upgrade_counts_earlier_subscribers_and_only_then_takes_channel_rules() {
    let (mut cluster, runtime) = (TestCluster::start_with(3, release_0_2()), runtime());
    cluster.wait_for_leader();
    let upgrade = |cluster: &mut TestCluster, at| {
        cluster.stop(at);
        cluster.options.features = None;
        cluster.start_node(at);
        cluster.wait_for_leader();
    };
    upgrade(&mut cluster, 0);
    upgrade(&mut cluster, 1);
    let (mut publisher, _subscriber) = runtime.block_on(async {
        let [_, mut publisher, _] = wires(&cluster).await;
        let subscriber = subscriber(&cluster, 0).await;
        publisher.check(PUBLISH, ":0").await;
        publisher
            .check_part("ACL SETUSER u resetchannels", "need feature version 9")
            .await;
        (publisher, subscriber)
    });
    upgrade(&mut cluster, 2);
    runtime.block_on(async {
        publisher.until(PUBLISH, ":1").await;
        publisher.until("ACL SETUSER u resetchannels", "OK").await;
    });
}
