//! The keys that one connection watches, with the revisions that it has seen.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_redis::{Reply, Request, Watch};
use kelp_seams::mutant;
use kelp_state::access::Credential;
use kelp_state::{Revision, StateError, StateView};
use kelp_wire::RespVersion;

use crate::ports::connections::lane::LaneRefusal;
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::answer::lane_failure;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::proposal::Purpose;
use crate::ports::redis_port::watches::Key;
use crate::ports::relay::Exchange;

/// The memory of a watched key, besides its name.
const KEY_BYTES: usize = 160;

/// Apply asks for another check when an unrelated key of the same bucket was removed, which is rare.
/// After this many, EXEC reports a conflict.
const CHECKS_MAX: usize = 8;

/// No key has this revision, so in this shard it counts as changed.
const RELAYED: u64 = u64::MAX - 1;

/// Invariants:
/// - Each key is in the registry, from before its revision is read until this is dropped. So no
///   write after that read is missed. Transcript: `watch_lifetime`.
/// - A key whose read is pending or has failed counts as changed. Transcript: `watch_lifetime`.
pub(in crate::ports::redis_port) struct WatchedKeys {
    context: Arc<RedisContext>,
    keys: BTreeMap<Key, Seen>,
    bytes: usize,
    /// How often the registry had skipped changes when the first key was added.
    gaps: u64,
    /// The session in another shard that watches the keys with the revision [`RELAYED`].
    exchange: Option<Box<Exchange>>,
}

/// What WATCH has read of a key.
#[derive(Clone, Copy)]
pub(in crate::ports::redis_port) struct Seen {
    /// 0 if the key was absent.
    revision: u64,
    /// The revision of the view.
    read_at: Revision,
}

impl WatchedKeys {
    pub(super) fn new(context: &Arc<RedisContext>) -> Self {
        let gaps = lock(&context.registry().watches).gaps();
        Self {
            context: Arc::clone(context),
            keys: BTreeMap::new(),
            bytes: 0,
            gaps,
            exchange: None,
        }
    }

    /// The memory of watching this key.
    pub(crate) fn bytes_of(key: &Bytes) -> usize {
        KEY_BYTES + key.len()
    }

    /// Returns the key if it is new. Its revision must then be read.
    pub(crate) fn add(&mut self, key: Key) -> Option<Key> {
        if self.keys.contains_key(&key) {
            return None;
        }
        self.bytes += Self::bytes_of(&key.1);
        // No key has this revision.
        let unread = Seen {
            revision: u64::MAX,
            read_at: Revision::new(u64::MAX),
        };
        self.keys.insert(key.clone(), unread);
        lock(&self.context.registry().watches).add(key.clone());
        Some(key)
    }

    /// Reads the revisions of added keys, which are of one database. Those that have expired are
    /// removed first, or their removal would count as a change.
    pub(crate) async fn read(
        context: &RedisContext,
        view: StateView,
        keys: Vec<Key>,
    ) -> Result<Vec<(Key, Seen)>> {
        let read = move || {
            let (mut redis, mut expired) = (view.redis(0)?, Vec::new());
            for (database, key) in &keys {
                if redis.awaits_expiry(*database, key)? {
                    expired.push(key.clone());
                }
            }
            Ok((read_revisions(&view, keys)?, expired))
        };
        let (seen, expired) = context.on_disk(read).await?;
        let Some(((database, _), _)) = seen.first().filter(|_| !expired.is_empty()) else {
            return Ok(seen);
        };
        // In the log, a lookup removes what has expired.
        let lookup = [vec!["exists".into()], expired].concat();
        let call = Call {
            database: *database,
            request: Request::command(lookup, RespVersion::V2),
            credential: Credential::Node,
            number: None,
        };
        let late = |_| lane_failure(LaneRefusal::LateRead, &context.port);
        context
            .propose(&call, Purpose::Command)
            .await
            .map_err(late)?;
        let view = context.view().await?;
        let keys = seen.into_iter().map(|(key, _)| key).collect();
        context.on_disk(move || read_revisions(&view, keys)).await
    }

