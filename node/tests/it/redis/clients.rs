//! Commands about other connections, and what the node records of commands.

use super::*;

#[test]
fn clients_of_other_nodes_are_listed_paused_and_killed() {
    let (_cluster, [mut operator, mut client, _]) = three();
    client.check("CLIENT SETNAME worker", "OK");
    let id = client.ask("CLIENT ID");
    let listing = format!("CLIENT LIST ID {}", &id[1..]);
    operator.check_part(&listing, "name=worker");
    operator.check("CLIENT PAUSE 600000 WRITE", "OK");
    client.check("GET k; SET k v", "nil");
    operator.until(&listing, "flags=b");
    operator.check("GET k; CLIENT UNPAUSE", "nil; OK");
    client.expect("OK");
    operator.check(&format!("CLIENT KILL ID {}", &id[1..]), ":1");
    assert_eq!(client.next(), None);
}

#[test]
fn replies_can_be_turned_off_and_the_slow_log_hides_passwords() {
    let (_cluster, mut wire) = alone();
    wire.check("CLIENT REPLY OFF; INCR n; RPUSH l a; CLIENT REPLY ON", "OK");
    let reads = "GET n; ".repeat(10_000);
    let lines = format!("CLIENT REPLY OFF; {reads}CLIENT REPLY ON");
    wire.check(&lines, "OK");
    wire.check("CLIENT REPLY SKIP; INCR n; GET n", "2");
    wire.check(
        "CONFIG SET slowlog-log-slower-than 0; AUTH default secret",
        "OK; OK",
    );
    wire.check_part("SLOWLOG GET 1", r#"["AUTH" "(redacted)" "(redacted)"]"#);
    wire.check_part("INFO commandstats", "cmdstat_incr:calls=2,");
    wire.check_start("kelp.configure maxmemory 1", "-ERR unknown command");
}

#[test]
fn a_write_pause_lets_scripts_without_writes_pass_and_uses_raise_the_frequency() {
    let (_cluster, mut wire) = alone();
    wire.check(
        "CONFIG SET maxmemory-policy allkeys-lfu; SET k v; OBJECT FREQ k",
        "OK; OK; :5",
    );
    wire.check("CLIENT PAUSE 600000 WRITE; GET k", "OK; v");
    wire.send_words(&[b"EVAL", b"#!lua flags=no-writes\nreturn 7", b"0"]);
    wire.expect(":7");
    wire.until("OBJECT FREQ k", ":6");
}

#[test]
fn a_paused_client_that_leaves_is_closed_and_its_command_is_not_executed() {
    let (_cluster, [mut operator, mut client, _]) = three();
    operator.check("CLIENT PAUSE 600000 WRITE", "OK");
    client.start("SET k v; SET k w");
    operator.until("CLIENT LIST", "flags=b");
    drop(client);
    wait_until(|| !operator.ask("CLIENT LIST").contains("flags=b"));
    operator.check("CLIENT UNPAUSE; EXISTS k", "OK; :0");
}

#[test]
fn surplus_arguments_and_impossible_keys_get_the_replies_of_redis() {
    let (_cluster, mut wire) = alone();
    wire.check(
        "slowlog get 1 2",
        "-ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.",
    );
    wire.check("RPUSH a 1; EXISTS a", ":1; :1");
    wire.send_words(&[b"DEL", b"", b"a", &vec![b'k'; 40_000]]);
    wire.expect(":1");
}

#[test]
fn a_transaction_cannot_start_monitoring() {
    let (_cluster, mut wire) = alone();
    let replies = "OK; QUEUED; [-ERR MONITOR isn't allowed for DENY BLOCKING client]";
    wire.check("MULTI; MONITOR; EXEC", replies);
}

#[test]
fn info_has_the_memory_and_processor_time_of_the_process() {
    let (_cluster, mut wire) = alone();
    let info = wire.ask("INFO");
    for name in [
        "used_cpu_sys",
        "used_memory_rss",
        "used_memory_peak_human",
        "total_system_memory",
    ] {
        assert!(info.contains(&format!("\n{name}:")), "{name} in {info}");
    }
}
