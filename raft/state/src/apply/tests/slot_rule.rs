//! The slot rule in the log.

use super::*;
use crate::shard::{RuleChange, SlotGuard};
use crate::testing::golden;

const SCRIPT: &str = "eval \"redis.call('incr', 'a') redis.call('incr', 'b')\" 0";

fn change(change: RuleChange) -> Operation {
    Operation::SlotRule { change }
}

fn after(first: RuleChange) -> Replica {
    let mut replica = Replica::new();
    replica.run_at(
        NOW,
        &[raise(first_with(Rules::has_slot_rule)), change(first)],
    );
    replica.restart();
    replica
}

fn violations() -> [Operation; 7] {
    [
        batch(&[("a", Some("1")), ("b", None)]),
        transaction(&[(b"b", ConditionRef::Absent)], &[set("a", "1")], &[]),
        transaction(&[], &[set("a", "1")], &[get("b")]),
        delete_range(10, "{a}", "{b}"),
        redis("msetnx a 1 b 2"),
        redis("swapdb 0 1"),
        redis(SCRIPT),
    ]
}

#[test]
fn the_rule_needs_its_feature_version() {
    let mut replica = Replica::new();
    let replies = replica.run(&[
        raise(last_without(Rules::has_slot_rule)),
        change(RuleChange::Enable),
    ]);
    assert_eq!(replies[1], status(ReplyStatus::UnknownOpcode));
    assert!(!replica.applier.slot_rule().is_enforced);
}

#[test]
fn a_violation_changes_nothing_from_enable_until_disable() {
    let is_refusal =
        |reply: &CommandReply| String::from_utf8_lossy(&reply.value).contains("CROSSSLOT");
    for operation in violations() {
        let mut replica = after(RuleChange::Enable);
        let replies = replica.run(&[set("{a}", "0"), operation.clone()]);
        assert!(is_refusal(&replies[1]), "{operation:?}");
        let values = [replica.value(b"a"), replica.value(b"{a}")];
        assert_eq!(values, [None, Some("0".into())], "{operation:?}");
        let replies = replica.run(&[change(RuleChange::Disable), operation.clone()]);
        assert!(!is_refusal(&replies[1]), "{operation:?}");
    }
}

#[test]
fn a_del_passes_and_a_long_mset_is_not_refused_in_part() {
    let full = batch(&vec![("a", Some("1")); u16::MAX.into()]);
    let crossing = batch(&[("a", Some("1")), ("b", Some("1"))]);
    let deletes = batch(&[("a", None), ("b", None)]);
    let replies = after(RuleChange::Enable).run(&[deletes, full, crossing.clone(), crossing]);
    let (ok, refused) = (ReplyStatus::Ok, ReplyStatus::CrossSlot);
    assert_eq!(statuses(&replies), [ok, ok, ok, refused]);
}

#[test]
fn a_check_reports_scripts_until_its_time_or_its_own_end() {
    let end = |check| {
        change(RuleChange::EndCheck {
            check: Revision::new(check),
        })
    };
    for (stamp, operation, is_active) in [
        (NOW + 99, end(7), true),
        (NOW + 100, get("a"), false),
        (NOW, end(1), false),
    ] {
        let (mut replica, guard) = (
            after(RuleChange::BeginCheck { millis: 100 }),
            SlotGuard::default(),
        );
        replica.run_at(stamp, &[operation]);
        guard.publish(replica.applier.slot_rule(), replica.applier.clock());
        // A port has listed the keys that a request names.
        let (replies, _, effects) = replica.trial(&[redis(SCRIPT), redis("rename a b")]);
        assert_eq!(replies[1].value, "+OK\r\n");
        assert_eq!(
            (guard.is_active(), effects.violations.len()),
            (is_active, is_active.into())
        );
    }
}

#[test]
fn commands_record_and_refusals_match_their_golden_files() {
    let check = Revision::new(1);
    let changes = [
        RuleChange::Disable,
        RuleChange::BeginCheck { millis: 100 },
        RuleChange::EndCheck { check },
        RuleChange::Enable,
    ]
    .map(change);
    golden::check(
        "entry_slot_rule.bin",
        &crate::testing::redis::entry_of(1, NOW, &changes),
    );
    let mut replica = after(RuleChange::Enable);
    replica.run_at(NOW, &changes);
    let record = replica.keyspace.view().get(&MetaKey::Shard.encode());
    golden::check("slot_rule.bin", &record.unwrap().unwrap());
    let replies = replica
        .run(&[&violations()[..], &[redis("move a 1")]].concat())
        .into_iter();
    let lines = replies.map(|reply| {
        format!(
            "{} {}",
            reply.status.get(),
            String::from_utf8_lossy(&reply.value).trim_end()
        )
    });
    golden::check_text(
        "slot_rule_refusals.txt",
        &(lines.collect::<Vec<_>>().join("\n") + "\n"),
    );
}
