//! Collections and scripts through several nodes.

use super::*;

#[test]
fn all_types_and_scripts_survive_a_restart_of_every_node() {
    let (mut cluster, runtime) = (TestCluster::start(3), runtime());
    let script = runtime.block_on(async {
        let [mut wire, ..] = wires(&cluster).await;
        let lines: Vec<_> = (1..=200)
            .map(|n| {
                format!("RPUSH l {n}; HSET h {n} v; SADD s {n}; ZADD z {n} {n}; XADD x {n} f v")
            })
            .collect();
        let replies: Vec<_> = (1..=200)
            .map(|n| format!(":{n}; :1; :1; :1; {n}-0"))
            .collect();
        wire.check(&lines.join("; "), &replies.join("; ")).await;
        wire.ask("SCRIPT LOAD return(redis.call('lpop','l'))")
            .await
            .replace('"', "")
    });
    (0..3).for_each(|at| cluster.stop(at));
    (0..3).for_each(|at| cluster.start_node(at));
    runtime.block_on(async {
        for (popped, mut wire) in (1..).zip(wires(&cluster).await) {
            wire.check(
                "HLEN h; SCARD s; ZRANK z 150; XLEN x; SCAN 0 TYPE zset",
                ":200; :200; :149; :200; [0 [z]]",
            )
            .await;
            wire.check(&format!("EVALSHA {script} 0"), &format!("{popped}"))
                .await;
            for line in ["GET h", "INCR l", "APPEND x y"] {
                wire.check_start(line, "-WRONGTYPE").await;
            }
        }
    });
}

#[test]
fn a_large_reply_to_a_write_reaches_its_client_on_any_node() {
    on_three(async |wires, _| {
        let element = "e".repeat(100_000);
        for mut wire in wires {
            wire.check(
                &format!("RPUSH q {element}; LPOP q; LLEN q"),
                &format!(":1; {element}; :0"),
            )
            .await;
        }
    });
}

#[test]
fn a_key_is_gone_as_soon_as_its_ttl_has_passed() {
    on_three(async |wires, _| {
        for mut wire in wires {
            for (read, absent) in [("GET k", "nil"), ("PTTL k", ":-2")] {
                wire.check("SET k v PX 5", "OK").await;
                tokio::time::sleep(std::time::Duration::from_millis(7)).await;
                wire.check(read, absent).await;
            }
        }
    });
}
