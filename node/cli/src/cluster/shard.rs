//! `kelp shard`: checks and enables the slot rule, and splits and lists shards.

mod check;
pub(crate) mod enable;
mod list;
mod preview;
pub(crate) mod routing;
mod slots;
pub(crate) mod split;
pub(crate) mod summary;

use std::time::Duration;

use clap::{Args, Subcommand};
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::services::administration::{
    AccessRequest, ShardQuery, ShardRequest, ShardsReport, SlotRuleReport, SplitRequest,
};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::access::request::call;
use crate::base::connection::Target;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};

/// The pause between two queries about a split. Each reaches all shards.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What the commands that lead to shards say about pipelines.
pub(crate) const ORDER_ADVICE: &str = "Redis pipelines wait at each change of shard, unless the node has \
    resp_order = \"slot\" (--resp-order slot), which keeps their order only within a slot";

#[derive(Debug, Args)]
#[command(after_help = "\
The slot rule: in database 0, an atomic request stays within one of the 16,384 hash slots of Redis
Cluster. Keys with the same {tag} share a slot. The other databases have no such rule.

Examples:
  kelp shard check 10m          lists the requests that break the rule, and refuses none
  kelp shard enable
  kelp shard slots              shows where the data and the requests are
  kelp shard split 0 10.0.0.4:4801,10.0.0.5:4801,10.0.0.6:4801
  kelp shard list")]
pub(crate) struct ShardArgs {
    #[command(subcommand)]
    command: ShardCommand,
}

#[derive(Debug, Subcommand)]
enum ShardCommand {
    /// List the requests that break the slot rule. Exits with 1 if there are any
    Check {
        /// How long to watch, such as 30s, 10m or 24h. Ctrl-C ends it sooner
        #[arg(default_value = "1m", value_parser = check::parse_length)]
        duration: Duration,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Refuse the requests that break the slot rule
    Enable {
        /// Even if the last check has found such requests
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Stop refusing them
    Disable(ClientArgs),
    /// Show whether the slot rule is enabled
    Status(ClientArgs),
    /// Move half of a shard's slots to new nodes. It cannot be undone
    Split(split::SplitArgs),
    /// Show the slots, nodes, size and load of each shard, and the progress of splits
    List(ClientArgs),
    /// Show the keys, bytes and requests by slot, also before the first split
    Slots(slots::SlotsArgs),
    /// Abort a split that is not committed
    Cancel {
        /// The shard that is being split
        shard: u32,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Let a recovered shard 0 serve without the shards that do not answer
    Resume {
        /// Confirm that their nodes will never run again; otherwise two shards may serve one slot
        #[arg(long, required = true)]
        force: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
}

pub(crate) fn run(args: ShardArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let mut needs_clean_check = false;
    let (client, request) = match args.command {
        ShardCommand::Check { duration, client } => {
            return block_on(check::run(&client.resolve(context)?, duration));
        }
        ShardCommand::Split(args) => return split::run(args, context),
        ShardCommand::Slots(args) => return slots::run(args, context),
        ShardCommand::List(client) => {
            let target = client.resolve(context)?;
            let report = block_on(request(&target, SplitRequest::List))?;
            return print(target.output, &report, || list::text(&report.shards));
        }
        ShardCommand::Cancel { shard, client } => {
            let target = client.resolve(context)?;
            let report = block_on(request(&target, SplitRequest::Cancel { shard }))?;
            return print(target.output, &report, || {
                format!(
                    "the split of shard {shard} is aborted; its new nodes stop by themselves, and \
                     their directories can be deleted\n"
                )
            });
        }
        ShardCommand::Resume { client, .. } => {
            let target = client.resolve(context)?;
            let report = block_on(request(&target, SplitRequest::Resume))?;
            return print(target.output, &report, || {
                "shard 0 serves again\n".to_owned()
            });
        }
        ShardCommand::Enable { force, client } => {
            needs_clean_check = !force;
            (client, ShardRequest::Enable)
        }
        ShardCommand::Disable(client) => (client, ShardRequest::Disable),
        ShardCommand::Status(client) => (client, ShardRequest::Status),
    };
    let target = client.resolve(context)?;
    if needs_clean_check {
        block_on(enable::refuse_after_violations(&target))?;
    }
    let SlotRuleReport {
        enabled, missing, ..
    } = block_on(ask(&target, request))?;
    for node in &missing {
        terminal::message(format!(
            "node {node} has not confirmed the last change; it follows when it catches up"
        ));
    }
    let state = if enabled { "enabled" } else { "disabled" };
    let shown = json!({"enabled": enabled, "missing_nodes": missing});
    print(target.output, &shown, || {
        format!("the slot rule is {state}\n")
    })
}

/// Sends a request about shards.
pub(crate) async fn request(
    target: &Target,
    request: SplitRequest,
) -> Result<ShardsReport, Failure> {
    Ok(call(target, &AccessRequest::Shards(request)).await?.0)
}

pub(super) async fn query<T: DeserializeOwned>(
    target: &Target,
    query: ShardQuery,
) -> Result<T, Failure> {
    Ok(call(target, &AccessRequest::ShardQuery(query)).await?.0)
}

/// Sends a request about the slot rule.
pub(crate) async fn ask(target: &Target, request: ShardRequest) -> Result<SlotRuleReport, Failure> {
    Ok(call(target, &AccessRequest::Shard(request)).await?.0)
}
