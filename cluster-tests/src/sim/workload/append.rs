//! Lists that clients append to and read: see [`lists`].
//!
//! Appends go through the Redis port, reads through both.

use futures_util::future::BoxFuture;

use super::env::Env;
use super::factory::ClientFactory;
use super::keyed::Keyed;
use super::keys::KeyRing;
use super::lists;
use super::process::Process;
use crate::history::Operation;

const NAME: &str = "append";
const PREFIX: &str = "append/";

/// Lists at a time.
const KEYS: usize = 2;

pub(super) fn workload() -> Keyed {
    Keyed::new(
        NAME,
        KeyRing::new(PREFIX, KEYS).open_at_most(lists::OPEN_MAX),
        clients,
    )
    .verified_by(|calls| lists::verify(calls, PREFIX))
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    ClientFactory::new(env).all(ClientFactory::kelp, ClientFactory::redis, |process| {
        run(process, keys.clone())
    })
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
