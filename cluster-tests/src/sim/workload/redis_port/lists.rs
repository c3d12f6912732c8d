//! Transactions that append to lists and read them must be strictly serializable.
//!
//! The longest read of a list gives the order of its appends. That order, and the length of each
//! read, say which transactions precede which. This graph must have no cycle, and no path from a
//! transaction to one that had ended before it began.

use std::collections::{BTreeMap, BTreeSet};

use super::call::{Call, Id, items, number, numbers, padded, verify_once};
use super::session::{Session, command, multi};
use super::{Shared, Traffic};
use crate::sim::workload::RespValue;

/// Lists at a time. The first has only short elements and stays inline.
const LISTS: u64 = 3;
/// New lists are used after this time, which keeps reads short.
const GENERATION_MILLIS: u64 = 4_000;
const STEPS_MAX: u64 = 4;
const PADDED_PERMILLE: u64 = 200;

#[derive(Default)]
pub(super) struct Lists {
    transactions: Vec<Transaction>,
}

#[derive(Debug)]
struct Transaction {
    steps: Vec<Step>,
    call: Call<Vec<Seen>>,
}

/// A list, and the element to append; without one the list is read.
type Step = (u64, Option<Id>);

#[derive(Debug)]
enum Seen {
    Length(usize),
    Elements(Vec<Id>),
}

/// The index of a transaction and of a step in it.
type Place = (usize, usize);

impl Traffic for Lists {
    const NAME: &'static str = "redis-lists";

    async fn client(shared: &Shared<Self>, mut session: Session, _: usize) {
        while session.pause().await {
            let (rng, first) = (
                session.rng(),
                session.now_millis() / GENERATION_MILLIS * LISTS,
            );
            let step = |_| {
                (
                    first + rng.below(LISTS),
                    rng.chance(600).then(|| session.env.next_delta()),
                )
            };
            let steps = (0..rng.within(1, STEPS_MAX)).map(step).collect();
            transact(shared, &mut session, steps).await;
        }
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        let reads = shared.lock().lists().into_iter().map(|list| (list, None));
        transact(shared, session, reads.collect()).await
    }

    fn verify(&self) -> Result<(), String> {
        let mut later = vec![BTreeSet::new(); self.transactions.len()];
        for list in self.lists() {
            for (first, second) in self.dependencies(list)? {
                if first.0 != second.0 {
                    later[first.0].insert(second.0);
                } else if first.1 > second.1 {
                    return Err(format!(
                        "steps ran out of order: {:?}",
                        self.transactions[first.0]
                    ));
                }
            }
        }
        self.verify_order(&later)
    }
}

async fn transact(shared: &Shared<Lists>, session: &mut Session, steps: Vec<Step>) -> Option<()> {
    let commands = steps.iter().map(|(list, element)| {
        command(&match element {
            Some(id) if list % LISTS > 0 && session.rng().chance(PADDED_PERMILLE) => {
                format!("RPUSH lists/{list} {}", padded(*id))
            }
            Some(id) => format!("RPUSH lists/{list} {id}"),
            None => format!("LRANGE lists/{list} 0 -1"),
        })
    });
    let is_single = steps.len() == 1;
    let commands = if is_single {
        commands.collect()
    } else {
        multi(commands)
    };
    let parse = |reply: &RespValue| {
        let replies = if is_single {
            std::slice::from_ref(reply)
        } else {
            items(reply)?
        };
        let seen = steps
            .iter()
            .enumerate()
            .map(|(at, (_, element))| match element {
                Some(_) => number(replies.get(at)?).map(Seen::Length),
                None => numbers(replies.get(at)?).map(Seen::Elements),
            });
        seen.collect()
    };
    let call = session.call(&commands, parse).await;
    let done = call.reply().map(|_| ());
    shared.lock().transactions.push(Transaction { steps, call });
    done
}

impl Lists {
    fn lists(&self) -> BTreeSet<u64> {
        let steps = self
            .transactions
            .iter()
            .flat_map(|transaction| &transaction.steps);
        steps.map(|(list, _)| *list).collect()
    }

    fn seen(&self, transaction: usize, step: usize) -> Option<&Seen> {
        self.transactions[transaction].call.reply()?.get(step)
    }

