//! Clients with short timeouts that retry on other nodes, and misbehaving clients.
//!
//! Most requests are still in flight when the next is sent, so forwarding, retries and drops
//! interleave. [`lists`] detects duplicate execution; the history checkers cover the other keys.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keys::KeyRing;
use crate::process::Process;
use crate::{Violation, Workload, final_reads, lists};
use kelp_history::{Call, Finding, Operation, Outcome};

const NAME: &str = "retries";
const LISTS: &str = "retries/list/";

/// Keys and lists at a time.
const KEYS: usize = 2;

/// Range of timeouts: about the latency of a write in a healthy cluster.
const TIMEOUT: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(200)];

/// How often something is tried, each time at another node.
const ATTEMPTS_MAX: u32 = 3;

/// A probe that every client but the raw one supports.
const READ: Operation = Operation::Read { key: Bytes::new() };

pub(crate) struct Retries {
    keys: KeyRing,
    lists: KeyRing,
}

impl Retries {
    pub(crate) fn new() -> Self {
        Self {
            keys: KeyRing::new("retries/key/", KEYS),
            lists: KeyRing::new(LISTS, KEYS).open_at_most(lists::OPEN_MAX),
        }
    }
}

impl Workload for Retries {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        let env = env.fork(NAME);
        let mut factory = ClientFactory::new(&env);
        let [low, high] = TIMEOUT;
        (0..env.clients())
            .map(|client| {
                let process = match client % 4 {
                    0 => factory.kelp().with_timeout(env.rng().duration(low, high)),
                    1 | 2 => factory.redis().with_timeout(env.rng().duration(low, high)),
                    _ => factory.raw(),
                };
                run(process, self.keys.clone(), self.lists.clone()).boxed()
            })
            .collect()
    }

    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        let keys = self.keys.all().into_iter().chain(self.lists.all());
        final_reads::read_all(NAME, env, keys.collect())
    }

    fn check(&self, calls: &[Call]) -> Result<(), Finding> {
        lists::verify(calls, LISTS)
    }
}

async fn run(mut process: Process, keys: KeyRing, lists: KeyRing) {
    while process.pause().await {
        let probe = append(&mut process, &Bytes::new());
        if process.can(&probe) && process.rng().chance(700) {
            retry(&mut process, &lists, append).await;
        } else {
            retry(&mut process, &keys, write).await;
        }
        let ring = if process.rng().chance(500) {
            &keys
        } else {
            &lists
        };
        if process.can(&READ) && process.rng().chance(500) {
            let key = ring.pick(process.rng());
            let outcome = process.ask(Operation::Read { key: key.clone() }).await;
            ring.ended(&key, &outcome);
        }
    }
}

fn append(process: &mut Process, key: &Bytes) -> Operation {
    Operation::Append {
        key: key.clone(),
        value: process.element(),
    }
}

fn write(process: &mut Process, key: &Bytes) -> Operation {
    Operation::Write {
        key: key.clone(),
        value: process.value(),
    }
}

/// Tries operations until one succeeds, at most `ATTEMPTS_MAX` times.
async fn retry(
    process: &mut Process,
    keys: &KeyRing,
    generator: fn(&mut Process, &Bytes) -> Operation,
) {
    for _ in 0..ATTEMPTS_MAX {
        let key = keys.pick(process.rng());
        let operation = generator(process, &key);
        let outcome = process.ask(operation).await;
        keys.ended(&key, &outcome);
        match outcome {
            Outcome::Ok(_) => return,
            // The raw client does not retry after a refusal.
            Outcome::Fail(_) if !process.can(&READ) => return,
            Outcome::Fail(_) | Outcome::Info(_) => {}
        }
    }
}
