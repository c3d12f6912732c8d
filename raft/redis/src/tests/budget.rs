//! Large removals that fit the work budget, and requests that are refused before they use it up.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::testing::{Server, numbered};
use crate::{EXACT_FEATURES, Reply, WORK_MAX};

/// Enough for about 900 writes, or for reading 10,000 small rows.
const SMALL_WORK_MAX: u64 = 1 << 20;

fn sorted_set(mut server: Server, count: u64) -> Server {
    let pairs: Vec<_> = (0..count)
        .map(|rank| format!("{rank} m{rank:05}"))
        .collect();
    server.run(&format!("zadd k {}", pairs.join(" ")));
    server
}

/// A stream with the ids from 1-0 to `count`-0.
fn stream(count: usize) -> Server {
    let mut server = Server::new();
    server.run_each("xadd k # f v", 1..=count);
    server
}

/// Asserts that each line fails after at most its number of reads, and changes nothing.
fn assert_refused(server: &mut Server, cases: &[(&str, usize)]) {
    server.environment.work_max = SMALL_WORK_MAX;
    for (line, reads_max) in cases {
        assert!(server.outcome(line).is_over_budget, "{line}");
        let (reads, writes) = server.cost;
        assert!(reads <= *reads_max, "{line}: {reads} reads");
        assert_eq!(writes, 0, "{line}");
    }
}

#[test]
fn long_range_is_removed_if_few_members_stay() {
    assert_long_ranges_are_removed(Server::without_pages());
    assert_long_ranges_are_removed(Server::new());
}

fn assert_long_ranges_are_removed(server: Server) {
    let mut server = sorted_set(server, 6_000);
    server.run("expire k 100");
    let full = server.store.clone();
    for (line, removed) in [
        ("zremrangebyrank k 0 -101", 0..5_900),
        ("zremrangebyrank k 1 -1", 1..6_000),
        ("zremrangebyscore k (49 5949", 50..5_950),
        ("zremrangebylex k [m00100 +", 100..6_000),
    ] {
        server.store = full.clone();
        server.environment.work_max = SMALL_WORK_MAX;
        server.check(line, &format!(":{}", removed.end - removed.start));
        server.assert_no_orphans();
        let kept: Vec<_> = (0..removed.start).chain(removed.end..6_000).collect();
        let names = kept.iter().map(|score| format!("m{score:05}").into());
        let found = server.outcome("zrange k 0 -1").reply;
        assert_eq!(found, Reply::bulks(names), "{line}");
        for (rank, score) in kept.iter().enumerate() {
            let found = server.run(&format!("zrank k m{score:05}"));
            assert_eq!(found, format!(":{rank}"));
        }
        server.check("zscore k m03000", "$-1");
        server.check("ttl k", ":100");
        server.check("object encoding k", "$8 skiplist");
    }
}

#[test]
fn long_range_is_removed_one_by_one_if_many_or_large_members_stay() {
    let mut server = sorted_set(Server::without_pages(), 7_000);
    let full = server.store.clone();
    server.check("zremrangebyrank k 10 4209", ":4200");
    server.check("zrange k 9 10", "*2 $6 m00009 $6 m04210");

    server.store = full;
    server.call_with("zadd k -1", vec![b'x'; 4 << 20]);
    server.environment.work_max = WORK_MAX / 16;
    server.check("zremrangebyscore k 0 inf", ":7000");
    server.check("zcard k", ":1");
}

#[test]
fn popping_a_whole_set_is_one_range_delete() {
    let mut server = Server::filled("sadd k", "#", 2_000);
    server.environment.work_max = SMALL_WORK_MAX;
    server.check_start("spop k 2000", "*2000 ");
    assert_eq!(server.cost.1, 2);
    assert!(server.store.rows.is_empty());
}

