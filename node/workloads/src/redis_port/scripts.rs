//! Scripts transfer random amounts between accounts, and all replicas must agree on the result.
//!
//! A transfer appends its random numbers and TIME to a ledger, and returns that entry. Every node
//! must hold the entry that the client received. The ledger must explain each read of the balances.

use std::collections::BTreeMap;

use kelp_history::{Anomaly, CallId, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};

use super::call::{Call, Id, Outcome, Recorded, numbers, verify_once};
use super::session::{Command, Session, command};
use super::{Shared, Traffic};

const TRANSFER: &str = "
local from, to, amount = math.random(4), math.random(4), math.random(100)
redis.call('HINCRBY', KEYS[1], from, -amount)
local time = redis.call('TIME')
redis.call('HINCRBY', KEYS[1], to, amount)
local entry = table.concat({ARGV[1], from, to, amount, time[1], time[2]}, ' ')
redis.call('RPUSH', KEYS[2], entry)
return entry";

const AUDIT: &str = "
local found = {redis.call('LLEN', KEYS[2])}
for account = 1, 4 do found[account + 1] = redis.call('HGET', KEYS[1], account) or 0 end
return found";

/// TIME follows wall clocks that are set back by this much or more. Otherwise it increases.
const SET_BACK_SECONDS_MIN: i64 = 60;

/// Id, source, destination, amount, seconds and microseconds.
type Entry = [i64; 6];

/// The length of the ledger, then the balances of accounts 1 to 4.
type Audit = [i64; 5];

#[derive(Default)]
pub(super) struct Scripts;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Request {
    Load,
    Transfer(Id),
    Audit,
    Ledger {
        /// Kelp promises that; Redis does not.
        is_time_ordered: bool,
    },
}

#[derive(Default)]
struct Record {
    transfers: BTreeMap<Id, Call<Entry>>,
    audits: Vec<Call<Audit>>,
    /// As each node returned it in the end.
    ledgers: Vec<(CallId, Vec<Entry>)>,
    is_time_ordered: bool,
}

impl Traffic for Scripts {
    type Request = Request;

    const NAME: &'static str = "redis-scripts";

    async fn client(_: &Shared<Self>, mut session: Session, number: usize) {
        // Once a script is loaded, no node of Kelp may answer NOSCRIPT.
        let mut hash: Option<String> = None;
        while session.pause().await {
            if number.is_multiple_of(2) && hash.is_none() {
                let load = ["SCRIPT", "LOAD", TRANSFER].map(str::to_owned).into();
                let parse = |reply: &Reply| reply.as_str().map(str::to_owned);
                hash = session.ask(Request::Load, &[load], parse).await;
            } else if session.rng().chance(400) {
                audit(&mut session).await;
            } else {
                let id = session.env.next_delta();
                let mut transfer = match &hash {
                    Some(hash) => with_keys("EVALSHA", hash),
                    None => with_keys("EVAL", TRANSFER),
                };
                transfer.push(id.to_string());
                let outcome = session
                    .call(Request::Transfer(id), &[transfer], entry)
                    .await;
                if matches!(outcome, Outcome::Refused(reason) if reason.starts_with("NOSCRIPT ")) {
                    hash = None;
                }
            }
        }
    }

    async fn last_read(_: &Shared<Self>, session: &mut Session) -> Option<()> {
        audit(session).await?;
        let is_time_ordered = session.env.target().is_kelp();
        let read = [command("LRANGE @scripts/ledger 0 -1")];
        let parse = |reply: &Reply| reply.items()?.iter().map(entry).collect::<Option<Vec<_>>>();
        session
            .ask(Request::Ledger { is_time_ordered }, &read, parse)
            .await
            .map(drop)
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        let mut record = Record::default();
        for (request, call) in calls {
            match request {
                Request::Load => {}
                Request::Transfer(id) => drop(record.transfers.insert(id, Call::of(call)?)),
                Request::Audit => record.audits.push(Call::of(call)?),
                Request::Ledger { is_time_ordered } => {
                    let ledger = Call::of(call)?.outcome.done();
                    record
                        .ledgers
                        .extend(ledger.map(|ledger| (call.id, ledger)));
                    record.is_time_ordered = is_time_ordered;
                }
            }
        }
        record.verify()
    }
}

