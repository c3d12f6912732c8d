use super::*;
use crate::state::{Epoch, EpochRow};
use crate::testing::golden;

fn begin() -> Operation {
    Operation::BeginEpoch { random: [7; 16] }
}

fn newest(replica: &Replica) -> Option<Epoch> {
    let view = StateView::new(replica.keyspace.view());
    assert_eq!(EntryApplier::load(view.engine()).unwrap(), replica.applier);
    let epoch = view.epoch_at(view.revision().unwrap()).unwrap();
    assert_eq!(epoch, replica.applier.epoch());
    epoch
}

#[test]
fn an_epoch_grows_until_a_blank_entry_or_the_next_epoch() {
    let mut replica = Replica::new();
    replica.run(&[begin()]);
    assert_eq!(newest(&replica), None, "the feature version is too low");
    replica.run(&[raise(first_with(Rules::has_epochs)), begin()]);
    replica.apply_together(&[membership(&[1]), BLANK, BLANK]);
    let first = newest(&replica).unwrap();
    assert_eq!(
        [first.first, first.last].map(Revision::get),
        [1 << 16, (3 << 16) - 1]
    );
    replica.run(&[begin()]);
    replica.run(&[begin()]);
    let rows: Vec<_> = EpochRow::all(&replica.keyspace.view())
        .map(Result::unwrap)
        .collect();
    assert_eq!(
        (rows[2].epoch, rows[1].epoch.last.get()),
        (first, (6 << 16) - 1)
    );
    assert_ne!(
        rows[0].epoch.id, rows[1].epoch.id,
        "the id covers the history before"
    );
    let key = StateKey::Epoch { number: 0 }.encode();
    let value = replica.keyspace.view().get(&key).unwrap().unwrap();
    golden::check(
        "epoch.bin",
        &golden::join([begin().command(0).body, key, value]),
    );
}

#[test]
fn only_the_newest_epochs_stay() {
    let start = (Revision::new(9), ChainHash::START);
    let mut previous = EpochRow::begin(None, start, [1; 16], &mut |_, _| {});
    previous.number = (1 << 16) + 4;
    let mut deleted = Vec::new();
    EpochRow::begin(Some(previous), start, [2; 16], &mut |key, value| {
        deleted.extend(value.is_none().then_some(key));
    });
    assert_eq!(deleted, [StateKey::Epoch { number: 5 }.encode()]);
}
