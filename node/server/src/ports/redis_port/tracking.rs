//! The keys and prefixes that clients cache, for CLIENT TRACKING.
//!
//! A key is registered before the view of its read is taken, so no later change is missed. As in
//! Redis, keys are tracked across databases, and once per read.
//!
//! A write that precedes the read may be applied after the registration. With NOLOOP its
//! invalidation may be dropped, so the key stays registered until the connection sends one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kelp_state::shard::{SLOT_END, Served};
use kelp_state::{Change, Revision};

use super::node::clients::{Client, Delivery};
use crate::observe::MemoryMetrics;
use crate::ports::failure::{Failure, Result};

/// The memory of a tracked key besides its name.
const KEY_OVERHEAD_BYTES: usize = 192;

#[derive(Default)]
pub(super) struct TrackingTable {
    clients: BTreeMap<u64, Arc<Client>>,
    /// The prefixes of each broadcasting client, none a prefix of another.
    prefixes: BTreeMap<u64, BTreeSet<Bytes>>,
    /// The clients with NOLOOP.
    no_loop: BTreeSet<u64>,
    keys: BTreeMap<Bytes, Tracked>,
    /// The same keys, by their last read.
    by_read: BTreeMap<u64, Bytes>,
    read_count: u64,
    item_count: usize,
    key_bytes: usize,
    /// Beyond its share, keys are invalidated without a change.
    pub(super) memory: Arc<MemoryMetrics>,
}

struct Tracked {
    /// The sorted ids of its readers. Some may have stopped tracking.
    readers: Vec<u64>,
    /// Its place in `by_read`.
    last_read: u64,
}

impl TrackingTable {
    pub(super) fn has_clients(&self) -> bool {
        !self.clients.is_empty()
    }

    pub(super) fn enable(
        &mut self,
        client: &Arc<Client>,
        prefixes: BTreeSet<Bytes>,
        is_no_loop: bool,
    ) {
        self.clients.insert(client.id, Arc::clone(client));
        if is_no_loop {
            self.no_loop.insert(client.id);
        } else {
            self.no_loop.remove(&client.id);
        }
        if !prefixes.is_empty() {
            self.prefixes.insert(client.id, prefixes);
        }
    }

    pub(super) fn disable(&mut self, client: u64) {
        self.clients.remove(&client);
        self.prefixes.remove(&client);
        self.no_loop.remove(&client);
        if self.clients.is_empty() {
            self.invalidate_all();
        }
    }

    pub(super) fn remember(&mut self, client: u64, key: &[u8], count_max: u64) {
        let (key, mut readers) = self.remove(key).map_or_else(
            || (Bytes::copy_from_slice(key), Vec::new()),
            |(key, own)| (key, own.readers),
        );
        if let Err(at) = readers.binary_search(&client) {
            readers.insert(at, client);
        }
        self.read_count += 1;
        let last_read = self.read_count;
        self.insert(key, Tracked { readers, last_read });
        self.trim(count_max);
    }

    /// Ends a client's registration of a key, and returns whether it had one.
    pub(super) fn forget(&mut self, client: u64, key: &[u8]) -> bool {
        let Some(Tracked { readers, .. }) = self.keys.get_mut(key) else {
            return false;
        };
        let Ok(at) = readers.binary_search(&client) else {
            return false;
        };
        readers.remove(at);
        self.item_count -= 1;
        if readers.is_empty() {
            self.remove(key);
        }
        true
    }

    /// Invalidates the keys that were read longest ago, until the table is within its limits. A
    /// `count_max` of 0 is none.
    pub(super) fn trim(&mut self, count_max: u64) {
        while (self.bytes() > self.memory.plan.tracking
            || (1..self.keys.len() as u64).contains(&count_max))
            && let Some(key) = self.by_read.values().next().cloned()
        {
            self.invalidate(&key, Revision::ABSENT);
        }
        self.report();
    }

    fn bytes(&self) -> usize {
        self.key_bytes + 16 * self.item_count
    }

