//! The order of a node's commands when an entry runs out of work budget.

use super::*;
use crate::reference::ReferenceModel;

/// Nine appends to a value of this length use up an entry's budget.
const LONG: usize = VALUE_BYTES_MAX - 100;

/// A replica and the model, which must agree.
struct Pair(Replica, ReferenceModel);

impl Pair {
    fn new(version: u32) -> Self {
        let mut pair = Self(Replica::new(), ReferenceModel::default());
        let raise = raise(version).command(0);
        for (batch, command) in (1..).zip([raise, put(b"long", &vec![1; LONG])]) {
            pair.apply(vec![sub_batch(id(9, 1, batch), batch, &[command])]);
        }
        pair
    }

    /// The replies to each sub-batch of an entry, in letters.
    fn apply(&mut self, sub_batches: Vec<SubBatch>) -> Vec<String> {
        let mut first = self.0.next_index() << 16;
        self.1.tick(1);
        let mut expected = Vec::new();
        for sub_batch in &sub_batches {
            expected.push(self.1.apply(first, sub_batch, |_| ()));
            first += u64::from(sub_batch.command_count);
        }
        let outcomes = self.0.apply(&entry(1, sub_batches)).outcome.sub_batches;
        assert_eq!(outcomes, expected);
        self.0.restart();
        outcomes.iter().map(letters).collect()
    }
}

fn letters(outcome: &SubBatchOutcome) -> String {
    let (SubBatchOutcome::Executed(replies) | SubBatchOutcome::ExecutedEarlier(replies)) = outcome
    else {
        panic!("{outcome:?} has no replies");
    };
    let letter = |reply: &CommandReply| match reply.status {
        ReplyStatus::Ok => '.',
        ReplyStatus::TryAgain => 't',
        ReplyStatus::Deferred => 'd',
        ReplyStatus::TransactionTooLarge => 'L',
        other => panic!("unexpected {other:?}"),
    };
    replies.iter().map(letter).collect()
}

fn appends(count: usize, last: Command) -> Vec<Command> {
    let mut commands = vec![append("long", "x").command(0); count];
    commands.push(last);
    commands
}

/// A transaction that reads the long value `count` times.
fn comparisons(count: usize) -> Command {
    transaction(&vec![(&b"long"[..], ConditionRef::Exists); count], &[], &[]).command(0)
}

#[test]
fn nothing_of_a_node_overtakes_a_deferred_command_until_the_node_knows_of_it() {
    let mut pair = Pair::new(first_with(Rules::defers_commands));
    let late = [put(b"late", b"")];
    let first = sub_batch(id(1, 1, 1), 1, &appends(10, late[0].clone()));
    let entry = vec![
        first.clone(),
        sub_batch(id(2, 1, 1), 1, &[put(b"other", b"")]),
        sub_batch(id(1, 1, 2), 1, &late),
    ];
    assert_eq!(pair.apply(entry), [".........dd", ".", "d"]);
    let in_flight = vec![
        first,
        sub_batch(id(1, 1, 3), 1, &[]),
        sub_batch(id(1, 1, 4), 3, &late),
    ];
    assert_eq!(pair.apply(in_flight), [".........dd", "d", "d"]);
    assert_eq!(pair.0.value(b"late"), None);
    let again = vec![
        sub_batch(id(1, 1, 5), 5, &appends(1, late[0].clone())),
        sub_batch(id(1, 1, 6), 5, &late),
    ];
    assert_eq!(pair.apply(again), ["..", "."]);
    assert_eq!(pair.0.value(b"long").unwrap().len(), LONG + 10);
}

#[test]
fn a_new_boot_is_not_held_back() {
    let mut pair = Pair::new(first_with(Rules::defers_commands));
    let entry = vec![
        sub_batch(id(1, 1, 1), 1, &appends(10, put(b"k", b""))),
        sub_batch(id(1, 2, 1), 0, &[put(b"k", b"")]),
    ];
    assert_eq!(pair.apply(entry), [".........dd", "."]);
}

#[test]
fn below_feature_version_9_later_commands_are_executed() {
    let mut pair = Pair::new(8);
    let entry = vec![
        sub_batch(id(1, 1, 1), 1, &appends(10, put(b"k", b""))),
        sub_batch(id(1, 1, 2), 1, &[put(b"k", b"")]),
    ];
    assert_eq!(pair.apply(entry), [".........t.", "."]);
}

#[test]
fn a_transaction_has_a_budget_of_its_own() {
    let cases = [
        (8, ["........t", "t", ".........t"]),
        (9, [".........", "L", ".........d"]),
    ];
    for (version, expected) in cases {
        let Pair(mut replica, _) = Pair::new(version);
        let found = [(1, 8, 3), (2, 0, 10), (3, 9, 1)].map(|(batch, before, compared)| {
            let commands = appends(before, comparisons(compared));
            letters(&replica.send(sub_batch(id(1, 1, batch), batch, &commands)))
        });
        assert_eq!(found, expected, "version {version}");
    }
}

#[test]
fn a_redis_request_without_budget_defers_commands_of_other_opcodes() {
    let Pair(mut replica, _) = Pair::new(first_with(Rules::defers_commands));
    let huge = "srandmember e -1000000000";
    let lines = ["sadd e member", huge, huge, "incr n"];
    let mut commands = lines.map(|line| redis(line).command(0)).to_vec();
    commands.push(put(b"late", b""));
    let outcome = replica.send(sub_batch(id(1, 1, 1), 1, &commands));
    assert_eq!(letters(&outcome), ".LLdd");
    assert_eq!(replica.value(b"late"), None);
}

#[test]
fn large_results_under_maxmemory_defer_the_writes_of_their_node() {
    let small = redis("eval \"redis.call('set', 'a', 'v')\" 0").command(0);
    let large = redis("eval \"redis.call('set', 'b', ('v'):rep(9000))\" 0").command(0);
    let plain = redis(&format!("append c {}", "v".repeat(9_000))).command(0);
    let (both, all) = ([plain, large.clone()], [large, small.clone()]);
    let small = [small];
    for (version, limit, expected) in [
        (23, 1_000_000, ["..d", "d", ".", ".d", "."]),
        (23, 9_000_000, ["..", ".", ".", "..", "."]),
        (23, 0, ["..", ".", ".", "..", "."]),
        (22, 1_000_000, ["..", ".", ".", "..", "."]),
    ] {
        let mut replica = Replica::new();
        let configure = redis(&format!("kelp.configure maxmemory {limit}"));
        replica.run_at(NOW, &[raise(version), configure]);
        let sub_batches = [
            sub_batch(id(5, 1, 1), 1, &both),
            sub_batch(id(5, 1, 2), 1, &small),
            sub_batch(id(6, 1, 1), 1, &small),
            sub_batch(id(5, 1, 3), 3, &all),
            sub_batch(id(5, 1, 4), 4, &small),
        ];
        let replies = sub_batches.map(|sub_batch| {
            replica.restart();
            letters(
                &replica
                    .apply(&entry(NOW, vec![sub_batch]))
                    .outcome
                    .sub_batches[0],
            )
        });
        assert_eq!(replies, expected, "{limit} at version {version}");
    }
}
