//! What one node answers about its keys. Format: `docs/formats/peer.md`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kelp_command::json_bytes::JsonBytes;
use kelp_raft::Role;
use kelp_redis::cluster::slot_of;
use kelp_state::{LogIndex, Sizes, UsageDeadlines};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::Selection;
use super::report::{Total, within_bytes};
use crate::replica::shard::Shards;

/// Twice the highest limit: a key that is busy on all nodes together need not lead on each.
const BUSY_COUNT_MAX: usize = 200;

/// The same for the keys of one slot.
const SLOT_KEY_COUNT_MAX: usize = 10;

/// After a start or many deletes, an answer waits this long for the samples to be filled.
const WALK_WAIT_MAX: Duration = Duration::from_millis(400);
const WALK_POLL_PERIOD: Duration = Duration::from_millis(20);

/// The wait for the measurement of another caller. After it, the next node is asked.
const TURN_WAIT_MAX: Duration = Duration::from_millis(700);

/// The time to read a small scope in full, and that of the whole measurement.
const READING_TIME_MAX: Duration = Duration::from_millis(500);
const MEASURING_TIME_MAX: Duration = Duration::from_millis(1_300);

/// A node's busiest keys.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct NodeRequests {
    pub(super) applied: Option<u64>,
    pub(super) leads: bool,
    /// Whether it has read its data since its start.
    pub(super) is_complete: bool,
    /// The time that the requests cover.
    pub(super) millis: u64,
    /// The database, the name and the requests of each.
    pub(super) keys: Vec<(u8, JsonBytes, u64)>,
}

/// The [`Sizes`] of a shard.
#[derive(Serialize, Deserialize)]
pub(crate) struct NodeSizes {
    pub(super) largest: Vec<NodeKey>,
    /// The database, the prefix, the keys and the bytes of each.
    pub(super) prefixes: Vec<(u8, JsonBytes, u64, u64)>,
    pub(super) total: Total,
    pub(super) is_complete: bool,
    pub(super) is_late: bool,
    pub(super) resolution: u64,
    pub(super) floor: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct NodeKey {
    pub(super) db: u8,
    pub(super) key: JsonBytes,
    pub(super) r#type: String,
    pub(super) items: Option<u64>,
    pub(super) bytes: u64,
    pub(super) exact: bool,
}

impl NodeRequests {
    /// The node with the highest is asked for the sizes.
    pub(super) fn fitness(&self) -> (bool, Option<u64>, bool) {
        (self.is_complete, self.applied, self.leads)
    }
}

/// A node also samples the requests that it relays. They count in the shard that serves them.
pub(crate) fn own_requests(
    shards: &Shards,
    selection: &Selection,
    slots: Option<&[u16]>,
    is_recent: bool,
) -> Option<NodeRequests> {
    let (raft, status) = (&shards.raft, shards.raft.status());
    let scope = selection.scope(raft.slot_guard().served())?;
    let (mut keys, time) = shards.requests.by_key(is_recent);
    keys.retain(|own| scope.has(own.database, &own.key));
    keys.sort_by_key(|own| Reverse(own.requests));
    if let Some(slots) = slots {
        let mut counts: BTreeMap<_, _> = slots.iter().map(|slot| (usize::from(*slot), 0)).collect();
        keys.retain(|own| {
            counts.get_mut(&slot_of(&own.key)).is_some_and(|count| {
                *count += 1;
                *count <= SLOT_KEY_COUNT_MAX
            })
        });
    } else {
        keys.truncate(BUSY_COUNT_MAX);
    }
    let keys = within_bytes(keys, |own| own.key.len());
    let keys = keys.map(|own| (own.database, JsonBytes::of(&own.key), own.requests));
    Some(NodeRequests {
        applied: status.applied.map(LogIndex::get),
        leads: status.role == Role::Leader,
        is_complete: raft.counts().known_key_count().is_some(),
        millis: u64::try_from(time.as_millis()).unwrap_or(u64::MAX),
        keys: keys.collect(),
    })
}

/// `None` if the node is busy with another measurement, or cannot read its data.
pub(crate) async fn own_sizes(
    shards: &Shards,
    selection: &Selection,
    limit: u8,
) -> Option<NodeSizes> {
    let (counts, until) = (shards.raft.counts(), Instant::now() + WALK_WAIT_MAX);
    while counts.awaits_walk_for_usage() && Instant::now() < until {
        sleep(WALK_POLL_PERIOD).await;
    }
    let turn = Arc::clone(&shards.measuring).acquire_owned();
    let turn = timeout(TURN_WAIT_MAX, turn).await.ok()?.ok()?;
    let scope = selection.scope(shards.raft.slot_guard().served())?;
    let (counts, clock) = (Arc::clone(counts), Arc::clone(&shards.seams.clock));
    let measure = move || {
        let (_turn, start) = (turn, clock.monotonic());
        let deadlines = UsageDeadlines {
            ends_reading: &|| clock.monotonic() >= start + READING_TIME_MAX,
            ends_estimating: &|| clock.monotonic() >= start + MEASURING_TIME_MAX,
        };
        counts.measure_usage(&scope, limit.into(), deadlines)
    };
    let sizes = kelp_seams::blocking(&*shards.seams.executor, measure).await;
    Some(sizes.ok()?.ok()?.into())
}

impl From<Sizes> for NodeSizes {
    fn from(sizes: Sizes) -> Self {
        let largest = within_bytes(sizes.largest, |own| own.key.len()).map(|own| NodeKey {
            db: own.database,
            key: JsonBytes::of(&own.key),
            r#type: own.kind.name().to_owned(),
            items: own.items,
            bytes: own.bytes,
            exact: own.is_exact,
        });
        let prefixes = within_bytes(sizes.prefixes, |own| own.prefix.len());
        let prefixes = prefixes.map(|own| {
            (
                own.database,
                JsonBytes::of(&own.prefix),
                own.keys,
                own.bytes,
            )
        });
        Self {
            largest: largest.collect(),
            prefixes: prefixes.collect(),
            total: Total {
                keys: sizes.keys,
                bytes: sizes.bytes,
                exact: sizes.is_exact,
            },
            is_complete: sizes.is_complete,
            is_late: sizes.is_late,
            resolution: sizes.resolution,
            floor: sizes.floor,
        }
    }
}
