//! The rows of replaced keys are found without a walk.

use bytes::Bytes;
use kelp_redis::find_orphans;

use super::*;
use crate::model::{Condition, Expiry};
use crate::testing::operations::{set_expiring, swap, transaction};
use crate::testing::redis::{operation_of, request};

impl Counted {
    /// A leader with 300 streams.
    fn leading() -> Self {
        let mut counted = Self::new();
        counted.apply(&[raise(19)]);
        counted.reclaim();
        counted.for_keys(0..300, |key| redis(&format!("xadd {key} 1-1 f v")));
        counted
    }

    /// Does what the leader does for replaced keys, and returns the number of steps.
    fn reclaim(&mut self) -> usize {
        let mut step_count = 0;
        while self.counts.follow_replaced(true) {
            let mut command = request("kelp.reclaim");
            command.commands[0].extend(self.counts.find_replaced().unwrap().0);
            self.apply(&[operation_of(&command)]);
            step_count += 1;
        }
        step_count
    }

    fn walk(&self) {
        let findings = self.counts.walk_collections(Bytes::new(), usize::MAX);
        assert!(findings.unwrap().next.is_none());
    }

    fn orphan_count(&self) -> usize {
        let view = self.counts.view();
        let view = view.redis(0).unwrap();
        let found = view.read(|store| find_orphans(store, Bytes::new(), 0, usize::MAX));
        found.unwrap().0.len()
    }
}

#[test]
fn one_step_frees_the_rows_of_any_type_after_any_put() {
    let mut counted = Counted::leading();
    let numbers: Vec<_> = (0..600).map(|number| number.to_string()).collect();
    let fills =
        ["hset", "sadd", "zadd", "rpush"].map(|name| format!("{name} k {}", numbers.join(" ")));
    let others = ["xadd k 1-1 f v", "setrange k 9000 x"];
    for fill in fills.iter().map(String::as_str).chain(others) {
        for replace in [
            set("k", "v"),
            set_expiring("k", Expiry::Keep),
            set_expiring("k", Expiry::After(0)),
            swap("k", Condition::Exists, Some("v".into())),
            transaction(&[], &[set("k", "v"), remove("k")], &[]),
        ] {
            counted.apply(&[remove("k"), redis(fill)]);
            counted.reclaim();
            counted.apply(&[replace]);
            assert_eq!(counted.orphan_count(), 1, "{fill:.9}");
            assert_eq!((counted.reclaim(), counted.orphan_count()), (1, 0));
        }
    }
}

#[test]
fn the_steps_follow_the_garbage_and_not_the_other_puts() {
    let mut counted = Counted::leading();
    counted.for_keys(300..5_000, put);
    assert_eq!(counted.reclaim(), 0);
    counted.for_keys(0..5_000, put);
    assert_eq!((counted.reclaim(), counted.orphan_count()), (1, 0));
    for _ in 0..100 {
        counted.apply(&[set("k", "v"), remove("k"), redis("xadd k 1-1 f v")]);
    }
    assert_eq!((counted.reclaim(), counted.orphan_count()), (4, 0));
}

#[test]
fn a_new_leader_checks_all_puts_until_its_walk_has_seen_the_keys_with_rows() {
    let mut counted = Counted::leading();
    assert!(!counted.counts.follow_replaced(false));
    counted.reclaim();
    counted.for_keys(100..200, put);
    assert_eq!((counted.reclaim(), counted.orphan_count()), (1, 0));
    counted.for_keys(1_000..2_000, put);
    counted.walk();
    counted.for_keys(200..1_000, put);
    assert_eq!((counted.reclaim(), counted.orphan_count()), (1, 0));
    counted.walk();
    counted.for_keys(100..1_000, put);
    assert_eq!(counted.reclaim(), 0, "the filter forgets keys without rows");
}
