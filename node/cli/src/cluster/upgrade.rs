//! `kelp upgrade`: ends the hold on the feature version.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use kelp_command::{Exit, Failure, block_on};
use kelp_server::ports::services::administration::AccessRequest;
use serde_json::json;

use super::shard::routing::Routing;
use super::status::query_members;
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
    let mut releases = Vec::new();
    for shard in routing.numbers() {
        let (_, answers) = block_on(query_members(&routing.nodes_of(shard)?))?;
        releases.extend(
            answers
                .into_iter()
                .filter_map(|own| Some((own.member.id, own.version()?.to_owned()))),
        );
    }
    check_one_release(&releases)?;
    // Shard 0 is last, because all must be able to read its tables.
    for shard in routing.numbers().into_iter().rev() {
        version = send(&routing.nodes_of(shard)?, &AccessRequest::FinishUpgrade)?;
    }
    print(target.output, &json!({"feature_version": version}), || {
        format!("the upgrade is finished: the cluster uses feature version {version}\n")
    })
}

/// An old node would answer that the upgrade is finished, because it knows no later feature version.
fn check_one_release(releases: &[(u16, String)]) -> Result<(), Failure> {
    let mut nodes = BTreeMap::<&str, Vec<String>>::new();
    for (node, release) in releases {
        nodes.entry(release).or_default().push(node.to_string());
    }
    if nodes.len() <= 1 {
        return Ok(());
    }
    let text =
        |(release, nodes): (&&str, &Vec<String>)| format!("{release} on node {}", nodes.join(", "));
    let all: Vec<_> = nodes.iter().map(text).collect();
    let cause = format!("the members run different releases: {}", all.join(", and "));
    Err(Failure::unavailable(cause).hint("upgrade the old ones first"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_member_is_named() {
        let releases =
            [(1, "0.4.0"), (2, "0.4.0"), (3, "0.3.0")].map(|(node, own)| (node, own.to_owned()));
        assert!(check_one_release(&releases[..2]).is_ok());
        let failure = check_one_release(&releases).unwrap_err();
        assert_eq!(failure.exit, Exit::Unavailable);
        assert!(
            failure
                .message
                .contains("0.3.0 on node 3, and 0.4.0 on node 1, 2")
        );
    }
}
