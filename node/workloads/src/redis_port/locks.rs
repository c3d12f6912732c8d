//! A lock with a TTL, whose holders sometimes halt beyond it, protects a read and a write.
//!
//! ```text
//! acquire, and get a token -> read the length of a journal -> (halt) -> append if still the holder
//! ```
//!
//! Tokens must be unique and grow. A holder that has a successor must not write, so the
//! journal is in token order and each entry stands where its writer expected.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_history::{Anomaly, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};

use super::call::{Call, Id, Recorded, number, numbers, verify_once};
use super::session::{Command, Session, command};
use super::{Shared, Traffic};

const ACQUIRE: &str = "
if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end
return false";

const WRITE: &str = "
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('RPUSH', KEYS[3], ARGV[1])
return redis.call('DEL', KEYS[1])";

const TTL: Duration = Duration::from_millis(150);

/// How often a holder halts, and for how long at most. Some halts end at about the expiry.
const HALT_PERMILLE: u64 = 200;
const HALT_MAX: Duration = Duration::from_millis(600);

#[derive(Default)]
pub(super) struct Locks;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Request {
    /// Returns the token, or `None` if the lock is held.
    Acquire(Id),
    Length,
    /// Returns whether it was accepted.
    Write {
        id: Id,
        token: i64,
        length: usize,
    },
    Journal,
}

#[derive(Default)]
struct Record {
    /// The acquisitions that returned each token.
    tokens: BTreeMap<i64, Vec<Call<Option<i64>>>>,
    writes: BTreeMap<Id, Write>,
    journals: Vec<Call<Vec<Id>>>,
}

struct Write {
    token: i64,
    /// The length of the journal that its client had read.
    length: usize,
    call: Call<bool>,
}

impl Traffic for Locks {
    type Request = Request;

    const NAME: &'static str = "lock";

    async fn client(_: &Shared<Self>, mut session: Session, _: usize) {
        while session.pause().await {
            hold(&mut session).await;
        }
    }

    async fn last_read(_: &Shared<Self>, session: &mut Session) -> Option<()> {
        let read = [command("LRANGE @lock/journal 0 -1")];
        session
            .ask(Request::Journal, &read, numbers)
            .await
            .map(drop)
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        let mut record = Record::default();
        for (request, call) in calls {
            match request {
                Request::Acquire(_) => {
                    let call = Call::of(call)?;
                    if let Some(Some(token)) = call.reply() {
                        record.tokens.entry(*token).or_default().push(call);
                    }
                }
                Request::Length => {}
                Request::Write { id, token, length } => {
                    let call = Call::of(call)?;
                    record.writes.insert(
                        id,
                        Write {
                            token,
                            length,
                            call,
                        },
                    );
                }
                Request::Journal => record.journals.push(Call::of(call)?),
            }
        }
        record.verify()
    }
}

async fn hold(session: &mut Session) -> Option<bool> {
    let id = session.env.next_delta();
    let token = |reply: &Reply| match reply {
        Reply::Null => Some(None),
        reply => number(reply).map(Some),
    };
    let token = session
        .ask(Request::Acquire(id), &[script(ACQUIRE, id)], token)
        .await??;
    let read = [command("LLEN @lock/journal")];
    let length = session.ask(Request::Length, &read, number).await?;
    if session.rng().chance(HALT_PERMILLE) {
        tokio::time::sleep(session.rng().duration(TTL / 2, HALT_MAX)).await;
    }
    let is_accepted = |reply: &Reply| number(reply).map(|count: u8| count > 0);
    let request = Request::Write { id, token, length };
    session
        .ask(request, &[script(WRITE, id)], is_accepted)
        .await
}

fn script(source: &str, id: Id) -> Command {
    let rest = format!(
        "3 @lock/holder @lock/token @lock/journal {id} {}",
        TTL.as_millis()
    );
    [vec!["EVAL".to_owned(), source.to_owned()], command(&rest)].concat()
}

