//! A transaction must run only if its watched key is unchanged.
//!
//! Each transaction writes or removes a key and appends its id to a journal. A client reads the
//! length of the journal after WATCH. The entries from there to its own must not change the key.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_history::{Anomaly, Finding};
use serde::{Deserialize, Serialize};

use super::call::{Call, Id, Recorded, damaged, items, number, numbers, padded, verify_once};
use super::session::{Command, Session, command, multi};
use super::{Shared, Traffic};
use crate::RespValue;

/// A string, a hash that is not inline, and a list.
const KEYS: usize = 3;
/// The time between WATCH and EXEC: several transactions of other clients.
const DELAY_MAX: Duration = Duration::from_millis(80);
/// A list of this length is not inline, and is removed as a range.
const LONG_LIST: usize = 130;

#[derive(Default)]
pub(super) struct Watches;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Request {
    /// Returns the length of the journal.
    Watch(usize),
    Exec {
        id: Id,
        key: usize,
        removes: bool,
        watch: Option<Watch>,
    },
    Journal,
}

#[derive(Debug)]
struct Transaction {
    watch: Option<Watch>,
    key: usize,
    removes: bool,
    /// The new length of the journal, or `None` if EXEC returned null.
    call: Call<Option<usize>>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Watch {
    key: usize,
    began: u64,
    journal_length: usize,
    /// EXEC also fails if the key has left its shard, or the relay has lost the watching node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    may_be_lost: bool,
}

impl Traffic for Watches {
    type Request = Request;

    const NAME: &'static str = "redis-watch";

    async fn client(_: &Shared<Self>, mut session: Session, _: usize) {
        while session.pause().await {
            let id = session.env.next_delta();
            transact(&mut session, id).await;
        }
    }

