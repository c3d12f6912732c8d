//! Changes of the shared tables through any node, and what a state has of them.

use std::collections::BTreeSet;
use std::time::Duration;

use kelp_redis::{Reply, Settings};
use kelp_state::access::AccessTable;
use kelp_state::{StateError, StateView};
use tokio::time::sleep;

use super::board::Observation;
use super::router::{Router, Unserved};

/// A `maxmemory` that no run reaches. Each change sets a higher one.
const MAXMEMORY_FIRST: u64 = 1 << 40;

const PAUSE_MAX: Duration = Duration::from_millis(600);

/// A change that later ones do not undo.
#[derive(Debug)]
pub(super) enum TableChange {
    /// This user was created.
    User(String),
    /// `maxmemory` was raised. An earlier change of unknown outcome may still arrive.
    Maxmemory { bytes: u64, unknown: Vec<u64> },
}

/// The users and settings of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tables {
    users: BTreeSet<String>,
    maxmemory: u64,
}

impl Tables {
    pub(super) fn of(view: &StateView) -> Result<Self, StateError> {
        Ok(Self {
            users: AccessTable::load(view.engine())?
                .users()
                .map(|user| user.name().to_owned())
                .collect(),
            maxmemory: view
                .redis(0)?
                .read(|store| Settings::load(store))?
                .maxmemory,
        })
    }

    pub(super) fn has(&self, change: &TableChange) -> bool {
        match change {
            TableChange::User(name) => self.users.contains(name),
            TableChange::Maxmemory { bytes, unknown } => {
                self.maxmemory >= *bytes || unknown.contains(&self.maxmemory)
            }
        }
    }
}

/// Changes users, settings and functions until the clients are stopped.
pub(super) async fn change(mut router: Router) {
    let (mut number, mut unknown) = (0, Vec::new());
    while !router.board.is_stopped() {
        number += 1;
        let (name, bytes) = (format!("name{number}"), MAXMEMORY_FIRST + number);
        match router.rng.below(3) {
            0 => {
                if send(&mut router, &["ACL", "SETUSER", &name]).await.is_ok() {
                    router
                        .board
                        .observe(Observation::Changed(TableChange::User(name)));
                }
            }
            1 => match send(
                &mut router,
                &["CONFIG", "SET", "maxmemory", &bytes.to_string()],
            )
            .await
            {
                Ok(()) => {
                    let unknown = unknown.clone();
                    router
                        .board
                        .observe(Observation::Changed(TableChange::Maxmemory {
                            bytes,
                            unknown,
                        }));
                }
                Err(Unserved::Unknown(_)) => unknown.push(bytes),
                Err(Unserved::Refused(_)) => {}
            },
            _ => load_and_call(&mut router, &name).await,
        }
        sleep(router.rng.duration(Duration::ZERO, PAUSE_MAX)).await;
    }
}

/// Loads a function, which any shard must then know.
async fn load_and_call(router: &mut Router, name: &str) {
    let body = "function(keys) return redis.call('EXISTS', keys[1]) end";
    let code = format!("#!lua name={name}\nredis.register_function('{name}', {body})");
    let tag = router.any_tag();
    if send(router, &["FUNCTION", "LOAD", "REPLACE", &code])
        .await
        .is_ok()
        && let Ok(Reply::Error(text)) = router.call(&tag, &["FCALL", name, "1", &tag]).await
    {
        router.board.fail(format!(
            "function {name} was loaded, but for {tag}: {text:?}"
        ));
    }
}

async fn send(router: &mut Router, command: &[&str]) -> Result<(), Unserved> {
    let node = router.any_node();
    match router.call_node(node, command).await? {
        Reply::Error(text) => router
            .board
            .fail(format!("node {node} answers {command:?} with {text:?}")),
        _ => router.board.count("changes of shared tables"),
    }
    Ok(())
}