impl Record {
    fn verify(&self) -> Result<(), Finding> {
        // From the highest token down: the first reply with a higher one.
        let mut successor: Option<&Call<_>> = None;
        let mut successors = BTreeMap::new();
        for (token, calls) in self.tokens.iter().rev() {
            let call = &calls[0];
            if let Some(other) = calls.get(1) {
                let reason = format!("two holders got token {token}");
                return Err(Finding::new(Anomaly::BrokenFence, reason).by([call.id, other.id]));
            }
            if let Some(higher) = successor.filter(|higher| higher.ended < call.began) {
                let reason = format!("token {token} was given out after a higher one");
                return Err(Finding::new(Anomaly::BrokenFence, reason).by([higher.id, call.id]));
            }
            successors.insert(*token, successor);
            successor = successor
                .filter(|higher| higher.ended < call.ended)
                .or(Some(call));
        }
        for Write { token, call, .. } in self.writes.values() {
            if let (Some(true), Some(Some(higher))) = (call.reply(), successors.get(token))
                && higher.ended < call.began
            {
                let reason = format!(
                    "a write with token {token} was accepted after the lock had a new holder"
                );
                return Err(Finding::new(Anomaly::BrokenFence, reason).by([higher.id, call.id]));
            }
        }
        for read in &self.journals {
            if let Some(journal) = read.reply() {
                self.verify_journal(journal)
                    .map_err(|finding| finding.by([read.id]))?;
            }
        }
        Ok(())
    }

    fn verify_journal(&self, journal: &[Id]) -> Result<(), Finding> {
        verify_once(
            journal.iter().copied(),
            &self.writes,
            |Write { call, .. }| (call.id, call.reply().copied().or(call.is_executed())),
        )?;
        let mut last: Option<&Write> = None;
        for (position, write) in journal.iter().map(|id| &self.writes[id]).enumerate() {
            if write.length != position || last.is_some_and(|last| last.token >= write.token) {
                let reason = format!(
                    "the holder of token {} read {} entries, and its own follows {position}",
                    write.token, write.length
                );
                let proof = last.into_iter().chain([write]).map(|write| write.call.id);
                return Err(Finding::new(Anomaly::BrokenFence, reason).by(proof));
            }
            last = Some(write);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::call::{Outcome, assert_finds};
    use super::*;

    /// Two clients get these tokens at times 10 and 20 and read an empty journal. The second writes
    /// at 30, and the first at `time`.
    fn verify(
        tokens: [i64; 2],
        time: u64,
        is_accepted: bool,
        journal: &[Id],
    ) -> Result<(), Finding> {
        let mut record = Record::default();
        for (id, token, acquired, written, is_accepted) in [
            (1, tokens[0], 10, time, is_accepted),
            (2, tokens[1], 20, 30, true),
        ] {
            let acquisition = Call::at(acquired, Outcome::Done(Some(token)));
            record.tokens.entry(token).or_default().push(acquisition);
            let (length, call) = (0, Call::at(written, Outcome::Done(is_accepted)));
            record.writes.insert(
                id,
                Write {
                    token,
                    length,
                    call,
                },
            );
        }
        record
            .journals
            .push(Call::at(50, Outcome::Done(journal.to_vec())));
        record.verify()
    }

    #[test]
    fn a_holder_with_a_successor_must_not_write() {
        assert_eq!(verify([1, 2], 40, false, &[2]), Ok(()));
        assert_finds(verify([1, 2], 40, true, &[2, 1]), "had a new holder");
        assert_finds(verify([1, 2], 20, true, &[1, 2]), "read 0 entries");
        assert_finds(verify([1, 1], 40, false, &[2]), "two holders");
        assert_finds(verify([2, 1], 40, false, &[2]), "after a higher one");
        assert_finds(verify([1, 2], 40, false, &[]), "lost");
    }
}
