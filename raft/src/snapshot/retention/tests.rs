use proptest::prelude::*;

use super::*;

fn at(index: impl Into<Option<u64>>) -> Option<LogIndex> {
    index.into().map(LogIndex::new)
}

/// A log of 1..=100 that is flushed through 80; its newest bytes begin at 60.
fn needs() -> LogNeeds {
    LogNeeds {
        purged: at(0),
        flushed: at(80),
        kept_from: at(60),
        held_from: None,
        holdable_from: at(20),
        lacked_from: None,
        sendable_from: at(40),
    }
}

/// The purge after one change of [`needs`].
fn purge_with(change: impl FnOnce(&mut LogNeeds)) -> Option<LogIndex> {
    let mut needs = needs();
    change(&mut needs);
    purge_through(needs)
}

#[test]
fn flushed_entries_beyond_the_kept_bytes_are_purged() {
    assert_eq!(purge_through(needs()), at(59));
    assert_eq!(purge_with(|needs| needs.kept_from = at(95)), at(80));
    assert_eq!(purge_with(|needs| needs.purged = at(59)), None);
}

#[test]
fn nothing_is_purged_before_the_first_flush() {
    assert_eq!(purge_with(|needs| needs.flushed = None), None);
}

#[test]
fn a_transfer_holds_the_log_up_to_a_limit() {
    assert_eq!(purge_with(|needs| needs.held_from = at(41)), at(40));
    assert_eq!(purge_with(|needs| needs.held_from = at(3)), at(19));
    assert_eq!(purge_with(|needs| needs.held_from = at(70)), at(59));
}

#[test]
fn a_follower_that_answers_is_sent_entries_up_to_a_limit() {
    let through = |from: u64| purge_with(|needs| needs.lacked_from = at(from));
    assert_eq!(through(95), at(59));
    assert_eq!(through(45), at(44));
    assert_eq!(through(3), at(39));
}

#[test]
fn the_first_entry_may_be_the_first_to_stay() {
    let through = purge_with(|needs| (needs.purged, needs.kept_from) = (None, at(0)));
    assert_eq!(through, None);
}

proptest! {
    #[test]
    fn needed_entries_are_never_purged(
        purged in prop::option::of(0..100_u64),
        flushed in prop::option::of(0..100_u64),
        kept in prop::option::of(0..100_u64),
        held in prop::option::of(0..100_u64),
        holdable in prop::option::of(0..100_u64),
        lacked in prop::option::of(0..100_u64),
        sendable in prop::option::of(0..100_u64),
    ) {
        let needs = LogNeeds {
            purged: at(purged),
            flushed: at(flushed),
            kept_from: at(kept),
            held_from: at(held),
            holdable_from: at(holdable),
            lacked_from: at(lacked),
            sendable_from: at(sendable),
        };
        if let Some(through) = purge_through(needs).map(LogIndex::get) {
            prop_assert!(Some(through) > purged);
            prop_assert!(Some(through) <= flushed);
            prop_assert!(kept.is_none_or(|kept| through < kept));
            prop_assert!(held.is_none_or(|held| through < held.max(holdable.unwrap_or(0))));
            prop_assert!(lacked.is_none_or(|lacked| through < lacked.max(sendable.unwrap_or(0))));
        }
    }
}
