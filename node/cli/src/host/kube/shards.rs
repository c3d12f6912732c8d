//! The shards of the Helm chart. The nodes of shard N have the ids from 10 N + 1 on.

use clap::Args;
use kelp_command::{Exit, Failure, terminal};
use kelp_server::ports::services::administration::{ReportedShard, ShardRequest, SplitRequest};
use kelp_server::ports::services::members::RequestedMember;

use super::{NodeArgs, Pod, Waiting};
use crate::cluster::member::parse_member;
use crate::cluster::shard::enable::refuse_after_violations;
use crate::cluster::shard::routing::Routing;
use crate::cluster::shard::split::Plan;
use crate::cluster::shard::{ask, request};

pub(super) const IDS_PER_SHARD: u16 = 10;

#[derive(Debug, Args)]
pub(super) struct SplitArgs {
    /// A shard that the cluster is to have, the one that it is split from, and its nodes
    #[arg(value_name = "SHARD:PARENT:PEERS", required = true, value_parser = Child::parse)]
    pub(super) children: Vec<Child>,
    #[command(flatten)]
    pub(super) node: NodeArgs,
}

#[derive(Clone, Debug)]
pub(super) struct Child {
    number: u8,
    parent: u32,
    members: Vec<RequestedMember>,
}

/// How far a shard is, by the map.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its split is not planned, or was aborted.
    Absent,
    Planned,
    /// Shard 0 was restored, and this one is not yet.
    Vacant,
    Formed,
}

impl Child {
    fn parse(text: &str) -> Result<Self, String> {
        let [number, parent, peers] = text.splitn(3, ':').collect::<Vec<_>>()[..] else {
            return Err("it has fewer than three parts".to_owned());
        };
        let members: Result<_, _> = peers.split(',').map(parse_member).collect();
        Ok(Self {
            number: number.parse().map_err(|_| "SHARD is no number up to 255")?,
            parent: parent.parse().map_err(|_| "PARENT is no number")?,
            members: members.map_err(|failure| failure.message)?,
        })
    }

    /// Takes the next step. Returns what it waits for, until the shard exists.
    async fn advance(&self, pod: &Pod) -> Result<Option<String>, Failure> {
        let (target, number) = (&pod.target, u32::from(self.number));
        let shards = request(target, SplitRequest::List).await?.shards;
        let parent = shards.iter().find(|shard| shard.shard == self.parent);
        let split = parent.and_then(|parent| parent.split.as_ref());
        Ok(Some(match Stage::of(&shards, number) {
            Stage::Formed => return Ok(None),
            Stage::Vacant => "it is being restored".to_owned(),
            Stage::Planned => split.map_or_default(|split| split.progress.clone()),
            Stage::Absent => {
                if !ask(target, ShardRequest::Status).await?.enabled {
                    refuse_after_violations(target).await?;
                    ask(target, ShardRequest::Enable).await?;
                }
                let numbers = Some((number, u16::from(self.number) * IDS_PER_SHARD + 1));
                let planned =
                    Plan::request(target, self.parent, None, self.members.clone(), numbers).await;
                planned.map_err(|failure| {
                    match parent.and_then(|parent| parent.aborted.as_ref()) {
                        Some(cause) => failure.hint(format!(
                            "the last split was aborted ({cause}): give the shard a higher number"
                        )),
                        None => failure,
                    }
                })?;
                "it is planned".to_owned()
            }
        }))
    }
}

impl Stage {
    /// Asks all nodes that the pod knows.
    pub(super) async fn find(pod: &Pod) -> Result<Self, Failure> {
        let mut all = pod.target.clone();
        let members = pod.settings.members.iter();
        all.endpoints = members.map(|member| member.client.clone()).collect();
        Ok(Self::of(Routing::find(&all).await?.shards(), pod.shard))
    }

    fn of(shards: &[ReportedShard], number: u32) -> Self {
        let mut splits = shards.iter().filter_map(|shard| shard.split.as_ref());
        match shards.iter().find(|shard| shard.shard == number) {
            Some(shard) if shard.nodes.is_empty() => Self::Vacant,
            Some(_) => Self::Formed,
            None if splits.any(|split| split.child == number) => Self::Planned,
            None => Self::Absent,
        }
    }
}

/// Makes one shard after another. Kubernetes runs it again after a refusal.
pub(super) async fn split(pod: &Pod, mut children: Vec<Child>) -> Result<Exit, Failure> {
    children.sort_by_key(|child| child.number);
    let mut waiting = Waiting::default();
    for child in children {
        loop {
            let cause = match child.advance(pod).await {
                Ok(None) => break,
                Ok(Some(cause)) => cause,
                Err(failure) if failure.exit == Exit::Unavailable => {
                    "the cluster does not answer".to_owned()
                }
                Err(failure) => return Err(failure),
            };
            waiting
                .pause(format!("shard {}: {cause}", child.number))
                .await;
        }
        terminal::message(format!("shard {} exists", child.number));
    }
    Ok(Exit::Done)
}
