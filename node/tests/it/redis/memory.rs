//! Large replies and messages while a client that does not read holds the node's memory.

use super::*;
use crate::cluster::wait_until;
use crate::raw::metric;

/// More than the buffers of a socket take.
const HELD_BYTES: u64 = 32 << 20;

async fn held_bytes(cluster: &TestCluster) -> u64 {
    metric(&cluster.nodes[0].member.http, "kelp_client_held_bytes").await
}

/// Runs `test` with a connection that holds `HELD_BYTES`. The key `big` has a quarter of that.
fn while_overflowing(test: impl AsyncFnOnce(Wire, Wire, &TestCluster)) {
    let options = ClusterOptions::with(|options| options.limits.held_bytes_max = 1 << 20);
    on_one(options, async |mut wire, cluster| {
        let mut holder = Wire::open(&cluster.nodes[0].resp).await;
        wire.until("SETRANGE big 8388607 v", ":8388608").await;
        holder.start("MGET big big big big").await;
        wait_until(async || held_bytes(cluster).await >= HELD_BYTES).await;
        test(wire, holder, cluster).await;
    });
}

#[test]
fn a_large_reply_becomes_an_error_that_reports_the_outcome() {
    while_overflowing(async |mut wire, _holder, _| {
        let load = "SCRIPT LOAD return(redis.call('mget','big','big'))";
        let sha = wire.ask(load).await.replace('"', "");
        let call = format!("EVALSHA {sha} 0");
        wire.check_start(&call, "-TRYAGAIN").await;
        wire.check("MULTI; INCR n; MGET big big; EXEC", "OK; QUEUED; QUEUED")
            .await;
        wire.expect_start("-INDOUBT the command was executed").await;
        wire.check("GET n", "1").await;
    });
}

#[test]
fn a_large_message_is_not_copied_until_there_is_memory() {
    while_overflowing(async |mut wire, holder, cluster| {
        let mut subscriber = Wire::open(&cluster.nodes[0].resp).await;
        subscriber.ask("SUBSCRIBE c").await;
        wire.send_words(&[b"PUBLISH", b"c", &vec![b'm'; 100_000]])
            .await;
        wire.expect(":1").await;
        // The reply to a command overtakes a message that waits.
        subscriber.start("PING").await;
        assert!(subscriber.next().await.unwrap().contains("pong"));
        drop(holder);
        assert!(subscriber.next().await.unwrap().len() > 100_000);
    });
}