    fn report(&self) {
        self.memory.tracking.store(self.bytes(), Ordering::Relaxed);
    }

    /// The clients with BCAST.
    pub(super) fn broadcasting(&self) -> impl Iterator<Item = &Arc<Client>> {
        self.prefixes.keys().map(|id| &self.clients[id])
    }

    /// Clients, keys, pairs of both, and prefixes.
    pub(super) fn counts(&self) -> [usize; 4] {
        [
            self.clients.len(),
            self.keys.len(),
            self.item_count,
            self.prefixes.values().map(BTreeSet::len).sum(),
        ]
    }

    pub(super) fn changed(&mut self, changes: &[Change]) {
        if self.clients.is_empty() {
            return;
        }
        for change in changes {
            self.invalidate(&change.key, change.revision);
        }
        self.report();
        for (id, prefixes) in &self.prefixes {
            for together in changes.chunk_by(|one, other| one.revision == other.revision) {
                let mut by_prefix: BTreeMap<_, Vec<_>> = BTreeMap::new();
                for Change { key, .. } in together {
                    if let Some(prefix) = prefix_of(prefixes, key) {
                        by_prefix
                            .entry(prefix)
                            .or_default()
                            .push(Bytes::copy_from_slice(key));
                    }
                }
                for keys in by_prefix.into_values() {
                    self.clients[id]
                        .deliver(Delivery::Invalidation(Some(keys), together[0].revision));
                }
            }
        }
    }

    pub(super) fn invalidate_all(&mut self) {
        for client in self.clients.values() {
            client.deliver(Delivery::Invalidation(None, Revision::ABSENT));
        }
        self.keys.clear();
        self.by_read.clear();
        (self.item_count, self.key_bytes) = (0, 0);
        self.report();
    }

    fn invalidate(&mut self, key: &[u8], revision: Revision) {
        let Some((key, Tracked { readers, last_read })) = self.remove(key) else {
            return;
        };
        let mut kept = Vec::new();
        let readers = readers.iter().filter(|id| !self.prefixes.contains_key(id));
        for client in readers.filter_map(|id| self.clients.get(id)) {
            if revision != Revision::ABSENT && self.no_loop.contains(&client.id) {
                kept.push(client.id);
                client.deliver(Delivery::Change(key.clone(), revision));
            } else {
                client.deliver(Delivery::Invalidation(Some(vec![key.clone()]), revision));
            }
        }
        if !kept.is_empty() {
            let readers = kept;
            self.insert(key, Tracked { readers, last_read });
        }
    }

    fn insert(&mut self, key: Bytes, tracked: Tracked) {
        self.key_bytes += KEY_OVERHEAD_BYTES + key.len();
        self.item_count += tracked.readers.len();
        self.by_read.insert(tracked.last_read, key.clone());
        self.keys.insert(key, tracked);
    }

    fn remove(&mut self, key: &[u8]) -> Option<(Bytes, Tracked)> {
        let (key, tracked) = self.keys.remove_entry(key)?;
        self.key_bytes -= KEY_OVERHEAD_BYTES + key.len();
        self.item_count -= tracked.readers.len();
        self.by_read.remove(&tracked.last_read);
        Some((key, tracked))
    }
}

/// Refuses BCAST on the ordinary port unless this node applies all changes of the database.
pub(super) fn check_broadcast(served: Served, database: u8) -> Result<()> {
    if served.has_databases && (database != 0 || served.paused_end == SLOT_END) {
        return Ok(());
    }
    Err(Failure::of(
        "ERR with several shards, tracking with BCAST needs the cluster-mode port for database 0, \
         and a node of shard 0 for the others",
    ))
}

/// The one of `prefixes` that `key` starts with.
pub(super) fn prefix_of<'a>(prefixes: &'a BTreeSet<Bytes>, key: &Bytes) -> Option<&'a Bytes> {
    prefixes
        .range::<Bytes, _>(..=key)
        .next_back()
        .filter(|prefix| key.starts_with(prefix))
}
