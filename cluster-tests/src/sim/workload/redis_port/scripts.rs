//! Scripts transfer random amounts between accounts, and all replicas must agree on the result.
//!
//! A transfer appends its random numbers and TIME to a ledger, and returns that entry. Every node
//! must hold the entry that the client received. The ledger must explain each read of the balances.

use std::collections::BTreeMap;

use super::call::{Call, Id, items, numbers, text, verify_once};
use super::session::{Command, Session, command};
use super::{Shared, Traffic};
use crate::sim::workload::RespValue;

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
pub(super) struct Scripts {
    transfers: BTreeMap<Id, Call<Entry>>,
    audits: Vec<Call<Audit>>,
    /// As each node returned it in the end.
    ledgers: Vec<Vec<Entry>>,
}

impl Traffic for Scripts {
    const NAME: &'static str = "redis-scripts";

    async fn client(shared: &Shared<Self>, mut session: Session, number: usize) {
        // Once a script is loaded, no node may answer NOSCRIPT.
        let mut hash: Option<String> = None;
        while session.pause().await {
            if number.is_multiple_of(2) && hash.is_none() {
                let load = ["SCRIPT", "LOAD", TRANSFER].map(str::to_owned).into();
                let call = session
                    .call(&[load], |reply| text(reply).map(str::to_owned))
                    .await;
                hash = call.reply().cloned();
            } else if session.rng().chance(400) {
                audit(shared, &mut session).await;
            } else {
                let id = session.env.next_delta();
                let mut transfer = match &hash {
                    Some(hash) => with_keys("EVALSHA", hash),
                    None => with_keys("EVAL", TRANSFER),
                };
                transfer.push(id.to_string());
                let call = session.call(&[transfer], entry).await;
                shared.lock().transfers.insert(id, call);
            }
        }
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        audit(shared, session).await?;
        let parse = |reply: &RespValue| items(reply)?.iter().map(entry).collect::<Option<Vec<_>>>();
        let call = session
            .call(&[command("LRANGE scripts/ledger 0 -1")], parse)
            .await;
        shared.lock().ledgers.push(call.reply()?.clone());
        Some(())
    }

    fn verify(&self) -> Result<(), String> {
        let Some(ledger) = self.ledgers.last() else {
            return Ok(());
        };
        for other in &self.ledgers {
            verify_once(
                other.iter().map(|entry| entry[0]),
                &self.transfers,
                Call::is_executed,
            )?;
            if let Some(pair) = other.iter().zip(ledger).find(|(one, other)| one != other) {
                return Err(format!("the ledgers of two nodes differ: {pair:?}"));
            }
        }
        if let Some(pair) = ledger.windows(2).find(|pair| {
            pair[0][4..] >= pair[1][4..] && pair[0][4] - pair[1][4] < SET_BACK_SECONDS_MIN
        }) {
            return Err(format!("TIME did not increase: {pair:?}"));
        }
        // Backwards from the final state: each state, and when a later one was first acknowledged.
        let mut state = Audit::default();
        for entry in ledger {
            apply(&mut state, entry, 1);
        }
        let mut outdated = u64::MAX;
        let mut states = BTreeMap::from([(state, outdated)]);
        for entry in ledger.iter().rev() {
            let call = &self.transfers[&entry[0]];
            match call.reply() {
                Some(reply) if reply != entry => {
                    return Err(format!("a script stored {entry:?} but returned {call:?}"));
                }
                Some(_) => outdated = outdated.min(call.ended),
                None => {}
            }
            apply(&mut state, entry, -1);
            states.insert(state, outdated);
        }
        for call in &self.audits {
            match call.reply().map(|audit| states.get(audit)) {
                Some(None) => {
                    return Err(format!(
                        "the ledger does not explain the balances: {call:?}"
                    ));
                }
                Some(Some(outdated)) if *outdated < call.began => {
                    return Err(format!(
                        "a script missed an acknowledged transfer: {call:?}"
                    ));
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
        *balance += sign * amount * (i64::from(*to == account) - i64::from(*from == account));
    }
}

async fn audit(shared: &Shared<Scripts>, session: &mut Session) -> Option<()> {
    let read = with_keys(session.rng().pick::<&str>(&["EVAL", "EVAL_RO"]), AUDIT);
    let call = session
        .call(&[read], |reply| Audit::try_from(numbers(reply)?).ok())
        .await;
    call.reply()?;
    shared.lock().audits.push(call);
    Some(())
}

fn with_keys(name: &str, script: &str) -> Command {
    [name, script, "2", "scripts/accounts", "scripts/ledger"]
        .map(str::to_owned)
        .into()
}

fn entry(reply: &RespValue) -> Option<Entry> {
    let fields = text(reply)?.split(' ').map(|field| field.parse().ok());
    fields.collect::<Option<Vec<i64>>>()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::super::call::{Outcome, assert_finds};
    use super::*;

    #[test]
    fn replies_and_balances_must_match_the_ledger_of_each_node() {
        let (entry, other) = ([7, 1, 2, 30, 100, 0], [7, 1, 2, 30, 100, 1]);
        let verify = |stored: [Entry; 2], audit| {
            let scripts = Scripts {
                transfers: [(7, Call::at(10, Outcome::Done(entry)))].into(),
                audits: vec![Call::at(20, Outcome::Done(audit))],
                ledgers: stored.map(|entry| vec![entry]).into(),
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
