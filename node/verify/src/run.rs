//! One run: load under faults, the last reads, and the comparison of the replicas.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_client::TokioTransport;
use kelp_history::{Anomaly, History, Note};
use kelp_seams::SystemClock;
use kelp_wire::NodeId;
use kelp_workloads::{Bulk, Env, EnvParts, Random, Workload};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::catalog::Selection;
use crate::deck::Deck;
use crate::effect::report;
use crate::fault::{FaultKind, Nemesis};
use crate::hashes::Hashes;
use crate::injector::{CALM, Injector};
use crate::routes::{HostRoutes, Routes};
use crate::servers::Servers;
use crate::stress::{CATCH_UP_TIME_MAX, Sequence, Stress};
use crate::verdict::{Conclusion, Verdict};

/// The approximate number of clients of each workload. More make the search for an order slow.
const CLIENTS: u8 = 5;

/// Longer than any call of a client.
const STOP_TIME_MAX: Duration = Duration::from_secs(70);

/// The last reads of the longest run take about a minute.
const LAST_READS_TIME_MAX: Duration = Duration::from_mins(10);

/// How long the replicas may take to be seen at one log index, and the pause between two looks.
const COMPARE_TIME_MAX: Duration = Duration::from_secs(10);
const COMPARE_PAUSE: Duration = Duration::from_millis(20);

/// What a run does.
pub struct Plan {
    /// A description of the servers.
    pub target: String,
    /// The seed of requests and faults.
    pub seed: u64,
    /// How long the load runs.
    pub time: Duration,
    /// The most calls per second.
    pub rate: u32,
    /// The workloads.
    pub workloads: Selection,
    /// The kinds of faults.
    pub faults: Vec<FaultKind>,
    /// Whether the run proves nothing unless each of those kinds has struck.
    pub needs_all_faults: bool,
    /// Whether the run tests the checks, and so proves nothing unless they find an anomaly.
    pub needs_anomaly: bool,
    /// Whether other clients may use the cluster, so that its replicas never rest at one index.
    pub is_shared: bool,
    /// How many shards the cluster has in the end. The keys move in each split.
    pub shards: u32,
}

/// Runs the plan and returns its history. `say` gets a line about each fault. Once `interrupted` is
/// true, it undoes the current fault and ends.
///
/// The clients are tasks of the current runtime. With `stress`, the plan must have one shard and no
/// other clients.
pub async fn run(
    plan: &Plan,
    stress: Option<Stress>,
    servers: &Servers,
    nemesis: &mut dyn Nemesis,
    mut interrupted: watch::Receiver<bool>,
    say: &mut dyn FnMut(&str),
) -> History {
    let (rng, (stop, stopped)) = (Random::new(plan.seed), watch::channel(false));
    let routes = Arc::new(Routes::new(servers.ports()));
    let sequence = stress.and_then(|own| Some((own.sequence?, own.calm)));
    let keys_move = plan.shards > 1 || matches!(sequence, Some((Sequence::Replacement, _)));
    let env = environment(keys_move, servers, &routes, &rng, stopped);
    if plan.shards > 1 {
        env.set_splitting(false);
    }
    let run = Run {
        plan,
        servers,
        env: &env,
    };
    run.note_start();
    let names = plan.workloads.chosen.iter();
    let mut workloads: Vec<_> = names
        .filter_map(|name| kelp_workloads::named(name))
        .collect();
    let clients = workloads
        .iter()
        .flat_map(|workload| workload.clients(&env.of(&**workload)));
    let mut clients: Vec<_> = clients.collect();
    env.limit_rate(plan.rate, clients.len());
    let bulk = stress.map(|own| Bulk::new(own.bulk));
    if let Some(bulk) = &bulk {
        clients.extend(bulk.clients(&env.of(bulk)));
        workloads.push(Arc::new(bulk.clone()));
    }
    let clients: JoinSet<()> = clients.into_iter().collect();
    let mut injector = Injector {
        env: &env,
        servers: servers.clone(),
        nemesis,
        interrupted: interrupted.clone(),
        is_broken: false,
        routes: &routes,
        calm: sequence.map_or(CALM, |(_, calm)| calm),
    };
    if let Some(bulk) = &bulk {
        injector.await_fill(bulk).await;
    }
    let (struck, shards) = match sequence.zip(bulk.as_ref()) {
        Some(((sequence, _), bulk)) => run.follow(sequence, bulk, &mut injector, say).await,
        None => run.inject(&mut injector, &rng, say).await,
    };
    stop.send_replace(true);
    let is_broken = injector.is_broken;
    let finish = async {
        run.stop(clients).await;
        if !is_broken {
            run.note_missing_faults(&struck);
            run.read_last(&workloads).await;
            let time_max = stress.map_or(COMPARE_TIME_MAX, |_| CATCH_UP_TIME_MAX);
            join_all(
                shards
                    .iter()
                    .map(|shard| run.compare_replicas(shard, time_max)),
            )
            .await;
        }
    };
    tokio::select! {
        biased;
        Ok(_) = interrupted.wait_for(|is_interrupted| *is_interrupted) => {
            run.doubt("run", "it was interrupted".to_owned());
        }
        () = finish => {}
    }
    injector.finish();
    if let Some(bulk) = &bulk {
        say(&bulk.summary());
    }
    run.note_failed_self_test();
    env.history().clone()
}

