//! Sets against recorded replies, and their random choices, cursors and costs.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::Rules;
use crate::testing::{Random, Server, assert_as_recorded, first_with, last_without, sort_items};

fn numbers(count: u16) -> Server {
    Server::filled("sadd s", "#", count.into())
}

/// The strings of a reply, which are all numbers.
fn numbers_in(server: &mut Server, line: &str) -> Vec<u64> {
    server
        .run(line)
        .split(' ')
        .filter_map(|word| word.parse().ok())
        .collect()
}

#[test]
fn replies_equal_those_of_redis() {
    let long = "n".repeat(5_000);
    let templates = [
        "sadd K M M M| M| M|",
        "sadd K M|",
        "srem K M M| M|",
        "smove K K M",
        "scard|smembers|del K",
        "sismember|smismember K M M|",
        "sinter|sunion|sdiff K K| K|",
        "set text 1",
        "sinterstore|sunionstore|sdiffstore K K K| K|",
        "sintercard 0|1|2|2|2|9 K K limit|limit| 0|1|-1|",
        "spop|srandmember K 0|99|x|-9223372036854775808 x|||",
        "spop|srandmember none -1|1|",
        "sscan K 0|0|x count 99|99|0|x match|match|type *|?|1*|",
    ];
    let members = ["1|2|3|-4|10|01", "a|b|c|\"\"", "1|2|a", &long];
    let words: [(&str, &[&str]); 2] = [("K", &["a|b|c|a|b|c|text"]), ("M", &members)];
    let lines = Random::new(1).lines(2_500, &templates, &words);
    assert_as_recorded("set", &lines, |line, reply| match reply {
        Reply::Array(parts) if line.starts_with("sscan") => sort_items(&mut parts[1], 1),
        _ if line.starts_with("smismember") => {}
        _ => sort_items(reply, 1),
    });
}

#[test]
fn small_sets_have_the_order_and_encoding_of_redis() {
    let mut server = numbers(512);
    assert!(numbers_in(&mut server, "smembers s").into_iter().eq(0..512));
    server.run("sadd t 10 9 x 1");
    assert_eq!(numbers_in(&mut server, "smembers t"), [9, 10, 1]);
    for (key, name, expected) in [
        ("s", 1, "intset"),
        ("s", 512, "hashtable"),
        ("t", 2, "listpack"),
    ] {
        server.run(&format!("sadd {key} {name}"));
        let read =
            |context: &mut Context<'_>| Ok(Reply::simple(encoding(&*open(context, &key.into())?)));
        assert_eq!(server.work(read), Reply::simple(expected));
    }
}

#[test]
fn random_members_are_uniform() {
    // The limits are the 99.99th percentiles of the chi-square distribution.
    for (size, count, limit) in [(10, 5, 34), (10, -5, 34), (200, 5, 282), (200, -5, 282)] {
        let mut server = numbers(size);
        let mut hits: BTreeMap<u64, i32> = (0..size).map(|name| (name.into(), 0)).collect();
        for _ in 0..size * 10 {
            for name in numbers_in(&mut server, &format!("srandmember s {count}")) {
                *hits.get_mut(&name).unwrap() += 1;
            }
        }
        let chi_square = hits.values().map(|hits| (hits - 50).pow(2)).sum::<i32>() / 50;
        assert!(chi_square < limit, "{count} of {size}: {chi_square}");
    }
}

#[test]
fn members_that_share_windows_are_uniform_and_take_half_the_reads() {
    for line in ["srandmember s 20", "srandmember s -20"] {
        let mut server = Server::with_inline_count_max(0).fill("sadd s", "#", 700);
        let (mut hits, mut reads) = ([0_i32; 700], 0);
        for _ in 0..1_050 {
            for name in numbers_in(&mut server, line) {
                hits[usize::try_from(name).unwrap()] += 1;
            }
            reads += server.cost.0;
        }
        // The 99.99th percentile, as above.
        let chi_square = hits.iter().map(|hits| (hits - 30).pow(2)).sum::<i32>() / 30;
        assert!(chi_square < 847, "{line}: {chi_square}");
        server.features = last_without(Rules::shares_sample_windows);
        let single_reads = (0..50).map(|_| (server.run(line), server.cost.0).1);
        assert!(
            2 * reads / 1_050 < single_reads.sum::<usize>() / 50,
            "{reads}"
        );
    }
}

#[test]
fn draining_returns_each_member_once_at_linear_cost() {
    assert_eq!(drain(Server::without_pages(), 3), 1);
    assert_eq!(drain(Server::new(), 8), 0);
}

