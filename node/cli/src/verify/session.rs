//! Runs `kelp verify` from the start of its cluster, or the survey of an existing one, to its files.

use std::time::Duration;

use kelp_command::words::counted;
use kelp_command::{Exit, Failure, terminal};
use kelp_history::History;
use kelp_verify::{
    Conclusion, FaultKind, Nemesis, Plan, Servers, Stress, SurveyError, Verdict, select,
};
use kelp_workloads::Target;
use tokio::runtime::Builder;
use tokio::sync::watch;

use super::folder::{self, Folder};
use super::hook::{Hook, HookProgram};
use super::local::Local;
use crate::base::OutputFormat;
use crate::base::output::printable;
use crate::dev::cluster::{TestCluster, start_new};
use crate::dev::signals::Signals;

/// For the requests to its own cluster outside faults. The machine may be busy.
const OWN_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Options {
    /// Names the keys and the directory.
    pub(super) name: String,
    /// Of its own cluster.
    pub(super) nodes: u16,
    pub(super) shards: u32,
    /// The `resp_outage` of all its nodes. Without one, they have both.
    pub(super) outage: Option<String>,
    pub(super) stress: Option<Stress>,
    pub(super) time: Duration,
    pub(super) rate: u32,
    pub(super) seed: u64,
    /// Empty for all.
    pub(super) workloads: Vec<String>,
    pub(super) faults: Vec<FaultKind>,
    pub(super) are_faults_named: bool,
    pub(super) is_self_test: bool,
    pub(super) output: OutputFormat,
    /// Without ports.
    pub(super) target: Target,
}

/// Servers that the user names.
pub(super) struct Existing {
    pub(super) endpoints: Vec<String>,
    pub(super) redis: Vec<String>,
    pub(super) timeout: Duration,
    pub(super) hook: Option<HookProgram>,
}

struct Session<'a> {
    options: &'a Options,
    folder: &'a Folder,
    signals: Signals,
    /// The signal that has ended the run early.
    interruption: Option<Failure>,
}

pub(super) fn run(
    options: &Options,
    existing: Option<Existing>,
    folder: &Folder,
) -> Result<Exit, Failure> {
    let cannot_start = |error| Failure::unavailable(format!("cannot start: {error}"));
    // This thread starts processes and writes files, so the clients get one of their own.
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .map_err(cannot_start)?;
    let recorded = runtime.block_on(async {
        let signals = Signals::new().map_err(cannot_start)?;
        let mut session = Session {
            options,
            folder,
            signals,
            interruption: None,
        };
        let history = match existing {
            Some(existing) => session.on_existing(existing).await?,
            None => session.on_own().await?,
        };
        Ok((history, session.interruption))
    });
    runtime.shutdown_background();
    let (history, interruption) = recorded.inspect_err(|_: &Failure| folder.remove_if_unused())?;
    folder.save_history(&history)?;
    let verdict = Verdict::of(&history, Vec::new());
    let report = folder.save_results(&history, &verdict)?;
    say(options.output, &format!("report: {}\n", report.display()));
    let exit = folder::print(&verdict, options.output)?;
    interruption.map_or(Ok(exit), Err)
}

/// Prints progress. Standard output is for JSON alone if that is wanted.
fn say(output: OutputFormat, text: &str) {
    let lines: Vec<_> = text.split('\n').map(printable).collect();
    if output == OutputFormat::Table {
        // The faults must be undone even if nothing can be printed.
        drop(terminal::line(lines.join("\n")));
    } else {
        terminal::message(lines.concat());
    }
}