    /// Forgets the keys that have left this shard before WATCH could read them.
    pub(crate) fn forget_redirected(&mut self) {
        let Some(served) = self.context.replica().raft.slot_guard().served() else {
            return;
        };
        let is_redirected = |(database, key): &Key, seen: &mut Seen| {
            seen.revision == u64::MAX && !key.is_empty() && served.is_foreign(*database, key)
        };
        for (key, _) in self.keys.extract_if(.., is_redirected) {
            self.bytes -= Self::bytes_of(&key.1);
            lock(&self.context.registry().watches).remove(key);
        }
    }

    /// Takes the result of [`WatchedKeys::read`].
    pub(crate) fn note_read(&mut self, seen: Vec<(Key, Seen)>) {
        self.keys.extend(seen);
    }

    /// Notes that the session behind `exchange` has executed this WATCH.
    pub(crate) fn note_relayed(&mut self, watch: &Call, exchange: Exchange) {
        for key in &watch.request.commands[0][1..] {
            let seen = self.keys.get_mut(&(watch.database, key.clone()));
            // One that was read here stays so: the other shard has missed its changes since.
            if let Some(seen) = seen.filter(|seen| seen.revision == u64::MAX && !key.is_empty()) {
                seen.revision = RELAYED;
            }
        }
        self.exchange = Some(Box::new(exchange));
    }

    pub(crate) fn take_exchange(&mut self) -> Option<Exchange> {
        self.exchange.take().map(|exchange| *exchange)
    }

    /// That exchange, if it watches all keys.
    pub(crate) fn take_complete_exchange(&mut self) -> Option<Exchange> {
        self.take_exchange()
            .filter(|_| self.keys.values().all(|seen| seen.revision == RELAYED))
    }

    /// The keys and revisions that apply compares.
    pub(crate) fn watches(&self) -> Vec<Watch> {
        let watches = self.keys.iter().map(|((database, key), seen)| Watch {
            database: *database,
            key: key.clone(),
            revision: seen.revision,
        });
        watches.collect()
    }

    /// Whether a key was absent. The transaction then needs [`WatchedKeys::propose`].
    pub(crate) fn has_absent(&self) -> bool {
        self.absent().next().is_some()
    }

    /// Proposes a transaction once no absent key was written up to now. Apply checks the rest.
    pub(crate) async fn propose(&self, mut call: Call) -> Result<Executed> {
        for _ in 0..CHECKS_MAX {
            call.request.absent_through = self.context.catch_up().await?.get();
            if self.was_absent_key_written() && !mutant!("watch_only_revisions") {
                break;
            }
            let executed = self.context.propose(&call, Purpose::Command).await?;
            if !executed.is_blocked {
                return Ok(executed);
            }
        }
        Ok(call.answered(&Reply::NullArray))
    }

    pub(super) fn count(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn absent(&self) -> impl Iterator<Item = (&Key, &Seen)> {
        self.keys.iter().filter(|(_, seen)| seen.revision == 0)
    }

    fn was_absent_key_written(&self) -> bool {
        let watches = lock(&self.context.registry().watches);
        watches.gaps() != self.gaps
            || self
                .absent()
                .any(|(key, seen)| watches.was_written_after(key, seen.read_at))
    }
}

impl Drop for WatchedKeys {
    fn drop(&mut self) {
        for key in std::mem::take(&mut self.keys).into_keys() {
            lock(&self.context.registry().watches).remove(key);
        }
    }
}

/// It may block.
fn read_revisions(view: &StateView, keys: Vec<Key>) -> Result<Vec<(Key, Seen)>, StateError> {
    let (read_at, mut view) = (view.revision()?, view.redis(0)?);
    let seen = keys.into_iter().map(|key| {
        let found = view.head(key.0, &key.1)?;
        let revision = found.map_or(0, |value| value.revision);
        Ok((key, Seen { revision, read_at }))
    });
    seen.collect()
}
