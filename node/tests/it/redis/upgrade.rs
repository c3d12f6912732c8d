//! The commands of release 0.3.0, before and after a cluster reaches their feature version.

use kelp_raft::{ACCESS_FEATURES, KnownFeatures};

use super::*;
use crate::cluster::{ClusterOptions, runtime};
use crate::collections::wait_for_refusal;

const NEW_COMMANDS: &str =
    "MSETEX 1 k v; BITOP DIFF d k e; XADD s ACKED 1 f v; XREAD STREAMS s +; DELIFEQ k v";

#[test]
fn new_commands_name_the_feature_version_that_they_wait_for() {
    let features = Some(KnownFeatures {
        oldest: 1,
        newest: ACCESS_FEATURES,
    });
    let options = ClusterOptions::with(|options| options.features = features);
    let cluster = TestCluster::start_with(1, options);
    runtime().block_on(async {
        let mut wire = Wire::open(&cluster.nodes[0].resp).await;
        wire.until("CONFIG SET maxmemory 0", "OK").await;
        for line in NEW_COMMANDS.split("; ") {
            let reply = wire.ask(line).await;
            let start = "-TRYAGAIN this command needs feature version 9";
            assert!(reply.starts_with(start), "{line}: {reply}");
        }
        wait_for_refusal(&cluster, "DELIFEQ k v", "feature version 9").await;
        wire.check("XADD s 1 acked v; EXISTS k d", "1-0; :0").await;
    });
}

#[test]
fn a_new_cluster_takes_them_from_its_start() {
    alone(|mut wire| async move {
        wire.check(NEW_COMMANDS, ":1; :1; 1-0; [[s [[1-0 [f v]]]]]; :1")
            .await;
    });
}