impl Session<'_> {
    async fn on_own(&mut self) -> Result<History, Failure> {
        let count = self.options.nodes;
        self.fault_kinds(count.into())?;
        let outage = self.options.outage.as_deref();
        let kind = TestCluster {
            will_split: self.options.shards > 1,
            mixes_outages: outage.is_none(),
        };
        let outage = outage.unwrap_or(if count > 1 || kind.will_split {
            "reconnect on odd nodes, errors on even ones"
        } else {
            "reconnect"
        });
        let mut supervisor =
            start_new(&self.folder.cluster(), count, kind, &mut self.signals).await?;
        let endpoints: Vec<_> = supervisor
            .cluster()
            .nodes
            .iter()
            .map(|node| node.client.clone())
            .collect();
        let history = async {
            let servers = self.survey(&endpoints, &[], OWN_TIMEOUT).await?;
            let plan = self.plan(
                &servers,
                format!(
                    "{} of Kelp {} on this machine (resp_outage: {outage})",
                    counted(count, "node"),
                    env!("CARGO_PKG_VERSION")
                ),
                false,
            )?;
            self.record(&plan, &servers, &mut Local::new(&mut supervisor))
                .await
        };
        let history = history.await;
        let stopped = supervisor.stop_all(&mut self.signals).await;
        stopped.map_err(|error| self.folder.failure(&error))?;
        history
    }

    async fn on_existing(&mut self, existing: Existing) -> Result<History, Failure> {
        let Existing {
            endpoints,
            redis,
            timeout,
            hook,
        } = existing;
        let (kind, addresses) = if endpoints.is_empty() {
            ("Redis", &redis)
        } else {
            ("Kelp", &endpoints)
        };
        self.fault_kinds(addresses.len())?;
        let servers = self.survey(&endpoints, &redis, timeout).await?;
        let history = async {
            let plan = self.plan(
                &servers,
                format!("{kind} at {}", addresses.join(", ")),
                true,
            )?;
            let mut hook = Hook::new(hook, &servers.nodes, self.folder.hook_log());
            self.record(&plan, &servers, &mut hook).await
        };
        let history = history.await;
        let removed = tokio::select! {
            removed = servers.remove_keys() => removed,
            failure = self.signals.interruption() => Err(self.interruption.insert(failure).to_string()),
        };
        if let Err(problem) = removed {
            terminal::message(printable(&format!(
                "keys below {} are left: {problem}",
                servers.target.prefix
            )));
        }
        history
    }

    async fn survey(
        &mut self,
        endpoints: &[String],
        redis: &[String],
        timeout: Duration,
    ) -> Result<Servers, Failure> {
        let surveyed = tokio::select! {
            surveyed = Servers::survey(endpoints, redis, self.options.target.clone(), timeout) => surveyed,
            failure = self.signals.interruption() => return Err(failure),
        };
        surveyed.map_err(|error| match error {
            SurveyError::Unavailable(problem) => Failure::unavailable(printable(&format!(
                "unknown: nothing was tested: {problem}"
            ))),
            SurveyError::Mismatch(problem) => Failure::usage(printable(&problem)),
        })
    }

    /// The kinds that are possible with so many nodes.
    fn fault_kinds(&self, node_count: usize) -> Result<Vec<FaultKind>, Failure> {
        let all = self.options.faults.iter().copied();
        let (possible, others): (Vec<_>, Vec<_>) =
            all.partition(|kind| node_count > 1 || !kind.needs_peers());
        match others.first() {
            Some(_) if self.options.is_self_test => {
                Err(Failure::usage("--self-test needs several nodes"))
            }
            Some(kind) if self.options.are_faults_named => Err(Failure::usage(format!(
                "--faults: {} needs several nodes",
                kind.name()
            ))),
            _ => Ok(possible),
        }
    }

    fn plan(
        &self,
        servers: &Servers,
        mut target: String,
        is_shared: bool,
    ) -> Result<Plan, Failure> {
        let options = self.options;
        let mut workloads = select(&options.workloads, &servers.target).map_err(|name| {
            let needed = if servers.target.client_port.is_some() {
                "Redis ports: name them with --redis"
            } else {
                "--endpoints"
            };
            Failure::usage(format!("--workloads: {name} needs {needed}"))
        })?;
        if options.shards > 1 && workloads.chosen.contains(&"redis-queues") {
            workloads.chosen.push(kelp_workloads::JOBS);
        }
        if options.target.stale_reads.is_some() {
            target.push_str(", with stale reads checked as linearizable");
        }
        Ok(Plan {
            target,
            seed: options.seed,
            time: options.time,
            rate: options.rate,
            workloads,
            faults: self.fault_kinds(servers.nodes.len())?,
            needs_all_faults: options.are_faults_named,
            needs_anomaly: options.is_self_test,
            is_shared,
            shards: options.shards,
        })
    }

    /// The first signal ends the run in order, and the second at once.
    async fn record(
        &mut self,
        plan: &Plan,
        servers: &Servers,
        nemesis: &mut dyn Nemesis,
    ) -> Result<History, Failure> {
        let (output, (interrupt, interrupted)) = (self.options.output, watch::channel(false));
        let mut say = |line: &str| say(output, line);
        let stress = self.options.stress;
        say(&format!(
            "{}: {}{} s, seed {}",
            plan.target,
            stress
                .and_then(|own| own.sequence)
                .map_or("", |_| "at least "),
            plan.time.as_secs(),
            plan.seed
        ));
        let signalled = async {
            self.interruption = Some(self.signals.interruption().await);
            terminal::message("undoing the current fault; a second signal ends at once");
            interrupt.send_replace(true);
            self.signals.interruption().await
        };
        tokio::select! {
            history = kelp_verify::run(plan, stress, servers, nemesis, interrupted, &mut say) => Ok(history),
            failure = signalled => Err(failure),
        }
    }
}

pub(super) fn exit_of(conclusion: Conclusion) -> Exit {
    match conclusion {
        Conclusion::Valid => Exit::Done,
        Conclusion::Invalid => Exit::Negative,
        Conclusion::Unknown => Exit::Unavailable,
    }
}
