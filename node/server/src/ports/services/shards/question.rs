//! What a node asks the nodes of any shard for an operator. Format: `docs/formats/peer.md`.
//!
//! A question travels in the peer message `members`, so an older node refuses it and keeps the link.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_state::NodeId;
use kelp_state::shard::Members;
use kelp_wire::Status;
use serde::{Deserialize, Serialize};

use super::usage::{self, Selection};
use super::{measure, report};
use crate::access::audit_page_in_time;
use crate::ports::services::administration::json;
use crate::ports::services::members::{Answer, MemberService};
use crate::replica::shard::Shards;

/// The time for an answer from memory. It is below the deadline of a Redis command.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(1_500);

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Question {
    /// The number is always 1.
    SlotRule(u8),
    /// `end` is excluded.
    Slots {
        first: usize,
        end: usize,
    },
    Databases,
    Options,
    Audit {
        first: u64,
        last_count: Option<u64>,
    },
    BusiestKeys {
        selection: Selection,
        slots: Option<Vec<u16>>,
        recent: bool,
    },
    KeySizes {
        selection: Selection,
        limit: u8,
    },
}

/// This node's answer; `None` if the request is another one.
pub(crate) async fn answer_peer(shards: &Shards, request: &[u8]) -> Option<Answer> {
    let question: Question = serde_json::from_slice(request).ok()?;
    Some(question.answer(shards).await)
}

impl Question {
    /// The JSON that `node` answers, which may be this node.
    pub(super) async fn ask(
        &self,
        service: &MemberService,
        node: NodeId,
        time_max: Duration,
    ) -> Option<String> {
        let answer = if node == service.shards.raft.status().node {
            self.answer(&service.shards).await
        } else {
            service
                .ask_peer(node, json(self).into(), time_max)
                .await
                .ok()?
        };
        (answer.status == Status::Ok).then_some(answer.text)
    }

    /// The answers of `members`, in their order.
    pub(super) async fn ask_all(
        &self,
        service: &MemberService,
        members: &Members,
    ) -> Vec<Option<String>> {
        let mut asked = Vec::new();
        for node in members.keys() {
            asked.push(self.ask(service, *node, ANSWER_TIME_MAX));
        }
        join_all(asked).await
    }

    async fn answer(&self, shards: &Shards) -> Answer {
        let text = match *self {
            Self::SlotRule(_) => json(&report::own_findings(shards)),
            Self::Slots { first, end } => json(&measure::own_slots(shards, first..end).await),
            Self::Databases => json(&measure::own_databases(shards)),
            Self::Options => json(&shards.host.inherited),
            Self::Audit { first, last_count } => {
                match audit_page_in_time(&shards.raft, &*shards.seams.executor, first, last_count)
                    .await
                {
                    Ok(page) => json(&page),
                    Err(_) => return Answer::new(Status::Unavailable, "the records were not read"),
                }
            }
            Self::BusiestKeys {
                ref selection,
                ref slots,
                recent,
            } => match usage::own_requests(shards, selection, slots.as_deref(), recent) {
                Some(requests) => json(&requests),
                None => return Answer::new(Status::BadRequest, "the rules are not understood"),
            },
            Self::KeySizes {
                ref selection,
                limit,
            } => match usage::own_sizes(shards, selection, limit).await {
                Some(sizes) => json(&sizes),
                None => return Answer::new(Status::Unavailable, "the keys were not measured"),
            },
        };
        Answer::new(Status::Ok, text)
    }
}
