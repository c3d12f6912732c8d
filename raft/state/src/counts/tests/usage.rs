//! The largest keys and the bytes by prefix, read in full and estimated.

use bytes::Bytes;
use kelp_redis::acl::Rights;

use super::*;

fn scope(prefix: &'static str, rules: &[&str]) -> UsageScope {
    let grant = |rule: &&str| {
        let mut rights = Rights::none("ann");
        rights.apply(rule.as_bytes()).unwrap();
        (vec![0, 1], rights.readable_keys(0))
    };
    UsageScope {
        prefix: prefix.into(),
        grants: rules.iter().map(grant).collect(),
        served: None,
    }
}

fn sized(key: &str, bytes: usize) -> Operation {
    set(key.to_owned(), "x".repeat(bytes))
}

fn names(sizes: &Sizes) -> String {
    let names = sizes.largest.iter().map(|own| own.key.escape_ascii());
    Vec::from_iter(names.map(|name| name.to_string())).join(" ")
}

fn prefixes(sizes: &Sizes) -> Vec<(u8, &str, u64)> {
    let all = sizes.prefixes.iter();
    all.map(|own| (own.database, str::from_utf8(&own.prefix).unwrap(), own.keys))
        .collect()
}

#[track_caller]
fn assert_near(estimated: u64, right: u64, percent: u64) {
    let is_near = estimated.abs_diff(right) * 100 <= right * percent;
    assert!(is_near, "{estimated} is not {right}");
}

impl Counted {
    fn measure(&self, scope: &UsageScope, limit: usize, ends: [bool; 2]) -> Sizes {
        let deadlines = UsageDeadlines {
            ends_reading: &|| ends[0],
            ends_estimating: &|| ends[1],
        };
        self.counts.measure_usage(scope, limit, deadlines).unwrap()
    }

    fn read(&self, scope: &UsageScope) -> Sizes {
        self.measure(scope, 10, [false, false])
    }

    /// As for a scope that is too large to read.
    fn estimated(&self, limit: usize) -> Sizes {
        self.measure(&scope("", &["~*"]), limit, [true, false])
    }

    fn push(&mut self, key: &str, count: usize, bytes: usize) {
        let element = format!(" {}", "e".repeat(bytes));
        let push = redis(&format!("RPUSH {key}{}", element.repeat(10)));
        self.apply(&vec![push; count / 10]);
    }
}

#[test]
fn little_data_is_exact_and_grouped_within_the_scope() {
    let mut counted = Counted::new();
    counted.run("SET a 1; SET a:1 22; SET a:b:1 333; SET a:b:2 4444; SET b 1; HSET b/1 f v");
    counted.push("a:list", 200, 10);
    counted.run("SETRANGE c:bits 0 x; SETRANGE c:bits 100000 x");
    counted.apply_in(1, &[sized("a:other", 2_000)]);
    counted.apply_in(2, &[sized("hidden", 50_000)]);

    let all = counted.read(&scope("", &["~*"]));
    assert!(all.is_exact && all.is_complete && all.floor == 0);
    assert_eq!(all, counted.estimated(10), "the sample has all rows");
    let top = all.largest[..3].iter();
    let top: Vec<_> = top
        .map(|own| (&own.key[..], own.kind.name(), own.items))
        .collect();
    assert_eq!(top[0], (&b"a:list"[..], "list", Some(200)));
    assert!(top.contains(&(b"c:bits", "string", None)), "{top:?}");
    let mut found = prefixes(&all);
    found.sort_unstable();
    let expected = [
        (0, "", 2),
        (0, "a:", 4),
        (0, "b/", 1),
        (0, "c:", 1),
        (1, "a:", 1),
    ];
    assert_eq!((&found[..], all.keys), (&expected[..], 9));

    let below = counted.read(&scope("a:", &["~*"]));
    assert_eq!(
        prefixes(&below),
        [(0, "a:", 2), (1, "a:", 1), (0, "a:b:", 2)]
    );
    // Rules that overlap count a key once.
    let limited = counted.read(&scope("", &["~a:b:*", "~a:*1", "~b"]));
    assert_eq!((&*names(&limited), limited.keys), ("a:b:2 a:b:1 a:1 b", 4));
    assert_eq!(counted.read(&scope("b", &["~a*"])).keys, 0);
}

