//! A transaction must run only if its watched key is unchanged.
//!
//! Each transaction writes or removes a key and appends its id to a journal. A client reads the
//! length of the journal after WATCH. The entries from there to its own must not change the key.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kelp_history::{Anomaly, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};

use super::call::{Call, Id, Recorded, damaged, number, numbers, padded, verify_once};
use super::session::{Command, Session, command, multi};
use super::{Shared, Traffic};
use crate::WatchLoss;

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
    call: Call<ExecReply>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ExecReply {
    /// Null, and this cause can have struck the connection of this client since its WATCH.
    NullAfter { cause: WatchLoss, client: u8 },
    /// Null during any split or fault, as 0.3.0 records it.
    NullInFault,
    /// The new length of the journal.
    #[serde(untagged)]
    Length(usize),
    #[serde(untagged)]
    Null,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Watch {
    key: usize,
    began: u64,
    journal_length: usize,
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
            .ask(Request::Journal, &read, numbers)
            .await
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
    let (env, host, started) = (session.env.clone(), session.host, session.env.now());
    let mut watch = None;
    if session.rng().chance(500) {
        let (key, began) = (session.rng().index(KEYS), session.now_millis());
        let commands = [&format!("WATCH @watch/{key}"), "LLEN @watch/journal"].map(command);
        let length = session.call(Request::Watch(key), &commands, number).await;
        watch = Some(Watch {
            key,
            began,
            journal_length: length.done()?,
        });
        tokio::time::sleep(session.rng().duration(Duration::ZERO, DELAY_MAX)).await;
    }
    let (key, removes) = (session.rng().index(KEYS), session.rng().chance(500));
    let change = if removes {
        command(&format!("DEL @watch/{key}"))
    } else {
        write(session, key, id)
    };
    let commands = multi([change, command(&format!("RPUSH @watch/journal {id}"))]);
    let parse = |reply: &Reply| match reply {
        Reply::Null if watch.is_none() => None,
        Reply::Null => Some(match env.watch_loss(host, started) {
            Some(cause) => ExecReply::NullAfter {
                cause,
                client: host.0,
            },
            None => ExecReply::Null,
        }),
        reply => number(reply.items()?.get(1)?).map(ExecReply::Length),
    };
    let request = Request::Exec {
        id,
        key,
        removes,
        watch,
    };
    session.ask(request, &commands, parse).await.map(drop)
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
            let has_run = |reply: &ExecReply| matches!(reply, ExecReply::Length(_));
            (call.id, call.reply().map(has_run).or(call.is_executed()))
        },
    )?;
    let mut changes: [Vec<Change<'_>>; KEYS] = Default::default();
    for (position, id) in journal.iter().enumerate() {
        let transaction = &transactions[id];
        let call = &transaction.call;
        if call
            .reply()
            .is_some_and(|reply| *reply != ExecReply::Length(position + 1))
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
    verify_failures(transactions, &changes)
}

/// Each null EXEC needs a change of its key, or a cause for the loss of its WATCH.
fn verify_failures(
    transactions: &BTreeMap<Id, Transaction>,
    changes: &[Vec<Change<'_>>],
) -> Result<(), Finding> {
    let mut used_splits = BTreeSet::new();
    for Transaction { watch, call, .. } in transactions.values() {
        let split = match call.reply() {
            Some(ExecReply::Null) => None,
            Some(ExecReply::NullAfter {
                cause: WatchLoss::Split(number),
                client,
            }) => Some((number, client)),
            _ => continue,
        };
        let Some(watch) = watch else {
            continue;
        };
        let overlaps = |(_, other): &Change<'_>| {
            other.call.began <= call.ended && !other.call.is_done_before(watch.began)
        };
        let (before, after) = watch.split(changes);
        let mut nearest_first = after.iter().take(1).chain(before.iter().rev()).chain(after);
        // A node that installs a snapshot must assume that absent keys have changed.
        if exists_after(before)
            && !nearest_first.any(overlaps)
            && !split.is_some_and(|split| used_splits.insert(split))
        {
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
    use super::ExecReply::{Length, Null, NullInFault};
    use super::*;

    const IN_SPLIT: ExecReply = ExecReply::NullAfter {
        cause: WatchLoss::Split(1),
        client: 7,
    };

    /// Two transactions write or remove the key at time 10. A third one has watched it.
    fn verify(
        removes: [bool; 2],
        journal_length: usize,
        began: u64,
        reply: ExecReply,
    ) -> Result<(), Finding> {
        let transaction = |watch, removes, time, reply| Transaction {
            watch,
            key: 0,
            removes,
            call: Call::at(time, Outcome::Done(reply)),
        };
        let watch = Watch {
            key: 0,
            began,
            journal_length,
        };
        let transactions = [
            (1, transaction(None, removes[0], 10, Length(1))),
            (2, transaction(None, removes[1], 10, Length(2))),
            (3, transaction(Some(watch), false, began + 10, reply)),
        ];
        let journal: Vec<_> = (1..3 + Id::from(reply == Length(3))).collect();
        verify_journal(&transactions.into(), &journal)
    }

    #[test]
    fn exec_must_fail_after_a_change_and_only_then() {
        assert_finds(verify([false, false], 1, 0, Length(3)), "had changed");
        assert_eq!(verify([false, false], 1, 0, Null), Ok(()));
        assert_eq!(verify([true, true], 0, 5, Length(3)), Ok(()));
        assert_finds(verify([false, false], 2, 20, Null), "without a change");
    }

    #[test]
    fn exec_may_fail_without_a_change_while_its_watch_can_be_lost() {
        assert_eq!(verify([false, false], 2, 20, NullInFault), Ok(()));
        assert_eq!(verify([false, false], 2, 20, IN_SPLIT), Ok(()));
    }

    #[test]
    fn a_history_keeps_the_replies_of_exec_apart() {
        let (replies, json) = (
            [Length(3), Null, NullInFault, IN_SPLIT],
            r#"[3,null,"null_in_fault",{"null_after":{"cause":{"split":1},"client":7}}]"#,
        );
        assert_eq!(serde_json::to_string(&replies).unwrap(), json);
        assert_eq!(serde_json::from_str(json).ok(), Some(replies));
    }

    #[test]
    fn a_key_that_was_created_and_removed_has_changed() {
        assert_finds(verify([false, true], 0, 5, Length(3)), "had changed");
        assert_finds(verify([false, true], 0, 0, Length(3)), "had changed");
    }
}
