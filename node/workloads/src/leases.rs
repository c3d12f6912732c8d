//! Keys with short TTLs, some of which are changed or removed.
//!
//! The history checkers derive expiry from the log's timestamps, which an invariant checks.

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

const NAME: &str = "leases";

/// Keys at a time.
const KEYS: usize = 4;

/// The range of TTLs.
pub(crate) const LIFETIME: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(3)];

pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new("leases/", KEYS), clients)
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    let mut factory = ClientFactory::new(env);
    (0..env.clients())
        .map(|_| factory.kelp().ask_about(keys.clone(), generator).boxed())
        .collect()
}

fn generator(process: &mut Process, key: Bytes) -> Operation {
    let [shortest, longest] = LIFETIME;
    let lifetime = process.rng().duration(shortest, longest);
    let millis = u64::try_from(lifetime.as_millis()).unwrap_or(1);
    match process.rng().below(100) {
        0..45 => Operation::Read { key },
        45..70 => Operation::Lease {
            value: process.value(),
            key,
            millis,
        },
        70..80 => {
            let millis = process.rng().chance(700).then_some(millis);
            Operation::Expire { key, millis }
        }
        80..90 => Operation::Delete { key },
        _ => Operation::Write {
            value: process.value(),
            key,
        },
    }
}
