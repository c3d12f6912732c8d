//! Collections that are too large to be inline must keep their members, in rows and in pages.
//!
//! A *board* is a sorted set, a hash and a set. A transaction adds or removes one *batch* of members in
//! all three, so each read must find the same whole batches in them, with the right counts and ranks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kelp_history::{Anomaly, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};

use super::call::{Call, Id, Recorded, number, verify_once};
use super::session::{Command, Session, command, multi};
use super::{Shared, Traffic};

/// All clients change it all the time.
const HOT: Board = Board {
    name: "hot",
    batch_members: 4,
};
/// It is filled at the start, so only the leader converts it, and in several steps.
const COLD: Board = Board {
    name: "cold",
    batch_members: 300,
};
const COLD_BATCHES: usize = 8;
/// A client keeps this many batches on the hot board, which then has about ten pages of each type.
const OWN_BATCHES: usize = 30;
const READ_PERMILLE: u64 = 50;

#[derive(Clone, Copy, Debug)]
struct Board {
    name: &'static str,
    batch_members: usize,
}

#[derive(Default)]
pub(super) struct Pages;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Request {
    Add {
        board: String,
        id: Id,
    },
    /// Only a batch that is known to be added is removed.
    Remove {
        board: String,
        id: Id,
    },
    /// Returns the batches, or how the reply contradicts itself.
    Read {
        board: String,
        is_last: bool,
    },
}

impl Traffic for Pages {
    type Request = Request;

    const NAME: &'static str = "redis-pages";

    async fn client(_: &Shared<Self>, mut session: Session, client: usize) {
        let mut cold_count = if client == 0 { 0 } else { COLD_BATCHES };
        let mut own = VecDeque::new();
        while session.pause().await {
            if cold_count < COLD_BATCHES {
                cold_count += 1;
                add(&mut session, COLD).await;
            } else if session.rng().chance(READ_PERMILLE) {
                read(&mut session, HOT, false).await;
            } else if own.len() < OWN_BATCHES {
                own.extend(add(&mut session, HOT).await);
            } else if let Some(id) = own.remove(session.rng().index(OWN_BATCHES)) {
                let board = HOT.name.to_owned();
                session
                    .call(
                        Request::Remove { board, id },
                        &HOT.removal(id),
                        |_| Some(()),
                    )
                    .await;
            }
        }
    }

