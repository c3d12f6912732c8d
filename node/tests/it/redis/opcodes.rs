//! The commands with an opcode of their own do the same alone and inside MULTI, where their
//! handlers run.

use super::*;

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

/// In seconds. The TTLs above differ by far more, and the test takes far less.
const TTL_DIFFERENCE_MAX: u64 = 10_000;

#[test]
fn each_gives_the_same_reply_and_state_alone_and_inside_multi() {
    let (_cluster, mut wire) = alone();
    for start in STARTS {
        for command in COMMANDS.split("; ") {
            begin(&mut wire, start);
            let reply = wire.ask(command);
            let (value, ttl) = state(&mut wire);

            begin(&mut wire, start);
            wire.check(&format!("MULTI; {command}"), "OK; QUEUED");
            let case = format!("{start}; {command}");
            assert_eq!(wire.ask("EXEC"), format!("[{reply}]"), "{case}");
            let (queued_value, queued_ttl) = state(&mut wire);
            assert_eq!(queued_value, value, "{case}");
            assert_eq!(queued_ttl.min(0), ttl.min(0), "{case}");
            assert!(queued_ttl.abs_diff(ttl) < TTL_DIFFERENCE_MAX, "{case}");
        }
    }
}

fn begin(wire: &mut Wire, start: &str) {
    wire.start(&format!("DEL k; {start}"));
    for _ in 0..2 {
        let reply = wire.next().expect("the connection is open");
        assert!(!reply.starts_with('-'), "{start}: {reply}");
    }
}

/// The reply to GET, and the TTL in seconds.
fn state(wire: &mut Wire) -> (String, i64) {
    let ttl = wire.ask("TTL k");
    let ttl = ttl.trim_start_matches(':').parse().expect("it is a number");
    (wire.ask("GET k"), ttl)
}
