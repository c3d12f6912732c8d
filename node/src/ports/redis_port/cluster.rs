//! The commands of the cluster-mode port, which presents the nodes as a Redis Cluster.
//!
//! Every node holds all keys. Slots only spread the clients' requests, and divide the listings that
//! clients request from every node.

mod describe;
mod topology;

use std::ops::Range;

use bytes::Bytes;
use kelp_raft::ScanRange;
use kelp_redis::arguments::integer;
use kelp_redis::cluster::{SLOT_COUNT, slot_of};
use kelp_redis::{Error, Glob, Reply, Result};

use super::RedisContext;
use super::read::{SIZE_EXACT_MAX, keys, size};

pub(super) use topology::{Topology, follow_peers};

/// The largest reply of GETKEYSINSLOT. Keys with one tag are all in one slot.
const LISTED_BYTES_MAX: usize = 64 << 20;

impl RedisContext {
    pub(super) async fn cluster_command(&self, name: &str, arguments: Vec<Bytes>) -> Result<Reply> {
        match name {
            "asking" | "readonly" | "readwrite" => Ok(Reply::ok()),
            "info" => Ok(self.with_cluster_mode(self.info(&arguments[1..]).await?)),
            "keys" => self.own_keys(arguments).await,
            "dbsize" => self.count_keys(self.own_slots()).await,
            "cluster|keyslot" => Ok(Reply::count(slot_of(&arguments[2]))),
            "cluster|myid" => Ok(Reply::bulk(self.cluster_id_of(self.node()))),
            "cluster|countkeysinslot" => match usize::try_from(integer(&arguments[2])?) {
                Ok(slot @ ..SLOT_COUNT) => self.count_keys(slot..slot + 1).await,
                _ => Err(Error::of("ERR Invalid slot")),
            },
            "cluster|getkeysinslot" => {
                match [integer(&arguments[2])?, integer(&arguments[3])?].map(usize::try_from) {
                    [Ok(slot @ ..SLOT_COUNT), Ok(count)] => self.keys_in_slot(slot, count).await,
                    _ => Err(Error::of("ERR Invalid slot or number of keys")),
                }
            }
            _ => self.describe_cluster(name).await,
        }
    }

    async fn own_keys(&self, arguments: Vec<Bytes>) -> Result<Reply> {
        let (view, slots) = (self.view().await?, self.own_slots());
        let filter = move || {
            let mut reply = keys(&view, 0, &Glob::new(&arguments[1]))?;
            if let Reply::Array(keys) = &mut reply {
                keys.retain(|key| matches!(key, Reply::Bulk(key) if slots.contains(&slot_of(key))));
            }
            Ok(reply)
        };
        self.on_disk(filter).await
    }

    /// Like DBSIZE, this is an estimate in a large database.
    async fn count_keys(&self, slots: Range<usize>) -> Result<Reply> {
        let (view, storage_bytes) = (self.view().await?, self.storage_bytes());
        let count = move || {
            let mut count = 0_usize;
            for (seen, found) in view.scan(ScanRange::all(0)).with_collections().enumerate() {
                if seen == SIZE_EXACT_MAX {
                    return Ok(
                        count.saturating_mul(size(&view, 0, seen, storage_bytes)?.keys) / seen,
                    );
                }
                count += usize::from(slots.contains(&slot_of(&found?.0)));
            }
            Ok(count)
        };
        self.on_disk(count).await.map(Reply::count)
    }

    async fn keys_in_slot(&self, slot: usize, count_max: usize) -> Result<Reply> {
        let view = self.view().await?;
        let list = move || {
            let (mut keys, mut bytes) = (Vec::new(), 0);
            for (seen, found) in view.scan(ScanRange::all(0)).with_collections().enumerate() {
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
