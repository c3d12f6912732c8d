//! Commands about other connections, and what the node records of commands.

use super::*;

#[test]
fn clients_of_other_nodes_are_listed_paused_and_killed() {
    on_three(async |[mut operator, mut client, _], _| {
        client.check("CLIENT SETNAME worker", "OK").await;
        let id = client.ask("CLIENT ID").await;
        let listing = format!("CLIENT LIST ID {}", &id[1..]);
        assert!(operator.ask(&listing).await.contains("name=worker"));
        operator.check("CLIENT PAUSE 600000 WRITE", "OK").await;
        client.check("GET k; SET k v", "nil").await;
        operator.until(&listing, "flags=b").await;
        operator.check("GET k; CLIENT UNPAUSE", "nil; OK").await;
        client.expect("OK").await;
        operator
            .check(&format!("CLIENT KILL ID {}", &id[1..]), ":1")
            .await;
        assert_eq!(client.next().await, None);
    });
}

#[test]
fn replies_can_be_turned_off_and_the_slow_log_hides_passwords() {
    alone(async |mut wire| {
        wire.check("CLIENT REPLY OFF; INCR n; RPUSH l a; CLIENT REPLY ON", "OK")
            .await;
        wire.check(
            &format!(
                "CLIENT REPLY OFF; {}CLIENT REPLY ON",
                "GET n; ".repeat(10_000)
            ),
            "OK",
        )
        .await;
        wire.check("CLIENT REPLY SKIP; INCR n; GET n", "2").await;
        wire.check(
            "CONFIG SET slowlog-log-slower-than 0; AUTH default secret",
            "OK; OK",
        )
        .await;
        let entry = wire.ask("SLOWLOG GET 1").await;
        assert!(
            entry.contains(r#"["AUTH" "(redacted)" "(redacted)"]"#),
            "{entry}"
        );
        assert!(
            wire.ask("INFO commandstats")
                .await
                .contains("cmdstat_incr:calls=2,")
        );
        assert!(
            wire.ask("kelp.configure maxmemory 1")
                .await
                .starts_with("-ERR unknown command")
        );
    });
}

#[test]
fn a_write_pause_lets_scripts_without_writes_pass_and_uses_raise_the_frequency() {
    alone(async |mut wire| {
        wire.check(
            "CONFIG SET maxmemory-policy allkeys-lfu; SET k v; OBJECT FREQ k",
            "OK; OK; :5",
        )
        .await;
        wire.check("CLIENT PAUSE 600000 WRITE; GET k", "OK; v")
            .await;
        wire.send(&wire::encode(&[
            b"EVAL",
            b"#!lua flags=no-writes\nreturn 7",
            b"0",
        ]))
        .await;
        wire.expect(":7").await;
        wire.until("OBJECT FREQ k", ":6").await;
    });
}