#[test]
fn the_largest_keys_are_found_among_many_small_ones() {
    let mut counted = Counted::new();
    // Each of these has less than a sampled row stands for, so the sample has it only by chance.
    counted.apply(&[
        sized("early", 1_300),
        sized("shrunk", 9_000),
        sized("gone", 9_000),
    ]);
    counted.for_keys(0..30_000, |key| sized(&key, 200));
    counted.apply(&[sized("late", 1_200), sized("shrunk", 1), remove("gone")]);
    counted.push("queue:long", 5_000, 10);
    // The first elements of this one mislead.
    counted.push("queue:uneven", 200, 1);
    counted.push("queue:uneven", 100, 5_000);
    // Its rows stay for a while.
    counted.push("replaced", 9_000, 100);
    counted.apply(&[sized("replaced", 1)]);

    let right = counted.read(&scope("", &["~*"]));
    assert!(right.is_exact);
    let check = |counted: &Counted| {
        let sizes = counted.estimated(4);
        assert!(!sizes.is_exact && sizes.is_complete && sizes.resolution > 1_300);
        assert_eq!(names(&sizes), "queue:uneven queue:long early late");
        for (own, right) in sizes.largest.iter().zip(&right.largest) {
            assert_near(own.bytes, right.bytes, if own.is_exact { 0 } else { 10 });
        }
        assert_eq!(prefixes(&sizes)[1], (0, "queue:", 2));
        assert_near(sizes.keys, right.keys, 6);
        assert_near(sizes.bytes, right.bytes, 6);
    };
    check(&counted);
    assert!(
        counted
            .measure(&scope("", &["~*"]), 4, [true, true])
            .is_late
    );

    let counted = counted.restarted();
    assert!(!counted.estimated(4).is_complete);
    assert_eq!(counted.read(&scope("late", &["~*"])).keys, 1);
    assert!(counted.counts.awaits_walk_for_usage());
    counted.finish_upkeep();
    check(&counted);
    assert!(!counted.counts.awaits_walk_for_usage());
}

#[test]
fn a_walk_finds_the_next_largest_keys_after_deletes_and_a_flush_leaves_none() {
    let mut counted = Counted::new();
    counted.for_keys(0..3_000, |key| sized(&key, 300));
    counted.for_keys(3_000..30_000, |key| sized(&key, 100));
    counted.apply(&[sized("next", 200)]);
    assert!(!counted.counts.awaits_walk_for_usage());
    counted.for_keys(0..3_000, remove);
    assert!(counted.estimated(1).floor > 300);
    assert!(counted.counts.awaits_walk_for_usage());
    counted.finish_upkeep();
    let sizes = counted.estimated(1);
    assert!(names(&sizes) == "next" && sizes.floor < 200, "{sizes:?}");
    assert!(!counted.counts.awaits_walk_for_usage());

    counted.run("FLUSHALL; SET only 1");
    assert!(counted.counts.awaits_walk_for_usage());
    counted.finish_upkeep();
    assert_eq!(names(&counted.estimated(10)), "only");
}

#[test]
fn many_collections_are_counted_as_keys_and_many_prefixes_are_cut() {
    let mut counted = Counted::new();
    let elements = format!(" {}", "e".repeat(3_000)).repeat(3);
    let push = |number| redis(&format!("RPUSH list:{number}{elements}"));
    for first in (0..3_000).step_by(100) {
        counted.apply(&Vec::from_iter((first..first + 100).map(push)));
    }
    counted.for_keys(0..3_000, |key| put(key + ":name"));
    let (sizes, right) = (counted.estimated(1), counted.read(&scope("", &["~*"])));
    assert_eq!((right.prefixes.len(), right.keys), (1_000, 6_000));
    assert_eq!(sizes.prefixes[0].prefix, Bytes::from("list:"));
    assert_near(sizes.prefixes[0].keys, 3_000, 6);
    assert_near(sizes.prefixes[0].bytes, right.prefixes[0].bytes, 6);
}
