//! Lists to which transactions append, while they read another list.
//!
//! The history checkers verify against the log that each transaction is atomic.

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;
use kelp_history::{Change, Condition, Operation, Outcome, Seen, Step};

const NAME: &str = "chains";

/// Lists at a time.
const KEYS: usize = 3;

/// A list of so many bytes gets no more elements.
const LIST_BYTES_MAX: usize = 1_000;

pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new("chains/", KEYS), clients)
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    let mut factory = ClientFactory::new(env);
    (0..env.clients())
        .map(|_| client(factory.kelp(), keys.clone()).boxed())
        .collect()
}

async fn client(mut process: Process, keys: KeyRing) {
    while process.pause().await {
        let [list, other] = [(); 2].map(|()| keys.pick(process.rng()));
        let read = process.ask(Operation::Read { key: list.clone() }).await;
        let outcome = match &read {
            Outcome::Ok(reply) => match &reply.seen {
                Seen::Value(value) => {
                    let append = append(&mut process, &list, value.as_ref(), &other);
                    process.ask(append).await
                }
                _ => read,
            },
            _ => read,
        };
        keys.ended(&other, &outcome);
        keys.ended(&list, &outcome);
    }
}

/// Appends an element if the list is unchanged.
fn append(process: &mut Process, list: &Bytes, value: Option<&Bytes>, other: &Bytes) -> Operation {
    let before = value.filter(|value| value.len() < LIST_BYTES_MAX);
    let after = [
        before.map_or(&[][..], |value| &value[..]),
        &process.element(),
    ]
    .concat();
    let condition = value.cloned().map_or(Condition::Absent, Condition::Value);
    Operation::Transact {
        conditions: vec![(list.clone(), condition)],
        steps: vec![
            Step::Read { key: other.clone() },
            Step::Change(Change::Put {
                key: list.clone(),
                value: after.into(),
            }),
            Step::Read { key: list.clone() },
        ],
    }
}
