//! Linearizability of a few keys that all clients read and write. One extra client sends stale
//! reads to a single node, even while that node is partitioned.
//!
//! Only the general history checkers apply.

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;
use kelp_history::{Condition, Operation};

const NAME: &str = "register";

/// Keys in use at a time; few, so that clients contend.
const KEYS: usize = 4;

/// Maximum ages for stale reads.
const STALE_MILLIS: [u64; 4] = [0, 20, 300, 3_000];

pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new("register/", KEYS), clients)
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    let mut factory = ClientFactory::new(env);
    let mut clients: Vec<_> = (0..env.clients())
        .map(|_| factory.any().ask_about(keys.clone(), generator).boxed())
        .collect();
    let node = *env.rng().pick(env.nodes());
    clients.push(factory.at(node).ask_about(keys.clone(), stale_read).boxed());
    clients
}

fn generator(process: &mut Process, key: Bytes) -> Operation {
    match process.rng().below(100) {
        0..30 => return Operation::Read { key },
        30..40 => return stale_read(process, key),
        40..55 => return Operation::Delete { key },
        55..75 => {
            let exists = process.rng().chance(500);
            let swap = Operation::CompareAndSwap {
                key: key.clone(),
                condition: if exists {
                    Condition::Exists
                } else {
                    Condition::Absent
                },
                value: Some(process.value()),
            };
            if process.can(&swap) {
                return swap;
            }
        }
        _ => {}
    }
    Operation::Write {
        value: process.value(),
        key,
    }
}

/// A stale read if the client supports it, else a normal read.
fn stale_read(process: &mut Process, key: Bytes) -> Operation {
    let stale = Operation::StaleRead {
        key: key.clone(),
        age_millis: *process.rng().pick(&STALE_MILLIS),
    };
    if process.can(&stale) {
        return stale;
    }
    Operation::Read { key }
}