impl Record {
    fn verify(&self) -> Result<(), Finding> {
        let Some((last, ledger)) = self.ledgers.last() else {
            return Ok(());
        };
        for (read, other) in &self.ledgers {
            let ids = other.iter().map(|entry| entry[0]);
            verify_once(ids, &self.transfers, Call::effect)
                .map_err(|finding| finding.by([*read]))?;
            if let Some(pair) = other.iter().zip(ledger).find(|(one, other)| one != other) {
                let reason = format!("the ledgers of two nodes differ: {pair:?}");
                return Err(Finding::new(Anomaly::Divergence, reason).by([*read, *last]));
            }
        }
        let goes_back = |pair: &&[Entry]| {
            pair[0][4..] >= pair[1][4..]
                && pair[0][4].saturating_sub(pair[1][4]) < SET_BACK_SECONDS_MIN
        };
        if let Some(pair) = ledger
            .windows(2)
            .find(goes_back)
            .filter(|_| self.is_time_ordered)
        {
            let calls = pair.iter().map(|entry| self.transfers[&entry[0]].id);
            return Err(Finding::new(Anomaly::Reordered, "TIME did not increase").by(calls));
        }
        self.verify_audits(ledger)
            .map_err(|finding| finding.by([*last]))
    }

    fn verify_audits(&self, ledger: &[Entry]) -> Result<(), Finding> {
        // Backwards from the final state: each state, and the first acknowledgement of a later one.
        let mut state = Audit::default();
        for entry in ledger {
            apply(&mut state, entry, 1);
        }
        let mut outdated: Option<&Call<Entry>> = None;
        let mut states = BTreeMap::from([(state, outdated)]);
        for entry in ledger.iter().rev() {
            let call = &self.transfers[&entry[0]];
            match call.reply() {
                Some(reply) if reply != entry => {
                    let reason = format!("a script stored {entry:?} but returned another entry");
                    return Err(Finding::new(Anomaly::WrongReply, reason).by([call.id]));
                }
                Some(_) if outdated.is_none_or(|first| call.ended < first.ended) => {
                    outdated = Some(call);
                }
                _ => {}
            }
            apply(&mut state, entry, -1);
            states.insert(state, outdated);
        }
        for call in &self.audits {
            match call.reply().map(|audit| states.get(audit)) {
                Some(None) => {
                    let reason = "the ledger does not explain the balances";
                    return Err(Finding::new(Anomaly::TornRead, reason).by([call.id]));
                }
                Some(Some(Some(later))) if later.ended < call.began => {
                    let reason = "a script missed an acknowledged transfer";
                    return Err(Finding::new(Anomaly::StaleRead, reason).by([later.id, call.id]));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Applies a transfer, or undoes it if `sign` is -1.
fn apply(state: &mut Audit, [_, from, to, amount, ..]: &Entry, sign: i64) {
    state[0] += sign;
    for (account, balance) in (1..).zip(&mut state[1..]) {
        let direction = sign * (i64::from(*to == account) - i64::from(*from == account));
        *balance = balance.wrapping_add(amount.wrapping_mul(direction));
    }
}

async fn audit(session: &mut Session) -> Option<Audit> {
    // Redis has EVAL_RO only since version 7.
    let names = if session.env.target().is_kelp() {
        ["EVAL", "EVAL_RO"]
    } else {
        ["EVAL"; 2]
    };
    let read = with_keys(session.rng().pick::<&str>(&names), AUDIT);
    let parse = |reply: &Reply| Audit::try_from(numbers(reply)?).ok();
    session.ask(Request::Audit, &[read], parse).await
}

fn with_keys(name: &str, script: &str) -> Command {
    [name, script, "2", "@scripts/accounts", "@scripts/ledger"]
        .map(str::to_owned)
        .into()
}

fn entry(reply: &Reply) -> Option<Entry> {
    let fields = reply.as_str()?.split(' ').map(|field| field.parse().ok());
    fields.collect::<Option<Vec<i64>>>()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::super::call::assert_finds;
    use super::*;

    #[test]
    fn replies_and_balances_must_match_the_ledger_of_each_node() {
        let (entry, other) = ([7, 1, 2, 30, 100, 0], [7, 1, 2, 30, 100, 1]);
        let verify = |stored: [Entry; 2], audit| {
            let scripts = Record {
                transfers: [(7, Call::at(10, Outcome::Done(entry)))].into(),
                audits: vec![Call::at(20, Outcome::Done(audit))],
                ledgers: stored.map(|entry| (CallId::new(30), vec![entry])).into(),
                is_time_ordered: true,
            };
            scripts.verify()
        };
        let audit = [1, -30, 30, 0, 0];
        assert_eq!(verify([entry; 2], audit), Ok(()));
        assert_finds(verify([other, entry], audit), "differ");
        assert_finds(verify([other; 2], audit), "but returned");
        assert_finds(verify([entry; 2], [1, -30, 0, 0, 0]), "does not explain");
        assert_finds(verify([entry; 2], [0; 5]), "missed");
    }
}
