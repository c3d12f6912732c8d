//! Long values, written faster than a slow cluster commits them, through each node in turn.
//!
//! Checked by the history checkers and by progress assertions. It has no reads, because they would
//! count as progress without using the disk.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;
use kelp_history::Operation;

const NAME: &str = "uploads";

/// Keys at a time.
const KEYS: usize = 64;

/// Bytes of a value, at least and at most.
const VALUE_BYTES: [u64; 2] = [4 << 10, 16 << 10];

/// How long clients wait: less than real ones, and longer than a slow cluster takes.
const TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new("uploads/", KEYS), clients)
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    let mut factory = ClientFactory::new(env);
    let nodes = env.nodes().iter().cycle();
    nodes
        .take(env.clients().into())
        .map(|node| {
            factory
                .at(*node)
                .with_timeout(TIMEOUT)
                .ask_about(keys.clone(), generator)
                .boxed()
        })
        .collect()
}

fn generator(process: &mut Process, key: Bytes) -> Operation {
    let [low, high] = VALUE_BYTES;
    let length = usize::try_from(process.rng().within(low, high)).expect("values are short");
    let mut value = process.value().to_vec();
    value.resize(length, b'x');
    Operation::Write {
        key,
        value: value.into(),
    }
}
