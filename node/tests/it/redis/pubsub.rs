//! Published messages, keyspace notifications and invalidations, across nodes.

use super::*;

#[test]
fn subscribers_on_all_nodes_get_each_message_once_and_in_order() {
    let (_cluster, [mut publisher, mut one, mut other]) = three();
    one.check("SUBSCRIBE news", "[subscribe news :1]");
    other.check(
        "PSUBSCRIBE n*; SSUBSCRIBE news",
        "[psubscribe n* :1]; [ssubscribe news :1]",
    );
    publisher.check(
        "PUBSUB NUMSUB news none; PUBSUB NUMPAT",
        "[news :1 none :0]; :1",
    );
    let lines: Vec<_> = (0..200)
        .map(|number| format!("PUBLISH news {number}"))
        .collect();
    publisher.check(&lines.join("; "), &[":2"; 200].join("; "));
    publisher.check("MULTI; PUBLISH news 200; EXEC", "OK; QUEUED; [:2]");
    for number in 0..=200 {
        one.expect(&format!("[message news {number}]"));
        other.expect(&format!("[pmessage n* news {number}]"));
    }
    publisher.check("SPUBLISH news shard", ":1");
    other.expect("[smessage news shard]");
    one.check_start("GET k", "-ERR Can't execute 'get'");
    one.check(
        "PING; UNSUBSCRIBE; GET k",
        "[pong ]; [unsubscribe news :0]; nil",
    );
}

#[test]
fn notifications_cover_both_protocols_and_expiry() {
    let (cluster, [mut writer, mut listener, _]) = three();
    writer.check("CONFIG SET notify-keyspace-events KA", "OK");
    listener.check("CONFIG GET notify*", "[notify-keyspace-events AK]");
    listener.ask("SUBSCRIBE __keyspace@0__:k");
    cluster.put(2, "k");
    writer.check("DEL k; HSET k f v; PEXPIRE k 1", ":1; :1; :1");
    for event in ["set", "del", "hset", "expire", "expired"] {
        listener.expect(&format!("[message __keyspace@0__:k {event}]"));
    }
}

#[test]
fn a_cached_key_is_invalidated_once_and_with_noloop_not_by_its_own_write() {
    let (_cluster, [mut cache, mut writer, _]) = three();
    cache.ask("HELLO 3");
    cache.check(
        "CLIENT TRACKING ON NOLOOP; MGET a b own; SET own 1",
        "OK; [nil nil nil]; OK",
    );
    writer.check("SET a 1; SET a 2; LPUSH b 1", "OK; OK; :1");
    cache.expect(">[invalidate [a]]; >[invalidate [b]]");
    writer.check("FLUSHALL", "OK");
    cache.expect(">[invalidate nil]");
}

#[test]
fn a_subscriber_that_does_not_read_is_closed() {
    let (cluster, mut slow) = alone();
    let mut publisher = cluster.wire(0);
    slow.ask("SUBSCRIBE c");
    let message = encode(&[b"PUBLISH", b"c", &vec![b'x'; 4 << 20]]);
    for _ in 0..24 {
        publisher.send(&message);
        publisher.next();
    }
    publisher.check("CLIENT LIST TYPE pubsub", "");
}

#[test]
fn with_noloop_a_key_that_is_read_after_an_own_write_stays_tracked() {
    let (_cluster, [mut cache, mut writer, _]) = three();
    cache.ask("HELLO 3");
    cache.check("CLIENT TRACKING ON NOLOOP", "OK");
    for (lines, replies) in [
        ("SET k 1; GET k", "OK; 1"),
        ("MULTI; SET k 1; GET k; EXEC", "OK; QUEUED; QUEUED; [OK 1]"),
    ] {
        cache.check(lines, replies);
        writer.check("SET k 2; SET k 3", "OK; OK");
        cache.expect(">[invalidate [k]]");
        cache.check("DBSIZE; PING", ":1; PONG");
    }
}

#[test]
fn reads_after_tracking_commands_in_a_transaction_are_invalidated() {
    let (_cluster, [mut cache, mut writer, _]) = three();
    cache.ask("HELLO 3");
    for (command, key) in [
        ("CLIENT TRACKING ON OPTOUT", "a"),
        ("CLIENT CACHING NO", "b"),
    ] {
        let replies = format!("OK; QUEUED; QUEUED; [OK nil]; >[invalidate [{key}]]");
        cache.check(&format!("MULTI; {command}; GET {key}; EXEC"), &replies);
    }
    cache.check("GET c", "nil");
    writer.check("SET c 1", "OK");
    cache.expect(">[invalidate [c]]");
}

#[test]
fn a_read_that_was_blocked_is_invalidated_after_its_reply() {
    let (_cluster, [mut cache, mut writer, _]) = three();
    cache.ask("HELLO 3");
    cache.check("CLIENT TRACKING ON; XREAD BLOCK 0 STREAMS s 0", "OK");
    writer.until("CLIENT LIST", "flags=bt");
    writer.check("XADD s 1-1 a b", "1-1");
    while cache.next().unwrap().starts_with('>') {}
    cache.expect(">[invalidate [s]]");
}
