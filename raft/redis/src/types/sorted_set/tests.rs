//! Sorted sets against recorded replies of redis-server, and what replies do not show.

mod cost;
mod long_names;
mod model;

use std::time::Duration;

use crate::collection::Collection;
use crate::collection::members::NAME_BYTES_MAX;
use crate::number::{format_float, parse_float};
use crate::testing::{Random, Server, assert_as_recorded, split};
use crate::{Kind, Reply};

const WORDS: &[(&str, &[&str])] = &[
    ("KEY", &["x|y|z"]),
    (
        "NAME",
        &["a|b|c|d|e|f|g|h|aa|ab|10|9|\"\"|\"a\\x00\"|\"\\xff\""],
    ),
    (
        "SCORE",
        &[
            "0|1|2|3|4|5",
            "1|-1|2.5|0.1|-2.25|7",
            "1|2|3|1e17|inf|-inf|nan",
        ],
    ),
    ("PAIR", &["SCORE NAME"]),
    ("FLAG", &["nx|xx|gt|LT|ch|incr||"]),
    (
        "RANK",
        &[
            "0|1|2|3|5|-1|-2|-4",
            "0|1|-1|300|-300|x|9223372036854775807|-9223372036854775808",
        ],
    ),
    (
        "BOUND",
        &["SCORE", "-inf|+inf", "(1|(2.5|(0|-0|(inf|(-inf|(|1e999|[1"],
    ),
    ("LEX", &["-|+|-|+|[a|(a|[c|(e|[g|[|(|a|+a"]),
    ("LIMIT", &["", "", "limit 0|1|2 RANK", "limit RANK RANK|"]),
    (
        "INPUTS",
        &[
            "1 KEY",
            "2 KEY KEY|none",
            "2 KEY KEY weights SCORE SCORE",
            "3 KEY KEY KEY",
            "0|-1|x|9 KEY",
        ],
    ),
    (
        "OPTION",
        &[
            "",
            "withscores",
            "aggregate min|max|sum|x withscores|",
            "limit 0|1|-1",
        ],
    ),
];

#[test]
fn commands_by_score_and_rank_are_as_in_redis() {
    let templates = [
        "zadd KEY PAIR PAIR PAIR PAIR PAIR",
        "zadd KEY FLAG PAIR PAIR PAIR PAIR PAIR",
        "zadd KEY FLAG FLAG PAIR ||PAIR|1",
        "zincrby KEY PAIR",
        "zrem|zmscore KEY NAME NAME|",
        "zscore|zcard KEY|none NAME|",
        "zrank|zrevrank KEY NAME ||withscore|x ||||x",
        "zrange|zrevrange KEY RANK RANK ||rev |withscores ||LIMIT",
        "zrange KEY BOUND BOUND byscore |rev |withscores LIMIT",
        "zrangebyscore|zrevrangebyscore KEY BOUND BOUND |withscores LIMIT",
        "zrangestore z KEY RANK RANK |byscore |rev|withscores LIMIT",
        "zcount|zcount|zremrangebyscore KEY BOUND BOUND",
        "zremrangebyrank|zrange KEY RANK RANK",
        "zpopmin|zpopmax KEY |RANK ||||x",
        "zmpop 2|2|2|0|9 KEY|none KEY min|max count| 2|0| |||x",
        "zunion|zinter|zdiff|zintercard INPUTS OPTION",
        "zunionstore|zinterstore|zdiffstore z INPUTS OPTION|",
    ];
    let lines = Random::new(1).lines(5_000, &templates, WORDS);
    assert_as_recorded("sorted_set", &lines, |_, _| {});
}

#[test]
fn commands_by_name_and_blocking_pops_are_as_in_redis() {
    let templates = [
        "zadd KEY 1 NAME 1 NAME 1 NAME 1 NAME",
        "zrangebylex|zrevrangebylex KEY|rising LEX LEX LIMIT",
        "zrange KEY|rising LEX LEX bylex |rev LIMIT ||||withscores|byscore",
        "zlexcount|zremrangebylex KEY LEX LEX",
    ];
    let pops = [
        "bzpopmin|bzpopmax none| queue 0|1.5|-1|x",
        "bzmpop 0|0|x 2|2|0 none queue min|max|x count 1|3|0",
    ];
    let mut random = Random::new(2);
    let mut lines = vec!["zadd rising 1 a 2 b 2 c 3 d 4 e 5 f".to_owned()];
    lines.extend(random.lines(1_200, &templates, WORDS));
    for pop in random.lines(100, &pops, WORDS) {
        lines.extend(["zadd queue 1 a 2 b 3 c 4 d".to_owned(), pop]);
    }
    assert_as_recorded("sorted_set_names", &lines, |_, _| {});
}

#[test]
fn scores_are_read_and_printed_as_in_redis() {
    let mut random = Random::new(3);
    let mut texts: Vec<_> = "1e23 5e-324 2e-324 1.7976931348623157e308 1.8e308 4611686018427387904 \
        9223372036854775807 Infinity -INF infin nan -0 0e999 0x1.00000000000008000001p0 0x1p-1074 0x1p1024"
        .split(' ').map(str::to_owned).collect();
    let parts = "||+|-|_ ||0x|0X |0|1|19|f |. |0|8|25 |||e|e3|E-7|p2|P-1|p|_";
    for text in random.lines(600, &[parts], &[]) {
        texts.push(text.replace(' ', "").replace('_', " "));
    }
    for _ in 0..700 {
        let digits = random.below(usize::MAX) >> random.below(64);
        let (sign, exponent) = (random.pick(&["", "-"]), random.below(25));
        texts.push(format!("{digits}e{sign}{exponent}"));
        let number = f64::from_bits(random.below(usize::MAX) as u64);
        texts.push(format!("{number:e}"));
    }
    let mut lines = Vec::new();
    for (key, text) in texts.iter().enumerate() {
        lines.push(format!("zincrby k{key} \"{text}\" a"));
    }
    for text in &texts[..600] {
        lines.push(format!("zcount k1 \"{text}\" inf"));
    }
    assert_as_recorded("sorted_set_scores", &lines, |_, _| {});
}