/// Returns the number of pops with more than `writes_max` writes, which rewrite the set.
fn drain(server: Server, writes_max: usize) -> usize {
    let mut server = server.fill("sadd s", "#", 5_000);
    let (mut popped, mut reads, mut rewrites) = (BTreeSet::new(), 0, 0);
    for _ in 0..2_500 {
        popped.extend(numbers_in(&mut server, "spop s 2"));
        reads += server.cost.0;
        rewrites += usize::from(server.cost.1 > writes_max);
    }
    assert!(popped.into_iter().eq(0..5_000));
    assert!(reads < 5_000 * 15, "{reads}");
    assert!(server.store.rows.is_empty());
    rewrites
}

#[test]
fn a_set_above_the_limit_of_hashes_draws_from_pages_within_the_work_of_rows() {
    let has_tree = |server: &mut Server| {
        server.work(|context| {
            Ok(Reply::count(
                open(context, &"s".into())?.whole_tree().is_some(),
            ))
        }) == Reply::Integer(1)
    };
    // A hash has pages up to 512 fields here, and a set up to 8,192 members.
    let [mut rows, mut pages] = [
        last_without(Rules::has_large_set_trees),
        first_with(Rules::has_large_set_trees),
    ]
    .map(|features| {
        Server::with_inline_count_max(1)
            .with_features(features)
            .fill("sadd s", "#", 1_000)
    });
    assert!(has_tree(&mut pages) && !has_tree(&mut rows));
    let names = crate::testing::numbered("x#", 0..100).join(" ");
    for command in ["sadd", "smismember", "srem"] {
        let line = format!("{command} s {names}");
        let [old, new] = [&mut rows, &mut pages].map(|server| server.outcome(&line));
        assert_eq!(old.reply, new.reply);
        assert!(new.work <= old.work, "{command}: {} {}", new.work, old.work);
    }
    rows.features = first_with(Rules::has_large_set_trees);
    let mut popped: BTreeSet<_> = (0..70)
        .flat_map(|_| numbers_in(&mut rows, "spop s"))
        .collect();
    assert!(has_tree(&mut rows));
    popped.extend(numbers_in(&mut rows, "smembers s"));
    assert!(popped.into_iter().eq(0..1_000));
    pages = pages.fill("sadd s", "#", 8_192);
    assert!(has_tree(&mut pages));
    // Moving eight members to rows for each new one would take over a million units.
    pages.environment.work_max = 400_000;
    pages.check(&format!("sadd s {names}"), ":100");
    assert!(!has_tree(&mut pages));
    pages.environment.work_max = crate::WORK_MAX;
    pages.check_start("smembers s", "*8292 ");
}

#[test]
fn members_left_by_a_removing_scan_can_be_popped() {
    let mut server = Server::without_pages().fill("sadd s", "#", 4_000);
    let (mut seen, mut cursor) = (BTreeSet::new(), 0);
    for _ in 0..79 {
        let page = numbers_in(&mut server, &format!("sscan s {cursor} count 50"));
        cursor = page[0];
        for name in &page[1..] {
            server.run(&format!("srem s {name}"));
            seen.insert(*name);
        }
    }
    let last_page = numbers_in(&mut server, &format!("sscan s {cursor} count 50"));
    assert_eq!(last_page[0], 0);
    assert_eq!(numbers_in(&mut server, "sscan s -1"), [0]);
    seen.extend((0..50).flat_map(|_| numbers_in(&mut server, "spop s")));
    assert!(seen.into_iter().eq(0..4_000));
}

#[test]
fn a_small_operand_bounds_the_reads() {
    let mut server = numbers(2_000);
    server.run("sadd t 1 x");
    for line in ["sinter s t", "sdiff t s", "sintercard 2 s s limit 1"] {
        server.run(line);
        assert_eq!(server.cost, (4, 0), "{line}");
    }
    let reply = server.run("srandmember s -9000000000");
    assert!(reply.contains("too many elements"));
    assert_eq!(server.cost, (1, 0));
}

#[test]
fn large_sets_are_combined_page_by_page_with_the_same_results() {
    let long = "n".repeat(5_000);
    let mut new = numbers(3_000)
        .fill("sadd t", "#0 #5", 1_000)
        .fill("sadd u", "#1", 200);
    new.run(&format!("sadd t {long}"));
    let mut old = new
        .clone()
        .with_features(last_without(Rules::combines_sets_by_leaves));
    for line in [
        "sunionstore r s t u",
        "sinterstore r s t",
        "sinterstore r s u",
        "sdiffstore r t u s",
        "sdiffstore r s t",
    ] {
        let [before, after] = [&mut old, &mut new].map(|server| server.outcome(line));
        assert_eq!(before.reply, after.reply);
        assert!(
            after.work < before.work && new.cost.0 < 300,
            "{line}: {:?}",
            new.cost
        );
        for read in [
            "smembers r",
            "object encoding r",
            &format!("srem r 10 11 {long}"),
        ] {
            assert!(old.run(read) == new.run(read), "{line}");
        }
        new.assert_no_orphans();
    }
}
