//! `kelp kube`: the steps that a person would take on hosts, for the Helm chart (ADR 58).

mod found;
mod prepare;
mod shards;
mod volume;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kelp_admin::config::members::MemberSettings;
use kelp_command::interruption::{BlockingPool, Interruption};
use kelp_command::{Environment, Exit, Failure, block_on, terminal};
use kelp_server::config::NodeSettings;
use kelp_server::ports::services::members::RequestedChange;
use tokio::time::sleep;

use super::start::{OptionArgs, settings};
use crate::base::ClientArgs;
use crate::base::connection::Target;
use crate::cluster::member::request_change;
use crate::cluster::shard::routing::Routing;
use shards::IDS_PER_SHARD;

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
    /// Remove the members that --join does not list, and as many of each other shard
    Shrink(NodeArgs),
    /// Enable the slot rule, and make the shards that do not exist yet
    Split(shards::SplitArgs),
}

#[derive(Debug, Args)]
struct NodeArgs {
    /// Bundle of a client that may change the members, such as `admin`
    #[arg(long, value_name = "DIR")]
    admin: PathBuf,
    #[command(flatten)]
    options: OptionArgs,
}

/// The options of a node, and a connection to its shard.
#[derive(Clone)]
struct Pod {
    settings: NodeSettings,
    target: Target,
    shard: u32,
}

/// Prints why a command waits, once for each cause.
#[derive(Default)]
struct Waiting(String);

pub(crate) fn run(args: KubeArgs, environment: Environment<'_>) -> Result<Exit, Failure> {
    match args.command {
        KubeCommand::Prepare(args) => prepare::run(&args, environment),
        KubeCommand::Found(args) => until_signal(found::run(&Pod::new(&args, environment)?)),
        KubeCommand::Shrink(args) => until_signal(shrink(&Pod::new(&args, environment)?)),
        KubeCommand::Split(args) => until_signal(shards::split(
            &Pod::new(&args.node, environment)?,
            args.children,
        )),
    }
}

impl Pod {
    fn new(args: &NodeArgs, environment: Environment<'_>) -> Result<Self, Failure> {
        let settings = settings(&args.options, environment)?;
        let members = own_members(&settings);
        let endpoints: Vec<_> = members
            .iter()
            .map(|member| member.client.as_str())
            .collect();
        let first = members
            .first()
            .ok_or_else(|| Failure::usage("join: not set: list all nodes"))?;
        let shard = u32::from(first.id / IDS_PER_SHARD);
        let target = ClientArgs::resolve_bundle(endpoints.join(","), args.admin.clone())?;
        Ok(Self {
            settings,
            target,
            shard,
        })
    }

    fn members(&self) -> &[MemberSettings] {
        own_members(&self.settings)
    }
}

/// The list of another shard than 0 begins with node 1. So its nodes find shard 0, and none of
/// them has the lowest id, with which it would found a cluster.
fn own_members(settings: &NodeSettings) -> &[MemberSettings] {
    let members = &settings.members;
    let mut shards =
        members.chunk_by(|one, other| one.id / IDS_PER_SHARD == other.id / IDS_PER_SHARD);
    shards.next_back().unwrap_or_default()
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
    let (routing, pool) = (Routing::find(&pod.target).await?, BlockingPool::default());
    for shard in routing.numbers() {
        let target = routing.target(shard);
        let (_, answers) = routing.members(&target, shard).await?;
        let is_surplus = |id: &u16| {
            u32::from(id / IDS_PER_SHARD) == shard
                && usize::from(id % IDS_PER_SHARD) > pod.members().len()
        };
        for id in answers
            .iter()
            .rev()
            .map(|answer| answer.member.id)
            .filter(is_surplus)
        {
            let (target, force) = (target.clone(), false);
            let remove =
                move || request_change(&target, RequestedChange::Remove { id, force }, None);
            pool.run(remove).await??;
            terminal::message(format!("node {id} is removed"));
        }
    }
    Ok(Exit::Done)
}
