//! The commands with an opcode of their own do the same alone and inside MULTI, where their
//! handlers run.

use kelp_server::testing::local::REDIS_PORT;

use crate::cluster::Cluster;
use crate::notation::commands;

/// What the key `k` holds before each command.
const STARTS: [&str; 6] = [
    "DEL k",
    "SET k 10",
    "SET k 10 EX 900000",
    "SET k text",
    "SET k 9223372036854775807",
    "RPUSH k a",
];

const COMMANDS: &str = "GET k; SET k v; SET k v NX; SET k v XX; SET k v nx nx; SET k v NX XX; \
    SET k v KEEPTTL; SET k v EX 100000; SET k v PX 200000000 XX; SET k v EX x EX 300000; \
    SET k v EXAT 4000000000; SET k v PXAT 4000000000000 NX; SET k v EXAT 1; SET k v EX 0; \
    SET k v EX; SET k v EX 1 PX 1; SET k v EX 1 KEEPTTL; SET k v EX 9223372036854775807; \
    SET k v GET; SET k v IFEQ 10; SET k v other; SETNX k v; SETEX k 100000 v; SETEX k -1 v; \
    PSETEX k 200000000 v; PSETEX k x v; APPEND k 0; MSET k v other w; MSET k v other; \
    INCR k; DECR k; INCRBY k 5; INCRBY k x; INCRBY k +1; DECRBY k -5; \
    DECRBY k -9223372036854775808; EXPIRE k 100000; EXPIRE k 0; EXPIRE k x; EXPIRE k 100000 GT; \
    EXPIRE k 9223372036854775807; PEXPIRE k 200000000; EXPIREAT k 4000000000; PEXPIREAT k 1; \
    PERSIST k; DEL k; DEL k k absent; UNLINK k absent";

#[test]
fn each_gives_the_same_reply_and_state_alone_and_inside_multi() {
    let mut cluster = Cluster::boot(1, "", 1);
    cluster.ready(1);
    let connection = cluster.connect(1, 1, REDIS_PORT);
    cluster.clients.push((String::new(), connection));
    let mut replies = |start: &str, line: &str| {
        let line = format!("DEL k; {start}; {line}; GET k; TTL k");
        cluster.clients[0].1.send(commands(&line));
        cluster.settle();
        let mut replies = cluster.clients[0].1.replies();
        assert!(!replies[..2].concat().contains('-'), "{line}: {replies:?}");
        let ttl: i64 = replies.pop().unwrap()[1..].parse().unwrap();
        (replies.split_off(2), ttl)
    };
    for start in STARTS {
        for command in COMMANDS.split("; ") {
            let (alone, ttl) = replies(start, command);
            let (queued, queued_ttl) = replies(start, &format!("MULTI; {command}; EXEC"));
            let case = format!("{start}; {command}");
            let expected = ["OK", "QUEUED", &format!("[{}]", alone[0]), &alone[1]];
            assert_eq!(queued, expected, "{case}");
            assert_eq!(queued_ttl.min(0), ttl.min(0), "{case}");
            // The TTL of a fixed deadline may have passed a full second meanwhile.
            assert!(queued_ttl.abs_diff(ttl) <= 1, "{case}");
        }
    }
}
