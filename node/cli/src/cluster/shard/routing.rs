//! Finds the nodes to which a command about one shard must go. Nodes forward only queries.
//!
//! A cluster that gives no map, because of the user's rights, is one shard.

use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use kelp_admin::cluster_view::Answer;
use kelp_admin::status_report::StatusReport;
use kelp_command::{Failure, terminal};
use kelp_server::observe::reports::ReportKind;
use kelp_server::ports::services::administration::{
    AccessRequest, ReportedShard, ShardNode, ShardsReport, SplitRequest,
};
use tokio::time::timeout;

use crate::access::request::{call_if_served, call_once};
use crate::base::connection::Target;
use crate::cluster::status::{query_members, query_members_for, query_shard_for};

/// The wait for other endpoints after the first reply; they may have a newer map.
const OTHERS_TIME_MAX: Duration = Duration::from_millis(200);

/// The most addresses that `kelp start --join` takes.
pub(crate) const JOIN_PEERS_MAX: usize = 9;

/// The option `--shard`.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct ShardChoice {
    /// The shard, if the cluster has several
    #[arg(long, value_name = "SHARD")]
    pub(crate) shard: Option<u32>,
}

/// The newest map of the given endpoints.
pub(crate) struct Routing {
    given: Target,
    /// Empty unless the cluster is split or being split.
    shards: Vec<ReportedShard>,
    /// The shard of each given endpoint. Behind port mapping, only these can be reached.
    endpoints: Vec<(String, u32)>,
    /// Whether any of them has given a map.
    has_map: bool,
}

/// The answers of the members of one shard.
pub(crate) struct Queried {
    pub(crate) shard: u32,
    pub(crate) cluster_id: String,
    pub(crate) answers: Vec<Answer>,
}

impl Routing {
    /// Asks all endpoints for the map.
    ///
    /// # Errors
    /// `Unavailable` if none is reached within the timeout.
    pub(crate) async fn find(target: &Target) -> Result<Self, Failure> {
        let request = &AccessRequest::Shards(SplitRequest::Map);
        Self::find_by(target, &|endpoint| {
            call_if_served(target, endpoint, request)
        })
        .await
    }

    /// Like [`Routing::find`], where `ask` gets the map of one endpoint.
    pub(crate) async fn find_by<'a, F>(
        target: &'a Target,
        ask: &impl Fn(&'a str) -> F,
    ) -> Result<Self, Failure>
    where
        F: Future<Output = Result<Option<ShardsReport>, Failure>>,
    {
        let queries = target.endpoints.iter().map(|endpoint| async move {
            let map = ask(endpoint).await?;
            Ok::<_, Failure>(map.map(|map| (endpoint.clone(), map)))
        });
        let mut queries: FuturesUnordered<_> = queries.collect();
        let mut maps = Vec::new();
        while let Some(answer) = queries.next().await {
            if answer.is_ok() || queries.is_empty() {
                maps.extend(answer?);
                break;
            }
        }
        while let Ok(Some(answer)) = timeout(OTHERS_TIME_MAX, queries.next()).await {
            maps.extend(answer.ok().flatten());
        }
        Ok(Self::of(target, maps))
    }

    /// From the maps that these endpoints have given.
    fn of(target: &Target, mut maps: Vec<(String, ShardsReport)>) -> Self {
        let has_map = !maps.is_empty();
        // A node without data has version 0 too, and does not know its shard.
        maps.retain(|(_, map)| map.version > 0);
        let newest = maps
            .iter()
            .map(|(_, map)| map)
            .max_by_key(|map| map.version);
        let shards = newest.map(|map| map.shards.clone());
        let is_split = |shard: &ReportedShard| shard.shard > 0 || shard.split.is_some();
        let shards = shards.filter(|shards| shards.iter().any(is_split));
        Self {
            given: target.clone(),
            has_map,
            shards: shards.unwrap_or_default(),
            endpoints: maps.into_iter().map(|(at, map)| (at, map.own)).collect(),
        }
    }