#[test]
fn trimming_a_stream_by_id_reads_only_the_few_entries_that_stay() {
    let mut server = stream(12_000);
    server.environment.work_max = SMALL_WORK_MAX;
    server.run("xdel k 12000");
    let full = server.store.clone();
    for (line, removed) in [
        ("xtrim k minid 11951", 11_950),
        ("xtrim k minid 11950-1", 11_950),
        ("xtrim k minid ~ 11951 limit 0", 11_900),
        ("xtrim k minid ~ 11951 limit 11850", 11_800),
        ("xtrim k minid 12000", 11_999),
    ] {
        server.store = full.clone();
        server.check(line, &format!(":{removed}"));
        assert!(server.cost.0 < 400, "{line}");
        let stays = server.run("xrange k - +");
        assert!(stays.starts_with(&format!("*{}", 11_999 - removed)));
        assert_eq!(server.store.rows.len(), 12_000 - removed);
    }
}

#[test]
fn sets_and_sorted_sets_refuse_what_cannot_fit() {
    assert_refused(
        &mut Server::filled("sadd k", "#", 5_000),
        &[("spop k 4000", 1), ("sort k store l", 1)],
    );
    let reads = [
        ("zpopmin k 2000", 1),
        ("zpopmax k 20000", 1),
        ("zrange k 0 -1", 1),
        ("zrandmember k 15000", 1),
    ];
    assert_refused(&mut sorted_set(Server::new(), 15_000), &reads);
    let mut in_rows = sorted_set(Server::without_pages(), 15_000);
    assert_refused(&mut in_rows, &reads);
    let removals = ["zremrangebyscore k 0 8000", "zremrangebyscore k 0 13000"];
    assert_refused(&mut in_rows, &removals.map(|line| (line, 5_500)));
}

#[test]
fn lists_streams_and_databases_refuse_what_cannot_fit() {
    assert_refused(
        &mut Server::filled("rpush k", "#", 8_000),
        &[("lrange k 0 -1", 1), ("linsert k before 3000 x", 3_002)],
    );
    let mut server = stream(3_000);
    server.run("xgroup create k g 0");
    assert_refused(&mut server, &[("xreadgroup group g a streams k >", 1_000)]);
    server.environment.work_max = WORK_MAX;
    server.run("xreadgroup group g a count 2000 streams k >");
    server.run("xreadgroup group g b streams k >");
    assert_refused(&mut server, &[("xgroup delconsumer k g a", 3)]);
    assert_refused(
        &mut Server::filled("mset", "k# v", 3_000),
        &[("swapdb 0 1", 1_000)],
    );
}

#[test]
fn reply_keeps_the_blocks_of_only_a_few_small_values() {
    let mut server = Server::filled("mset", "k# small", 1_000);
    let keys = numbered("k#", 0..1_000).join(" ");
    let reply = server.outcome(&format!("mget {keys}")).reply;
    assert_eq!(reply, Reply::bulks(vec![Bytes::from("small"); 1_000]));
    let kept = server.store.rows.values().filter(|row| !row.is_unique());
    assert_eq!(kept.count(), 16);
}

/// The collections of the golden log are too small for these paths. After a release, a difference
/// needs a new feature version.
#[test]
fn large_removals_have_their_golden_work_and_rows() {
    let (old, new) = (Server::without_pages, Server::new);
    let results = [
        (sorted_set(old(), 6_144), "zremrangebyrank k 0 4095"),
        (sorted_set(old(), 6_145), "zremrangebyrank k 0 4095"),
        (old().fill("sadd k", "#", 1_024), "spop k 1024"),
        (stream(10_001), "xtrim k minid 9000"),
        (sorted_set(new(), 6_144), "zremrangebyrank k 0 4095"),
        (sorted_set(new(), 8_193), "zremrangebyrank k 0 4095"),
        (new().fill("sadd k", "#", 1_024), "spop k 1024"),
    ]
    .map(|(mut server, line)| {
        server.features = server.features.min(EXACT_FEATURES);
        let work = server.outcome(line).work;
        let parts = server.store.rows.iter().flat_map(<[_; 2]>::from);
        (
            work,
            parts.fold(0, |hash, part| xxh3_64_with_seed(part, hash)),
        )
    });
    let golden = [
        (5_313_187, 9_604_727_733_769_791_590),
        (5_409_891, 4_270_741_079_931_489_831),
        (158_217, 0),
        (201_582, 7_036_592_637_208_175_103),
        (3_215_834, 17_985_882_384_480_594_566),
        (464_063, 4_770_783_649_113_961_929),
        (171_909, 0),
    ];
    assert_eq!(results, golden);
}