#[test]
fn printed_scores_of_every_exponent_read_back() {
    let mut random = Random::new(4);
    for exponent in 0..2_047 {
        for fraction in [0, 1, (1 << 52) - 1, random.below(1 << 52) as u64] {
            let number = f64::from_bits((exponent << 52) | fraction);
            assert_eq!(parse_float(format_float(number).as_bytes()), Some(number));
        }
    }
}

#[test]
fn pop_of_absent_keys_blocks() {
    for line in ["bzpopmin a b 2", "bzpopmax a b 2", "bzmpop 2 2 a b min"] {
        let blocked = Server::new().outcome(line).blocked.unwrap();
        assert_eq!(blocked.keys, split("a b"));
        assert_eq!(blocked.timeout, Some(Duration::from_secs(2)));
    }
}

#[test]
fn command_without_effect_writes_nothing() {
    let mut server = Server::new();
    server.run("zadd k inf a");
    for line in [
        "zadd k inf a",
        "zadd new xx 1 a",
        "zincrby k -inf a",
        "zadd k 1 b x c",
        "zrem k b",
        "zpopmin k 0",
        "zremrangebyscore k 0 1",
        "zdiffstore new 2 k k",
    ] {
        server.run(line);
        assert_eq!(server.cost.1, 0, "{line}");
    }
}

#[test]
fn long_members_stay_complete_and_distinct() {
    let mut server = Server::new();
    let names = [0, 1, 2, 200_000].map(|extra| "n".repeat(NAME_BYTES_MAX + extra));
    for (rank, name) in names.iter().enumerate() {
        server.check(&format!("zadd k 0 {name}"), ":1");
        server.run(&format!("zincrby k {rank} {name}"));
        server.check(&format!("zrank k {name}"), &format!(":{rank}"));
    }
    for (score, name) in names.iter().enumerate() {
        let popped = format!("*2 ${} {name} $1 {score}", name.len());
        server.check("zpopmin k", &popped);
    }
    assert!(server.store.rows.is_empty());
}

#[test]
fn other_types_scans_and_samples_are_as_in_redis() {
    let templates = [
        "zscan one|x|none 0|0|x ||match|count |a*|5",
        "zrandmember one|x|none |0|1|5|-3|x ||withscores|x",
        "zunion|zinter|zdiff|zintercard INPUTS OPTION",
        "zadd KEY PAIR",
        "sadd y NAME",
        "zrange|zcount|zremrangebyrank|geodist x RANK RANK",
        "zpopmin|bzpopmin|zrank|zrem|geopos x 0|x",
    ];
    let mut lines: Vec<_> = ["set x 1", "sadd y a", "zadd one 1.5 a"]
        .map(str::to_owned)
        .into();
    lines.extend(Random::new(5).lines(800, &templates, WORDS));
    lines.extend(
        [
            "zunionstore y 2 y z",
            "zrangestore x y 0 -1",
            "zrange x 0 -1 withscores",
        ]
        .map(str::to_owned),
    );
    assert_as_recorded("sorted_set_types", &lines, |_, _| {});
}

#[test]
fn changes_are_notified_in_order() {
    let mut server = Server::new();
    server.notify(b"KA");
    for (line, expected) in [
        ("geoadd k 1 1 a 2 2 b", "zadd"),
        ("georadius k 1 1 1 km store out", "georadiusstore"),
        ("zadd k incr 1 a", "zincr"),
        ("zunionstore out 1 k", "zunionstore"),
        ("zinterstore out 2 k none", "del"),
        ("zmpop 1 k max count 2", "zpopmax del"),
    ] {
        assert_eq!(server.messages(line), split(expected));
    }
}

#[test]
fn fill_sorts_members_and_refuses_duplicates_and_nan() {
    let refused = Reply::Error("ERR Bad data format".into());
    for (name, score, expected) in [
        ("b".repeat(64), 0.0, Reply::simple("listpack")),
        ("b".repeat(65), 0.0, Reply::simple("skiplist")),
        ("b".to_owned(), f64::NAN, refused.clone()),
        ("a".to_owned(), 0.0, refused),
    ] {
        let reply = Server::new().work(|context| {
            let mut set = Collection::replacing(context, &"k".into(), Kind::SortedSet)?;
            let items = vec![("a".into(), 1.0), (name.into(), score)];
            super::fill(context, &mut set, items)?;
            assert_eq!(super::read_all(context, &set)?[1].0, "a");
            Ok(Reply::simple(super::encoding(&set)))
        });
        assert_eq!(reply, expected);
    }
}

#[test]
fn stored_rows_match_the_golden_file() {
    let mut server = Server::without_pages();
    server.environment.inline_count_max = 2;
    server.run("zadd inline 1 a -1 b");
    server.run("zadd apart -inf a 23827 23827 1e9 c");
    let rows = server.store.rows.iter();
    let rows = rows.map(|(key, value)| format!("{key:x}={value:x}"));
    let golden = include_str!("../../../testdata/sorted_set_rows.txt");
    assert_eq!(rows.collect::<Vec<_>>(), golden.lines().collect::<Vec<_>>());
}
