//! `kelp kube`: the steps that a person would take on hosts, for the Helm chart (ADR 58).

mod found;
mod prepare;
mod volume;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kelp_command::interruption::{BlockingPool, Interruption};
use kelp_command::{Environment, Exit, Failure, block_on, terminal};
use kelp_server::config::{MemberSettings, StartSettings};
use kelp_server::ports::members::RequestedChange;
use tokio::time::sleep;

use super::start::{OptionArgs, settings};
use crate::base::ClientArgs;
use crate::base::connection::Target;
use crate::cluster::member::request_change;
use crate::cluster::status::query_members;

/// The pause before the cluster is asked again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(after_help = "\
The Helm chart in deploy/helm runs these commands; people need not. Each takes the options of
`kelp start`, in which --join lists all nodes that the cluster is to have.

Examples:
  kelp kube prepare --admin admin --config kelp.toml")]
pub(crate) struct KubeArgs {
    #[command(subcommand)]
    command: KubeCommand,
}

#[derive(Debug, Subcommand)]
enum KubeCommand {
    /// Make the data directory ready: wait for the founding, or join in the place of a lost one
    Prepare(prepare::PrepareArgs),
    /// Let the nodes found a new cluster, once all of them wait on empty directories
    Found(NodeArgs),
    /// Remove the members that --join does not list
    Shrink(NodeArgs),
}

#[derive(Debug, Args)]
struct NodeArgs {
    /// Bundle of a client that may change the members, such as `admin`
    #[arg(long, value_name = "DIR")]
    admin: PathBuf,
    #[command(flatten)]
    options: OptionArgs,
}

/// The options of a node, and a connection to its cluster.
#[derive(Clone)]
struct Pod {
    settings: StartSettings,
    target: Target,
}

/// Prints why a command waits, once for each cause.
#[derive(Default)]
struct Waiting(String);

pub(crate) fn run(args: KubeArgs, environment: Environment<'_>) -> Result<Exit, Failure> {
    match args.command {
        KubeCommand::Prepare(args) => prepare::run(&args, environment),
        KubeCommand::Found(args) => until_signal(found::run(&Pod::new(&args, environment)?)),
        KubeCommand::Shrink(args) => until_signal(shrink(&Pod::new(&args, environment)?)),
    }
}

impl Pod {
    fn new(args: &NodeArgs, environment: Environment<'_>) -> Result<Self, Failure> {
        let settings = settings(&args.options, environment)?;
        let members = settings.node.members.iter();
        let endpoints: Vec<_> = members.map(|member| member.client.as_str()).collect();
        if endpoints.is_empty() {
            return Err(Failure::usage("join: not set: list all nodes"));
        }
        let target = ClientArgs::resolve_bundle(endpoints.join(","), args.admin.clone())?;
        Ok(Self { settings, target })
    }

    fn members(&self) -> &[MemberSettings] {
        &self.settings.node.members
    }
}

impl Waiting {
    async fn pause(&mut self, cause: String) {
        if cause != self.0 {
            terminal::message(&cause);
            self.0 = cause;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// The first process of a container ignores a signal for which it has no handler.
fn until_signal(work: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    block_on(async {
        let mut interruption = Interruption::new()?;
        tokio::select! {
            ended = work => ended,
            failure = interruption.next() => Err(failure),
        }
    })
}

/// Removes the highest ids first, as a `StatefulSet` removes its pods.
async fn shrink(pod: &Pod) -> Result<Exit, Failure> {
    let (mut members, pool) = (
        query_members(&pod.target).await?.0.members,
        BlockingPool::default(),
    );
    members.retain(|member| pod.members().iter().all(|listed| listed.id != member.id));
    for member in members.iter().rev() {
        let (target, id, force) = (pod.target.clone(), member.id, false);
        let remove = move || request_change(&target, RequestedChange::Remove { id, force }, None);
        pool.run(remove).await??;
        terminal::message(format!("node {id} is removed"));
    }
    Ok(Exit::Done)
}
