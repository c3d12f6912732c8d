//! Counters that only grow: a sub-batch that is executed twice or never shows in a sum.
//!
//! A number that was read lies between what had surely been added before and what may have been
//! added by then, and no two additions leave the same number.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::env::Env;
use super::factory::ClientFactory;
use super::keyed::Keyed;
use super::keys::KeyRing;
use super::process::Process;
use crate::history::{Call, Operation, Seen};

const NAME: &str = "counter";
const PREFIX: &str = "counter/";

/// Counters at a time.
const KEYS: usize = 2;

pub(super) fn workload() -> Keyed {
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

fn verify(calls: &[Call]) -> Result<(), String> {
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
                let number = number.ok_or_else(|| format!("{key:?} is no number: {call:?}"))?;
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

fn verify_counter(counter: &Counted<'_>) -> Result<(), String> {
    let mut left = BTreeSet::new();
    for (call, number) in &counter.numbers {
        if matches!(call.operation, Operation::Increment { .. }) && !left.insert(*number) {
            return Err(format!("two additions left {number}: {call:?}"));
        }
        let sum = |counts: &dyn Fn(&Call) -> bool| -> i64 {
            let additions = counter.additions.iter();
            additions
                .filter(|(addition, _)| std::ptr::eq(*addition, *call) || counts(addition))
                .map(|(_, delta)| delta)
                .sum()
        };
        let low = sum(&|addition| addition.precedes(call));
        let high = sum(&|addition| !call.precedes(addition));
        if !(low..=high).contains(number) {
            return Err(format!("{number} is not from {low} to {high}: {call:?}"));
        }
    }
    Ok(())
}

fn number(value: &Bytes) -> Option<i64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}
