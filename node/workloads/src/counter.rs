//! Counters that only grow: a sub-batch that is executed twice or never shows in a sum.
//!
//! A number that was read lies between what had surely been added before and what may have been
//! added by then, and no two additions leave the same number.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;
use kelp_history::{Anomaly, Call, Finding, Operation, Seen};

const NAME: &str = "counter";
const PREFIX: &str = "counter/";

/// Counters at a time.
const KEYS: usize = 2;

pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new(PREFIX, KEYS), clients).verified_by(verify)
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    ClientFactory::new(env).all(ClientFactory::kelp, ClientFactory::redis, |process| {
        process.ask_about(keys.clone(), generator)
    })
}

fn generator(process: &mut Process, key: Bytes) -> Operation {
    let add = Operation::Increment {
        key: key.clone(),
        delta: process.delta(),
    };
    if process.can(&add) && process.rng().chance(700) {
        return add;
    }
    Operation::Read { key }
}

/// The calls on one counter.
#[derive(Default)]
struct Counted<'a> {
    additions: Vec<(&'a Call, i64)>,
    /// Values returned by reads and increments.
    numbers: Vec<(&'a Call, i64)>,
}

fn verify(calls: &[Call]) -> Result<(), Finding> {
    let mut counters: BTreeMap<&Bytes, Counted<'_>> = BTreeMap::new();
    for call in calls {
        let seen = call.reply().map(|reply| &reply.seen);
        match (&call.operation, seen) {
            (Operation::Increment { key, delta }, seen) if key.starts_with(PREFIX.as_bytes()) => {
                let counter = counters.entry(key).or_default();
                if !call.has_failed() {
                    counter.additions.push((call, *delta));
                }
                if let Some(Seen::Number(number)) = seen {
                    counter.numbers.push((call, *number));
                }
            }
            (Operation::Read { key }, Some(Seen::Value(value)))
                if key.starts_with(PREFIX.as_bytes()) =>
            {
                let number = value.as_ref().map_or(Some(0), number);
                let number = number.ok_or_else(|| {
                    Finding::new(Anomaly::WrongReply, "a counter is no number").by([call.id])
                })?;
                counters
                    .entry(key)
                    .or_default()
                    .numbers
                    .push((call, number));
            }
            _ => {}
        }
    }
    counters.values().try_for_each(verify_counter)
}

fn verify_counter(counter: &Counted<'_>) -> Result<(), Finding> {
    let mut left = BTreeMap::new();
    for (call, number) in &counter.numbers {
        if matches!(call.operation, Operation::Increment { .. })
            && let Some(other) = left.insert(*number, call.id)
        {
            let reason = format!("two additions left {number}");
            return Err(Finding::new(Anomaly::LostWrite, reason).by([other, call.id]));
        }
        let sum = |counts: &dyn Fn(&Call) -> bool| -> i128 {
            let additions = counter.additions.iter();
            additions
                .filter(|(addition, _)| addition.id == call.id || counts(addition))
                .map(|(_, delta)| i128::from(*delta))
                .sum()
        };
        let low = sum(&|addition| addition.precedes(call));
        let high = sum(&|addition| !call.precedes(addition));
        let number = i128::from(*number);
        if (low..=high).contains(&number) {
            continue;
        }
        let (anomaly, reason) = match call.operation {
            _ if number > high => (
                Anomaly::AppliedTwice,
                format!("at most {high} can have been added"),
            ),
            Operation::Read { .. } => (Anomaly::StaleRead, format!("{low} had been added")),
            _ => (Anomaly::LostWrite, format!("{low} had been added")),
        };
        let earlier = counter.additions.iter().map(|(addition, _)| addition);
        let last = earlier
            .filter(|addition| addition.precedes(call))
            .max_by_key(|addition| addition.ended());
        let finding = Finding::new(anomaly, format!("a counter is {number}, but {reason}"));
        return Err(finding.by(last.map(|last| last.id)).by([call.id]));
    }
    Ok(())
}

fn number(value: &Bytes) -> Option<i64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}
