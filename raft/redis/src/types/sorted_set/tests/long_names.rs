//! Members that are longer than their positions.

use crate::collection::members::NAME_BYTES_MAX;
use crate::testing::{Server, last_without};
use crate::{EXACT_FEATURES, MIGRATION_FEATURES, Rules};

const TIE: &str = "-ERR members with equal scores must differ within their first 4096 bytes";

/// `@` stands for the part of a name that a position has.
fn long(line: &str) -> String {
    line.replace('@', &"n".repeat(NAME_BYTES_MAX))
}

/// The set `tied`, as an earlier feature version has stored it.
fn server_with_tie(features: u32) -> Server {
    let mut server = Server::at(features);
    server.check(&long("zadd tied 0 @a 0 @b 0 @c 0 z"), ":4");
    server.features = EXACT_FEATURES;
    server
}

#[test]
fn each_way_to_a_tie_is_refused_and_changes_nothing() {
    let mut server = server_with_tie(EXACT_FEATURES - 1);
    server.check(&long("zadd k 1 @a 2 @b 1 @"), ":3");
    server.check(&long("geoadd places 1 1 @a"), ":1");
    server.check(&long("sadd plain @a @b"), ":2");
    let (payload, before) = (server.bulk("dump tied"), server.store.clone());
    for line in [
        "zadd new 0 @a 0 @b",
        "zadd k 1 @c",
        "zadd k -0 @c 0 @d",
        "zadd k 2 @a",
        "zincrby k -1 @b",
        "geoadd places 1 1 @b",
        "zunionstore new 1 k weights 0",
        "zinterstore new 1 plain",
        "zdiffstore new 1 tied",
        "zrangestore new tied 0 -1",
        "kelp.stage '' zunionstore new 1 plain",
    ] {
        server.check(&long(line), &format!("{TIE}; nothing was changed"));
        assert!(server.store == before, "{line}");
    }
    for line in ["restore new 0", "kelp.stage '' restore new 0"] {
        let reply = server.call_with(line, payload.clone()).reply;
        assert!(reply.encode(server.version).starts_with(TIE.as_bytes()));
        assert!(server.store == before, "{line}");
    }
    server.check(&long("zadd k ch 2 @a 1 @b"), ":2");
    server.check(&long("kelp.put-back zadd k 1 @c"), ":1");
}

#[test]
fn a_stored_tie_refuses_only_the_bounds_within_it_and_can_be_removed() {
    for features in [last_without(Rules::has_pages), EXACT_FEATURES - 1] {
        let mut server = server_with_tie(features);
        server.check(&long("zlexcount tied [@b +"), TIE);
        server.check(&long("zremrangebylex tied - [@b"), TIE);
        server.check(&long("zlexcount tied (@ (z"), ":3");
        server.check(&long("zadd tied 0 a 1 @a"), ":1");
        server.check(&long("zrem tied @a @b"), ":2");
        server.check(&long("zlexcount tied [@b +"), ":2");
    }
}

#[test]
fn long_bounds_compare_all_their_bytes() {
    let names = ["a", "@", "@m", "o@m"].map(long);
    let mut server = Server::new();
    server.check(&format!("zadd k 0 {}", names.join(" 0 ")), ":4");
    let endings = ["", "a", "b", "l", "m", "ma", "n", "y", "z"];
    let bounds = ["@", "o@", "p@"].map(|start| endings.map(|end| long(start) + end));
    for bound in bounds.as_flattened() {
        let below = names.iter().filter(|name| *name < bound).count();
        let through = names.iter().filter(|name| *name <= bound).count();
        for (range, count) in [
            (format!("- ({bound}"), below),
            (format!("- [{bound}"), through),
            (format!("[{bound} +"), names.len() - below),
            (format!("({bound} +"), names.len() - through),
        ] {
            server.check(&format!("zlexcount k {range}"), &format!(":{count}"));
            server.check_start(&format!("zrangebylex k {range}"), &format!("*{count}"));
        }
    }
}

/// The members `@a` to `@h` with the score 1, between `first` and `last`, and `more` after these.
fn server_with_long_tie(features: u32, more: usize) -> Server {
    let mut server = Server::at(features);
    let add = "zadd k 0 first 1 @a 1 @b 1 @c 1 @d 1 @e 1 @f 1 @g 1 @h 2 last";
    server.check(&long(add), ":10");
    let members: Vec<_> = (0..more).map(|at| format!("3 m{at}")).collect();
    if more > 0 {
        server.check(
            &format!("zadd k {}", members.join(" ")),
            &format!(":{more}"),
        );
    }
    server.features = MIGRATION_FEATURES;
    server
}

#[test]
fn a_stored_tie_answers_like_the_same_members_with_short_names() {
    let lines = [
        "zrange k 0 -1",
        "zrange k 2 4",
        "zrevrange k 2 4 withscores",
        "zrange k 1 1 byscore limit 3 2",
        "zrange k 2 0 byscore rev limit 2 3",
        "zrank k @b",
        "zrank k @g",
        "zrevrank k @c",
        "sort k by nosort",
        "zunion 1 k",
        "zdiff 1 k",
        "zrangestore one k 3 3",
        "zrange one 0 -1",
        "zpopmin k 3",
        "zpopmax k 2",
        "zremrangebyrank k 1 2",
        "zrange k 0 -1",
    ];
    for features in [last_without(Rules::has_pages), EXACT_FEATURES - 1] {
        let (mut server, mut short) = (server_with_long_tie(features, 0), Server::new());
        let add = "zadd k 0 first 1 @a 1 @b 1 @c 1 @d 1 @e 1 @f 1 @g 1 @h 2 last";
        short.check(add, ":10");
        for line in lines {
            let reply = server.outcome(&long(line)).reply.encode(server.version);
            let reply = String::from_utf8_lossy(&reply).replace(&long("$4097\r\n@"), "$2\r\n@");
            let expected = short.outcome(line).reply.encode(short.version);
            assert_eq!(reply, String::from_utf8_lossy(&expected), "{line}");
        }
        server.assert_no_orphans();
    }
}

#[test]
fn a_long_removal_by_rank_does_not_cut_a_stored_tie() {
    let mut server = server_with_long_tie(EXACT_FEATURES - 1, 5_000);
    let refusal = format!("{TIE}; remove fewer members at a time");
    server.check("zremrangebyrank k 4 -1", &refusal);
    server.check("zremrangebyrank k 1 -1", ":5009");
}
