use crate::keys::tests::hide_time;
use crate::testing::{Random, Server, assert_as_recorded};

#[test]
fn random_commands_match_redis() {
    let templates = [
        "set K V",
        "set K V OPTION OPTION",
        "getex K OPTION OPTION|",
        "get|strlen|getdel|incr|decr|ttl K",
        "setnx|getset|append|incrby|decrby|incrbyfloat K V",
        "setex|psetex K TIME V",
        "mset|msetnx K V K V|V|",
        "mget K K",
        "getrange|substr K N N",
        "setrange K 0|1|7|-1|x V",
        "lcs K K len|idx| idx|withmatchlen|bad||",
        "lcs K K idx minmatchlen N|",
        "rpush d 1 2 3 4",
    ];
    let words: [(&str, &[&str]); 5] = [
        ("K", &["a|b|c|d"]),
        ("V", &["N", "''|abcabba|cbabac|bbacab|1.5|01|+1"]),
        (
            "N",
            &["0|1|2|5|-1|-3|-50|-60|x|9223372036854775807|-9223372036854775808"],
        ),
        (
            "TIME",
            &["9000000000000|9000000000000|0|-1|x|9223372036854775000"],
        ),
        (
            "OPTION",
            &[
                "nx|XX|get|keepttl|persist|ex|",
                "ex|px|exat|pxat TIME",
                "pxat 1",
                "get|",
            ],
        ),
    ];
    let lines = Random::new(1).lines(4_000, &templates, &words);
    assert_as_recorded("string", &lines, hide_time);
}

#[test]
fn random_floats_match_redis() {
    let numbers = [
        "-|+| D D| D| . D| D|",
        "-| D . D D e|E -| 1|5|17|18|19|25|300",
        "-| 0x D f|a . 8|D p -| 1|64|70",
        "D|.|e|-|x|_|0x|inf|nan|p D|.|e|+|_|inity| D|.|e|",
        "1844674407370955161 5|7|9 .5|.0000000000000000000000001|",
        "-| 0x 1|3|5 p-18",
        "0|1|1.18|1.19|1.8|1.9|4 e 4932|-4951|-4940|99999999999999999999|-99999999999",
        "0x 1|1.1|0.8 p 16383|16384|-16445|-16446|99999999999|-99999999999",
    ];
    let mut random = Random::new(2);
    let digits = ["0|1|5|007|999999|123456789|31415926535"];
    let texts = random.lines(2_000, &numbers, &[("D", &digits)]);
    let lines = texts.iter().map(|text| {
        let command = random.pick(&["incrbyfloat", "incrbyfloat", "set"]);
        format!("{command} n {}", text.replace(' ', ""))
    });
    assert_as_recorded("long_double", &lines.collect::<Vec<_>>(), |_, _| {});
}

#[test]
fn conditions_compare_values_and_digests() {
    Server::new().check_lines(
        "
        set k a ifeq a => $-1
        set k a ifne a => +OK
        set k b ifne a get => $1 a
        set k '' ifeq a => +OK
        digest k => $16 2d06800538d394c2
        set k b ifdne 2d06800538d394c2 => $-1
        set k b ifdeq 2d => -ERR must be exactly 16 hexadecimal characters
        set k b ifdeq 2D06800538D394C2 => +OK
        set k c ifeq b nx => -ERR syntax error
        delex k ifeq a => :0
        delex k nx b => -ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE
        delex k ifeq b => :1
        rpush k a => :1
        delex k ifne a => -ERR Key should be of string type if conditions are specified
        delex k => :1",
    );
}

#[test]
fn oversized_work_changes_nothing() {
    let mut server = Server::new();
    server.run("setrange long 20000 x");
    server.environment.value_bytes_max = 3;
    for line in [
        "mset a 1 b 1234",
        "setrange a 9223372036854775807 x",
        "append a 1234",
        "lcs long long",
        "mset a 1 '' 1",
    ] {
        server.check_start(line, "-ERR");
        assert_eq!(server.cost.1, 0, "{line}");
    }
}
