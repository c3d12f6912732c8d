//! Transactions that append to lists and read them must be strictly serializable.
//!
//! The longest read of a list gives the order of its appends. That order, and the length of each
//! read, say which transactions precede which. This graph must have no cycle, and no path from a
//! transaction to one that had ended before it began.

use std::collections::{BTreeMap, BTreeSet};

use kelp_history::{Anomaly, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};

use super::call::{Call, Id, Recorded, damaged, number, numbers, padded, verify_once};
use super::cycles::{Dependency, Graph, Vertex};
use super::session::{Session, command, multi};
use super::{KEYS_PER_LAST_READ, Shared, Traffic};

/// Lists at a time. The first has only short elements and stays inline.
const LISTS: u64 = 3;
/// New lists are used after this time, which keeps reads short.
const PERIOD_MILLIS: u64 = 4_000;
const STEPS_MAX: u64 = 4;
const PADDED_PERMILLE: u64 = 200;

#[derive(Default)]
pub(super) struct Lists {
    used: BTreeSet<u64>,
}

/// A step of a transaction of the workload `redis-lists`: a list, and the element to append to it.
/// Without one the list is read.
pub type ListStep = (u64, Option<Id>);

/// The result of a [`ListStep`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ListResult {
    /// The length after an append.
    Length(usize),
    /// The elements that were read.
    Elements(Vec<Id>),
}

#[derive(Debug)]
struct Transaction {
    steps: Vec<ListStep>,
    call: Call<Vec<ListResult>>,
}

/// The index of a transaction and of a step in it.
type Place = (usize, usize);

/// The steps on one list.
#[derive(Default)]
struct List<'a> {
    appends: BTreeMap<Id, Place>,
    reads: Vec<(Place, &'a [Id])>,
}

impl Traffic for Lists {
    type Request = Vec<ListStep>;

    const NAME: &'static str = "redis-lists";

    async fn client(shared: &Shared<Self>, mut session: Session, _: usize) {
        while session.pause().await {
            let (rng, first) = (session.rng(), session.period(PERIOD_MILLIS) * LISTS);
            let step = |_| {
                (
                    first + rng.below(LISTS),
                    rng.chance(600).then(|| session.env.next_delta()),
                )
            };
            let steps: Vec<_> = (0..rng.within(1, STEPS_MAX)).map(step).collect();
            shared
                .lock()
                .used
                .extend(steps.iter().map(|(list, _)| list));
            transact(&mut session, &steps).await;
        }
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        let reads: Vec<_> = shared
            .lock()
            .used
            .iter()
            .map(|list| (*list, None))
            .collect();
        for steps in reads.chunks(KEYS_PER_LAST_READ) {
            transact(session, steps).await?;
        }
        Some(())
    }

    fn check(calls: Vec<(Self::Request, &Recorded)>) -> Result<(), Finding> {
        let transactions = calls.into_iter().map(|(steps, call)| {
            let call: Call<Vec<_>> = Call::of(call)?;
            if call
                .reply()
                .is_some_and(|results| results.len() != steps.len())
            {
                return Err(damaged("its results do not match its steps", call.id));
            }
            Ok(Transaction { steps, call })
        });
        verify(&transactions.collect::<Result<Vec<_>, _>>()?)
    }
}

async fn transact(session: &mut Session, steps: &[ListStep]) -> Option<()> {
    let commands = steps.iter().map(|(list, element)| {
        command(&match element {
            Some(id) if list % LISTS > 0 && session.rng().chance(PADDED_PERMILLE) => {
                format!("RPUSH @lists/{list} {}", padded(*id))
            }
            Some(id) => format!("RPUSH @lists/{list} {id}"),
            None => format!("LRANGE @lists/{list} 0 -1"),
        })
    });
    let is_single = steps.len() == 1;
    let commands = if is_single {
        commands.collect()
    } else {
        multi(commands)
    };
    let parse = |reply: &Reply| {
        let replies = if is_single {
            std::slice::from_ref(reply)
        } else {
            reply.items()?
        };
        let results = steps
            .iter()
            .enumerate()
            .map(|(at, (_, element))| match element {
                Some(_) => number(replies.get(at)?).map(ListResult::Length),
                None => numbers(replies.get(at)?).map(ListResult::Elements),
            });
        results.collect::<Option<Vec<_>>>()
    };
    session.ask(steps, &commands, parse).await.map(drop)
}

