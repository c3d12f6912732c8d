//! Collects the busiest keys, the largest keys and the bytes by prefix (docs/adr/0101).
//!
//! Each node has its own requests, so all are asked for those. Then one node of each shard measures
//! the sizes. Each of them gets the user's rights as a [`Selection`], and names no other key.

mod own;
mod report;
mod selection;
#[cfg(test)]
mod tests;

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use kelp_redis::acl::Rights;
use kelp_state::NodeId;
use kelp_state::shard::Members;
use tokio::time::Instant;

use super::question::Question;
use crate::ports::services::Services;
use crate::ports::services::members::MemberService;
use own::NodeRequests;
use report::ShardUsage;

pub(super) use own::{own_requests, own_sizes};
pub use report::{BusyKey, KeyName, LargeKey, PrefixUsage, SlotKey, Total, Usage};
pub(super) use selection::Selection;
pub use selection::UsageQuery;

/// The time for a node's sizes: its waits, and the work that `own` limits.
const SIZES_TIME_MAX: Duration = Duration::from_millis(2_500);

/// The time for all answers. It is below the default timeout of a client.
const TOTAL_TIME_MAX: Duration = Duration::from_millis(4_500);

impl Services {
    /// The usage of all shards, as far as `rights` allow to see it.
    pub fn measure_usage(&self, rights: &Rights, query: &UsageQuery) -> BoxFuture<'_, Usage> {
        let (selection, limit) = (Selection::of(rights, query), query.limit);
        Box::pin(async move {
            let (state, mut asked) = (self.members.shards.state(), Vec::new());
            for (number, shard) in &state.map.shards {
                let usage = usage_of(&self.members, &shard.members, &selection, limit);
                asked.push(async move { (number.get(), usage.await) });
            }
            Usage::of(join_all(asked).await, limit)
        })
    }

    /// The busiest keys of these slots that `rights` allow to see, recently or since the nodes started.
    pub fn busiest_keys_of(
        &self,
        rights: &Rights,
        slots: Vec<u16>,
        recent: bool,
    ) -> BoxFuture<'_, Vec<SlotKey>> {
        let query = UsageQuery {
            db: Some(0),
            ..UsageQuery::default()
        };
        let selection = Selection::of(rights, &query);
        Box::pin(async move {
            let (state, mut asked) = (self.members.shards.state(), Vec::new());
            for shard in state.map.shards.values() {
                let own = slots.iter().filter(|slot| shard.slots.contains(slot));
                let own: Vec<_> = own.copied().collect();
                if !own.is_empty() && !selection.is_empty() {
                    let question = Question::BusiestKeys {
                        selection: selection.clone(),
                        slots: Some(own),
                        recent,
                    };
                    asked.push(requests_of(&self.members, &shard.members, question));
                }
            }
            let answers = join_all(asked).await.into_iter().flatten();
            SlotKey::all_of(answers.filter_map(|(_, answer)| answer))
        })
    }
}

async fn requests_of(
    service: &MemberService,
    members: &Members,
    question: Question,
) -> Vec<(NodeId, Option<NodeRequests>)> {
    let answers = question.ask_all(service, members).await.into_iter();
    let answers = answers.map(|text| serde_json::from_str(&text?).ok());
    members.keys().copied().zip(answers).collect()
}

async fn usage_of(
    service: &MemberService,
    members: &Members,
    selection: &Selection,
    limit: u8,
) -> ShardUsage {
    let end = Instant::now() + TOTAL_TIME_MAX;
    let question = Question::BusiestKeys {
        selection: selection.clone(),
        slots: None,
        recent: true,
    };
    let requests = requests_of(service, members, question).await;
    let answered = requests.iter();
    let answered = answered.filter_map(|(node, answer)| Some((answer.as_ref()?.fitness(), *node)));
    let mut answered: Vec<_> = answered.collect();
    answered.sort();
    let question = Question::KeySizes {
        selection: selection.clone(),
        limit,
    };
    let mut sizes = None;
    while sizes.is_none()
        && Instant::now() < end
        && let Some((_, node)) = answered.pop()
    {
        let time_max = SIZES_TIME_MAX.min(end - Instant::now());
        let answer = tokio::time::timeout(time_max, question.ask(service, node, time_max)).await;
        sizes = (answer.ok().flatten()).and_then(|text| serde_json::from_str(&text).ok());
    }
    ShardUsage { requests, sizes }
}
