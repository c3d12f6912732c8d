//! The commands of the cluster-mode port, which presents the nodes as a Redis Cluster.
//!
//! Every node holds all keys. Slots only spread the clients' requests, and divide the listings that
//! clients request from every node.

mod describe;
mod topology;

use std::ops::Range;

use bytes::Bytes;
use kelp_raft::access::Credential;
use kelp_redis::acl::KeyAccess;
use kelp_redis::arguments::integer;
use kelp_redis::cluster::{SLOT_COUNT, slot_of};
use kelp_redis::table::Spec;
use kelp_redis::{Error, Glob, Reply, Result};

use super::RedisContext;
use super::execute::UserView;
use super::read::{SIZE_EXACT_MAX, keys, records, size};

pub(super) use topology::{Topology, follow_peers};

/// The largest reply of GETKEYSINSLOT. Keys with one tag are all in one slot.
const LISTED_BYTES_MAX: usize = 64 << 20;

impl RedisContext {
    pub(super) async fn cluster_command(
        &self,
        credential: Credential,
        spec: &Spec,
        arguments: Vec<Bytes>,
    ) -> Result<Reply> {
        let view = async || self.view_for((credential, 0), spec, &arguments).await;
        match spec.name {
            "asking" | "readonly" | "readwrite" => Ok(Reply::ok()),
            "info" => Ok(self.with_cluster_mode(self.info(credential, &arguments[1..]).await?)),
            "keys" => self.own_keys(view().await?, Glob::new(&arguments[1])).await,
            "dbsize" => self.count_keys(view().await?, self.own_slots()).await,
            "cluster|keyslot" => Ok(Reply::count(slot_of(&arguments[2]))),
            "cluster|myid" => Ok(Reply::bulk(self.cluster_id_of(self.node()))),
            "cluster|countkeysinslot" => match usize::try_from(integer(&arguments[2])?) {
                Ok(slot @ ..SLOT_COUNT) => self.count_keys(view().await?, slot..slot + 1).await,
                _ => Err(Error::of("ERR Invalid slot")),
            },
            "cluster|getkeysinslot" => {
                match [integer(&arguments[2])?, integer(&arguments[3])?].map(usize::try_from) {
                    [Ok(slot @ ..SLOT_COUNT), Ok(count)] => {
                        self.keys_in_slot(view().await?, slot, count).await
                    }
                    _ => Err(Error::of("ERR Invalid slot or number of keys")),
                }
            }
            _ => self.describe_cluster(spec.name).await,
        }
    }

    async fn own_keys(&self, (view, rights): UserView, pattern: Glob) -> Result<Reply> {
        let slots = self.own_slots();
        let filter = move |limit| {
            let mut reply = keys(&view, &rights, 0, &pattern, limit)?;
            if let Some(Reply::Array(keys)) = &mut reply {
                keys.retain(|key| matches!(key, Reply::Bulk(key) if slots.contains(&slot_of(key))));
            }
            Ok(reply)
        };
        self.within_memory(|reply: &Reply| reply, filter).await
    }

    /// Like DBSIZE, this is an estimate in a large database.
    async fn count_keys(&self, (view, rights): UserView, slots: Range<usize>) -> Result<Reply> {
        let storage_bytes = self.storage_bytes();
        let count = move || {
            let mut count = 0_usize;
            for (seen, found) in records(&view, &rights, 0, &[]).enumerate() {
                if seen == SIZE_EXACT_MAX && rights.allow_all_keys(KeyAccess::Read) {
                    return Ok(count
                        .saturating_mul(size(&view, &rights, 0, seen, storage_bytes)?.keys)
                        / seen);
                }
                count += usize::from(slots.contains(&slot_of(&found?.0)));
            }
            Ok(count)
        };
        self.on_disk(count).await.map(Reply::count)
    }

    async fn keys_in_slot(
        &self,
        (view, rights): UserView,
        slot: usize,
        count_max: usize,
    ) -> Result<Reply> {
        let list = move || {
            let (mut keys, mut bytes) = (Vec::new(), 0);
            for (seen, found) in records(&view, &rights, 0, &[]).enumerate() {
                let (key, _) = found?;
                if keys.len() == count_max {
                    break;
                } else if seen == SIZE_EXACT_MAX || bytes > LISTED_BYTES_MAX {
                    return Ok(None);
                } else if slot_of(&key) == slot {
                    bytes += key.len();
                    keys.push(Bytes::copy_from_slice(&key));
                }
            }
            Ok(Some(Reply::bulks(keys)))
        };
        self.on_disk(list).await?.ok_or(Error::of(
            "ERR the command reads too many keys; ask for fewer, or use SCAN",
        ))
    }
}