fn verify(transactions: &[Transaction]) -> Result<(), Finding> {
    let mut lists: BTreeMap<u64, List<'_>> = BTreeMap::new();
    for (index, transaction) in transactions.iter().enumerate() {
        for (step, (list, element)) in transaction.steps.iter().enumerate() {
            let list = lists.entry(*list).or_default();
            if let Some(id) = element {
                list.appends.insert(*id, (index, step));
            } else if let Some(ListResult::Elements(read)) = transaction.result(step) {
                list.reads.push(((index, step), read));
            }
        }
    }
    let vertex = |Transaction { call, .. }: &Transaction| Vertex {
        call: call.id,
        began: call.began,
        done: call.reply().map(|_| call.ended),
    };
    let mut graph = Graph::new(transactions.iter().map(vertex).collect());
    for list in lists.into_values() {
        for (first, second, dependency) in list.dependencies(transactions)? {
            if first.0 != second.0 {
                graph.add(first.0, second.0, dependency);
            } else if first.1 > second.1 {
                let finding = Finding::new(Anomaly::Reordered, "steps ran out of order");
                return Err(finding.by([transactions[first.0].call.id]));
            }
        }
    }
    graph.verify()
}

impl Transaction {
    fn result(&self, step: usize) -> Option<&ListResult> {
        self.call.reply()?.get(step)
    }
}

impl List<'_> {
    /// The pairs of steps of which the first precedes the second.
    fn dependencies(
        mut self,
        transactions: &[Transaction],
    ) -> Result<Vec<(Place, Place, Dependency)>, Finding> {
        let Some((longest, order)) = self.reads.iter().max_by_key(|(_, read)| read.len()) else {
            return Ok(Vec::new());
        };
        let call_at = |place: &Place| &transactions[place.0].call;
        let whole = call_at(longest);
        let effect = |place: &Place| {
            let call = call_at(place);
            let is_known = |is_executed: &bool| !is_executed || call.ended < whole.began;
            (call.id, call.is_executed().filter(is_known))
        };
        verify_once(order.iter().copied(), &self.appends, effect)
            .map_err(|finding| finding.by([whole.id]))?;
        let writers: Vec<Place> = order
            .iter()
            .filter_map(|id| self.appends.remove(id))
            .collect();
        for (length, writer) in (1..).zip(&writers) {
            let result = transactions[writer.0].result(writer.1);
            if matches!(result, Some(ListResult::Length(seen)) if *seen != length) {
                let reason = format!("an append did not return length {length}");
                return Err(
                    Finding::new(Anomaly::WrongReply, reason).by([call_at(writer).id, whole.id])
                );
            }
        }
        let overwrite = |pair: &[Place]| (pair[0], pair[1], Dependency::WriteWrite);
        let mut pairs: Vec<_> = writers.windows(2).map(overwrite).collect();
        for (reader, read) in &self.reads {
            if !order.starts_with(read) {
                let finding = Finding::new(Anomaly::Reordered, "two reads of a list disagree");
                return Err(finding.by([call_at(reader).id, whole.id]));
            }
            let last = writers[..read.len()].last();
            pairs.extend(last.map(|writer| (*writer, *reader, Dependency::WriteRead)));
            let missed = |writer: &Place| (*reader, *writer, Dependency::ReadWrite);
            match writers.get(read.len()) {
                Some(writer) => pairs.push(missed(writer)),
                None => pairs.extend(self.appends.values().map(missed)),
            }
        }
        Ok(pairs)
    }
}

#[cfg(test)]
mod tests {
    use super::super::call::{Outcome, assert_finds};
    use super::*;

    /// Transaction 0 appends 1 to list 0 and 2 to list 1, at time 10. The others read both lists.
    fn verify(
        outcome: Outcome<Vec<ListResult>>,
        reads: &[(u64, [&[Id]; 2])],
    ) -> Result<(), Finding> {
        let write = Transaction {
            steps: vec![(0, Some(1)), (1, Some(2))],
            call: Call::at(10, outcome),
        };
        let reads = reads.iter().map(|(time, lists)| Transaction {
            steps: vec![(0, None), (1, None)],
            call: Call::at(
                *time,
                Outcome::Done(lists.map(|list| ListResult::Elements(list.into())).into()),
            ),
        });
        super::verify(&[write].into_iter().chain(reads).collect::<Vec<_>>())
    }

    #[test]
    fn partial_stale_and_lost_transactions_are_found() {
        let done = |length| Outcome::Done(vec![ListResult::Length(1), ListResult::Length(length)]);
        let (none, both): ([&[Id]; 2], [&[Id]; 2]) = ([&[], &[]], [&[1], &[2]]);
        assert_eq!(verify(done(1), &[(10, none), (20, both)]), Ok(()));
        assert_eq!(
            verify(Outcome::unknown(), &[(20, none), (30, both)]),
            Ok(())
        );
        assert_finds(verify(Outcome::unknown(), &[(20, [&[1], &[]])]), "G-single");
        assert_finds(
            verify(Outcome::unknown(), &[(20, both), (30, none)]),
            "real time",
        );
        assert_finds(verify(done(1), &[(20, none), (30, both)]), "real time");
        assert_finds(verify(done(1), &[(20, none)]), "lost");
        assert_finds(verify(done(2), &[(20, both)]), "length");
    }
}