fn environment(
    keys_move: bool,
    servers: &Servers,
    routes: &Arc<Routes>,
    rng: &Random,
    stopped: watch::Receiver<bool>,
) -> Env {
    let used_routes = keys_move.then(|| Arc::clone(routes));
    let env = Env::new(EnvParts {
        transports: Arc::new(move |host| match &used_routes {
            Some(routes) => Arc::new(HostRoutes(Arc::clone(routes), host)),
            None => Arc::new(TokioTransport),
        }),
        nodes: servers.ids().into_iter().map(NodeId::new).collect(),
        clients: CLIENTS,
        nodes_leave: false,
        target: servers.target.clone(),
        rng: rng.fork("workloads"),
        clock: Arc::new(SystemClock::new()),
        stop: stopped,
    });
    let reached = Arc::clone(routes);
    env.set_reached_nodes(Box::new(move |host| reached.new_node_of(host)));
    let routes = Arc::clone(routes);
    env.explain_lost_watches(Box::new(move |host, watched| {
        lock(&routes.losses).cause(host, watched)
    }));
    env
}

struct Run<'a> {
    plan: &'a Plan,
    servers: &'a Servers,
    env: &'a Env,
}

impl Run<'_> {
    /// Gives each shard an equal part of the time, and each split what it takes. Returns the kinds
    /// that struck, and all shards.
    async fn inject(
        &self,
        injector: &mut Injector<'_>,
        rng: &Random,
        say: &mut dyn FnMut(&str),
    ) -> (Vec<FaultKind>, Vec<Servers>) {
        let Plan {
            faults,
            time,
            shards: count,
            ..
        } = self.plan;
        let mut deck = Deck::new(faults.clone(), self.servers.ids(), rng.fork("faults"));
        let (mut struck, mut shards) = (Vec::new(), Vec::new());
        for part in 1..=*count {
            struck.extend(
                injector
                    .run(&mut deck, Instant::now() + *time / *count, say)
                    .await,
            );
            if part < *count && injector.goes_on() {
                match injector
                    .split(faults, rng.fork(&format!("split {part}")), say)
                    .await
                {
                    Some(parent) => shards.push(parent),
                    None => self.note(Note::Untested(format!(
                        "Split {part}, which was not committed."
                    ))),
                }
            }
        }
        shards.push(injector.servers.clone());
        (struck, shards)
    }

    /// Like `inject`, for a fixed sequence.
    async fn follow(
        &self,
        sequence: Sequence,
        bulk: &Bulk,
        injector: &mut Injector<'_>,
        say: &mut dyn FnMut(&str),
    ) -> (Vec<FaultKind>, Vec<Servers>) {
        let (begun, rng) = (Instant::now(), Random::new(self.plan.seed).fork("faults"));
        match sequence {
            Sequence::Rounds(count) => injector.kill_in_rounds(count, bulk, &rng, say).await,
            Sequence::Replacement => injector.replace_nodes(bulk, &rng, say).await,
        };
        injector
            .pass(self.plan.time.saturating_sub(begun.elapsed()))
            .await;
        (self.plan.faults.clone(), vec![injector.servers.clone()])
    }

    fn note_failed_self_test(&self) {
        if self.plan.needs_anomaly
            && Verdict::of(self.env.history(), Vec::new()).conclusion != Conclusion::Invalid
        {
            self.doubt(
                "self-test",
                "the checks have found no stale read".to_owned(),
            );
        }
    }

    fn note_start(&self) {
        let Selection {
            chosen,
            lacking_port,
        } = &self.plan.workloads;
        self.note(Note::Run {
            target: self.plan.target.clone(),
            workloads: chosen.iter().map(|name| (*name).to_owned()).collect(),
            seed: self.plan.seed,
        });
        let mut untested = self.servers.untested.clone();
        if !lacking_port.is_empty() {
            untested.push(format!(
                "Workloads that need the other port: {}.",
                lacking_port.join(", ")
            ));
        }
        let absent = FaultKind::ALL
            .into_iter()
            .filter(|kind| !self.plan.faults.contains(kind));
        untested
            .extend(listed(absent).map(|kinds| format!("Faults that were not chosen: {kinds}.")));
        untested.push("Loss of power and faults of disks. A killed process keeps its writes in the page cache.".to_owned());
        for text in untested {
            self.note(Note::Untested(text));
        }
    }

    fn note_missing_faults(&self, struck: &[FaultKind]) {
        let Some(kinds) = listed(
            self.plan
                .faults
                .iter()
                .copied()
                .filter(|kind| !struck.contains(kind)),
        ) else {
            return;
        };
        if self.plan.needs_all_faults {
            self.doubt("faults", format!("the time was too short for: {kinds}"));
        } else {
            self.note(Note::Untested(format!(
                "Faults for which the time was too short: {kinds}."
            )));
        }
    }

    async fn stop(&self, mut clients: JoinSet<()>) {
        let ended = async {
            while let Some(ended) = clients.join_next().await {
                if let Err(error) = ended {
                    self.doubt("run", format!("a client has failed: {error}"));
                }
            }
        };
        if timeout(STOP_TIME_MAX, ended).await.is_err() {
            self.doubt("run", "a client did not stop".to_owned());
        }
    }

    async fn read_last(&self, workloads: &[Arc<dyn Workload>]) {
        let read = async |workload: &Arc<dyn Workload>| {
            let reads = workload.last_reads(&self.env.of(&**workload));
            match timeout(LAST_READS_TIME_MAX, reads).await {
                Ok(Ok(())) => {}
                Ok(Err(violation)) => self.doubt(violation.workload, violation.text),
                Err(_) => self.doubt(workload.name(), "the last reads took too long".to_owned()),
            }
        };
        join_all(workloads.iter().map(read)).await;
    }

    /// Looks until all nodes were seen at one log index. Their hashes must be equal there.
    async fn compare_replicas(&self, servers: &Servers, time_max: Duration) {
        let ids = servers.ids();
        if !servers.is_kelp() || ids.len() == 1 {
            return;
        }
        let deadline = Instant::now() + time_max;
        let mut hashes = Hashes::default();
        while Instant::now() < deadline {
            let view = servers.look().await;
            for report in ids.iter().filter_map(|id| report(&view, *id)) {
                let Some(index) = report.applied.filter(|_| !report.chain_hash.is_empty()) else {
                    continue;
                };
                match hashes.add(report.node, index, &report.chain_hash) {
                    Ok(count) if count == ids.len() => return,
                    Ok(_) => {}
                    Err(found) => return self.find("replicas", found.anomaly, found.reason),
                }
            }
            sleep(COMPARE_PAUSE).await;
        }
        if self.plan.is_shared {
            self.note(Note::Untested(
                "The hashes of the replicas, which were never seen at one log index.".to_owned(),
            ));
        } else {
            self.doubt("replicas", "they did not reach one log index".to_owned());
        }
    }

    fn doubt(&self, source: &str, reason: String) {
        self.find(source, Anomaly::Undecided, reason);
    }

    fn find(&self, source: &str, anomaly: Anomaly, reason: String) {
        let source = source.to_owned();
        self.note(Note::Finding {
            source,
            anomaly,
            reason,
        });
    }

    fn note(&self, note: Note) {
        self.env.history().note(self.env.now(), note);
    }
}

/// The names of the kinds, unless there are none.
fn listed(kinds: impl Iterator<Item = FaultKind>) -> Option<String> {
    let names: Vec<_> = kinds.map(FaultKind::name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
