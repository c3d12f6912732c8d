//! Lists that clients append to and read: see [`lists`].
//!
//! Appends go through the Redis port, reads through both.

use futures_util::future::BoxFuture;

use super::env::Env;
use super::factory::ClientFactory;
use super::keys::KeyRing;
use super::process::Process;
use super::{Violation, Workload, final_reads, lists};
use crate::history::Operation;

const NAME: &str = "append";
const PREFIX: &str = "append/";

/// Lists at a time.
const KEYS: usize = 2;

pub(super) struct Append {
    keys: KeyRing,
}

impl Append {
    pub(super) fn new() -> Self {
        Self {
            keys: KeyRing::new(PREFIX, KEYS).open_at_most(lists::OPEN_MAX),
        }
    }
}

impl Workload for Append {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        let env = env.fork(NAME);
        ClientFactory::new(&env).all(ClientFactory::kelp, ClientFactory::redis, |process| {
            run(process, self.keys.clone())
        })
    }

    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        final_reads::read_all(NAME, env, self.keys.all())
    }

    fn check(&self, env: &Env) -> Result<(), Violation> {
        env.verify(NAME, |calls| lists::verify(calls, PREFIX))
    }
}

async fn run(mut process: Process, keys: KeyRing) {
    while process.pause().await {
        let key = keys.pick(process.rng());
        let append = Operation::Append {
            key: key.clone(),
            value: process.element(),
        };
        let operation = if process.can(&append) && process.rng().chance(700) {
            append
        } else {
            Operation::Read { key: key.clone() }
        };
        let outcome = process.ask(operation).await;
        keys.ended(&key, &outcome);
    }
}
