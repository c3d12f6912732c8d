//! Membership changes under write load: the cluster grows, has every node replaced, shrinks to one
//! node and grows again. Each step also kills a node.
//!
//! Clients only know the nodes that exist when a step begins, so each step has its own clients and
//! keys. All outcomes are checked at the end.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use kelp_seams::{Rng as _, SeededRng};
use serde::Deserialize;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::nodes::Nodes;
use super::rounds::Progress;
use super::writer::Writer;
use super::{AGREEMENT_TIMEOUT, Additions, ChaosOptions};
use crate::{DevCluster, Ledger, Violation};

/// One membership change. `Replace` and `Remove` remove the oldest member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Add,
    Replace,
    Remove,
}

/// From three to five, five others, to three, to one, and back to three.
const STEPS: [Step; 13] = [
    Step::Add,
    Step::Add,
    Step::Replace,
    Step::Replace,
    Step::Replace,
    Step::Replace,
    Step::Replace,
    Step::Remove,
    Step::Remove,
    Step::Remove,
    Step::Remove,
    Step::Add,
    Step::Add,
];

/// Time for one step: elections, a copy of the state, and nodes that start again.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

const POLL: Duration = Duration::from_millis(100);

/// Maximum delay from the start of a step to the kill.
const KILL_WITHIN_MILLIS: u64 = 1_500;

/// The result of a run with membership changes.
#[derive(Debug)]
pub struct MembershipReport {
    /// All writes together.
    pub ledger: Ledger,
    /// Increments of the shared counter.
    pub additions: Additions,
    /// The ids of the members in the end.
    pub members: Vec<u16>,
    /// Empty if nothing was lost.
    pub violations: Vec<Violation>,
}

/// The output of `kelp member list -o json`.
#[derive(Debug, Deserialize)]
struct MemberList {
    members: Vec<ListedMember>,
    changing: bool,
}

#[derive(Debug, Deserialize)]
struct ListedMember {
    id: u16,
    role: String,
}

/// Runs all steps and passes one progress line per step to `say`.
///
/// # Errors
/// When a step times out. A lost write is not an error but a violation in the report.
pub async fn run(options: &ChaosOptions, mut say: impl FnMut(&str)) -> Result<MembershipReport> {
    let membership = MembershipRun {
        options,
        cluster: DevCluster::start(&options.program, &options.directory)?,
        counter: Bytes::from(format!("chaos/{:016x}/counter", options.seed)),
        random: SeededRng::new(options.seed),
    };
    let mut ledger = Ledger::new();
    let mut additions = Additions::default();
    let mut violations = Vec::new();
    for (number, step) in (1_u64..).zip(STEPS) {
        let start = Instant::now();
        let result = membership.run_step(number, step).await;
        let result = result.with_context(|| format!("step {number}, {step:?}"))?;
        additions = additions.and(result.additions);
        violations.extend(result.violations);
        let count = result.ledger.acknowledged_count();
        ledger.merge(result.ledger);
        say(&format!(
            "step {number}: {step:?}, members {:?}, killed {:?}, {} ms, {count} writes acknowledged",
            result.members,
            result.killed,
            start.elapsed().as_millis(),
        ));
    }
    let nodes = Nodes::connect(&membership.cluster)?;
    nodes.wait_until_equal(AGREEMENT_TIMEOUT).await?;
    for mut state in nodes.read_all().await? {
        let sum = state.remove(&membership.counter);
        violations.extend(additions.check(&membership.counter, sum.as_ref()).err());
        violations.extend(ledger.check_all(&state));
    }
    let members = nodes.ids();
    membership.cluster.stop()?;
    Ok(MembershipReport {
        ledger,
        additions,
        members,
        violations,
    })
}

struct MembershipRun<'a> {
    options: &'a ChaosOptions,
    cluster: DevCluster,
    counter: Bytes,
    random: SeededRng,
}

struct StepResult {
    ledger: Ledger,
    additions: Additions,
    violations: Vec<Violation>,
    members: Vec<u16>,
    killed: u16,
}

