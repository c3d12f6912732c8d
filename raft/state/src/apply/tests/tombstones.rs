//! Repeated scans over deleted keys, in apply and on a view.

use super::*;
use crate::state::ENGINE_SCAN_COUNT;

const SEARCHES: &str = "eval \"for n = 1, 300 do redis.call('keys', '*:' .. n) \
    redis.call('randomkey') end return #redis.call('keys', '*')\" 0";

/// A script that makes a call for each `n` from 1 to `count`.
fn repeat(count: u32, call: &str) -> Operation {
    redis(&format!(
        "eval \"for n = 1, {count} do redis.call({call}) end\" 0"
    ))
}

/// The keys `a` and `z`, with deleted ones between them.
fn with_tombstones(version: u32) -> Replica {
    let mut replica = Replica::new();
    replica.run_at(NOW, &[raise(version), set("a", "1"), set("z", "1")]);
    replica.run_at(NOW, &[repeat(500, "'set', 'k' .. n, 1")]);
    replica.run_at(NOW, &[repeat(500, "'del', 'k' .. n")]);
    replica
}

/// Each scan of the engine may pass all tombstones.
fn assert_few_engine_scans(work: impl FnOnce()) {
    ENGINE_SCAN_COUNT.set(0);
    work();
    let count = ENGINE_SCAN_COUNT.get();
    assert!((1..20).contains(&count), "{count} scans");
}

#[test]
fn an_entry_passes_the_tombstones_of_the_engine_once() {
    for version in [8, 9] {
        let replica = with_tombstones(version);
        assert_few_engine_scans(|| {
            assert_eq!(replica.trial(&[redis(SEARCHES)]).0[0].value, ":2\r\n");
        });
        let mixed = [set("m", "1"), redis("keys *"), delete_range(100, "b", "y")];
        let mixed: Vec<_> = mixed.into_iter().cycle().take(300).collect();
        assert_few_engine_scans(|| {
            for replies in replica.trial(&mixed).0.chunks(3) {
                assert!(replies[1].value.starts_with(b"*3"));
                assert_eq!(replies[2].value[..], 1_u32.to_be_bytes());
            }
        });
    }
}

#[test]
fn a_script_on_a_view_passes_them_once() {
    let view = with_tombstones(9).view();
    let request = request(SEARCHES);
    assert_few_engine_scans(|| {
        let outcome = view.redis(1).unwrap().execute(0, &request).unwrap();
        assert_eq!(outcome.reply, kelp_redis::Reply::Integer(2));
    });
}

#[test]
fn a_scan_sees_later_writes_among_the_deletes_of_the_batch() {
    let replica = with_tombstones(9);
    let operations = [
        repeat(2_000, "'set', 'p' .. n, 1"),
        repeat(2_000, "'del', 'p' .. n"),
        set("a", "2"),
        redis(SEARCHES),
        set("p7", "1"),
        redis(SEARCHES),
        remove("a"),
        redis(SEARCHES),
    ];
    let replies = replica.trial(&operations).0;
    let counts = [3, 5, 7].map(|at| replies[at].value.clone());
    assert_eq!(counts, [":2\r\n", ":3\r\n", ":2\r\n"]);
}
