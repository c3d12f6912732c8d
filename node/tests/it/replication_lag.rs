//! The lag that a new leader exports for the dead one.

use crate::cluster::{TestCluster, eventually};

const ENTRIES: u64 = 60;

fn check(udp_blocked: bool) {
    let mut cluster = TestCluster::configured(3, |options| options.udp_blocked = udp_blocked);
    let dead = cluster.wait_for_leader();
    let (survivor, dead_id) = ((dead + 1) % 3, cluster.nodes[dead].id.get());
    cluster.put_often(survivor, "k", ENTRIES);
    let listeners = [survivor, (dead + 2) % 3];
    for at in listeners.into_iter().filter(|_| !udp_blocked) {
        eventually(|| {
            let mut heard = cluster.report(at).ok()?.heartbeats.into_iter();
            heard.find(|heard| heard.peer == dead_id && heard.applied >= Some(ENTRIES))
        });
    }
    cluster.kill(dead);
    cluster.put(survivor, "k");
    let report = cluster.report(survivor).expect("it runs");
    let leader = report.leader.expect("a leader took the write");
    let name = format!(r#"kelp_raft_replication_lag_entries{{group="0",peer="{dead_id}"}}"#);
    let lag = cluster.metric(usize::from(leader) - 1, &name);
    assert!((2..ENTRIES).contains(&lag), "{lag}");
}

#[test]
fn it_counts_from_its_last_heartbeat() {
    check(false);
}

#[test]
fn without_heartbeats_it_counts_from_the_election() {
    check(true);
}
