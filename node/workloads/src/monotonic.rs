//! Reads must be monotonic across nodes.
//!
//! A writer counts up along a chain of keys: it raises the first key to a number, then the second,
//! and so on. A reader goes through the chain from its end to its beginning, each key at another
//! node: no key may lag behind the one before, nor behind what the reader has seen of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::final_reads;
use crate::process::Process;
use crate::{Violation, Workload};
use kelp_history::{Anomaly, Call, CallId, Finding, Operation, Outcome, Seen};

const NAME: &str = "monotonic";
const PREFIX: &str = "monotonic/";

/// Keys of a chain.
const LINKS: u32 = 3;

/// Numbers that are counted on one chain; then the next chain is begun, so that each key has few
/// operations.
const NUMBERS_MAX: u32 = 100;

#[derive(Default)]
pub(crate) struct Monotonic {
    /// The chain in use.
    chain: Arc<AtomicU32>,
}

impl Workload for Monotonic {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        let env = env.fork(NAME);
        let mut factory = ClientFactory::new(&env);
        let writer = writer(factory.any(), Arc::clone(&self.chain)).boxed();
        let readers = (1..env.clients()).map(|_| {
            let per_node = env.nodes().iter().map(|node| factory.at(*node)).collect();
            reader(per_node, Arc::clone(&self.chain)).boxed()
        });
        std::iter::once(writer)
            .chain(readers.collect::<Vec<_>>())
            .collect()
    }

    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        let chain = self.chain.load(Ordering::Relaxed);
        let keys = (0..LINKS).rev().map(|link| key(chain, link));
        final_reads::read_all(NAME, env, keys.collect())
    }

    fn check(&self, calls: &[Call]) -> Result<(), Finding> {
        verify(calls)
    }
}

fn key(chain: u32, link: u32) -> Bytes {
    format!("{PREFIX}{chain:04}/{link}").into()
}

async fn writer(mut process: Process, chain: Arc<AtomicU32>) {
    let mut number = 0;
    while process.pause().await {
        number += 1;
        let current = chain.load(Ordering::Relaxed);
        let mut is_spoilt = false;
        for link in 0..LINKS {
            let write = Operation::Write {
                key: key(current, link),
                value: number.to_string().into(),
            };
            match process.ask(write).await {
                Outcome::Ok(_) => {}
                // Start the chain again with a new number.
                Outcome::Fail(_) => break,
                // A write that may still happen would make the chain go back.
                Outcome::Info(_) => {
                    is_spoilt = true;
                    break;
                }
            }
        }
        if is_spoilt || number >= NUMBERS_MAX {
            chain.store(current + 1, Ordering::Relaxed);
            number = 0;
        }
    }
}

/// Reads through random nodes. `per_node` has one client per node.
async fn reader(mut per_node: Vec<Process>, chain: Arc<AtomicU32>) {
    let Some(first) = per_node.first() else {
        return;
    };
    let rng = first.rng().clone();
    loop {
        let current = chain.load(Ordering::Relaxed);
        for link in (0..LINKS).rev() {
            let place = rng.index(per_node.len());
            let client = &mut per_node[place];
            if !client.pause().await {
                return;
            }
            let key = key(current, link);
            client.ask(Operation::Read { key }).await;
        }
    }
}

/// Checks each read against all that had been read or written before it began.
fn verify(calls: &[Call]) -> Result<(), Finding> {
    let mut numbers: Vec<(&Call, &[u8], u64)> = Vec::new();
    for call in calls {
        let seen = call.reply().map(|reply| &reply.seen);
        let (key, number) = match (&call.operation, seen) {
            (Operation::Write { key, value }, Some(_)) => (key, number(Some(value))),
            (Operation::Read { key }, Some(Seen::Value(value))) => (key, number(value.as_ref())),
            _ => continue,
        };
        if key.starts_with(PREFIX.as_bytes()) {
            let number = number.ok_or_else(|| {
                Finding::new(Anomaly::WrongReply, "no number was read").by([call.id])
            })?;
            numbers.push((call, key, number));
        }
    }
    let mut by_end = numbers.clone();
    by_end.sort_by_key(|(call, ..)| call.ended());
    let mut ends = by_end.into_iter().peekable();
    let mut highest: BTreeMap<&[u8], (u64, CallId)> = BTreeMap::new();
    for (call, key, number) in numbers {
        while let Some((earlier, key, number)) =
            ends.next_if(|(earlier, ..)| earlier.precedes(call))
        {
            let highest = highest.entry(key).or_insert((number, earlier.id));
            *highest = (number, earlier.id).max(*highest);
        }
        if call.operation.is_write() {
            continue;
        }
        // A key lags behind no later one of its chain.
        let chain = &key[..key.len() - 1];
        let behind = highest
            .range(key..)
            .take_while(|(later, _)| later.starts_with(chain))
            .find(|(_, (seen, _))| *seen > number);
        if let Some((later, (seen, earlier))) = behind {
            let later = later.escape_ascii();
            let reason = format!(
                "a read returned {number} after {seen} had been seen in {later}, which is never ahead of it"
            );
            return Err(Finding::new(Anomaly::StaleRead, reason).by([*earlier, call.id]));
        }
    }
    Ok(())
}

fn number(value: Option<&Bytes>) -> Option<u64> {
    match value {
        None => Some(0),
        Some(value) => std::str::from_utf8(value).ok()?.parse().ok(),
    }
}
