//! Each command and its replies, as Redis gives them.

use super::*;

/// Sends each command to a new node and asserts its reply.
fn check(script: &[(&str, &str)]) -> (TestCluster, Wire) {
    let (cluster, mut wire) = alone();
    for (line, expected) in script {
        assert_eq!(wire.ask(line), *expected, "{line}");
    }
    (cluster, wire)
}

#[test]
fn values_are_set_read_and_deleted() {
    check(&[
        ("PING", "PONG"),
        ("PING hi", "\"hi\""),
        ("echo hi", "\"hi\""),
        ("GET a", "nil"),
        ("SET a 1", "OK"),
        ("get a", "\"1\""),
        ("SET a 2 NX", "nil"),
        ("SET b 2 nx", "OK"),
        ("SET c 2 XX", "nil"),
        ("SET a 3 xx", "OK"),
        ("SET a 3 NX XX", "-ERR syntax error"),
        ("SET a 3 WHAT", "-ERR syntax error"),
        ("SET a 3 GET", "\"3\""),
        ("SETNX a 4", ":0"),
        ("SETNX c 4", ":1"),
        ("MGET a b absent a", "[\"3\" \"2\" nil \"3\"]"),
        ("MSET a 1 d 2 a 7", "OK"),
        ("GET a", "\"7\""),
        (
            "MSET a 1 b",
            "-ERR wrong number of arguments for 'mset' command",
        ),
        ("EXISTS a b a absent", ":3"),
        ("STRLEN a", ":1"),
        ("STRLEN absent", ":0"),
        ("TYPE a", "string"),
        ("TYPE absent", "none"),
        ("APPEND a 89", ":3"),
        ("APPEND new xyz", ":3"),
        ("GET a", "\"789\""),
        ("DBSIZE", ":5"),
        ("DEL a absent", ":1"),
        ("DEL a", ":0"),
        ("UNLINK b c b d", ":3"),
        ("GET", "-ERR wrong number of arguments for 'get' command"),
        ("DBSIZE", ":1"),
    ]);
}

#[test]
fn keys_are_given_deadlines() {
    let script = [
        ("SET a 1 EX 100", "OK"),
        ("TTL a", ":100"),
        ("SET a 2 KEEPTTL", "OK"),
        ("TTL a", ":100"),
        ("SET a 3", "OK"),
        ("TTL a", ":-1"),
        ("TTL absent", ":-2"),
        ("PTTL absent", ":-2"),
        ("EXPIRE a 50", ":1"),
        ("TTL a", ":50"),
        ("PERSIST a", ":1"),
        ("PTTL a", ":-1"),
        ("PERSIST absent", ":0"),
        ("EXPIRE absent 50", ":0"),
        ("EXPIRE a 50 XX", ":0"),
        ("EXPIRE a x", "-ERR value is not an integer or out of range"),
        ("EXPIRE a -1", ":1"),
        ("EXPIRE a -1", ":0"),
        ("EXISTS a", ":0"),
        ("SETEX a 30 v", "OK"),
        ("TTL a", ":30"),
        ("SETEX a 0 v", "-ERR invalid expire time in 'setex' command"),
        ("PSETEX a 30000 v", "OK"),
        ("TTL a", ":30"),
        ("EXPIREAT a 1", ":1"),
        ("GET a", "nil"),
        ("SET b 1 EX 100", "OK"),
        ("PEXPIREAT b 4102444800000", ":1"),
        ("GET b", "\"1\""),
        ("SET c 1 PX 1", "OK"),
    ];
    let (_cluster, mut wire) = check(&script);
    let left = wire.ask("TTL b");
    let left: Option<u64> = left.strip_prefix(':').and_then(|left| left.parse().ok());
    assert!(left.is_some_and(|left| left > 100), "{left:?}");
    wait_until(|| wire.ask("GET c") == "nil");
    assert_eq!(wire.ask("DBSIZE"), ":1");
}

#[test]
fn integers_are_added_up_and_refused_in_the_words_of_redis() {
    const NOT_AN_INTEGER: &str = "-ERR value is not an integer or out of range";
    const OVERFLOW: &str = "-ERR increment or decrement would overflow";
    check(&[
        ("INCR n", ":1"),
        ("INCRBY n 41", ":42"),
        ("DECR n", ":41"),
        ("DECRBY n 50", ":-9"),
        ("GET n", "\"-9\""),
        ("INCRBY n 9223372036854775807", ":9223372036854775798"),
        ("INCRBY n 10", OVERFLOW),
        ("GET n", "\"9223372036854775798\""),
        ("INCRBY n 1x", NOT_AN_INTEGER),
        ("INCRBY n 9223372036854775808", NOT_AN_INTEGER),
        (
            "DECRBY n -9223372036854775808",
            "-ERR decrement would overflow",
        ),
        ("SET n 1.5", "OK"),
        ("INCR n", NOT_AN_INTEGER),
        ("SET n 012", "OK"),
        ("DECR n", NOT_AN_INTEGER),
        ("APPEND m 1", ":1"),
        ("APPEND m 2", ":2"),
        ("INCR m", ":13"),
    ]);
}