impl MembershipRun<'_> {
    /// Makes one step under load.
    async fn run_step(&self, number: u64, step: Step) -> Result<StepResult> {
        let nodes = Nodes::connect(&self.cluster)?;
        let (end, ended) = watch::channel(false);
        let options = ChaosOptions {
            // The keys are derived from the seed.
            seed: self.options.seed.wrapping_add(number << 32),
            ..self.options.clone()
        };
        let mut writers = JoinSet::new();
        for number in 0..options.writers {
            let progress = Arc::new(Progress::default());
            let writer = Writer::new(&options, number, &nodes, progress, ended.clone())?;
            writers.spawn(writer.run());
        }
        let adder = Additions::run(nodes.retrying_client()?, self.counter.clone(), ended);
        let adder = tokio::spawn(adder);
        sleep(options.calm).await;
        let (members, killed) = tokio::try_join!(self.change(step), self.kill_one())?;
        sleep(options.calm).await;
        end.send_replace(true);
        let mut result = StepResult {
            ledger: Ledger::new(),
            additions: adder.await?,
            violations: Vec::new(),
            members,
            killed,
        };
        while let Some(writer) = writers.join_next().await {
            let (ledger, wrong) = writer??;
            result.ledger.merge(ledger);
            result.violations.extend(wrong);
        }
        Ok(result)
    }

    /// Runs the operator commands for `step`, with retries, and waits until all members are voters.
    async fn change(&self, step: Step) -> Result<Vec<u16>> {
        let before = self.members().await?;
        let oldest = before.first().copied().context("a cluster has members")?;
        let mut wanted = before.len();
        if step != Step::Remove {
            let directory = self.cluster.directory().display().to_string();
            self.retry(&["dev", "node", "add", "--dir", &directory])
                .await?;
            wanted += 1;
            self.wait_for(wanted).await?;
        }
        if step != Step::Add {
            let deadline = Instant::now() + STEP_TIMEOUT;
            while self.members().await?.contains(&oldest) {
                ensure!(Instant::now() < deadline, "node {oldest} is not removed");
                // The exit status is ignored: the member list shows whether the node was removed.
                self.kelp(&["member", "remove", &oldest.to_string()])
                    .await?;
            }
            wanted -= 1;
        }
        let members = self.wait_for(wanted).await?;
        let deadline = Instant::now() + STEP_TIMEOUT;
        while self.cluster.nodes()?.len() != wanted {
            let message = "a removed node does not end";
            ensure!(Instant::now() < deadline, message);
            sleep(POLL).await;
        }
        Ok(members)
    }

    /// Waits until there are `count` members, all of them voters.
    async fn wait_for(&self, count: usize) -> Result<Vec<u16>> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let list = self.list().await?;
            let are_voters = list.members.iter().all(|member| member.role == "voter");
            if list.members.len() == count && are_voters && !list.changing {
                return Ok(list.members.iter().map(|member| member.id).collect());
            }
            ensure!(Instant::now() < deadline, "not {count} voters: {list:?}");
            sleep(POLL).await;
        }
    }

    /// Kills a random node after a random delay, and restarts it if it is still a member.
    async fn kill_one(&self) -> Result<u16> {
        sleep(Duration::from_millis(
            self.random.next_u64() % KILL_WITHIN_MILLIS,
        ))
        .await;
        let running = self.cluster.nodes()?.into_iter();
        let running: Vec<u16> = running
            .filter(|node| node.pid.is_some())
            .map(|node| node.id)
            .collect();
        let count = u64::try_from(running.len())?;
        let victim = running[usize::try_from(self.random.next_u64() % count)?];
        // The node may just have been removed and have exited.
        if self.cluster.kill(&[victim]).await.is_ok() {
            sleep(Duration::from_millis(self.random.next_u64() % 500)).await;
            let belongs = || self.cluster.node(victim).is_ok();
            if belongs() && self.cluster.restart(victim).is_err() {
                ensure!(!belongs(), "node {victim} was killed and does not start");
            }
        }
        Ok(victim)
    }

    async fn members(&self) -> Result<Vec<u16>> {
        let list = self.list().await?;
        Ok(list.members.iter().map(|member| member.id).collect())
    }

    async fn list(&self) -> Result<MemberList> {
        let output = self.retry(&["member", "list", "-o", "json"]).await?;
        Ok(serde_json::from_slice(&output)?)
    }

    /// Runs a command until it succeeds.
    async fn retry(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let output = self.kelp(arguments).await?;
            if output.status.success() {
                return Ok(output.stdout);
            }
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            ensure!(Instant::now() < deadline, "{arguments:?}: {said}");
            sleep(POLL).await;
        }
    }

    async fn kelp(&self, arguments: &[&str]) -> Result<std::process::Output> {
        let mut command = Command::from(self.cluster.command(arguments)?);
        command.stdin(Stdio::null());
        command.output().await.context("cannot start kelp")
    }
}
