//! `kelp member`: lists and changes the cluster's members.

mod list;

use std::time::Duration;

use clap::{Args, Subcommand};
use kelp_admin::config::members::MemberSettings;
use kelp_admin::config::quantity::parse_duration;
use kelp_client::{ClientError, RequestOptions, Status};
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Exit, Failure, block_on, refusal, terminal};
use kelp_server::ports::services::administration::ShardNode;
use kelp_server::ports::services::members::{
    ChangeDone, ChangeRequest, RequestedChange, RequestedMember,
};
use serde::Serialize;

use super::join::Join;
use super::new_node::{Steps, Template};
use super::node_name::NodeName;
use super::shard::routing::{Routing, ShardChoice, join_peers};
use crate::base::connection::Target;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};

/// A change of voters takes two log rounds, plus a leadership transfer if the leader is removed.
const CHANGE_TIMEOUT_MIN: Duration = Duration::from_secs(15);

/// The label of the progress bar.
const CHANGING: &str = "changing the members";

#[derive(Debug, Args)]
pub(crate) struct MemberArgs {
    #[command(subcommand)]
    command: MemberCommand,
}

#[derive(Debug, Subcommand)]
enum MemberCommand {
    /// List the members
    List(ListArgs),
    /// Add a node
    Add(AddArgs),
    /// Promote a learner to voter
    Promote(NodeArgs),
    /// Remove a node permanently
    Remove(RemoveArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
SINCE is the log index of the current membership. Pass it to `--expect` of the other commands to
guard against concurrent changes.

Examples:
  kelp member list
  kelp member list -o json | jq '.members[] | select(.role == \"learner\")'")]
struct ListArgs {
    #[command(flatten)]
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The cluster assigns a new node id. The node copies the data and becomes a voter once it has
caught up. The command prints the next steps: issue certificates, then start the node with the
options of the members.

Examples:
  kelp member add 10.0.0.4:4801
  kelp member add west=10.0.0.4:4801 --learner       copy the data, never vote
  kelp member add 10.0.0.4:4801 --join-within 1h     remove it if it is not started in time")]
struct AddArgs {
    /// Peer address of the new node, with an optional name
    #[arg(value_name = "[NAME=]HOST:PORT")]
    peer: String,
    /// Client address [default: the peer port - 1]
    #[arg(id = "client-address", long = "client", value_name = "HOST:PORT")]
    client_address: Option<String>,
    /// HTTP address for metrics and health [default: the peer port + 1]
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Use this node id, which must never have been used before
    #[arg(long, value_name = "N", value_parser = NodeName::parse_id)]
    id: Option<u16>,
    /// Keep the node a non-voting learner until `kelp member promote`
    #[arg(long)]
    learner: bool,
    /// Remove the node if it has not started within this time, such as 1h, or `never`
    #[arg(long, value_name = "DURATION", default_value = "24h")]
    join_within: String,
    /// Wait until the node has been started and has caught up, with a progress bar
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    options: ChangeArgs,
}

#[derive(Debug, Args)]
struct NodeArgs {
    /// Node id, as shown by `kelp member list`
    #[arg(value_name = "N")]
    node: NodeName,
    #[command(flatten)]
    options: ChangeArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The node exits when it learns of its removal, and its directory can then be deleted. A leader
transfers leadership first. Add the replacement before you remove a working node.

Examples:
  kelp member remove 3")]
struct RemoveArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Remove it even if too few other nodes are up; writes then stop until enough are back
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
struct ChangeArgs {
    /// Apply the change only if `kelp member list` still shows this SINCE value
    #[arg(long, value_name = "SINCE")]
    expect: Option<u64>,
    #[command(flatten)]
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

/// The JSON of `kelp member add`.
#[derive(Serialize)]
struct Added {
    #[serde(flatten)]
    done: ChangeDone,
    #[serde(flatten)]
    steps: Steps,
}

pub(crate) fn run(args: MemberArgs, context: Context<'_>) -> Result<Exit, Failure> {
    match args.command {
        MemberCommand::List(args) => {
            block_on(list::run(&args.client.resolve(context)?, args.choice))
        }
        MemberCommand::Add(args) => add(args, context),
        MemberCommand::Promote(args) => {
            let change = |id| RequestedChange::Promote { id };
            let (target, done) = apply(args, change, context)?;
            let text = format!("node {} has a vote\n", done.id);
            print(target.output, &done, || text)
        }
        MemberCommand::Remove(RemoveArgs { node, force }) => {
            let change = |id| RequestedChange::Remove { id, force };
            let (target, done) = apply(node, change, context)?;
            let id = done.id;
            let text =
                format!("node {id} is removed and stops by itself; its directory can be deleted\n");
            print(target.output, &done, || text)
        }
    }
}

fn add(args: AddArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let member = args.member()?;
    let change = args.change(member.clone())?;
    let given = args.options.client.resolve(context)?;
    let progress = Progress::start(CHANGING, Measure::Time);
    let routing = block_on(Routing::find(&given))?;
    let shard = routing.choose(args.options.choice, None)?;
    let target = routing.target(shard);
    let done = request_change(&target, change, args.options.expect)?;
    let steps = block_on(async { Ok(steps(&routing, shard, done.id, member).await) })?;
    drop(progress);
    let added = Added { done, steps };
    print(target.output, &added, || added.steps.text())?;
    if args.wait {
        let join = Join {
            node: added.done.id,
            stays_learner: args.learner,
            silence_max: None,
        };
        block_on(join.wait(&target))?;
        terminal::message(format!("node {} has joined", join.node));
    }
    Ok(Exit::Done)
}

/// Parses `[NAME=]HOST:PORT`, the peer address of a new node.
pub(crate) fn parse_member(text: &str) -> Result<RequestedMember, Failure> {
    // The id is used only for the default name, which here the leader assigns.
    let mut member = requested(MemberSettings::of_join(0, text).map_err(Failure::usage)?);
    if !text.contains('=') {
        member.name.clear();
    }
    Ok(member)
}

pub(crate) fn requested(member: MemberSettings) -> RequestedMember {
    RequestedMember {
        name: member.name,
        peer: member.peer,
        client: member.client,
        http: member.http,
    }
}

impl AddArgs {
    fn member(&self) -> Result<RequestedMember, Failure> {
        let parsed = parse_member(&self.peer)?;
        Ok(RequestedMember {
            client: self.client_address.clone().unwrap_or(parsed.client),
            http: self.http.clone().unwrap_or(parsed.http),
            ..parsed
        })
    }

    fn change(&self, member: RequestedMember) -> Result<RequestedChange, Failure> {
        let join_within = match self.join_within.as_str() {
            "never" => None,
            text => {
                let wrong = |error| Failure::usage(format!("--join-within: {error}"));
                Some(parse_duration(text).map_err(wrong)?)
            }
        };
        Ok(RequestedChange::Add {
            id: self.id,
            member,
            stays_learner: self.learner,
            join_within_ms: join_within
                .map(|within| u64::try_from(within.as_millis()).unwrap_or(u64::MAX)),
        })
    }
}

/// How to start the node `id` that `shard` has admitted.
async fn steps(routing: &Routing, shard: u32, id: u16, new: RequestedMember) -> Steps {
    let target = routing.target(shard);
    let answers = async { Ok(routing.members(&target, shard).await?.1) };
    let (template, answers) = Template::query(&target, shard, answers).await;
    let node = |id, name, peer, client, http| ShardNode {
        id,
        name,
        peer,
        client,
        http,
    };
    let others = answers.into_iter().map(|answer| answer.member);
    let others = others.filter(|other| other.id != id);
    let mut members =
        Vec::from_iter(others.map(|own| node(own.id, own.name, own.peer, own.client, own.http)));
    let join = match routing.shards() {
        [] if members.is_empty() => "PEER_OF_A_MEMBER".to_owned(),
        [] => Vec::from_iter(members.iter().map(|member| &*member.peer)).join(","),
        shards => join_peers(shards, shard),
    };
    members.extend(routing.shards().iter().flat_map(|own| own.nodes.clone()));
    let new = node(id, new.name, new.peer, new.client, new.http);
    template.steps(&[new], &members, &join)
}

/// Requests a change of a member from its shard.
fn apply(
    NodeArgs { node, options }: NodeArgs,
    change: impl FnOnce(u16) -> RequestedChange,
    context: Context<'_>,
) -> Result<(Target, ChangeDone), Failure> {
    let given = options.client.resolve(context)?;
    let _progress = Progress::start(CHANGING, Measure::Time);
    let node = block_on(node.id(&given))?;
    let target = block_on(options.choice.target(&given, Some(node)))?;
    let done = request_change(&target, change(node), options.expect)?;
    Ok((target, done))
}

/// Sends a change and waits for its outcome. `expected` is the log index that the current
/// membership must have.
pub(crate) fn request_change(
    target: &Target,
    change: RequestedChange,
    expected: Option<u64>,
) -> Result<ChangeDone, Failure> {
    let request = ChangeRequest { expected, change };
    let options = RequestOptions {
        timeout: Some(target.timeout.max(CHANGE_TIMEOUT_MIN)),
        ..target.request_options()
    };
    let reply = block_on(async {
        let client = target.client()?;
        let reply = client.change_members(&request.encode(), &options).await;
        reply.map_err(|error| match error {
            // The leader has refused the change itself, so omit the certificate hint.
            ClientError::Refused {
                status: Status::Refused,
                message,
            } if refusal::hint(&message).is_none() => Failure::refused(message),
            error => Failure::from(&error),
        })
    })?;
    ChangeDone::decode(&reply).map_err(not_understood)
}

pub(super) fn not_understood(error: impl std::fmt::Display) -> Failure {
    Failure::refused(format!("a node sent what is not understood: {error}"))
}
