//! An operator's queries about any shard. Format: `docs/formats/shards.md`.

use std::time::Duration;

use kelp_redis::acl::{Action, Rights};
use kelp_redis::cluster::SLOT_COUNT;
use kelp_state::{GroupId, Member, NodeId};
use serde::{Deserialize, Serialize};

use super::question::Question;
use super::split::check_plan;
use super::usage::UsageQuery;
use crate::access::{AccessError, Actor};
use crate::ports::services::Services;
use crate::ports::services::administration::json;
use crate::ports::services::members::RequestedMember;
use crate::replica::shard::ShardReport;

/// The time for a page of audit records. It is below the default timeout of a client.
const PAGE_TIME_MAX: Duration = Duration::from_secs(3);

/// A query that any node answers, by asking the nodes of the shard. It changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum ShardQuery {
    /// Returns a list of [`ShardSlots`](super::ShardSlots).
    Slots {
        /// By default all.
        shard: Option<u32>,
    },
    /// Returns the names and texts of the members' options that new nodes should have too.
    Options {
        /// The shard of those members.
        shard: u32,
    },
    /// Fails if a split onto these nodes would be refused before it reaches the log. Returns null.
    TrySplit {
        /// The parent.
        shard: u32,
        /// The new nodes.
        members: Vec<RequestedMember>,
    },
    /// Returns a page of audit records, oldest first; an empty one at the end.
    Audit {
        /// The shard whose leader reads them.
        shard: u32,
        /// The lowest number.
        first: u64,
        /// Skips all but this many of the newest records.
        last_count: Option<u64>,
    },
    /// Returns the [`Usage`](super::Usage) of the keys that the user may list.
    Usage(UsageQuery),
    /// Returns a list of [`SlotKey`](super::SlotKey), with only the keys that the user may list.
    SlotKeys {
        /// The slots whose busiest keys are wanted.
        slots: Vec<u16>,
        /// Whether the requests are those of the last minute, or those since the nodes started.
        recent: bool,
    },
}

impl ShardQuery {
    /// The right that it needs.
    pub(crate) fn action(&self) -> Action {
        match self {
            Self::Slots { .. } | Self::SlotKeys { .. } => Action::Status,
            Self::Usage(_) => Action::Scan,
            Self::Options { .. } | Self::TrySplit { .. } => Action::Members,
            Self::Audit { .. } => Action::Audit,
        }
    }
}

/// Returns the JSON of the answer.
pub(crate) async fn execute(
    services: &Services,
    actor: Actor,
    query: ShardQuery,
) -> Result<String, AccessError> {
    let (service, action) = (&services.members, query.action());
    // As `status`, the figures are checked on arrival, and need no majority.
    if !matches!(
        query,
        ShardQuery::Slots { .. } | ShardQuery::SlotKeys { .. } | ShardQuery::Usage(_)
    ) {
        let check = |rights: &Rights| rights.check(action);
        services.port.access.authorize(actor, check).await?;
    }
    let state = service.shards.state();
    let find = |shard: u32| {
        state.map.shards.get(&GroupId::new(shard)).ok_or_else(|| {
            AccessError::Invalid(format!(
                "there is no shard {shard}: `kelp shard list` shows all"
            ))
        })
    };
    let silent = |shard| {
        AccessError::Invalid(format!(
            "shard {shard} does not answer, or runs an older release"
        ))
    };
    match query {
        ShardQuery::Slots { shard } => {
            let shard = shard.map(find).transpose()?;
            let slots = shard.map_or(0..SLOT_COUNT, |own| {
                own.slots.start.into()..own.slots.end.into()
            });
            Ok(json(&services.measure_slots(slots).await))
        }
        ShardQuery::Usage(query) => {
            query.check().map_err(AccessError::Invalid)?;
            let rights = services.port.access.rights_of(actor)?;
            Ok(json(&services.measure_usage(&rights, &query).await))
        }
        ShardQuery::SlotKeys { mut slots, recent } => {
            slots.truncate(SLOT_COUNT);
            let rights = services.port.access.rights_of(actor)?;
            Ok(json(
                &services.busiest_keys_of(&rights, slots, recent).await,
            ))
        }
        ShardQuery::Options { shard } => {
            let answers = Question::Options
                .ask_all(service, &find(shard)?.members)
                .await;
            let answers = answers
                .iter()
                .flatten()
                .filter_map(|text| serde_json::from_str(text).ok());
            let options: Vec<Vec<(String, String)>> = answers.collect();
            (!options.is_empty())
                .then(|| json(&options.concat()))
                .ok_or_else(|| silent(shard))
        }
        ShardQuery::TrySplit { shard, members } => {
            let members: Vec<_> = members.into_iter().map(Member::from).collect();
            check_plan(&service.shards, GroupId::new(shard), &members).await?;
            Ok(json(&()))
        }
        ShardQuery::Audit {
            shard,
            first,
            last_count,
        } => {
            find(shard)?;
            let leader = service
                .shards
                .find(GroupId::new(shard), &ShardReport::leads)
                .await;
            let leader = NodeId::new(leader.ok_or_else(|| silent(shard))?.node);
            let question = Question::Audit { first, last_count };
            let page = question.ask(service, leader, PAGE_TIME_MAX);
            page.await.ok_or_else(|| silent(shard))
        }
    }
}