    /// Asks for the map again, for at most `time_max`. Without an answer, the old one stays.
    pub(crate) async fn refresh(&mut self, time_max: Duration) {
        if !self.has_map {
            return;
        }
        let (target, request) = (
            &self.given.within(time_max),
            &AccessRequest::Shards(SplitRequest::Map),
        );
        let maps = target.endpoints.iter().map(|endpoint| async move {
            Some((
                endpoint.clone(),
                call_once(target, endpoint, request).await?,
            ))
        });
        let new = Self::of(
            &self.given,
            join_all(maps).await.into_iter().flatten().collect(),
        );
        if new.has_map && new.shards.len() >= self.shards.len() {
            *self = new;
        }
    }

    /// A given endpoint that answers, if none of those is in this shard.
    pub(crate) fn endpoint_outside(&self, number: u32) -> Option<&str> {
        let (first, _) = self.endpoints.first()?;
        self.endpoints
            .iter()
            .all(|(_, own)| *own != number)
            .then_some(first.as_str())
    }

    /// Also asks at these addresses from now on. With shards, the map has all addresses already.
    pub(crate) fn add_endpoints<'a>(&mut self, addresses: impl Iterator<Item = &'a String>) {
        for address in addresses.filter(|address| !address.is_empty()) {
            if !self.given.endpoints.contains(address) {
                self.given.endpoints.push(address.clone());
            }
        }
    }

    /// The numbers of all shards, in order.
    pub(crate) fn numbers(&self) -> Vec<u32> {
        let others = self.shards.iter().skip(1).map(|shard| shard.shard);
        [0].into_iter().chain(others).collect()
    }

    /// Asks the members of all shards for `reports`. Fails only if no shard answers.
    pub(crate) async fn query_all(&self, reports: &[ReportKind]) -> Result<Vec<Queried>, Failure> {
        let query = async |number| {
            let mut target = self.nodes_of(number)?;
            let shard = self.shards.iter().find(|shard| shard.shard == number);
            let queried = if let Some((shard, endpoint)) = shard.zip(self.endpoint_outside(number))
            {
                target.endpoints.push(endpoint.to_owned());
                query_shard_for(&target, &shard.nodes, reports).await
            } else {
                query_members_for(&target, reports).await
            };
            queried.map(|(report, mut answers)| {
                let others = self.shards.iter().filter(|shard| shard.shard != number);
                answers.retain(|own| {
                    others
                        .clone()
                        .all(|shard| shard.nodes.iter().all(|node| node.id != own.member.id))
                });
                Queried {
                    shard: number,
                    cluster_id: report.cluster_id,
                    answers,
                }
            })
        };
        let all = join_all(self.numbers().into_iter().map(query)).await;
        if all.iter().all(Result::is_err) {
            return all.into_iter().collect();
        }
        for (number, queried) in self.numbers().into_iter().zip(&all) {
            if let Err(failure) = queried {
                terminal::message(format!("shard {number} unavailable: {}", failure.message));
            }
        }
        Ok(all.into_iter().flatten().collect())
    }

    /// The shards; none unless the cluster is split or being split.
    pub(crate) fn shards(&self) -> &[ReportedShard] {
        &self.shards
    }

    /// Whether a command covers several shards.
    pub(crate) fn is_ambiguous(&self, choice: ShardChoice) -> bool {
        choice.shard.is_none() && self.shards.len() > 1
    }

    /// The chosen shard, or else the only one, or else that of `node`.
    pub(crate) fn choose(&self, choice: ShardChoice, node: Option<u16>) -> Result<u32, Failure> {
        let hint = "`kelp shard list` shows the shards";
        if !self.is_ambiguous(choice) {
            let number = choice.shard.unwrap_or(0);
            if number == 0 || self.shards.iter().any(|shard| shard.shard == number) {
                return Ok(number);
            }
            return Err(Failure::refused(format!("there is no shard {number}")).hint(hint));
        }
        let Some(id) = node else {
            let count = self.shards.len();
            let text = format!("the cluster has {count} shards: choose one with --shard");
            return Err(Failure::usage(text).hint(hint));
        };
        let mut shards = self.shards.iter();
        let found = shards.find(|shard| {
            let mut nodes = shard.nodes.iter().chain(new_nodes(shard));
            nodes.any(|node| node.id == id)
        });
        let unknown = || {
            let text = format!("no shard lists node {id}: check the id, or give --shard");
            Failure::refused(text).hint(hint)
        };
        found.map(|shard| shard.shard).ok_or_else(unknown)
    }

    /// The target with the endpoints of one shard, which [`Routing::choose`] has returned.
    pub(crate) fn target(&self, number: u32) -> Target {
        let mut target = self.given.clone();
        if let Some(shard) = self.shards.iter().find(|shard| shard.shard == number) {
            let all = || shard.nodes.iter().chain(self.foreign_nodes(number));
            let given = self.endpoints.iter().filter(|(endpoint, own)| {
                *own == number && all().all(|node| node.client != *endpoint)
            });
            if given.clone().next().is_some() {
                // It is no address of a member, so it may be a load balancer in front of all shards.
                let others = self.shards.iter().filter(|other| other.shard != number);
                let nodes = others.flat_map(|other| &other.nodes);
                target.excluded_nodes = nodes.map(|node| node.id).collect();
            }
            let listed = shard.nodes.iter().map(|node| &node.client);
            let endpoints = given.map(|(endpoint, _)| endpoint).chain(listed);
            // A restored node has no address until it has recorded one.
            target.endpoints = endpoints.filter(|own| !own.is_empty()).cloned().collect();
        }
        target
    }

    /// Like [`Routing::target`], and refuses a shard without nodes.
    pub(crate) fn nodes_of(&self, number: u32) -> Result<Target, Failure> {
        let target = Some(self.target(number)).filter(|own| !own.endpoints.is_empty());
        target.ok_or_else(|| Failure::unavailable(format!("shard {number} is not restored yet")))
    }

    /// Queries the members of a shard at its `target`. The new nodes of a split are left out: they
    /// stay its learners for a while after they have elected their own leader.
    pub(crate) async fn members(
        &self,
        target: &Target,
        number: u32,
    ) -> Result<(StatusReport, Vec<Answer>), Failure> {
        let (report, mut answers) = query_members(target).await?;
        answers.retain(|answer| {
            self.foreign_nodes(number)
                .all(|node| node.id != answer.member.id)
        });
        Ok((report, answers))
    }

    fn foreign_nodes(&self, number: u32) -> impl Iterator<Item = &ShardNode> {
        let others = self
            .shards
            .iter()
            .filter(move |shard| shard.shard != number);
        let members = others.flat_map(|shard| &shard.nodes);
        members.chain(self.shards.iter().flat_map(new_nodes))
    }
}

impl ShardChoice {
    /// The target for a change of this shard, or else of the shard of `node`.
    pub(crate) async fn target(self, given: &Target, node: Option<u16>) -> Result<Target, Failure> {
        let routing = Routing::find(given).await?;
        routing.nodes_of(routing.choose(self, node)?)
    }
}

/// The value of `--join` for a new node of a shard: peers of that shard, and of shard 0.
pub(crate) fn join_peers(shards: &[ReportedShard], number: u32) -> String {
    let asked = shards
        .iter()
        .rev()
        .filter(|shard| [0, number].contains(&shard.shard));
    let nodes = asked.flat_map(|shard| shard.nodes.iter().take(JOIN_PEERS_MAX / 2));
    nodes
        .map(|node| node.peer.as_str())
        .collect::<Vec<_>>()
        .join(",")
}

fn new_nodes(shard: &ReportedShard) -> impl Iterator<Item = &ShardNode> {
    shard.split.iter().flat_map(|split| &split.nodes)
}
