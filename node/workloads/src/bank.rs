//! Bank transfers: every atomic read of all accounts must see the same total.
//!
//! A transfer reads all accounts, and changes two of them if those are still as they were.

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;
use kelp_history::{Anomaly, Call, Change, Condition, Finding, Operation, Outcome, Seen, Step};

const NAME: &str = "bank";
const PREFIX: &str = "bank/";

/// Banks at a time.
const BANKS: usize = 2;

/// Accounts of a bank. All are empty at first, and may be overdrawn.
const ACCOUNTS: usize = 4;

pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new(PREFIX, BANKS), clients)
        .read_by(|bank| Operation::ReadMany {
            keys: accounts(&bank),
        })
        .verified_by(verify)
}

fn clients(env: &Env, banks: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    let mut factory = ClientFactory::new(env);
    (0..env.clients())
        .map(|_| client(factory.kelp(), banks.clone()).boxed())
        .collect()
}

fn accounts(bank: &[u8]) -> Vec<Bytes> {
    let bank = String::from_utf8_lossy(bank);
    (0..ACCOUNTS)
        .map(|account| format!("{bank}/{account}").into())
        .collect()
}

async fn client(mut process: Process, banks: KeyRing) {
    while process.pause().await {
        let bank = banks.pick(process.rng());
        let keys = accounts(&bank);
        let observe = Operation::ReadMany { keys: keys.clone() };
        let seen = process.ask(observe).await;
        let outcome = match balances(&seen) {
            Some(balances) => {
                let transfer = transfer(&process, &keys, &balances);
                process.ask(transfer).await
            }
            None => seen,
        };
        banks.ended(&bank, &outcome);
    }
}

fn balances(outcome: &Outcome) -> Option<Vec<Option<Bytes>>> {
    let Outcome::Ok(reply) = outcome else {
        return None;
    };
    match &reply.seen {
        Seen::Values(values) => Some(values.clone()),
        _ => None,
    }
}

/// Moves money from one account to the next, and reads a third.
fn transfer(process: &Process, keys: &[Bytes], balances: &[Option<Bytes>]) -> Operation {
    let from = process.rng().index(ACCOUNTS);
    let amount = i64::try_from(1 + process.rng().below(100)).unwrap_or(1);
    let [from, to, third] = [0, 1, 2].map(|step| (from + step) % ACCOUNTS);
    let unchanged = |account: usize| {
        let balance = balances[account].clone();
        let condition = balance.map_or(Condition::Absent, Condition::Value);
        (keys[account].clone(), condition)
    };
    let put = |account: usize, change: i64| {
        let balance = balances[account].as_ref().map_or(0, amount_of) + change;
        Step::Change(Change::Put {
            key: keys[account].clone(),
            value: balance.to_string().into(),
        })
    };
    Operation::Transact {
        conditions: vec![unchanged(from), unchanged(to)],
        steps: vec![
            put(from, -amount),
            put(to, amount),
            Step::Read {
                key: keys[third].clone(),
            },
        ],
    }
}

/// Parses a balance. An invalid value breaks the sum.
fn amount_of(value: &Bytes) -> i64 {
    let text = std::str::from_utf8(value).ok();
    text.and_then(|text| text.parse().ok())
        .unwrap_or(i64::MAX / 8)
}

fn verify(calls: &[Call]) -> Result<(), Finding> {
    for call in calls {
        let is_ours = |key: &&Bytes| key.starts_with(PREFIX.as_bytes());
        let (Operation::ReadMany { keys }, Some(reply)) = (&call.operation, call.reply()) else {
            continue;
        };
        let Seen::Values(values) = &reply.seen else {
            continue;
        };
        let amounts = values.iter().flatten().map(amount_of);
        let sum: i128 = amounts.map(i128::from).sum();
        if keys.iter().all(|key| is_ours(&key)) && sum != 0 {
            let reason = format!("the accounts together hold {sum}, not 0");
            return Err(Finding::new(Anomaly::TornRead, reason).by([call.id]));
        }
    }
    Ok(())
}
