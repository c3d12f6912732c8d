//! Commands about other connections, and what the node records of commands.

use super::*;
use crate::cluster::wait_until;

#[test]
fn clients_of_other_nodes_are_listed_paused_and_killed() {
    on_three(async |[mut operator, mut client, _], _| {
        client.check("CLIENT SETNAME worker", "OK").await;
        let id = client.ask("CLIENT ID").await;
        let listing = format!("CLIENT LIST ID {}", &id[1..]);
        operator.check_part(&listing, "name=worker").await;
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
        let reads = "GET n; ".repeat(10_000);
        let lines = format!("CLIENT REPLY OFF; {reads}CLIENT REPLY ON");
        wire.check(&lines, "OK").await;
        wire.check("CLIENT REPLY SKIP; INCR n; GET n", "2").await;
        wire.check(
            "CONFIG SET slowlog-log-slower-than 0; AUTH default secret",
            "OK; OK",
        )
        .await;
        wire.check_part("SLOWLOG GET 1", r#"["AUTH" "(redacted)" "(redacted)"]"#)
            .await;
        wire.check_part("INFO commandstats", "cmdstat_incr:calls=2,")
            .await;
        wire.check_start("kelp.configure maxmemory 1", "-ERR unknown command")
            .await;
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
        wire.send_words(&[b"EVAL", b"#!lua flags=no-writes\nreturn 7", b"0"])
            .await;
        wire.expect(":7").await;
        wire.until("OBJECT FREQ k", ":6").await;
    });
}

#[test]
fn a_paused_client_that_leaves_is_closed_and_its_command_is_not_executed() {
    on_three(async |[mut operator, mut client, _], _| {
        operator.check("CLIENT PAUSE 600000 WRITE", "OK").await;
        client.start("SET k v; SET k w").await;
        operator.until("CLIENT LIST", "flags=b").await;
        drop(client);
        wait_until(async || !operator.ask("CLIENT LIST").await.contains("flags=b")).await;
        operator.check("CLIENT UNPAUSE; EXISTS k", "OK; :0").await;
    });
}

#[test]
fn surplus_arguments_and_impossible_keys_get_the_replies_of_redis() {
    alone(async |mut wire| {
        wire.check(
            "slowlog get 1 2",
            "-ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.",
        )
        .await;
        wire.check("RPUSH a 1; EXISTS a", ":1; :1").await;
        wire.send_words(&[b"DEL", b"", b"a", &vec![b'k'; 40_000]])
            .await;
        wire.expect(":1").await;
    });
}

#[test]
fn a_transaction_cannot_start_monitoring() {
    alone(async |mut wire| {
        let replies = "OK; QUEUED; [-ERR MONITOR isn't allowed for DENY BLOCKING client]";
        wire.check("MULTI; MONITOR; EXEC", replies).await;
    });
}

#[test]
#[cfg(target_os = "linux")]
fn info_has_the_memory_and_processor_time_of_the_process() {
    alone(async |mut wire| {
        let info = wire.ask("INFO").await;
        for name in [
            "used_cpu_sys",
            "used_memory_rss",
            "used_memory_peak_human",
            "total_system_memory",
        ] {
            assert!(info.contains(&format!("\n{name}:")), "{name} in {info}");
        }
    });
}