    /// The pairs of steps on one list of which the first precedes the second.
    fn dependencies(&self, list: u64) -> Result<Vec<(Place, Place)>, String> {
        let (mut appends, mut reads) = (BTreeMap::new(), Vec::new());
        for (index, transaction) in self.transactions.iter().enumerate() {
            let steps = transaction.steps.iter().enumerate();
            for (step, (_, element)) in steps.filter(|(_, (of, _))| *of == list) {
                if let Some(id) = element {
                    appends.insert(*id, ((index, step), transaction));
                } else if let Some(Seen::Elements(read)) = self.seen(index, step) {
                    reads.push(((index, step), read));
                }
            }
        }
        let Some((longest, order)) = reads.iter().max_by_key(|(_, read)| read.len()) else {
            return Ok(Vec::new());
        };
        let read_at = self.transactions[longest.0].call.began;
        verify_once(
            order.iter().copied(),
            &appends,
            |(_, Transaction { call, .. })| {
                call.is_executed()
                    .filter(|is_executed| !is_executed || call.ended < read_at)
            },
        )?;
        let writers: Vec<Place> = order
            .iter()
            .filter_map(|id| Some(appends.remove(id)?.0))
            .collect();
        for (length, writer) in (1..).zip(&writers) {
            if matches!(self.seen(writer.0, writer.1), Some(Seen::Length(seen)) if *seen != length)
            {
                let transaction = &self.transactions[writer.0];
                return Err(format!(
                    "an append did not return length {length}: {transaction:?}"
                ));
            }
        }
        let mut pairs: Vec<_> = writers.windows(2).map(|pair| (pair[0], pair[1])).collect();
        for (reader, read) in &reads {
            if !order.starts_with(read) {
                return Err(format!(
                    "two reads of list {list} disagree: {read:?}, {order:?}"
                ));
            }
            pairs.extend(
                writers[..read.len()]
                    .last()
                    .map(|writer| (*writer, *reader)),
            );
            match writers.get(read.len()) {
                Some(writer) => pairs.push((*reader, *writer)),
                None => pairs.extend(appends.values().map(|(unseen, _)| (*reader, *unseen))),
            }
        }
        Ok(pairs)
    }

    /// Visits the transactions in topological order. `later` has the direct successors of each.
    fn verify_order(&self, later: &[BTreeSet<usize>]) -> Result<(), String> {
        let mut earlier_counts = vec![0_usize; later.len()];
        for index in later.iter().flatten() {
            earlier_counts[*index] += 1;
        }
        let mut ready: Vec<_> = (0..later.len())
            .filter(|index| earlier_counts[*index] == 0)
            .collect();
        // Of each transaction and all that precede it, the one that began last.
        let mut newest: Vec<_> = self.transactions.iter().collect();
        while let Some(index) = ready.pop() {
            let (transaction, before) = (&self.transactions[index], newest[index]);
            if transaction.call.is_done_before(before.call.began) {
                return Err(format!(
                    "the order contradicts real time: {before:?} precedes {transaction:?}"
                ));
            }
            for &next in &later[index] {
                if newest[next].call.began < before.call.began {
                    newest[next] = before;
                }
                earlier_counts[next] -= 1;
                ready.extend((earlier_counts[next] == 0).then_some(next));
            }
        }
        match earlier_counts.iter().position(|count| *count > 0) {
            Some(index) => Err(format!(
                "transactions form a cycle, at or before {:?}",
                self.transactions[index]
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::call::{Outcome, assert_finds};
    use super::*;

    /// Transaction 0 appends 1 to list 0 and 2 to list 1, at time 10. The others read both lists.
    fn verify(outcome: Outcome<Vec<Seen>>, reads: &[(u64, [&[Id]; 2])]) -> Result<(), String> {
        let write = Transaction {
            steps: vec![(0, Some(1)), (1, Some(2))],
            call: Call::at(10, outcome),
        };
        let reads = reads.iter().map(|(time, lists)| Transaction {
            steps: vec![(0, None), (1, None)],
            call: Call::at(
                *time,
                Outcome::Done(lists.map(|list| Seen::Elements(list.into())).into()),
            ),
        });
        Lists {
            transactions: [write].into_iter().chain(reads).collect(),
        }
        .verify()
    }

    #[test]
    fn partial_stale_and_lost_transactions_are_found() {
        let done = |length| Outcome::Done(vec![Seen::Length(1), Seen::Length(length)]);
        let (none, both): ([&[Id]; 2], [&[Id]; 2]) = ([&[], &[]], [&[1], &[2]]);
        assert_eq!(verify(done(1), &[(10, none), (20, both)]), Ok(()));
        assert_eq!(verify(Outcome::Unknown, &[(20, none), (30, both)]), Ok(()));
        assert_finds(verify(Outcome::Unknown, &[(20, [&[1], &[]])]), "cycle");
        assert_finds(
            verify(Outcome::Unknown, &[(20, both), (30, none)]),
            "real time",
        );
        assert_finds(verify(done(1), &[(20, none), (30, both)]), "real time");
        assert_finds(verify(done(1), &[(20, none)]), "lost");
        assert_finds(verify(done(2), &[(20, both)]), "length");
    }
}
