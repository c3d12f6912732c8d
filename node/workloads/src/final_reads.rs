//! The final reads of a run, through each node.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use crate::Violation;
use crate::env::Env;
use crate::factory::ClientFactory;
use kelp_history::{Operation, Outcome};

/// Time limit for all final reads. The cluster is healed, but may still be electing or catching up.
pub(crate) const TIME_MAX: Duration = Duration::from_secs(30);

/// How long one read waits for its answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Pause after a read without answer.
pub(crate) const PAUSE: Duration = Duration::from_millis(50);

/// Reads these keys through each node, until it has answered.
pub(crate) fn read_all(
    workload: &'static str,
    env: &Env,
    keys: Vec<Bytes>,
) -> BoxFuture<'static, Result<(), Violation>> {
    let read = |key| Operation::Read { key };
    ask_all_nodes(workload, env, keys.into_iter().map(read).collect())
}

/// Runs the read-only `operations` on each node, with retries.
pub(crate) fn ask_all_nodes(
    workload: &'static str,
    env: &Env,
    operations: Vec<Operation>,
) -> BoxFuture<'static, Result<(), Violation>> {
    let env = env.fork(workload).fork("finale");
    async move {
        let deadline = Instant::now() + TIME_MAX;
        let mut factory = ClientFactory::new(&env);
        for node in env.healthy_nodes() {
            let mut process = factory.at(node).with_timeout(TIMEOUT);
            for operation in &operations {
                loop {
                    let reason = match process.ask(operation.clone()).await {
                        Outcome::Ok(_) => break,
                        Outcome::Fail(reason) | Outcome::Info(reason) => reason,
                    };
                    if Instant::now() >= deadline {
                        let text = format!("node {node} does not serve in the end: {reason}");
                        return Err(Violation { workload, text });
                    }
                    sleep(PAUSE).await;
                }
            }
        }
        Ok(())
    }
    .boxed()
}
