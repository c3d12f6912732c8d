//! Published messages, keyspace notifications and invalidations, across nodes.

use super::*;

#[test]
fn subscribers_on_all_nodes_get_each_message_once_and_in_order() {
    on_three(async |[mut publisher, mut one, mut other], _| {
        one.check("SUBSCRIBE news", "[subscribe news :1]").await;
        other
            .check(
                "PSUBSCRIBE n*; SSUBSCRIBE news",
                "[psubscribe n* :1]; [ssubscribe news :1]",
            )
            .await;
        publisher
            .check(
                "PUBSUB NUMSUB news none; PUBSUB NUMPAT",
                "[news :1 none :0]; :1",
            )
            .await;
        let lines: Vec<_> = (0..200)
            .map(|number| format!("PUBLISH news {number}"))
            .collect();
        publisher
            .check(&lines.join("; "), &[":2"; 200].join("; "))
            .await;
        publisher
            .check("MULTI; PUBLISH news 200; EXEC", "OK; QUEUED; [:2]")
            .await;
        for number in 0..=200 {
            one.expect(&format!("[message news {number}]")).await;
            other.expect(&format!("[pmessage n* news {number}]")).await;
        }
        publisher.check("SPUBLISH news shard", ":1").await;
        other.expect("[smessage news shard]").await;
        one.check_start("GET k", "-ERR Can't execute 'get'").await;
        one.check(
            "PING; UNSUBSCRIBE; GET k",
            "[pong ]; [unsubscribe news :0]; nil",
        )
        .await;
    });
}

#[test]
fn notifications_cover_both_protocols_and_expiry() {
    on_three(async |[mut writer, mut listener, _], cluster| {
        writer
            .check("CONFIG SET notify-keyspace-events KA", "OK")
            .await;
        listener
            .check("CONFIG GET notify*", "[notify-keyspace-events AK]")
            .await;
        listener.ask("SUBSCRIBE __keyspace@0__:k").await;
        cluster.client(2).put(b"k", b"v").await.unwrap();
        writer
            .check("DEL k; HSET k f v; PEXPIRE k 1", ":1; :1; :1")
            .await;
        for event in ["set", "del", "hset", "expire", "expired"] {
            listener
                .expect(&format!("[message __keyspace@0__:k {event}]"))
                .await;
        }
    });
}

#[test]
fn a_cached_key_is_invalidated_once_and_with_noloop_not_by_its_own_write() {
    on_three(async |[mut cache, mut writer, _], _| {
        cache.ask("HELLO 3").await;
        cache
            .check(
                "CLIENT TRACKING ON NOLOOP; MGET a b own; SET own 1",
                "OK; [nil nil nil]; OK",
            )
            .await;
        writer
            .check("SET a 1; SET a 2; LPUSH b 1", "OK; OK; :1")
            .await;
        cache.expect(">[invalidate [a]]; >[invalidate [b]]").await;
        writer.check("FLUSHALL", "OK").await;
        cache.expect(">[invalidate nil]").await;
    });
}

#[test]
fn a_subscriber_that_does_not_read_is_closed() {
    on_one(ClusterOptions::default(), async |mut slow, cluster| {
        let mut publisher = Wire::open(&cluster.nodes[0].resp).await;
        slow.ask("SUBSCRIBE c").await;
        let message = wire::encode(&[b"PUBLISH", b"c", &vec![b'x'; 4 << 20]]);
        for _ in 0..24 {
            publisher.send(&message).await;
            publisher.next().await;
        }
        publisher.check("CLIENT LIST TYPE pubsub", "").await;
    });
}

#[test]
fn with_noloop_a_key_that_is_read_after_an_own_write_stays_tracked() {
    on_three(async |[mut cache, mut writer, _], _| {
        cache.ask("HELLO 3").await;
        cache.check("CLIENT TRACKING ON NOLOOP", "OK").await;
        for (lines, replies) in [
            ("SET k 1; GET k", "OK; 1"),
            ("MULTI; SET k 1; GET k; EXEC", "OK; QUEUED; QUEUED; [OK 1]"),
        ] {
            cache.check(lines, replies).await;
            writer.check("SET k 2; SET k 3", "OK; OK").await;
            cache.expect(">[invalidate [k]]").await;
            cache.check("DBSIZE; PING", ":1; PONG").await;
        }
    });
}

#[test]
fn reads_after_tracking_commands_in_a_transaction_are_invalidated() {
    on_three(async |[mut cache, mut writer, _], _| {
        cache.ask("HELLO 3").await;
        for (command, key) in [
            ("CLIENT TRACKING ON OPTOUT", "a"),
            ("CLIENT CACHING NO", "b"),
        ] {
            let replies = format!("OK; QUEUED; QUEUED; [OK nil]; >[invalidate [{key}]]");
            cache
                .check(&format!("MULTI; {command}; GET {key}; EXEC"), &replies)
                .await;
        }
        cache.check("GET c", "nil").await;
        writer.check("SET c 1", "OK").await;
        cache.expect(">[invalidate [c]]").await;
    });
}

#[test]
fn a_read_that_was_blocked_is_invalidated_after_its_reply() {
    on_three(async |[mut cache, mut writer, _], _| {
        cache.ask("HELLO 3").await;
        cache
            .check("CLIENT TRACKING ON; XREAD BLOCK 0 STREAMS s 0", "OK")
            .await;
        writer.until("CLIENT LIST", "flags=bt").await;
        writer.check("XADD s 1-1 a b", "1-1").await;
        while cache.next().await.unwrap().starts_with('>') {}
        cache.expect(">[invalidate [s]]").await;
    });
}
