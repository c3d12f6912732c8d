//! A transaction must run only if its watched key is unchanged.
//!
//! Each transaction writes or removes a key and appends its id to a journal. A client reads the
//! length of the journal after WATCH. The entries from there to its own must not change the key.

use std::collections::BTreeMap;
use std::time::Duration;

use super::call::{Call, Id, items, number, numbers, padded, verify_once};
use super::session::{Command, Session, command, multi};
use super::{Shared, Traffic};
use crate::sim::workload::RespValue;

/// A string, a hash that is not inline, and a list.
const KEYS: usize = 3;
/// The time between WATCH and EXEC: several transactions of other clients.
const DELAY_MAX: Duration = Duration::from_millis(80);
/// A list of this length is not inline, and is removed as a range.
const LONG_LIST: usize = 130;

#[derive(Default)]
pub(super) struct Watches {
    transactions: BTreeMap<Id, Transaction>,
    /// As each node returned it in the end.
    journals: Vec<Vec<Id>>,
}

#[derive(Debug)]
struct Transaction {
    watch: Option<Watch>,
    key: usize,
    removes: bool,
    /// The new length of the journal, or `None` if EXEC returned null.
    call: Call<Option<usize>>,
}

#[derive(Debug)]
struct Watch {
    key: usize,
    began: u64,
    journal_length: usize,
}

impl Traffic for Watches {
    const NAME: &'static str = "redis-watch";

    async fn client(shared: &Shared<Self>, mut session: Session, _: usize) {
        while session.pause().await {
            let id = session.env.next_delta();
            if let Some(transaction) = transact(&mut session, id).await {
                shared.lock().transactions.insert(id, transaction);
            }
        }
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        let read = session
            .call(&[command("LRANGE watch/journal 0 -1")], numbers)
            .await;
        shared.lock().journals.push(read.reply()?.clone());
        Some(())
    }

    fn verify(&self) -> Result<(), String> {
        self.journals
            .iter()
            .try_for_each(|journal| self.verify_journal(journal))
    }
}

async fn transact(session: &mut Session, id: Id) -> Option<Transaction> {
    let mut watch = None;
    if session.rng().chance(500) {
        let key = session.rng().index(KEYS);
        let commands = [&format!("WATCH watch/{key}"), "LLEN watch/journal"].map(command);
        let call = session.call(&commands, number).await;
        watch = Some(Watch {
            key,
            began: call.began,
            journal_length: *call.reply()?,
        });
        tokio::time::sleep(session.rng().duration(Duration::ZERO, DELAY_MAX)).await;
    }
    let (key, removes) = (session.rng().index(KEYS), session.rng().chance(500));
    let change = if removes {
        command(&format!("DEL watch/{key}"))
    } else {
        write(session, key, id)
    };
    let commands = multi([change, command(&format!("RPUSH watch/journal {id}"))]);
    let parse = |reply: &RespValue| match reply {
        RespValue::Null if watch.is_some() => Some(None),
        reply => number(items(reply)?.get(1)?).map(Some),
    };
    let call = session.call(&commands, parse).await;
    Some(Transaction {
        watch,
        key,
        removes,
        call,
    })
}

fn write(session: &Session, key: usize, id: Id) -> Command {
    command(&match key {
        0 => format!("SET watch/0 {id}"),
        1 => format!("HSET watch/1 field {}", padded(id).repeat(3)),
        _ if session.rng().chance(100) => format!("RPUSH watch/2{}", " x".repeat(LONG_LIST)),
        _ => format!("RPUSH watch/2 {id}"),
    })
}

impl Watches {
    fn verify_journal(&self, journal: &[Id]) -> Result<(), String> {
        verify_once(
            journal.iter().copied(),
            &self.transactions,
            |Transaction { call, .. }| call.reply().map(Option::is_some).or(call.is_executed()),
        )?;
        let mut changes: [Vec<Change<'_>>; KEYS] = Default::default();
        for (position, id) in journal.iter().enumerate() {
            let transaction = &self.transactions[id];
            if transaction
                .call
                .reply()
                .is_some_and(|length| *length != Some(position + 1))
            {
                return Err(format!(
                    "entry {position} has another reply: {transaction:?}"
                ));
            }
            if let Some(watch) = &transaction.watch
                && let Some(missed) = watch.split(&changes).1.first()
            {
                return Err(format!(
                    "EXEC ran although its watched key had changed: {transaction:?} after {missed:?}"
                ));
            }
            let changes = &mut changes[transaction.key];
            if !transaction.removes || exists_after(changes) {
                changes.push((position, transaction));
            }
        }
        for Transaction { watch, call, .. } in self.transactions.values() {
            let (Some(watch), Some(None)) = (watch, call.reply()) else {
                continue;
            };
            let overlaps = |(_, other): &Change<'_>| {
                other.call.began <= call.ended && !other.call.is_done_before(watch.began)
            };
            // A node that installs a snapshot must assume that absent keys have changed.
            if exists_after(watch.split(&changes).0) && !changes[watch.key].iter().any(overlaps) {
                return Err(format!("EXEC failed without a change: {watch:?}, {call:?}"));
            }
        }
        Ok(())
    }
}

/// A transaction that changed a key, with its position in the journal.
type Change<'a> = (usize, &'a Transaction);

impl Watch {
    /// The changes of its key before and after the client read the journal's length.
    fn split<'a>(&self, changes: &'a [Vec<Change<'a>>]) -> (&'a [Change<'a>], &'a [Change<'a>]) {
        let changes = &changes[self.key];
        changes.split_at(changes.partition_point(|(position, _)| *position < self.journal_length))
    }
}

fn exists_after(changes: &[Change<'_>]) -> bool {
    changes.last().is_some_and(|(_, last)| !last.removes)
}

#[cfg(test)]
mod tests {
    use super::super::call::{Outcome, assert_finds};
    use super::*;

    /// Two transactions write or remove the key at time 10. A third one has watched it.
    fn verify(
        removes: [bool; 2],
        journal_length: usize,
        began: u64,
        runs: bool,
    ) -> Result<(), String> {
        let transaction = |watch, removes, time, length| Transaction {
            watch,
            key: 0,
            removes,
            call: Call::at(time, Outcome::Done(length)),
        };
        let watch = Watch {
            key: 0,
            began,
            journal_length,
        };
        let transactions = [
            (1, transaction(None, removes[0], 10, Some(1))),
            (2, transaction(None, removes[1], 10, Some(2))),
            (
                3,
                transaction(Some(watch), false, began + 10, runs.then_some(3)),
            ),
        ];
        Watches {
            transactions: transactions.into(),
            journals: vec![(1..3 + Id::from(runs)).collect()],
        }
        .verify()
    }

    #[test]
    fn exec_must_fail_after_a_change_and_only_then() {
        assert_finds(verify([false, false], 1, 0, true), "had changed");
        assert_eq!(verify([false, false], 1, 0, false), Ok(()));
        assert_eq!(verify([true, true], 0, 5, true), Ok(()));
        assert_finds(verify([false, false], 2, 20, false), "without a change");
    }

    #[test]
    fn a_key_that_was_created_and_removed_has_changed() {
        assert_finds(verify([false, true], 0, 5, true), "had changed");
        assert_finds(verify([false, true], 0, 0, true), "had changed");
    }
}
