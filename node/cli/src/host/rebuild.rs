//! `kelp rebuild`: discards a quarantined node's data, so that it resyncs from the other nodes.

pub(crate) mod directory;

use std::path::PathBuf;

use clap::Args;
use directory::Rebuild;
use kelp_admin::config::members::MemberSettings;
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::services::members::{RequestedChange, RequestedMember};

use crate::base::connection::Target;
use crate::base::{ClientArgs, Context};
use crate::cluster::member::{request_change, requested};
use crate::cluster::shard::routing::ShardChoice;
use crate::cluster::status::query_members;

#[derive(Debug, Args)]
#[command(after_help = "\
A node whose data is corrupt or differs from the majority's stops and writes a QUARANTINE file.
Run this command on its host while the other nodes serve. It deletes the data, keeps the node's
identity and votes, and readmits it to the cluster. When restarted, the node copies the data and
becomes a voter once it has caught up. To investigate the cause, copy the directory first.

Examples:
  kelp rebuild --dir /var/lib/kelp --endpoints 10.0.0.1:4800 \\
    --ca n3/ca.crt --cert n3/node.crt --key n3/node.key")]
pub(crate) struct RebuildArgs {
    /// Data directory of the node, which must be stopped
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The node's peer address, needed if it is no longer a member
    #[arg(long, value_name = "[NAME=]HOST:PORT")]
    peer: Option<String>,
    #[command(flatten)]
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn run(args: RebuildArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let rebuild = Rebuild::prepare(&args.dir)?;
    let node = rebuild.node;
    let steps = Measure::Count(3);
    let progress = Progress::start("asking the members", steps);
    let target = block_on(args.choice.target(&target, Some(node.get())))?;
    let member = member(&target, &rebuild, args.peer.as_deref())?;
    let change = RequestedChange::Renew {
        id: node.get(),
        directory: *rebuild.directory.as_bytes(),
        boot: rebuild.boot.get(),
        member,
    };
    progress.stage("readmitting the node", steps, 1);
    request_change(&target, change, None)?;
    progress.stage("deleting its data", steps, 2);
    rebuild.finish()?;
    progress.finish();
    let text = format!(
        "node {node} has no data any more and may come back: start it as before, and it copies all from the \
         others\n"
    );
    terminal::data(text.as_bytes())?;
    Ok(Exit::Done)
}

/// The node's addresses, from the membership or else from `--peer`.
fn member(
    target: &Target,
    rebuild: &Rebuild,
    peer: Option<&str>,
) -> Result<RequestedMember, Failure> {
    let (report, answers) = block_on(query_members(target))?;
    if report.cluster_id != rebuild.cluster.to_string() {
        let text = format!(
            "the data is of cluster {}, and {} is one of cluster {}",
            rebuild.cluster,
            target.endpoints.join(","),
            report.cluster_id
        );
        return Err(Failure::refused(text));
    }
    let mut members = answers.into_iter().map(|answer| answer.member);
    let known = members.find(|member| member.id == rebuild.node.get());
    if let Some(known) = known {
        return Ok(RequestedMember {
            name: known.name,
            peer: known.peer,
            client: known.client,
            http: known.http,
        });
    }
    let Some(peer) = peer else {
        let text = format!("node {} is no member of the cluster", rebuild.node);
        return Err(Failure::refused(text)
            .hint("say with --peer where the others reach it, and it is taken back"));
    };
    let parsed = MemberSettings::of_join(rebuild.node.get(), peer).map_err(Failure::usage)?;
    Ok(requested(parsed))
}
