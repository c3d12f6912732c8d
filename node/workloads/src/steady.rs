//! One client for each node writes at short intervals, so that the gaps between acknowledged writes
//! measure how long a fault has paused the cluster.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_history::Operation;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;

/// The name of the workload that measures pauses.
pub const NAME: &str = "steady";

/// The time between two writes of a client.
const PAUSE: Duration = Duration::from_millis(30);

/// A write that waits for a lost leader is given up, so that the next one finds the new one.
const TIMEOUT: Duration = Duration::from_millis(250);

pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new("steady/", 1), clients)
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    let mut factory = ClientFactory::new(env);
    let client = |node: &_| {
        let process = factory.at(*node).with_timeout(TIMEOUT);
        run(env.clone(), process, keys.clone()).boxed()
    };
    env.nodes().iter().map(client).collect()
}

async fn run(env: Env, mut process: Process, keys: KeyRing) {
    while env.rest_unless_stopped(PAUSE).await {
        let (key, value) = (keys.pick(process.rng()), process.value());
        let write = Operation::Write {
            key: key.clone(),
            value,
        };
        keys.ended(&key, &process.ask(write).await);
    }
}
