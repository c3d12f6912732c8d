//! Lists that clients append to and read: see [`lists`].
//!
//! Appends go through the Redis port, reads through both.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::lists;
use crate::process::Process;
use kelp_history::Operation;

const NAME: &str = "append";
const PREFIX: &str = "append/";

/// Lists at a time.
const KEYS: usize = 2;

pub(crate) fn workload() -> Keyed {
    Keyed::new(
        NAME,
        KeyRing::new(PREFIX, KEYS).open_at_most(lists::OPEN_MAX),
        clients,
    )
    .verified_by(|calls| lists::verify(calls, PREFIX))
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    ClientFactory::new(env).all(ClientFactory::kelp, ClientFactory::redis, |process| {
        process.ask_about(keys.clone(), generator)
    })
}

fn generator(process: &mut Process, key: Bytes) -> Operation {
    let append = Operation::Append {
        key: key.clone(),
        value: process.element(),
    };
    if process.can(&append) && process.rng().chance(700) {
        return append;
    }
    Operation::Read { key }
}