    async fn last_read(_: &Shared<Self>, session: &mut Session) -> Option<()> {
        let read = [command("LRANGE @watch/journal 0 -1")];
        session
            .call(Request::Journal, &read, numbers)
            .await
            .done()
            .map(drop)
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        let (mut transactions, mut journals) = (BTreeMap::new(), Vec::new());
        for (request, call) in calls {
            match request {
                Request::Watch(_) => {}
                Request::Journal => journals.push(Call::<Vec<Id>>::of(call)?),
                Request::Exec {
                    id,
                    key,
                    removes,
                    watch,
                } => {
                    if key.max(watch.map_or(0, |watch| watch.key)) >= KEYS {
                        return Err(damaged("there is no such key", call.id));
                    }
                    let call = Call::of(call)?;
                    transactions.insert(
                        id,
                        Transaction {
                            watch,
                            key,
                            removes,
                            call,
                        },
                    );
                }
            }
        }
        for read in &journals {
            if let Some(journal) = read.reply() {
                verify_journal(&transactions, journal).map_err(|finding| finding.by([read.id]))?;
            }
        }
        Ok(())
    }
}

async fn transact(session: &mut Session, id: Id) -> Option<()> {
    let mut watch = None;
    if session.rng().chance(500) {
        let (key, began) = (session.rng().index(KEYS), session.now_millis());
        let commands = [&format!("WATCH @watch/{key}"), "LLEN @watch/journal"].map(command);
        let was_at_risk = session.env.may_lose_watches();
        let length = session.call(Request::Watch(key), &commands, number).await;
        let journal_length = length.done()?;
        tokio::time::sleep(session.rng().duration(Duration::ZERO, DELAY_MAX)).await;
        watch = Some(Watch {
            key,
            began,
            journal_length,
            may_be_lost: was_at_risk || session.env.may_lose_watches(),
        });
    }
    let (key, removes) = (session.rng().index(KEYS), session.rng().chance(500));
    let change = if removes {
        command(&format!("DEL @watch/{key}"))
    } else {
        write(session, key, id)
    };
    let commands = multi([change, command(&format!("RPUSH @watch/journal {id}"))]);
    let parse = |reply: &RespValue| match reply {
        RespValue::Null if watch.is_some() => Some(None),
        reply => number::<usize>(items(reply)?.get(1)?).map(Some),
    };
    let request = Request::Exec {
        id,
        key,
        removes,
        watch,
    };
    session
        .call(request, &commands, parse)
        .await
        .done()
        .map(drop)
}

fn write(session: &Session, key: usize, id: Id) -> Command {
    command(&match key {
        0 => format!("SET @watch/0 {id}"),
        1 => format!("HSET @watch/1 field {}", padded(id).repeat(3)),
        _ if session.rng().chance(100) => format!("RPUSH @watch/2{}", " x".repeat(LONG_LIST)),
        _ => format!("RPUSH @watch/2 {id}"),
    })
}

fn verify_journal(transactions: &BTreeMap<Id, Transaction>, journal: &[Id]) -> Result<(), Finding> {
    verify_once(
        journal.iter().copied(),
        transactions,
        |Transaction { call, .. }| {
            (
                call.id,
                call.reply().map(Option::is_some).or(call.is_executed()),
            )
        },
    )?;
    let mut changes: [Vec<Change<'_>>; KEYS] = Default::default();
    for (position, id) in journal.iter().enumerate() {
        let transaction = &transactions[id];
        let call = &transaction.call;
        if call
            .reply()
            .is_some_and(|length| *length != Some(position + 1))
        {
            let reason = format!("entry {position} of the journal has another reply");
            return Err(Finding::new(Anomaly::WrongReply, reason).by([call.id]));
        }
        if let Some(watch) = &transaction.watch
            && let Some((_, missed)) = watch.split(&changes).1.first()
        {
            let reason = "EXEC ran although its watched key had changed";
            return Err(Finding::new(Anomaly::WrongCondition, reason).by([missed.call.id, call.id]));
        }
        let changes = &mut changes[transaction.key];
        if !transaction.removes || exists_after(changes) {
            changes.push((position, transaction));
        }
    }
    for Transaction { watch, call, .. } in transactions.values() {
        let (Some(watch), Some(None)) = (watch, call.reply()) else {
            continue;
        };
        let overlaps = |(_, other): &Change<'_>| {
            other.call.began <= call.ended && !other.call.is_done_before(watch.began)
        };
        let (before, after) = watch.split(&changes);
        let mut nearest_first = after.iter().take(1).chain(before.iter().rev()).chain(after);
        // A node that installs a snapshot must assume that absent keys have changed.
        if exists_after(before) && !watch.may_be_lost && !nearest_first.any(overlaps) {
            let reason = "EXEC failed without a change";
            return Err(Finding::new(Anomaly::WrongCondition, reason).by([call.id]));
        }
    }
    Ok(())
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
    ) -> Result<(), Finding> {
        let watch = Watch {
            key: 0,
            began,
            journal_length,
            may_be_lost: false,
        };
        verify_watch(removes, watch, runs)
    }

    fn verify_watch(removes: [bool; 2], watch: Watch, runs: bool) -> Result<(), Finding> {
        let transaction = |watch, removes, time, length| Transaction {
            watch,
            key: 0,
            removes,
            call: Call::at(time, Outcome::Done(length)),
        };
        let transactions = [
            (1, transaction(None, removes[0], 10, Some(1))),
            (2, transaction(None, removes[1], 10, Some(2))),
            (
                3,
                transaction(Some(watch), false, watch.began + 10, runs.then_some(3)),
            ),
        ];
        let journal: Vec<_> = (1..3 + Id::from(runs)).collect();
        verify_journal(&transactions.into(), &journal)
    }

    #[test]
    fn exec_must_fail_after_a_change_and_only_then() {
        assert_finds(verify([false, false], 1, 0, true), "had changed");
        assert_eq!(verify([false, false], 1, 0, false), Ok(()));
        assert_eq!(verify([true, true], 0, 5, true), Ok(()));
        assert_finds(verify([false, false], 2, 20, false), "without a change");
    }

    #[test]
    fn with_a_lost_watch_exec_may_fail_without_a_change_and_must_fail_after_one() {
        let watch = |journal_length, began| Watch {
            key: 0,
            began,
            journal_length,
            may_be_lost: true,
        };
        assert_eq!(verify_watch([false; 2], watch(2, 20), false), Ok(()));
        assert_finds(verify_watch([false; 2], watch(1, 0), true), "had changed");
    }

    #[test]
    fn a_key_that_was_created_and_removed_has_changed() {
        assert_finds(verify([false, true], 0, 5, true), "had changed");
        assert_finds(verify([false, true], 0, 0, true), "had changed");
    }
}