    async fn last_read(_: &Shared<Self>, session: &mut Session) -> Option<()> {
        read(session, HOT, true).await?;
        read(session, COLD, true).await
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        // For each batch of a board, its last call that may be executed and what that leaves.
        let mut boards: BTreeMap<String, BTreeMap<Id, _>> = BTreeMap::new();
        for (request, call) in calls {
            match request {
                Request::Add { board, id } => {
                    boards
                        .entry(board)
                        .or_default()
                        .insert(id, Call::<()>::of(call)?.effect());
                }
                Request::Remove { board, id } if !call.has_failed() => {
                    let is_present = call.reply().map(|_| false);
                    boards
                        .entry(board)
                        .or_default()
                        .insert(id, (call.id, is_present));
                }
                Request::Remove { .. } => {}
                Request::Read { board, is_last } => {
                    let checked = match Call::<Result<Vec<Id>, String>>::of(call)?.outcome.done() {
                        Some(Err(problem)) => Err(Finding::new(Anomaly::TornRead, problem)),
                        Some(Ok(ids)) if is_last => {
                            verify_once(ids, boards.entry(board).or_default(), |effect| *effect)
                        }
                        _ => Ok(()),
                    };
                    checked.map_err(|finding| finding.by([call.id]))?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the id of the new batch if it is known to be added.
async fn add(session: &mut Session, board: Board) -> Option<Id> {
    let id = session.env.next_delta();
    let request = Request::Add {
        board: board.name.to_owned(),
        id,
    };
    session
        .ask(request, &board.addition(id), |_| Some(()))
        .await
        .map(|()| id)
}

async fn read(session: &mut Session, board: Board, is_last: bool) -> Option<()> {
    let request = Request::Read {
        board: board.name.to_owned(),
        is_last,
    };
    let parse = |reply: &Reply| Some(Contents::parse(reply)?.batches(board.batch_members));
    session.ask(request, &board.reads(), parse).await.map(drop)
}

impl Board {
    /// A command on one of the keys, with `words` for each member of the batch in the place of `#`.
    fn with_members(self, start: &str, key: &str, words: &str, id: Id) -> Command {
        let words = (0..self.batch_members).map(|at| words.replace('#', &member(id, at)));
        let words: Vec<_> = words.collect();
        command(&format!(
            "{start} @pages/{}/{key} {}",
            self.name,
            words.join(" ")
        ))
    }

    fn addition(self, id: Id) -> Vec<Command> {
        multi([
            self.with_members("ZADD", "order", &format!("{id} #"), id),
            self.with_members("HSET", "hash", "# #", id),
            self.with_members("SADD", "set", "#", id),
        ])
    }

    fn removal(self, id: Id) -> Vec<Command> {
        multi([
            command(&format!(
                "ZREMRANGEBYSCORE @pages/{}/order {id} {id}",
                self.name
            )),
            self.with_members("HDEL", "hash", "#", id),
            self.with_members("SREM", "set", "#", id),
        ])
    }

    fn reads(self) -> Vec<Command> {
        let lines = [
            "ZRANGE #order 0 -1",
            "HVALS #hash",
            "SMEMBERS #set",
            "ZCOUNT #order (-inf +inf",
            "HLEN #hash",
            "SCARD #set",
        ];
        multi(lines.map(|line| command(&line.replace('#', &format!("@pages/{}/", self.name)))))
    }
}

fn member(id: Id, index: usize) -> String {
    format!("{id}.{index:03}")
}

/// The members and the count of the sorted set, the hash and the set.
#[derive(Debug)]
struct Contents([(Vec<String>, usize); 3]);

impl Contents {
    fn parse(reply: &Reply) -> Option<Self> {
        let part = |at: usize| {
            let (members, count) = (reply.items()?.get(at)?, reply.items()?.get(at + 3)?);
            let members = members
                .items()?
                .iter()
                .map(|name| name.as_str().map(str::to_owned));
            Some((members.collect::<Option<_>>()?, number(count)?))
        };
        Some(Self([part(0)?, part(1)?, part(2)?]))
    }

    /// The batches, unless the collections differ or a batch is not whole.
    fn batches(&self, batch_members: usize) -> Result<Vec<Id>, String> {
        let order = &self.0[0].0;
        let ids = order
            .iter()
            .filter_map(|name| name.split_once('.')?.0.parse().ok());
        let ids: BTreeSet<Id> = ids.collect();
        let members_of = |id: &Id| {
            (0..batch_members)
                .map(|at| member(*id, at))
                .collect::<Vec<_>>()
        };
        if !ids.iter().flat_map(members_of).eq(order.iter().cloned()) {
            return Err(format!(
                "the sorted set has no whole batches in order: {order:?}"
            ));
        }
        let expected: BTreeSet<_> = order.iter().collect();
        for (kind, (members, count)) in ["sorted set", "hash", "set"].iter().zip(&self.0) {
            let found: BTreeSet<_> = members.iter().collect();
            if let Some(name) = expected.symmetric_difference(&found).next() {
                return Err(format!("the {kind} and the sorted set differ in {name}"));
            }
            if [members.len(), *count] != [order.len(); 2] {
                return Err(format!(
                    "the {kind} lists {} members and counts {count}",
                    members.len()
                ));
            }
        }
        Ok(ids.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::super::call::assert_finds;
    use super::*;

    #[test]
    fn partial_batches_and_wrong_counts_are_found() {
        let whole = "1.000 1.001 2.000 2.001";
        let verify = |order: &str, set: &str, count| {
            let part = |names: &str, count| (command(names), count);
            let contents = Contents([part(order, 4), part(whole, 4), part(set, count)]);
            let batches = contents.batches(2).map(|ids| assert_eq!(ids, [1, 2]));
            batches.map_err(|problem| Finding::new(Anomaly::TornRead, problem))
        };
        assert_eq!(verify(whole, "2.001 2.000 1.001 1.000", 4), Ok(()));
        assert_finds(verify("1.000 2.000 2.001", whole, 4), "whole batches");
        assert_finds(verify("2.000 2.001 1.000 1.001", whole, 4), "in order");
        assert_finds(verify(whole, "1.000 1.001 2.000", 4), "differ in 2.001");
        assert_finds(verify(whole, whole, 5), "counts 5");
    }
}
