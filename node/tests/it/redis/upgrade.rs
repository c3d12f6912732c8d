//! The commands of release 0.3.0, before and after a cluster reaches their feature version.

use super::*;
use crate::collections::wait_for_refusal;

const NEW_COMMANDS: &str =
    "MSETEX 1 k v; BITOP DIFF d k e; XADD s ACKED 1 f v; XREAD STREAMS s +; DELIFEQ k v";

#[test]
fn new_commands_name_the_feature_version_that_they_wait_for() {
    let (cluster, mut wire) = alone_with(release_0_2());
    wire.until("CONFIG SET maxmemory 0", "OK");
    for line in NEW_COMMANDS.split("; ") {
        let start = "-TRYAGAIN this command needs feature version 9";
        wire.check_start(line, start);
    }
    let refusal = wait_for_refusal(&cluster, "DELIFEQ k v", "feature version 9");
    block_on(refusal);
    wire.check("XADD s 1 acked v; EXISTS k d", "1-0; :0");
}

#[test]
fn a_new_cluster_takes_them_from_its_start() {
    let (_cluster, mut wire) = alone();
    wire.check(NEW_COMMANDS, ":1; :1; 1-0; [[s [[1-0 [f v]]]]]; :1");
}
