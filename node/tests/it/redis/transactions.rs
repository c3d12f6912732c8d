//! MULTI, EXEC and WATCH.

use super::*;

#[test]
fn watch_sees_every_change_through_another_node() {
    let (_cluster, [mut here, mut there, _]) = three();
    for (change, replies, outcome) in [
        ("SET unrelated 1", "OK", "[:1]"),
        ("SET k 1; DEL k", "OK; :1", "nil"),
        ("SADD k a", ":1", "nil"),
        ("SADD k a", ":0", "[:2]"),
        ("EXPIRE k 1000", ":1", "nil"),
        ("FLUSHDB", "OK", "nil"),
    ] {
        here.check("WATCH k", "OK");
        there.check(change, replies);
        here.check("MULTI; INCR n; EXEC", &format!("OK; QUEUED; {outcome}"));
    }
}

#[test]
fn a_queuing_error_discards_all_and_a_runtime_error_only_its_command() {
    let (_cluster, mut wire) = alone();
    wire.check(
        "MULTI; SET k v; GET",
        "OK; QUEUED; -ERR wrong number of arguments for 'get' command",
    );
    wire.check(
        "EXEC; EXISTS k",
        "-EXECABORT Transaction discarded because of previous errors.; :0",
    );
    wire.check(
        "MULTI; SET k v; INCR k; BLPOP q 0",
        "OK; QUEUED; QUEUED; QUEUED",
    );
    wire.check(
        "CLIENT SETNAME me; SELECT 2; RPUSH k x",
        "QUEUED; QUEUED; QUEUED",
    );
    wire.check(
        "EXEC",
        "[OK -ERR value is not an integer or out of range nil OK OK :1]",
    );
    wire.check("TYPE k; CLIENT GETNAME; SELECT 0; GET k", "list; me; OK; v");
}

#[test]
fn a_transaction_that_adds_data_is_discarded_if_the_store_has_become_full() {
    let (_cluster, [mut here, mut there, _]) = three();
    here.check("MULTI; SET k v", "OK; QUEUED");
    there.check("CONFIG SET maxmemory 1", "OK");
    here.check_start("EXEC", "-EXECABORT Transaction discarded because of: OOM");
    here.check("MULTI; GET k; EXEC", "OK; QUEUED; [nil]");
}
