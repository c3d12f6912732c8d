//! Runs a workload against the server in memory, in virtual time, and checks its history.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_history::{Anomaly, KeyLimits, KeyVerdict, Note, check_each_key};
use kelp_seams::{Clock, Monotonic, WallMillis};
use kelp_wire::NodeId;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

use super::ports::Ports;
use super::server::{Behaviour, Job, Server};
use crate::{Addresses, Env, EnvParts, Random, Target, WatchLoss, Workload, named};

/// The server collects requests for this long, so that they are concurrent.
const TICK: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
pub(super) struct Trial {
    pub(super) workload: &'static str,
    /// `client`, `redis` or both.
    pub(super) ports: &'static str,
    pub(super) seconds: u64,
    pub(super) calls_per_second: u32,
    /// How often the server halts during the load, before it executes a job or answers it.
    pub(super) halt_permille: u64,
    pub(super) has_last_reads: bool,
    pub(super) watch_loss: Option<WatchLoss>,
}

struct TokioClock(Instant);

impl Clock for TokioClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::default() + self.0.elapsed()
    }

    fn wall(&self) -> WallMillis {
        unreachable!("no check depends on a wall clock")
    }
}

impl Trial {
    pub(super) fn of(workload: &'static str) -> Self {
        Self {
            workload,
            ports: "redis",
            seconds: 2,
            calls_per_second: 200,
            halt_permille: 0,
            has_last_reads: true,
            watch_loss: None,
        }
    }

    /// Asserts that the honest server passes, and that `lie` is reported as `anomaly`.
    #[track_caller]
    pub(super) fn catches(self, anomaly: Anomaly, lie: Behaviour) {
        assert_eq!(self.run(Server::execute), [], "honest on {}", self.ports);
        let found = self.run(lie);
        assert!(found.contains(&anomaly), "{found:?} on {}", self.ports);
    }

    pub(super) fn run(self, behaviour: Behaviour) -> Vec<Anomaly> {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        let workload = named(self.workload).unwrap();
        let env = runtime.block_on(self.load(&*workload, behaviour));
        let (calls, mut found) = (env.history().calls(), BTreeSet::new());
        found.extend(workload.check(&calls).err().map(|finding| finding.anomaly));
        check_each_key(&calls, KeyLimits::default(), |_, verdict| {
            if let KeyVerdict::Found(finding) = verdict {
                found.insert(finding.anomaly);
            }
        });
        for note in env.history().notes() {
            if let Note::Finding { anomaly, .. } = note {
                found.insert(anomaly);
            }
        }
        found.into_iter().collect()
    }

    async fn load(self, workload: &dyn Workload, behaviour: Behaviour) -> Env {
        let ((jobs, arrived), (stop, stopped)) = (mpsc::unbounded_channel(), watch::channel(false));
        tokio::spawn(self.serve(arrived, behaviour));
        let ports = Arc::new(Ports {
            jobs,
            connections: 0.into(),
            writes: Arc::default(),
        });
        let port = |name: &'static str| {
            let addresses: Addresses = Arc::new(move |node| format!("{name}:{}", node.get()));
            self.ports.contains(name).then_some(addresses)
        };
        let env = Env::new(EnvParts {
            transports: Arc::new(move |_| ports.clone()),
            nodes: [1, 2].map(NodeId::new).into(),
            clients: 4,
            nodes_leave: false,
            target: Target {
                client_port: port("client"),
                redis_port: port("redis"),
                ..Target::default()
            },
            rng: Random::new(1),
            clock: Arc::new(TokioClock(Instant::now())),
            stop: stopped,
        })
        .of(workload);
        env.explain_lost_watches(Box::new(move |_, _| self.watch_loss));
        env.limit_rate(self.calls_per_second, 4);
        tokio::spawn(async move {
            sleep(Duration::from_secs(self.seconds)).await;
            stop.send_replace(true);
        });
        join_all(workload.clients(&env)).await;
        if self.has_last_reads
            && let Err(violation) = workload.last_reads(&env).await
        {
            env.report(Anomaly::Undecided, violation.text);
        }
        env
    }

    async fn serve(self, mut arrived: mpsc::UnboundedReceiver<Job>, behaviour: Behaviour) {
        let (mut server, rng, start) = (Server::default(), Random::new(2), Instant::now());
        let halt = async || {
            if start.elapsed().as_secs() < self.seconds && rng.chance(self.halt_permille) {
                sleep(rng.duration(TICK, Duration::from_secs(6))).await;
            }
        };
        loop {
            sleep(TICK).await;
            server
                .waiting
                .extend(std::iter::from_fn(|| arrived.try_recv().ok()));
            while let Some(job) = server.waiting.pop_front() {
                halt().await;
                server.count += 1;
                server.millis = start.elapsed().as_millis().try_into().unwrap();
                let reply = behaviour(&mut server, &job);
                halt().await;
                job.answer(reply);
            }
        }
    }
}
