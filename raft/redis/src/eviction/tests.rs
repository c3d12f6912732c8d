//! Measuring, choosing and evicting on a store in memory.

use super::*;
use crate::Store;
use crate::testing::{Server, split};

fn measure(server: &Server) -> (u64, Vec<SizedKey>) {
    let (mut walk, mut keys) = (Walk::default(), Vec::new());
    while !walk.is_complete() {
        let scan = |span| server.store.scan(span, Direction::Forward);
        keys.extend(walk.step(scan).unwrap());
    }
    (walk.bytes, keys)
}

/// Three keys, the second of which is longer than a step.
fn filled() -> Server {
    let mut server = Server::filled("RPUSH b", "element", 9_000);
    server.run("MSET a 1 c 3");
    server
}

#[test]
fn sizes_are_those_of_memory_usage() {
    let mut server = filled();
    let (bytes, keys) = measure(&server);
    assert_eq!(keys.len(), 3);
    assert_eq!(keys.iter().map(|key| key.bytes).sum::<u64>(), bytes);
    for (name, key) in ["a", "b", "c"].into_iter().zip(keys) {
        let line = format!("MEMORY USAGE {name} SAMPLES 0");
        server.check(&line, &format!(":{}", key.bytes));
    }
}

#[test]
fn a_large_store_is_full_until_its_settings_are_relaxed() {
    let mut server = filled();
    for (line, is_full) in [
        ("kelp.configure maxmemory 1", true),
        ("kelp.configure maxmemory 9000000", false),
        ("kelp.full 1 noeviction 1", false),
        ("kelp.full 9000000 noeviction 1", true),
        ("kelp.configure maxmemory 8000000", true),
        ("kelp.configure maxmemory-policy allkeys-lru", false),
    ] {
        server.run(line);
        assert_eq!(server.run("SET a 2").starts_with("-OOM"), is_full, "{line}");
    }
}

#[test]
fn a_small_store_is_full_if_what_cannot_be_evicted_is_over_the_limit() {
    let mut server = Server::new();
    server.run("SETRANGE kept 5000 x");
    server.run("SET volatile 1 EX 100");
    for (policy, is_full) in [("volatile-lru", true), ("allkeys-lru", false)] {
        server.run(&format!(
            "kelp.configure maxmemory 4000 maxmemory-policy {policy}"
        ));
        assert_eq!(server.run("SET a 2").starts_with("-OOM"), is_full);
    }
}

#[test]
fn only_unchanged_keys_of_the_lowest_ranks_are_evicted() {
    let mut server = filled();
    let (bytes, keys) = measure(&server);
    let mut candidates = Candidates::new(bytes - keys[0].bytes);
    for (rank, key) in [3, 2, 1].into_iter().zip(keys) {
        candidates.offer([rank; 3], key);
    }
    let mut command = split("kelp.evict 1 allkeys-lru");
    command.extend(candidates.into_batches(u64::MAX).flatten());
    assert_eq!(server.call(command.clone()).reply, Reply::Null);
    server.run("kelp.configure maxmemory 1 maxmemory-policy allkeys-lru");
    server.run("SET c new");
    assert_eq!(server.call(command).reply, Reply::Integer(1));
    server.check("KEYS *", "*2 $1 a $1 c");
    server.assert_no_orphans();
}

#[test]
fn without_revisions_a_changed_key_is_evicted_if_the_policy_allows_it() {
    let (mut server, mut candidates) = (filled(), Candidates::new(u64::MAX));
    for key in measure(&server).1 {
        candidates.offer([0; 3], key);
    }
    candidates.ignore_revisions();
    server.run("EXPIRE b 100");
    server.run("kelp.configure maxmemory 1 maxmemory-policy volatile-ttl");
    let mut command = split("kelp.evict 1 volatile-ttl");
    command.extend(candidates.into_batches(u64::MAX).flatten());
    server.call(command);
    server.check("KEYS *", "*2 $1 a $1 c");
}

#[test]
fn a_sample_finds_the_oldest_keys_without_reading_most_others() {
    let mut server = Server::new();
    server.run_each("set k# v", 10_000..14_000);
    let (total, _) = measure(&server);
    let rows = server.store.rows.keys().step_by(4);
    let mut rows: Vec<_> = rows.map(|key| (key.clone(), total / 1_000)).collect();
    rows.push((crate::layout::element_prefix(0, b"k10000", 1), 77));
    let rank = |key: &SizedKey| (key.key >= "k12000").then_some([key.revision; 3]);
    let survey = Survey::of(&server.store, rows, None, &rank).unwrap();
    assert_eq!((survey.uncounted_bytes, survey.kept_bytes), (77, total / 2));
    assert_eq!((survey.live_bytes, survey.threshold(total)), (total, None));
    let threshold = survey.threshold(total - total / 10).unwrap();
    let mut walk = survey.walk(threshold);
    let scan = |span| server.store.scan(span, Direction::Forward);
    let is_low = |key: &SizedKey| rank(key).is_some_and(|rank| rank <= threshold);
    let keys = walk.step_among(&scan, &is_low).unwrap();
    assert_eq!((keys.len(), &keys[0].key[..]), (397, &b"k12000"[..]));
    assert!(walk.is_complete() && walk.bytes < total / 4);
}