#[test]
fn databases_are_apart() {
    check(&[
        ("SET k 0", "OK"),
        ("SELECT 15", "OK"),
        ("GET k", "nil"),
        ("SET k 15", "OK"),
        ("SELECT 16", "-ERR DB index is out of range"),
        ("SELECT -1", "-ERR DB index is out of range"),
        ("SELECT x", "-ERR value is not an integer or out of range"),
        ("FLUSHDB", "OK"),
        ("DBSIZE", ":0"),
        ("SELECT 0", "OK"),
        ("GET k", "\"0\""),
        ("SELECT 3", "OK"),
        ("SET k 3", "OK"),
        ("FLUSHDB WHAT", "-ERR syntax error"),
        ("FLUSHALL ASYNC", "OK"),
        ("DBSIZE", ":0"),
        ("SELECT 0", "OK"),
        ("DBSIZE", ":0"),
    ]);
}

#[test]
fn unknown_commands_are_refused_and_the_connection_stays_open() {
    let script = [
        (
            "NOSUCH a b",
            "-ERR unknown command 'NOSUCH', with args beginning with: 'a' 'b' ",
        ),
        (
            "CLIENT NOSUCH x",
            "-ERR unknown subcommand 'NOSUCH'. Try CLIENT HELP.",
        ),
        (
            "CLIENT SETNAME",
            "-ERR wrong number of arguments for 'client|setname' command",
        ),
        ("CLIENT NO-EVICT ON", "OK"),
        ("CLIENT NO-TOUCH maybe", "-ERR syntax error"),
        (
            "CONFIG REWRITE",
            "-ERR unknown subcommand 'REWRITE'. Try CONFIG HELP.",
        ),
        ("CONFIG GET nothing", "[]"),
        (
            "CONFIG GET data*s timeout",
            "[\"databases\" \"16\" \"timeout\" \"0\"]",
        ),
        ("COMMAND GETKEYS MSET a 1 b 2", "[\"a\" \"b\"]"),
        ("COMMAND INFO nosuch", "[nil]"),
        (
            "COMMAND INFO get",
            "[[\"get\" :2 [readonly fast] :1 :1 :1 [@read @string @fast] [] [] []]]",
        ),
        ("SCAN x", "-ERR invalid cursor"),
        ("SCAN 0 COUNT 0", "-ERR syntax error"),
        ("SCAN 0 MATCH", "-ERR syntax error"),
        ("PING", "PONG"),
    ];
    let (_cluster, mut wire) = check(&script);
    assert_eq!(wire.ask("CLIENT SETNAME web"), "OK");
    wire.check_part("CLIENT INFO", " name=web ");
    assert_eq!(wire.ask("QUIT"), "OK");
    assert_eq!(wire.next(), None);
}

#[test]
fn keys_and_values_over_the_limits_are_refused_by_a_reply() {
    let (_cluster, mut wire) = alone();
    let large = vec![b'v'; 16 << 20];
    wire.send_words(&[b"SET", b"k", &large]);
    assert_eq!(wire.next().as_deref(), Some("OK"));
    assert_eq!(wire.ask("STRLEN k"), format!(":{}", 16 << 20));
    let larger = [&large[..], b"v"].concat();
    let long = vec![b'k'; (32 << 10) + 1];
    let refused: [&[&[u8]]; 5] = [
        &[b"SET", b"k", &larger],
        &[b"APPEND", b"k", b"v"],
        &[b"SET", &long, b"v"],
        &[b"INCR", b""],
        &[b"MSET", b"a", b"1", b"b", &larger],
    ];
    for words in refused {
        wire.send_words(words);
        wire.expect_start("-ERR ");
    }
    let third = &large[..11 << 20];
    wire.send_words(&[b"MSET", b"a", third, b"b", third, b"c", third]);
    let reply = wire.next().expect("a reply");
    assert!(reply.starts_with("-ERR the keys and values are over"));
    assert!(reply.contains("bytes together"), "{reply}");
    assert_eq!(wire.ask("EXISTS a b"), ":0");
    assert_eq!(wire.ask("MGET a b"), "[nil nil]");
    let line = format!("MGET{}", " k".repeat(9));
    wire.check_start(&line, "-ERR the reply is over");
}
