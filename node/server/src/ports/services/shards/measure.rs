//! Collects the sizes of slots and databases from the samples of all nodes (docs/adr/0076).

use std::ops::Range;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use kelp_raft::Role;
use kelp_state::shard::{FIRST_SHARD, Shard};
use kelp_state::{GroupId, LogIndex, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::question::Question;
use super::{ShardSlots, SlotUsage};
use crate::ports::services::Services;
use crate::ports::services::members::MemberService;
use crate::replica::shard::Shards;

/// After a start or many deletes, an answer waits this long for the samples to be filled.
const WALK_WAIT_MAX: Duration = Duration::from_millis(500);
const WALK_POLL_PERIOD: Duration = Duration::from_millis(20);

/// The time for another shard's databases, for which the console's list of keys waits.
const DATABASES_TIME_MAX: Duration = Duration::from_secs(1);

/// One node's answer about slots.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct NodeSlots {
    applied: Option<u64>,
    leads: bool,
    is_complete: bool,
    is_exact: bool,
    other_bytes: u64,
    slots: Vec<SlotUsage>,
}

/// The keys of one database.
#[derive(Serialize, Deserialize)]
pub struct DatabaseSize {
    pub db: u8,
    pub keys: u64,
    pub expiring_keys: u64,
    pub exact: bool,
}

/// The databases that have keys, and whether all keys were counted.
type Databases = (Vec<DatabaseSize>, bool);

impl Services {
    /// The shards that have some of `slots`, with the figures of those.
    pub fn measure_slots(&self, slots: Range<usize>) -> BoxFuture<'_, Vec<ShardSlots>> {
        Box::pin(async move {
            let state = self.members.shards.state();
            let mut asked = Vec::new();
            for (number, shard) in &state.map.shards {
                let first = slots.start.max(shard.slots.start.into());
                let end = slots.end.min(shard.slots.end.into());
                if first < end {
                    asked.push(slots_of(
                        &self.members,
                        *number,
                        shard,
                        Question::Slots { first, end },
                    ));
                }
            }
            join_all(asked).await
        })
    }

    /// The databases of all shards together, and whether all keys were counted.
    pub fn measure_databases(&self) -> BoxFuture<'_, Databases> {
        Box::pin(async move {
            let mut asked = Vec::new();
            for number in self.members.shards.state().map.shards.keys() {
                asked.push(databases_of(&self.members, *number));
            }
            let (mut all, mut is_complete) = (Vec::new(), true);
            for answer in join_all(asked).await {
                let (databases, has_all) = answer.unwrap_or_default();
                all.extend(databases);
                is_complete &= has_all;
            }
            all.sort_by_key(|size| size.db);
            all.dedup_by(|part, sum| {
                if part.db == sum.db {
                    sum.keys += part.keys;
                    sum.expiring_keys += part.expiring_keys;
                    sum.exact &= part.exact;
                }
                part.db == sum.db
            });
            for size in &mut all {
                size.exact &= is_complete;
            }
            (all, is_complete)
        })
    }
}

/// The keys and bytes are those of the newest replica, and the requests those of all.
async fn slots_of(
    service: &MemberService,
    number: GroupId,
    shard: &Shard,
    question: Question,
) -> ShardSlots {
    let answers = question.ask_all(service, &shard.members).await;
    let (mut nodes, mut missing_nodes) = (Vec::<NodeSlots>::new(), Vec::new());
    for (node, answer) in shard.members.keys().zip(answers) {
        match answer.and_then(|text| serde_json::from_str(&text).ok()) {
            Some(answer) => nodes.push(answer),
            None => missing_nodes.push(node.get()),
        }
    }
    nodes.sort_by_key(|node| (node.is_complete, node.applied, node.leads));
    let has_answered = !nodes.is_empty();
    let newest = nodes.pop().unwrap_or_default();
    let mut slots: Vec<_> = shard.slots.clone().map(SlotUsage::unused).collect();
    let others = nodes.into_iter().flat_map(|node| node.slots);
    let requests = others.map(|usage| SlotUsage {
        keys: 0,
        bytes: 0,
        ..usage
    });
    for usage in newest.slots.into_iter().chain(requests) {
        if shard.slots.contains(&usage.slot) {
            let sum = &mut slots[usize::from(usage.slot - shard.slots.start)];
            sum.keys += usage.keys;
            sum.bytes += usage.bytes;
            sum.requests += usage.requests;
        }
    }
    slots.retain(SlotUsage::is_used);
    ShardSlots {
        shard: number.get(),
        first_slot: shard.slots.start,
        last_slot: shard.slots.end - 1,
        has_answered,
        missing_nodes,
        is_complete: newest.is_complete,
        is_exact: newest.is_exact && newest.is_complete,
        // Another shard has them only until its cleanup.
        other_bytes: if number == FIRST_SHARD {
            newest.other_bytes
        } else {
            0
        },
        slots,
    }
}

pub(super) async fn own_slots(shards: &Shards, wanted: Range<usize>) -> NodeSlots {
    let (raft, until) = (&shards.raft, Instant::now() + WALK_WAIT_MAX);
    let is_complete = loop {
        let estimate = raft.counts().estimate(raft.now());
        if estimate.awaited_walk.is_none() || Instant::now() >= until {
            break estimate.is_complete;
        }
        sleep(WALK_POLL_PERIOD).await;
    };
    let (status, counts) = (raft.status(), raft.counts().estimate_slots());
    let sizes = (0..=u16::MAX).zip(counts.keys.into_iter().zip(counts.bytes));
    let slots = sizes
        .take(wanted.end)
        .skip(wanted.start)
        .map(|(slot, (keys, bytes))| SlotUsage {
            slot,
            keys,
            bytes,
            requests: shards.requests.of(slot.into()),
        });
    NodeSlots {
        applied: status.applied.map(LogIndex::get),
        leads: status.role == Role::Leader,
        is_complete,
        is_exact: counts.is_exact,
        other_bytes: counts.other_bytes,
        slots: slots.filter(SlotUsage::is_used).collect(),
    }
}

async fn databases_of(service: &MemberService, shard: GroupId) -> Option<Databases> {
    if shard == service.shards.raft.group() {
        return Some(own_databases(&service.shards));
    }
    let found = service
        .shards
        .find(shard, &|report| report.leader.is_some())
        .await?;
    let question = Question::Databases;
    let answer = question.ask(service, NodeId::new(found.node), DATABASES_TIME_MAX);
    serde_json::from_str(&answer.await?).ok()
}

pub(super) fn own_databases(shards: &Shards) -> Databases {
    let (raft, state) = (&shards.raft, shards.state());
    let estimate = raft.counts().estimate(raft.now());
    let served = estimate
        .databases
        .iter()
        .filter(|counts| counts.database == 0 || state.own == FIRST_SHARD);
    let sizes = served.map(|counts| DatabaseSize {
        db: counts.database,
        keys: counts.keys,
        expiring_keys: counts.expiring_keys,
        // Until the cleanup ends, it has keys of another shard too.
        exact: counts.is_exact && state.cleanup.is_none(),
    });
    (sizes.collect(), estimate.is_complete)
}
