//! Repeated scans over deleted keys, in apply and on a view.

use kelp_redis::Request;
use kelp_wire::RespVersion;

use super::operations::set;
use super::redis::{NOW, delete_range, run, trial};
use super::*;
use crate::features::{ACCESS_FEATURES, RELEASE_0_3_FEATURES};
use crate::state::ENGINE_SCAN_COUNT;
use crate::testing::redis::{redis, split};

const SEARCHES: &str = "eval \"for n = 1, 300 do redis.call('keys', '*:' .. n) \
    redis.call('randomkey') end return #redis.call('keys', '*')\" 0";

/// The keys `a` and `z`, with deleted ones between them.
fn with_tombstones(version: u32) -> Replica {
    let mut replica = Replica::new();
    let script = |call| {
        redis(&format!(
            "eval \"for n = 1, 500 do redis.call({call}) end\" 0"
        ))
    };
    let first = [
        Operation::RaiseFeatures { version },
        set("a", "1"),
        set("z", "1"),
    ];
    run(&mut replica, NOW, &first);
    run(&mut replica, NOW, &[script("'set', 'k' .. n, 1")]);
    run(&mut replica, NOW, &[script("'del', 'k' .. n")]);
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
    for version in [ACCESS_FEATURES, RELEASE_0_3_FEATURES] {
        let replica = with_tombstones(version);
        assert_few_engine_scans(|| {
            assert_eq!(trial(&replica, &[redis(SEARCHES)]).0[0].value, ":2\r\n");
        });
        let mixed = [set("m", "1"), redis("keys *"), delete_range("b", "y")];
        let mixed: Vec<_> = mixed.into_iter().cycle().take(300).collect();
        assert_few_engine_scans(|| {
            for replies in trial(&replica, &mixed).0.chunks(3) {
                assert!(replies[1].value.starts_with(b"*3"));
                assert_eq!(replies[2].value[..], 1_u32.to_be_bytes());
            }
        });
    }
}

#[test]
fn a_script_on_a_view_passes_them_once() {
    let view = with_tombstones(RELEASE_0_3_FEATURES).view();
    let request = Request::command(split(SEARCHES), RespVersion::V2);
    assert_few_engine_scans(|| {
        let outcome = view.redis(1).unwrap().execute(0, &request).unwrap();
        assert_eq!(outcome.reply, kelp_redis::Reply::Integer(2));
    });
}

#[test]
fn a_scan_sees_later_writes_among_the_deletes_of_the_batch() {
    let replica = with_tombstones(RELEASE_0_3_FEATURES);
    let script = |call| {
        redis(&format!(
            "eval \"for n = 1, 2000 do redis.call({call}) end\" 0"
        ))
    };
    let operations = [
        script("'set', 'p' .. n, 1"),
        script("'del', 'p' .. n"),
        set("a", "2"),
        redis(SEARCHES),
        set("p7", "1"),
        redis(SEARCHES),
        Operation::Delete { key: "a".into() },
        redis(SEARCHES),
    ];
    let replies = trial(&replica, &operations).0;
    let counts = [3, 5, 7].map(|at| replies[at].value.clone());
    assert_eq!(counts, [":2\r\n", ":3\r\n", ":2\r\n"]);
}
