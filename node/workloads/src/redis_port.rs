//! Workloads with commands that only the Redis port has, and three that send TTLs through both ports.
//!
//! The general checkers and the reference model do not cover them. Each records its requests and
//! replies in the history as JSON, and checks them itself, without any code of the product.

mod call;
mod cycles;
mod deadlines;
mod expiring;
mod fresh;
mod holds;
mod lists;
mod locks;
mod mutexes;
mod pages;
mod pubsub;
mod queues;
mod scripts;
mod session;
mod ttls;
mod watches;

use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_history::{Finding, Operation};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::factory::BEAT;
use crate::lock;
use crate::{Env, Violation, Workload, final_reads};
use call::Recorded;
pub use lists::{ListResult, ListStep};
use queues::jobs::Jobs;
pub use queues::jobs::NAME as JOBS;
use session::Session;

/// Keeps a last read far below the limits of a transaction.
const KEYS_PER_LAST_READ: usize = 64;

/// Those of these workloads that suit any size of cluster and disk.
pub fn all() -> Vec<Arc<dyn Workload>> {
    vec![
        Arc::new(Runner::<lists::Lists>::default()),
        Arc::new(Runner::<watches::Watches>::default()),
        Arc::new(Runner::<queues::Queues>::default()),
        Arc::new(Runner::<scripts::Scripts>::default()),
        Arc::new(Runner::<pubsub::PubSub>::default()),
        Arc::new(Runner::<pages::Pages>::default()),
        Arc::new(Runner::<locks::Locks>::default()),
    ]
}

/// The workload of large writes.
pub(crate) fn fresh() -> Arc<dyn Workload> {
    Arc::new(Runner::<fresh::Fresh>::default())
}

/// The workload of copies in steps and of eviction.
pub(crate) fn holds() -> Arc<dyn Workload> {
    Arc::new(Runner::<holds::Holds>::default())
}

/// The workload of workers that may lose no job, for clusters with shards.
pub(crate) fn jobs() -> Arc<dyn Workload> {
    Arc::new(Runner::<Jobs>::default())
}

/// The workload [`JOBS`] with jobs of up to 1 MiB, for workers whose nodes all relay.
pub fn large_jobs() -> Arc<dyn Workload> {
    Arc::new(Runner(Arc::new(Shared {
        state: Mutex::new(Jobs::up_to(1 << 20)),
        ..Shared::default()
    })))
}

/// The workloads that measure TTLs with the clock of the clients.
pub(crate) fn timed() -> [Arc<dyn Workload>; 3] {
    [
        Arc::new(Runner::<deadlines::Deadlines>::default()),
        Arc::new(Runner::<ttls::Ttls>::default()),
        Arc::new(Runner::<mutexes::Mutexes>::default()),
    ]
}

/// What the clients of one workload share, with their code and its check.
trait Traffic: Default + Send + 'static {
    /// What a client asks, as the history has it.
    type Request: Serialize + DeserializeOwned;

    const NAME: &'static str;
    /// By default enough for two on each side of a queue or channel.
    const CLIENTS: usize = 4;
    /// Otherwise `last_read` runs once, through any node. It may then write, which a replica of
    /// Redis refuses.
    const ENDS_AT_EACH_NODE: bool = true;

    /// Runs client `number` until the stop signal.
    fn client(
        shared: &Shared<Self>,
        session: Session,
        number: usize,
    ) -> impl Future<Output = ()> + Send;

    /// Runs for each node, after all faults and clients have ended. It is repeated after `None`.
    fn last_read(
        shared: &Shared<Self>,
        session: &mut Session,
    ) -> impl Future<Output = Option<()>> + Send;

    /// Checks the workload's calls. A cluster that has halted has served no last reads.
    fn check(calls: Vec<(Self::Request, &Recorded)>) -> Result<(), Finding>;
}

#[derive(Default)]
struct Shared<T> {
    state: Mutex<T>,
    /// Each running client holds a receiver.
    running: watch::Sender<()>,
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, T> {
        lock(&self.state)
    }
}

#[derive(Default)]
struct Runner<T>(Arc<Shared<T>>);

impl<T: Traffic> Workload for Runner<T> {
    fn name(&self) -> &'static str {
        T::NAME
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        let beat = env.rng().duration(BEAT[0], BEAT[1]);
        let client = |number| {
            let env = env.fork(&format!("client {number}"));
            let session = Session::new(&env, env.next_host(), Some(beat));
            let (shared, running) = (Arc::clone(&self.0), self.0.running.subscribe());
            async move {
                T::client(&shared, session, number).await;
                drop(running);
            }
            .boxed()
        };
        (0..T::CLIENTS).map(client).collect()
    }

    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        let (env, shared, workload) = (env.fork("last reads"), Arc::clone(&self.0), T::NAME);
        async move {
            shared.running.closed().await;
            let host = env.next_host();
            let healthy = env.healthy_nodes();
            for nodes in healthy.chunks(if T::ENDS_AT_EACH_NODE { 1 } else { usize::MAX }) {
                let deadline = Instant::now() + final_reads::TIME_MAX;
                let mut session = Session::new(&env, host, None).for_last_reads(nodes);
                while T::last_read(&shared, &mut session).await.is_none() {
                    env.verify_reports()?;
                    if Instant::now() >= deadline {
                        let server = match nodes {
                            [node] => format!("node {node}"),
                            _ => "the cluster".to_owned(),
                        };
                        let text = format!(
                            "{server} does not serve in the end: {}",
                            session.last_problem
                        );
                        return Err(Violation { workload, text });
                    }
                    sleep(final_reads::PAUSE).await;
                }
            }
            Ok(())
        }
        .boxed()
    }

    fn check(&self, calls: &[Recorded]) -> Result<(), Finding> {
        check::<T>(calls)
    }
}

/// Checks the calls of one workload.
fn check<T: Traffic>(calls: &[Recorded]) -> Result<(), Finding> {
    let own = calls.iter().filter_map(|call| match &call.operation {
        Operation::Redis { workload, request } if workload == T::NAME => {
            Some(call::decode(request, call).map(|request| (request, call)))
        }
        _ => None,
    });
    T::check(own.collect::<Result<_, _>>()?)
}
