//! Compares random entries (duplicates, gaps, older boots, any floor) with the model.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::reference::ReferenceModel;
use crate::shard::RuleChange;
use crate::state::{Record, ScanRange, StateView};

/// A command over few keys, so that commands collide.
pub(super) fn command() -> impl Strategy<Value = Command> {
    let key = vec(prop_oneof![Just(0_u8), Just(b'a'), Just(0xFF)], 0..3).prop_map(Bytes::from);
    let digits = (-20..20_i64).prop_map(|number| Bytes::from(number.to_string()));
    let value = prop_oneof![vec(any::<u8>(), 0..4).prop_map(Bytes::from), digits];
    let condition = prop_oneof![
        (0..3_u64).prop_map(|position| Condition::Revision(Revision::new(position))),
        value.clone().prop_map(Condition::Value),
        Just(Condition::Exists),
        Just(Condition::Absent),
    ];
    let delta = prop_oneof![-20..20_i64, Just(i64::MIN), Just(i64::MAX)];
    let operation = prop_oneof![
        3 => (key.clone(), value.clone(), expiries())
            .prop_map(|(key, value, expiry)| Operation::Put { key, value, expiry }),
        2 => (key.clone(), expiries())
            .prop_map(|(key, expiry)| Operation::Expire { key, expiry })
            .prop_filter("it says nothing", |it| it.borrow().head(0).flags != 8),
        1 => (0..30_u64, any::<bool>(), 0..4_u32).prop_map(|(from, of_dates, count_max)| {
            let from = if from > 20 { 0 } else { from };
            sweep(if of_dates { Deadline::Date(from) } else { clock(from) }, count_max)
        }),
        1 => (-9..9_i64).prop_map(|millis| Operation::SetUnixOffset { millis }),
        1 => prop_oneof![Just(RuleChange::Enable), Just(RuleChange::Disable)]
            .prop_map(|change| Operation::SlotRule { change }),
        2 => key.clone().prop_map(remove),
        1 => (0..2_u8).prop_map(announce),
        2 => (key.clone(), condition.clone(), prop::option::of(value.clone()), expiries()).prop_map(
            |(key, condition, value, expiry)| Operation::CompareAndSwap {
                key,
                condition,
                expiry: if value.is_some() { expiry } else { Expiry::Never },
                value,
            }
        ),
        2 => (key.clone(), delta, expiries())
            .prop_map(|(key, delta, expiry)| Operation::Increment { key, delta, expiry }),
        2 => (key.clone(), value.clone()).prop_map(|(key, value)| Operation::Append { key, value }),
        1 => (0..4_u32, key.clone(), key.clone())
            .prop_map(|(count_max, first, end)| delete_range(count_max, first, end)),
        1 => vec((key.clone(), prop::option::of(value.clone())), 1..4)
            .prop_map(|parts| batch(&parts)),
        3 => transactions(key, value, condition),
        3 => Just(Operation::OpenSession),
        1 => sessions().prop_map(|session| Operation::CloseSession { session }),
    ];
    let identity =
        (sessions(), 1..6_u64, 0..6_u64, 0..30_u8).prop_map(|(session, sequence, floor, dice)| {
            CommandIdentity {
                session,
                sequence: if dice == 0 {
                    sequence + 1_024
                } else {
                    sequence
                },
                floor,
            }
        });
    let identity = prop::option::of(identity);
    let database = prop_oneof![Just(0_u8), Just(255)];
    (operation, database, identity, 0..20_u8).prop_map(|(operation, database, identity, dice)| {
        let mut command = operation.command(database);
        command.identity = identity;
        if dice == 0 {
            command.opcode = CommandOpcode::RENAME;
        }
        command
    })
}

/// Deadlines near the entry indexes, which also serve as timestamps.
fn expiries() -> impl Strategy<Value = Expiry> {
    prop_oneof![
        4 => Just(Expiry::Never),
        2 => (0..6_u64).prop_map(Expiry::After),
        2 => (0..25_u64).prop_map(|at| Expiry::At(StampMillis::new(at))),
        1 => Just(Expiry::Keep),
    ]
}

/// Session ids that the first entries may create.
fn sessions() -> impl Strategy<Value = SessionId> {
    (0..3_u64, 0..3_u64).prop_map(|(index, position)| SessionId::new((index << 16) + position))
}

fn transactions(
    key: impl Strategy<Value = Bytes> + Clone,
    value: impl Strategy<Value = Bytes> + Clone,
    condition: impl Strategy<Value = Condition>,
) -> impl Strategy<Value = Operation> {
    let range = (key.clone(), key.clone()).prop_map(|(first, end)| delete_range(1_000, first, end));
    let operation = prop_oneof![
        (key.clone(), value, expiries()).prop_map(|(key, value, expiry)| Operation::Put {
            key,
            value,
            expiry
        }),
        key.clone().prop_map(|key| Operation::Get { key }),
        key.clone().prop_map(|key| Operation::Delete { key }),
        key.clone().prop_map(|key| increment(key, 1, Expiry::Never)),
        range,
    ];
    let operations = vec((any::<bool>(), operation), 0..5);
    (vec((key, condition), 0..3), operations).prop_map(|(comparisons, operations)| {
        let mut transaction = TransactionBuilder::new();
        for (key, condition) in &comparisons {
            transaction.compare(key, &condition.borrow()).unwrap();
        }
        for (branch, operation) in &operations {
            let operation = operation.borrow();
            let added = match branch {
                true => transaction.then(&operation),
                false => transaction.otherwise(&operation),
            };
            added.unwrap();
        }
        Operation::Transaction(transaction.finish())
    })
}

