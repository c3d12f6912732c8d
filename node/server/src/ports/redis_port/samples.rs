//! Reports to the leader which keys this node's clients use, for the LRU and LFU policies.
//!
//! The answer carries the live bytes for INFO. A report that does not arrive is not sent again.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Buf, BufMut};
use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_redis::eviction::key_hash;

use super::execute::Call;
use super::peers::{ask_all, call_node};
use super::proposal::Purpose;
use super::{RedisContext, Registry};
use crate::ports::failure::{Failure, Result};

/// The pause between reports, which equals the period of the leader's checks.
const PERIOD: Duration = Duration::from_millis(100);
/// The distinct keys of a report, which the leader records in a millisecond or two.
const KEYS_MAX: usize = 4_096;
/// A hash and a count.
const SAMPLE_BYTES: usize = 12;

/// The uses since the last report, by key hash.
#[derive(Default)]
pub(super) struct Samples(Mutex<BTreeMap<u64, u32>>);

impl Samples {
    pub(super) fn add(&self, database: u8, key: &[u8]) {
        let (hash, mut counts) = (key_hash(database, key), lock(&self.0));
        if let Some(count) = counts.get_mut(&hash) {
            *count = count.saturating_add(1);
        } else if counts.len() < KEYS_MAX {
            counts.insert(hash, 1);
        }
    }
}

/// OBJECT FREQ: the uses that all nodes know of, on the scale of Redis. There a new key has 5,
/// and each step takes about ten more uses than the one before.
pub(super) async fn object_frequency(context: &RedisContext, call: &Arc<Call>) -> Result<Reply> {
    let mut checked = context.execute(call, Purpose::Command).await?.reply;
    let checked = Reply::decode(&mut checked).ok_or(Failure::of("ERR malformed reply"))?;
    if !matches!(checked, Reply::Integer(_)) {
        return Ok(checked);
    }
    let mut question = call.request.commands[0].clone();
    question[2] = key_hash(call.database, &question[2])
        .to_be_bytes()
        .to_vec()
        .into();
    let uses = super::peers::sum(ask_all(context, 0, &question).await?.iter());
    Ok(Reply::count(
        5 + (1..=250)
            .take_while(|steps| 5 * steps * (steps - 1) + steps < uses)
            .count(),
    ))
}

impl Registry {
    /// The uses of the key with this hash that this node has recorded or not yet reported.
    pub(super) fn use_count(&self, mut hash: &[u8]) -> Result<Reply> {
        let hash = hash.try_get_u64().map_err(kelp_redis::Error::from)?;
        let unreported = lock(&self.samples.0).get(&hash).copied().unwrap_or(0);
        Ok(Reply::count(
            self.usage
                .count(hash, self.clock.monotonic())
                .saturating_add(unreported.into()),
        ))
    }

    /// Records a report and returns the live bytes; `None` if it is malformed.
    pub(super) fn take_samples(&self, mut report: &[u8]) -> Option<Reply> {
        let revision = report.try_get_u64().ok()?;
        if !report.len().is_multiple_of(SAMPLE_BYTES) || report.len() > KEYS_MAX * SAMPLE_BYTES {
            return None;
        }
        let samples = report
            .chunks(SAMPLE_BYTES)
            .map(|mut sample| (sample.get_u64(), sample.get_u32()));
        self.usage.record(samples, revision, self.clock.monotonic());
        Some(Reply::count(self.usage.live_bytes.load(Ordering::Relaxed)))
    }
}

/// Runs until the port closes.
pub(super) async fn report(context: Arc<RedisContext>) {
    let (raft, registry) = (&context.replica().raft, context.registry());
    loop {
        raft.ticks().next(PERIOD).await;
        let counts = std::mem::take(&mut *lock(&registry.samples.0));
        if counts.is_empty() && context.settings().maxmemory == 0 {
            continue;
        }
        // On a follower that is behind, the uses would seem older than the writes before them.
        if !counts.is_empty() && context.catch_up().await.is_err() {
            continue;
        }
        let mut report = raft.write_volume().revision.to_be_bytes().to_vec();
        for (hash, count) in counts {
            report.put_u64(hash);
            report.put_u32(count);
        }
        match raft.status().leader {
            Some(leader) if leader == context.node() => drop(registry.take_samples(&report)),
            Some(leader) => {
                let body = Reply::Array(vec![Reply::simple("used"), Reply::bulk(report)]);
                if let Some(Reply::Integer(bytes @ 1..)) = call_node(&context, leader, &body).await
                {
                    registry
                        .usage
                        .live_bytes
                        .store(bytes.unsigned_abs(), Ordering::Relaxed);
                }
            }
            None => {}
        }
    }
}
