use super::*;
use crate::testing::{Random, Server, assert_as_recorded, split};

#[test]
fn random_sorts_match_redis() {
    let templates = [
        "rpush list N N",
        "ltrim list -9 -1",
        "sadd set N",
        "srem set N",
        "zadd zset N N",
        "zrem zset N",
        "set w1|w2|w3|w10|w1-> N|N|N|''|1.5|-inf|-0|x|\"\\x203\"",
        "hset h1|h2|h3|h-4 f|g N",
        "sort|sort_ro list|set|zset|absent|w1|h1 alpha| OPTION OPTION",
        "sort list|set|zset by w*|h*->f|h*|w*->f OPTION OPTION",
        "sort list by w*|h*->g alpha desc|",
        "sort list|zset by nosort|# OPTION OPTION",
        "sort set by nosort store out OPTION",
        "sort list limit|by|get|store|bad x|",
        "lrange out 0 -1",
    ];
    let options = [
        "asc|desc|",
        "desc",
        "limit N N|9223372036854775807|N|x",
        "get #|w*|h*->f|w*->|w",
        "store out",
    ];
    let words: [(&str, &[&str]); 2] = [("N", &["0|1|2|3|10|-4"]), ("OPTION", &options)];
    let lines = Random::new(1).lines(2_000, &templates, &words);
    assert_as_recorded("sort", &lines, |_, _| {});
}

#[test]
fn keys_are_the_source_and_the_last_destination() {
    let arguments = split("sort a store b store c get store desc");
    assert_eq!(key_positions(&arguments), [1, 5]);
    assert_eq!(key_positions(&split("sort a store")), [1]);
}

#[test]
fn unsorted_page_reads_only_its_elements() {
    let mut server = Server::new();
    server.run(&format!("rpush list {} b a", "x ".repeat(1_000)));
    server.check("sort list by nosort desc limit 0 2", "*2 $1 a $1 b");
    assert!(server.cost.0 <= 5, "{:?}", server.cost);
    let huge = format!("sort list alpha {}", "get # ".repeat(10_000));
    assert!(server.outcome(&huge).is_over_budget);
}