/// A sub-batch with an id near the expected one, to exercise every rule.
pub(super) fn sub_batches() -> impl Strategy<Value = SubBatch> {
    (1..3_u16, 1..4_u64, 1..7_u64, 0..8_u64, vec(command(), 0..5)).prop_map(
        |(node, boot, batch, floor, commands)| {
            // Two thirds of all sub-batches belong to one boot, so that it gets far.
            sub_batch(id(node, boot.min(2), batch), floor, &commands)
        },
    )
}

/// Entries of a few sub-batches each.
pub(super) fn entries() -> impl Strategy<Value = Vec<Vec<SubBatch>>> {
    vec(vec(sub_batches(), 0..4), 1..25)
}

fn content(view: &StateView, database: u8) -> Vec<(Bytes, Revision, Bytes)> {
    view.scan(ScanRange::all(database))
        .map(|found| found.unwrap())
        .map(|(key, record)| (key, record.revision, record.value))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::testing::seed_count(256)))]

    #[test]
    fn outcomes_and_states_equal_the_model_after_each_sub_batch(
        version in prop_oneof![Just(1_u32), Just(5), Just(11), Just(13), Just(15)],
        entries in entries(),
    ) {
        let mut replica = Replica::new();
        let mut model = ReferenceModel::default();
        let mut executed = BTreeSet::new();
        // Revision 0 means "absent".
        let raise = raise(version).command(0);
        let first = sub_batch(id(9, 1, 1), 1, &[raise]);
        model.apply(0, &first, |_| ());
        replica.apply(&entry(0, vec![first]));
        for (index, sub_batches) in (1..).zip(&entries) {
            model.tick(index);
            let applied = replica.apply(&entry(index, sub_batches.clone()));
            let mut first = 0;
            prop_assert_eq!(applied.views.len(), sub_batches.len());
            for (number, sub_batch) in sub_batches.iter().enumerate() {
                let expected = model.apply((index << 16) + first, sub_batch, |_| ());
                first += u64::from(sub_batch.command_count);
                prop_assert_eq!(&applied.outcome.sub_batches[number], &expected);
                let executes = matches!(expected, SubBatchOutcome::Executed(_));
                prop_assert!(!executes || executed.insert(sub_batch.id), "{:?} twice", sub_batch.id);
                let view = &applied.views[number];
                prop_assert_eq!(view.applied().unwrap(), Some(LogIndex::new(index)));
                for database in [0, 255] {
                    prop_assert_eq!(content(view, database), model.database(database));
                }
            }
        }
        prop_assert_eq!(replica.view().clock().unwrap().get(), entries.len() as u64);
    }

    #[test]
    fn a_copy_that_is_built_from_the_changes_alone_equals_the_records(entries in entries()) {
        let mut replica = Replica::new();
        let mut copy = BTreeMap::new();
        let mut last = Revision::ABSENT;
        for (index, sub_batches) in (0..).zip(entries) {
            let applied = replica.apply(&entry(index, sub_batches));
            for change in applied.changes {
                prop_assert!(change.revision >= last && change.revision.get() >> 16 == index);
                last = change.revision;
                let key = [&[1, change.database], &change.key[..]].concat();
                match change.value {
                    Some(value) => drop(copy.insert(key, value)),
                    None => drop(copy.remove(&key)),
                }
            }
            let records = replica.dump().into_iter().filter(|(key, _)| key[0] == 1);
            let records: BTreeMap<_, _> = records
                .map(|(key, record)| (key.to_vec(), Record::decode(&record).unwrap().value))
                .collect();
            prop_assert_eq!(&copy, &records);
        }
    }

    #[test]
    fn sender_that_repeats_until_answered_has_each_sub_batch_executed_once_and_in_order(
        sizes in vec(0..4_usize, 1..8),
        deliveries in vec((any::<prop::sample::Index>(), 0..3_u8), 1..60),
    ) {
        let sent: Vec<_> = (1..)
            .zip(&sizes)
            .map(|(batch, size)| {
                let key = [u8::try_from(batch).unwrap()];
                sub_batch(id(1, 1, batch), 1, &vec![put(&key, b""); *size])
            })
            .collect();
        let mut replica = Replica::new();
        let mut order = Vec::new();
        let mut first_replies = BTreeMap::new();
        // Random deliveries, then every sub-batch once more, as a retrying sender would.
        let random = deliveries.into_iter().map(|(which, _)| which.index(sent.len()));
        for which in random.chain(0..sent.len()) {
            match replica.send(sent[which].clone()) {
                SubBatchOutcome::Executed(replies) => {
                    order.push(which);
                    first_replies.insert(which, replies);
                }
                SubBatchOutcome::ExecutedEarlier(replies) => {
                    prop_assert_eq!(Some(&replies), first_replies.get(&which));
                }
                SubBatchOutcome::Gap { expected } => {
                    let due = u64::try_from(order.len()).unwrap() + 1;
                    prop_assert_eq!(expected, BatchNumber::new(due));
                }
                other => prop_assert!(false, "unexpected {other:?}"),
            }
        }
        prop_assert_eq!(order, (0..sent.len()).collect::<Vec<_>>());
    }
}
