//! `kelp status` of several shards. The cluster is as healthy as its worst shard.

use futures_util::future::join_all;
use kelp_admin::cluster_view::{ClusterView, Health, states};
use kelp_command::Exit;
use serde::Serialize;

use super::routing::Routing;
use crate::base::connection::Target;
use crate::base::output::{printable, table};
use crate::cluster::status::query_view;

/// The JSON of `kelp status` with several shards.
#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    pub(crate) health: Health,
    /// The lowest of all shards.
    can_lose: usize,
    shards: Vec<ShardStatus>,
}

#[derive(Debug, Serialize)]
struct ShardStatus {
    shard: u32,
    health: Health,
    can_lose: usize,
    /// Why it is not healthy, or why its backups fail.
    problem: Option<String>,
    /// What `kelp status --shard` prints; null if no node answers.
    status: Option<ClusterView>,
}

impl Summary {
    /// Queries all shards at once.
    pub(crate) async fn query(routing: &Routing) -> Self {
        let shards = routing.shards().iter();
        let shards = join_all(shards.map(|shard| ShardStatus::query(routing, shard.shard))).await;
        let has = |health: &Health| shards.iter().any(|shard| shard.health == *health);
        let worst = [Health::NoQuorum, Health::Degraded].into_iter().find(has);
        Self {
            health: worst.unwrap_or(Health::Healthy),
            can_lose: shards.iter().map(|shard| shard.can_lose).min().unwrap_or(0),
            shards,
        }
    }

    /// A line about the worst shard, and a row for each.
    pub(crate) fn text(&self) -> String {
        let worst = self
            .shards
            .iter()
            .filter(|shard| shard.health == self.health);
        let worst = worst.min_by_key(|shard| (shard.problem.is_none(), shard.can_lose));
        let headline = worst.and_then(ShardStatus::headline);
        let headline =
            headline.unwrap_or_else(|| format!("healthy, each can lose {} more", self.can_lose));
        let header = ["SHARD", "HEALTH", "CAN LOSE", "PROBLEM"].map(str::to_owned);
        let rows = table(
            [header]
                .into_iter()
                .chain(self.shards.iter().map(ShardStatus::row)),
        );
        format!(
            "{} shards; {headline}\n{rows}`kelp status --shard N` shows the nodes and warnings of a shard\n",
            self.shards.len()
        )
    }
}

impl ShardStatus {
    async fn query(routing: &Routing, shard: u32) -> Self {
        let members = async |target: &Target| routing.members(target, shard).await;
        let (view, answers) = match query_view(&routing.target(shard), members).await {
            Ok(queried) => queried,
            Err(failure) => {
                let problem = match failure.exit {
                    _ if routing.target(shard).endpoints.is_empty() => {
                        "it is not restored yet".to_owned()
                    }
                    Exit::Unavailable => "none of its nodes answers".to_owned(),
                    _ => failure.message,
                };
                return Self {
                    shard,
                    health: Health::NoQuorum,
                    can_lose: 0,
                    problem: Some(problem),
                    status: None,
                };
            }
        };
        let nodes = answers.iter().zip(states(&answers));
        let mut problems: Vec<_> = nodes
            .filter(|(_, state)| *state != "up")
            .map(|(answer, state)| match answer.behind() {
                Some(cause) => format!("node {} {}", answer.member.id, printable(cause)),
                None => format!("node {} is {state}", answer.member.id),
            })
            .collect();
        if let Some(viewers) = view.viewers() {
            problems = vec![format!(
                "as seen from {viewers}; the others are down, or cut off from here"
            )];
        }
        problems.extend(view.differing().map(|node| {
            format!(
                "node {node} differs from other voters (`kelp status --shard {shard}` says how)"
            )
        }));
        if problems.is_empty() && view.health() != Health::Healthy {
            problems.push(format!("see `kelp status --shard {shard}`"));
        }
        let backups = answers
            .iter()
            .find_map(|answer| answer.backups()?.problem());
        problems.extend(backups.map(|cause| format!("backups fail: {}", printable(cause))));
        Self {
            shard,
            health: view.health(),
            can_lose: view.can_lose(),
            problem: (!problems.is_empty()).then(|| problems.join(", ")),
            status: Some(view),
        }
    }

    /// `None` if it has no problem.
    fn headline(&self) -> Option<String> {
        let (shard, problem) = (self.shard, self.problem.as_ref()?);
        Some(if self.health == Health::NoQuorum {
            format!("shard {shard} has no quorum: {problem}")
        } else {
            format!("shard {shard} can lose {} more: {problem}", self.can_lose)
        })
    }

    fn row(&self) -> [String; 4] {
        let health = match self.health {
            Health::Healthy => "healthy",
            Health::Degraded => "degraded",
            Health::NoQuorum => "no quorum",
        };
        let problem = self.problem.as_deref().unwrap_or("-");
        [
            self.shard.to_string(),
            health.to_owned(),
            self.can_lose.to_string(),
            problem.to_owned(),
        ]
    }
}
