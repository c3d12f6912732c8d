//! `kelp upgrade`: ends the hold on the feature version.

use clap::{Args, Subcommand};
use kelp_command::{Exit, Failure, block_on};
use kelp_server::ports::administration::AccessRequest;
use serde_json::json;

use super::shard::routing::Routing;
use crate::access::request::send;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(after_help = "\
Nodes with the option hold_upgrade keep the cluster at the feature version that it has. Each of
them can then return to the previous release, and the features of the new one stay off.

Examples:
  kelp status                   shows the release of each node, and a held upgrade
  kelp upgrade finish")]
pub(crate) struct UpgradeArgs {
    #[command(subcommand)]
    command: UpgradeCommand,
}

#[derive(Debug, Subcommand)]
enum UpgradeCommand {
    /// Turn the new features on. No node can return to the previous release afterwards
    Finish(ClientArgs),
}

pub(crate) fn run(args: UpgradeArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let UpgradeCommand::Finish(client) = args.command;
    let target = client.resolve(context)?;
    let (routing, mut version) = (block_on(Routing::find(&target))?, 0_u32);
    // Shard 0 is last, because all must be able to read its tables.
    for shard in routing.numbers().into_iter().rev() {
        version = send(&routing.nodes_of(shard)?, &AccessRequest::FinishUpgrade)?;
    }
    print(target.output, &json!({"feature_version": version}), || {
        format!("the upgrade is finished: the cluster uses feature version {version}\n")
    })
}
