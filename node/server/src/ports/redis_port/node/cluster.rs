//! The commands of the cluster-mode port, which presents the nodes as a Redis Cluster.
//!
//! Every node holds all keys of its shard. Within that, slots only spread the clients' requests, and
//! divide the listings that clients request from every node.

pub(crate) mod describe;
pub(crate) mod division;
mod slot_statistics;
pub(crate) mod topology;

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::arguments::integer;
use kelp_redis::cluster::{SLOT_COUNT, slot_of};
use kelp_redis::route::ClusterCommand;
use kelp_redis::{Glob, Reply};

use super::NodeCall;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::execute::{UserView, read_unexpired};
use crate::ports::redis_port::key_count::{COUNT_TIME_MAX, KeyCount};
use crate::ports::redis_port::long_trial::{walk_permit, within_memory};
use crate::ports::redis_port::read::{keys, records};
use describe::{cluster_id_of, cluster_info, cluster_nodes, cluster_shards, cluster_slots};
use division::{agreed, listed_slots, note_shown};
use topology::served_slots;

pub(crate) use topology::{Topology, follow_peers};

/// The most keys that GETKEYSINSLOT reads.
const PASSED_KEYS_MAX: usize = 1_000_000;

/// COUNTKEYSINSLOT checks its time after this many keys.
const TIMED_KEY_COUNT: usize = 4_096;

/// The largest reply of GETKEYSINSLOT. Keys with one tag are all in one slot.
const LISTED_BYTES_MAX: usize = 64 << 20;

impl NodeCall {
    pub(crate) async fn cluster(self, command: ClusterCommand) -> Result<Reply> {
        if !self.is_cluster && command != ClusterCommand::SlotStatistics {
            return Err(Failure::of(
                "ERR This instance has cluster support disabled",
            ));
        }
        let (context, arguments) = (&self.context, &self.arguments);
        let shown = |_: &Reply| note_shown(context, &self.client);
        match command {
            ClusterCommand::NoEffect => Ok(Reply::ok()),
            ClusterCommand::SlotStatistics => slot_statistics::reply(&self).await,
            ClusterCommand::KeySlot => Ok(Reply::count(slot_of(&arguments[2]))),
            ClusterCommand::MyId => Ok(Reply::bulk(cluster_id_of(context, context.node()))),
            ClusterCommand::CountKeysInSlot => match usize::try_from(integer(&arguments[2])?) {
                Ok(slot @ ..SLOT_COUNT) => self.read(|view| count_keys(context, view, slot)).await,
                _ => Err(Failure::of("ERR Invalid slot")),
            },
            ClusterCommand::GetKeysInSlot => {
                match [integer(&arguments[2])?, integer(&arguments[3])?].map(usize::try_from) {
                    [Ok(slot @ ..SLOT_COUNT), Ok(count)] => {
                        self.read(|view| keys_in_slot(context, view, slot, count))
                            .await
                    }
                    _ => Err(Failure::of("ERR Invalid slot or number of keys")),
                }
            }
            ClusterCommand::Info => Ok(cluster_info(context).await),
            ClusterCommand::Nodes => cluster_nodes(context).await.inspect(shown),
            ClusterCommand::Shards => cluster_shards(context).await.inspect(shown),
            ClusterCommand::Slots => cluster_slots(context).await.inspect(shown),
        }
    }

    /// KEYS, within the slots of this node.
    pub(crate) async fn own_keys(self) -> Result<Reply> {
        let (context, client, pattern) = (&self.context, &self.client, &self.arguments[1]);
        agreed(context).await?;
        self.read(|UserView { view, rights }| async move {
            let (pattern, slots) = (Glob::new(pattern), listed_slots(context, client)?);
            let filter = move |limit| keys(&view, &rights, (0, Some(&slots)), &pattern, limit);
            let _permit = walk_permit(context).await?;
            within_memory(context, Reply::bytes, filter).await
        })
        .await
    }

    /// DBSIZE, within the slots of this node.
    pub(crate) async fn own_size(self) -> Result<Reply> {
        let (context, client) = (&self.context, &self.client);
        agreed(context).await?;
        self.read(|UserView { view, rights }| async move {
            let slots = listed_slots(context, client)?;
            let count = KeyCount::new(&context.port, rights, 0).within_slots(slots);
            context.on_disk(move || count.reply(&view)).await
        })
        .await
    }

    /// Reads database 0, the only one in cluster mode.
    async fn read<R: Future<Output = Result<Reply>>>(
        &self,
        read: impl Fn(UserView) -> R,
    ) -> Result<Reply> {
        let (context, credential) = (&self.context, self.actor.credential);
        let view = || context.view_for(credential, 0, self.command, &self.arguments);
        read_unexpired(context.replica(), view, read).await
    }
}

async fn count_keys(
    context: &RedisContext,
    UserView { view, rights }: UserView,
    slot: usize,
) -> Result<Reply> {
    if !served_slots(context).contains(&slot) {
        return Ok(Reply::Integer(0));
    }
    let clock = Arc::clone(&context.port.clock);
    let count = move || {
        let (mut count, end) = (0_usize, clock.monotonic() + COUNT_TIME_MAX);
        for (seen, found) in records(&view, &rights, 0, &[]).enumerate() {
            if seen.is_multiple_of(TIMED_KEY_COUNT) && clock.monotonic() >= end {
                return Ok(None);
            }
            count += usize::from(slot_of(&found?.0) == slot);
        }
        Ok(Some(Reply::count(count)))
    };
    let _permit = walk_permit(context).await?;
    context.on_disk(count).await?.ok_or(Failure::of(
        "ERR the command reads too many keys; CLUSTER SLOT-STATS has an estimate",
    ))
}

async fn keys_in_slot(
    context: &RedisContext,
    UserView { view, rights }: UserView,
    slot: usize,
    count_max: usize,
) -> Result<Reply> {
    if !served_slots(context).contains(&slot) {
        return Ok(Reply::Array(Vec::new()));
    }
    let list = move || {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for (seen, found) in records(&view, &rights, 0, &[]).enumerate() {
            let (key, _) = found?;
            if keys.len() == count_max {
                break;
            } else if seen == PASSED_KEYS_MAX || bytes > LISTED_BYTES_MAX {
                return Ok(None);
            } else if slot_of(&key) == slot {
                bytes += key.len();
                keys.push(Bytes::copy_from_slice(&key));
            }
        }
        Ok(Some(Reply::bulks(keys)))
    };
    let _permit = walk_permit(context).await?;
    context.on_disk(list).await?.ok_or(Failure::of(
        "ERR the command reads too many keys; ask for fewer, or use SCAN",
    ))
}
