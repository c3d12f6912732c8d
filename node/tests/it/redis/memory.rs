//! Large replies and messages while a client that does not read holds the node's memory.

use super::*;

/// More than the buffers of a socket take.
const HELD_BYTES: u64 = 32 << 20;

/// A node, a connection, and another that holds `HELD_BYTES`. The key `big` has a quarter of that.
fn overflowing() -> (TestCluster, Wire, Wire) {
    let options = ClusterOptions::with(|options| options.limits.held_bytes_max = 1 << 20);
    let (cluster, mut wire) = alone_with(options);
    let mut holder = cluster.wire(0);
    wire.until("SETRANGE big 8388607 v", ":8388608");
    holder.start("MGET big big big big");
    wait_until(|| cluster.metric(0, "kelp_client_held_bytes") >= HELD_BYTES);
    (cluster, wire, holder)
}

#[test]
fn a_large_reply_becomes_an_error_that_reports_the_outcome() {
    let (_cluster, mut wire, _holder) = overflowing();
    // The reply is longer than the largest string.
    let load = "SCRIPT LOAD return(redis.call('mget','big','big','big'))";
    let sha = wire.ask(load).replace('"', "");
    let call = format!("EVALSHA {sha} 0");
    wire.check_start(&call, "-TRYAGAIN");
    wire.check("MULTI; INCR n; MGET big big; EXEC", "OK; QUEUED; QUEUED");
    wire.expect_start("-INDOUBT the command was executed");
    wire.check("GET n", "1");
}

#[test]
fn a_large_message_is_not_copied_until_there_is_memory() {
    let (cluster, mut wire, holder) = overflowing();
    let mut subscriber = cluster.wire(0);
    subscriber.ask("SUBSCRIBE c");
    wire.send_words(&[b"PUBLISH", b"c", &vec![b'm'; 100_000]]);
    wire.expect(":1");
    // The reply to a command overtakes a message that waits.
    subscriber.start("PING");
    assert!(subscriber.next().unwrap().contains("pong"));
    drop(holder);
    assert!(subscriber.next().unwrap().len() > 100_000);
}
