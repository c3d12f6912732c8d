//! Collections and scripts through several nodes.

use super::*;

#[test]
fn all_types_and_scripts_survive_a_restart_of_every_node() {
    let mut cluster = TestCluster::start(3);
    let [mut wire, ..] = wires(&cluster);
    let lines: Vec<_> = (1..=200)
        .map(|n| format!("RPUSH l {n}; HSET h {n} v; SADD s {n}; ZADD z {n} {n}; XADD x {n} f v"))
        .collect();
    let replies: Vec<_> = (1..=200)
        .map(|n| format!(":{n}; :1; :1; :1; {n}-0"))
        .collect();
    wire.check(&lines.join("; "), &replies.join("; "));
    let script = wire
        .ask("SCRIPT LOAD return(redis.call('lpop','l'))")
        .replace('"', "");
    drop(wire);
    cluster.stop_all();
    cluster.start_all();
    for (popped, mut wire) in (1..).zip(wires(&cluster)) {
        wire.check(
            "HLEN h; SCARD s; ZRANK z 150; XLEN x; SCAN 0 TYPE zset",
            ":200; :200; :149; :200; [0 [z]]",
        );
        wire.check(&format!("EVALSHA {script} 0"), &format!("{popped}"));
        for line in ["GET h", "INCR l", "APPEND x y"] {
            wire.check_start(line, "-WRONGTYPE");
        }
    }
}

#[test]
fn a_large_reply_to_a_write_reaches_its_client_on_any_node() {
    let (_cluster, wires) = three();
    let element = "e".repeat(100_000);
    for mut wire in wires {
        wire.check(
            &format!("RPUSH q {element}; LPOP q; LLEN q"),
            &format!(":1; {element}; :0"),
        );
    }
}

#[test]
fn a_key_is_gone_as_soon_as_its_ttl_has_passed() {
    let (_cluster, wires) = three();
    for mut wire in wires {
        for (read, absent) in [("GET k", "nil"), ("PTTL k", ":-2")] {
            wire.check("SET k v PX 5", "OK");
            thread::sleep(Duration::from_millis(7));
            wire.check(read, absent);
        }
    }
}
