//! Workloads with commands that only the Redis port has.
//!
//! They use a database of their own, which the general history and the reference model do not cover.
//! Each records its calls and checks them itself, without any code of the product.

mod call;
mod lists;
mod pages;
mod pubsub;
mod queues;
mod scripts;
mod session;
mod watches;

use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::factory::BEAT;
use super::{Env, Violation, Workload, final_reads};
use crate::sim::lock;
use session::Session;

/// All of these workloads.
pub(in crate::sim) fn all() -> Vec<Arc<dyn Workload>> {
    vec![
        Arc::new(Runner::<lists::Lists>::default()),
        Arc::new(Runner::<watches::Watches>::default()),
        Arc::new(Runner::<queues::Queues>::default()),
        Arc::new(Runner::<scripts::Scripts>::default()),
        Arc::new(Runner::<pubsub::PubSub>::default()),
        Arc::new(Runner::<pages::Pages>::default()),
    ]
}

/// The record of one workload, with the clients that fill it and its check.
trait Traffic: Default + Send + 'static {
    const NAME: &'static str;
    /// By default enough for two on each side of a queue or channel.
    const CLIENTS: usize = 4;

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

    /// Checks the record. A cluster that has halted has served no last reads.
    fn verify(&self) -> Result<(), String>;
}

#[derive(Default)]
struct Shared<T> {
    record: Mutex<T>,
    /// Each running client holds a receiver.
    running: watch::Sender<()>,
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, T> {
        lock(&self.record)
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
            for node in env.healthy_nodes() {
                let deadline = Instant::now() + final_reads::TIME_MAX;
                let mut session = Session::new(&env, host, None).for_last_reads(node);
                while T::last_read(&shared, &mut session).await.is_none() {
                    env.verify(workload, |_| Ok(()))?;
                    if Instant::now() >= deadline {
                        let text = format!("node {node} does not serve in the end");
                        return Err(Violation { workload, text });
                    }
                    sleep(final_reads::PAUSE).await;
                }
            }
            Ok(())
        }
        .boxed()
    }

    fn check(&self, env: &Env) -> Result<(), Violation> {
        env.verify(T::NAME, |_| self.0.lock().verify())
    }
}
