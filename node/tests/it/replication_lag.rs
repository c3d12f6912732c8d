//! The lag that a new leader exports for the dead one.

use crate::cluster::{ClusterOptions, TestCluster, eventually, runtime};
use crate::raw::metric;

const ENTRIES: u64 = 60;

fn check(udp_blocked: bool) {
    let options = ClusterOptions::with(|options| options.udp_blocked = udp_blocked);
    let mut cluster = TestCluster::start_with(3, options);
    let (dead, runtime) = (cluster.wait_for_leader(), runtime());
    let (survivor, dead_id) = ((dead + 1) % 3, cluster.nodes[dead].id.get());
    runtime.block_on(async {
        let client = cluster.client(survivor);
        for _ in 0..ENTRIES {
            client.put("k", "v").await.expect("a majority runs");
        }
        for at in [survivor, (dead + 2) % 3]
            .into_iter()
            .filter(|_| !udp_blocked)
        {
            eventually(async || {
                let mut heard = cluster.report(at).await.ok()?.heartbeats.into_iter();
                heard.find(|heard| heard.peer == dead_id && heard.applied >= Some(ENTRIES))
            })
            .await;
        }
    });
    cluster.kill(dead);
    runtime.block_on(async {
        cluster
            .client(survivor)
            .put("k", "v")
            .await
            .expect("a majority runs");
        let report = cluster.report(survivor).await.expect("it runs");
        let leader = report.leader.expect("a leader took the write");
        let http = &cluster.nodes[usize::from(leader) - 1].member.http;
        let name = format!(r#"kelp_raft_replication_lag_entries{{group="0",peer="{dead_id}"}}"#);
        let lag = metric(http, &name).await;
        assert!((2..ENTRIES).contains(&lag), "{lag}");
    });
}

#[test]
fn it_counts_from_its_last_heartbeat() {
    check(false);
}

#[test]
fn without_heartbeats_it_counts_from_the_election() {
    check(true);
}
