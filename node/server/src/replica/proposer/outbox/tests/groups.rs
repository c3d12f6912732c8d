//! Groups. The first letter of a name is its connection, and the read `a?2` precedes the write `a2`.

use super::deferral::{defer, due, send};
use super::*;

fn push_group(outbox: &mut TestOutbox, names: &[&'static str]) {
    outbox.is_passed_by = |read, write| read.replace('?', "") == *write;
    let mut order = ConnectionOrder::default();
    let write_count = names.iter().filter(|name| !name.contains('?')).count();
    assert!(outbox.admit(&mut order, true, at(1_000), write_count));
    let parts = names.iter().map(|name| {
        if name.contains('?') {
            GroupPart::Read(*name)
        } else {
            GroupPart::Write(*name, name.as_bytes())
        }
    });
    outbox.push_group(&mut order, at(1_000), parts);
}

#[test]
fn a_group_is_not_cut_by_the_limits_of_a_sub_batch() {
    let limits = OutboxLimits {
        command_count_max: 3,
        sub_batch_bytes_target: 4,
        ..OutboxLimits::default()
    };
    let mut outbox = Outbox::new(NodeId::new(2), Boot::new(7), limits);
    push(&mut outbox, "b1");
    push_group(&mut outbox, &["a1", "a2", "a3"]);
    push(&mut outbox, "b2");
    assert_eq!(due(&mut outbox), ["1 1 b1", "2 1 a1a2a3", "3 1 b2"]);
}

#[test]
fn no_other_write_comes_between_a_passed_read_and_its_state() {
    let mut outbox = outbox();
    push_group(&mut outbox, &["a1", "a?2"]);
    push_group(&mut outbox, &["b1", "b?2", "b2"]);
    push(&mut outbox, "c1");
    assert_eq!(due(&mut outbox), ["1 1 a1b1b2", "2 1 c1"]);
    assert_eq!(outbox.applied(BatchNumber::new(1)), ["a?2", "b?2"]);
}

#[test]
fn only_the_reads_that_no_executed_write_has_passed_move_with_deferred_writes() {
    for is_skipped in [false, true] {
        let (mut outbox, first) = (outbox(), BatchNumber::new(1));
        push_group(&mut outbox, &["a1", "a?2", "a2", "a?3", "a3", "a?4"]);
        let attempt = send(&mut outbox).unwrap();
        assert_eq!(defer(&mut outbox, &attempt, 2), ["a1", "a2"]);
        push(&mut outbox, "b1");
        assert_eq!(due(&mut outbox), ["2 2 a3", "3 2 b1"]);
        let passed = if is_skipped {
            outbox.skipped(first)
        } else {
            outbox.applied_in_part(first)
        };
        assert_eq!(passed, ["a?2"]);
        assert_eq!(outbox.applied(BatchNumber::new(2)), ["a?3", "a?4"]);
    }
}
