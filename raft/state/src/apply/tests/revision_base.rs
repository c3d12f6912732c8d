//! `raise_revision_base`, alone and beside the model.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::features::{MIGRATION_FEATURES, RAISED_BASE_MAX};
use crate::reference::ReferenceModel;

fn raise_base(base: u64) -> Command {
    let base = Revision::new(base);
    Operation::RaiseRevisionBase { base }.command(0)
}

#[test]
fn a_raise_counts_from_the_next_entry_and_outlasts_a_restart() {
    let (mut replica, base) = (Replica::new(), 1 << 40);
    let command = raise_base(base);
    assert_eq!(command.body, base.to_be_bytes()[..]);
    let old = replica.execute(&[raise(MIGRATION_FEATURES - 1).command(0), command.clone()]);
    assert_eq!(old[1], status(ReplyStatus::UnknownOpcode));
    let replies = replica.execute(&[
        raise(MIGRATION_FEATURES).command(0),
        raise_base(RAISED_BASE_MAX.get() + 1),
        command,
        put(b"a", b"1"),
    ]);
    let refused = status(ReplyStatus::OutOfRange);
    assert_eq!(replies[1..], [refused, done(1, 2), done(1, 3)]);
    replica.restart();
    replica.execute(&[put(b"a", b"2"), raise_base(base + 1)]);
    assert_eq!(replica.record(b"a").revision.get(), base + (2 << 16));
    let last = replica.view().revision().unwrap();
    assert_eq!(last.get(), base + (3 << 16) - 1);
}

proptest! {
    #[test]
    fn revisions_rise_as_in_the_model(
        version in MIGRATION_FEATURES - 1..=MIGRATION_FEATURES,
        entries in vec(vec(prop_oneof![0..1_u64 << 21, 0..1_u64 << 53, Just(u64::MAX)], 0..3), 1..8),
    ) {
        let (mut replica, mut model) = (Replica::new(), ReferenceModel::default());
        let mut last = Revision::ABSENT;
        for (index, bases) in (0..).zip(entries) {
            let mut commands = vec![raise(version).command(0), put(b"a", b"1")];
            commands.extend(bases.into_iter().map(raise_base));
            let sub_batch = sub_batch(id(1, 1, index + 1), 1, &commands);
            let expected = model.apply(model.raised_base() + (index << 16), &sub_batch, |_| ());
            prop_assert_eq!(replica.send(sub_batch), expected);
            prop_assert!(replica.record(b"a").revision > last);
            last = replica.view().revision().unwrap();
            prop_assert_eq!(&EntryApplier::load(replica.view().engine()).unwrap(), &replica.applier);
        }
    }
}
