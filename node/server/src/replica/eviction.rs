//! Keeps the live bytes below `maxmemory`. Only the leader works, and only while a limit is set.
//!
//! A walk over one read view measures the live bytes and ranks the keys. The result plus all bytes
//! written since is an upper estimate, which decides when to walk again. Far from the limit, [`relief`]
//! evicts, and starts or ends `OOM`, without a measurement.

mod relief;
mod usage;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kelp_raft::WriteVolume;
use kelp_redis::eviction::{Candidates, Walk};
use kelp_redis::{Direction, Reply, Settings};
use kelp_seams::{Executor, Monotonic};
use kelp_state::Term;

use super::proposer::holds::Hold;
use super::{Replica, maintenance};

pub(crate) use usage::Usage;

/// How often the estimate is compared with the limit.
const PERIOD: Duration = Duration::from_millis(100);
/// How often the sample is checked after an eviction. One round frees at most 15% of the limit, and
/// writers fill that part of a small cache in less than [`PERIOD`].
const BUSY_PERIOD: Duration = Duration::from_millis(5);
/// Eviction frees this fraction of the limit beyond the excess, so that walks are rare.
const HEADROOM_DIVISOR: u64 = 20;
/// A walk pauses this many times as long as it reads, unless the last one has evicted keys.
const PAUSE_FACTOR: u32 = 3;
/// Below the limit, changed data is measured for INFO after this many times a walk's duration.
const REFRESH_FACTOR: u32 = 50;

/// After this many walks whose candidates were all written again in time, that no longer saves them.
const CONFLICTS_MAX: u32 = 2;

/// The result of a walk.
#[derive(Clone, Copy)]
struct Measurement {
    bytes: u64,
    /// Read before the view was taken.
    volume: WriteVolume,
    /// In another term, a snapshot may have replaced the state.
    term: Term,
    /// Apply publishes a new limit before the writes that precede it in its entry.
    limit: u64,
    refresh_at: Monotonic,
}

struct Evictor<'a> {
    replica: &'a Replica,
    /// Reports to all nodes what their writes must not wait for.
    pacing: Hold<'a>,
    /// The earliest time for the next survey.
    survey_at: Monotonic,
    executor: Arc<dyn Executor>,
    usage: Arc<Usage>,
    /// The walks in a row that were over the limit and evicted nothing.
    conflict_count: u32,
    /// The settings of an eviction that has just ended, with all outcomes known.
    evicted_with: Option<Settings>,
}

/// Runs until the node stops.
pub(crate) async fn run(replica: Arc<Replica>, executor: Arc<dyn Executor>, usage: Arc<Usage>) {
    let (mut evictor, mut last) = (
        Evictor {
            replica: &replica,
            pacing: replica.proposer.holds.begin(),
            survey_at: Monotonic::default(),
            executor,
            usage,
            conflict_count: 0,
            evicted_with: None,
        },
        None,
    );
    loop {
        last = evictor.pause(last).await;
        last = evictor.check(last).await;
    }
}

/// The live bytes at which eviction ends.
fn target_of(settings: Settings) -> u64 {
    settings.maxmemory - settings.maxmemory / HEADROOM_DIVISOR
}

impl Evictor<'_> {
    /// Waits for the next check, and goes on evicting while writers refill the cache before it.
    /// Returns `last` if it still holds.
    async fn pause(&mut self, mut last: Option<Measurement>) -> Option<Measurement> {
        let ticks = self.replica.raft.ticks();
        let (mut end, mut busy) = (ticks.deadline(PERIOD), self.evicted_with.take());
        while let Some(settings) = busy
            && ticks.deadline(BUSY_PERIOD) < end
        {
            ticks.next(BUSY_PERIOD).await;
            if self.is_current(settings) && self.relieve(settings).await.is_none() {
                (end, busy, last) = (ticks.deadline(PERIOD), self.evicted_with.take(), None);
            }
        }
        tokio::time::sleep_until(end).await;
        last
    }

    /// Returns the measurement that holds from now on.
    async fn check(&mut self, last: Option<Measurement>) -> Option<Measurement> {
        let raft = &self.replica.raft;
        let settings = raft.redis_settings();
        self.usage.drop_unneeded(settings);
        if settings.maxmemory == 0 || !self.replica.leads() {
            self.pacing.exempt(0);
            return None;
        }
        let (limit, volume) = (settings.maxmemory, raft.write_volume());
        let holds = |last: &Measurement| last.term == raft.status().term && last.limit == limit;
        let Some(last) = last.filter(holds) else {
            // A walk that misses an eviction in flight would free the same bytes with other keys.
            maintenance::catch_up(self.replica).await?;
            return self.enforce(settings, u64::MAX, PAUSE_FACTOR).await;
        };
        self.relieve(settings).await?;
        let estimate = last.bytes + (volume.bytes - last.volume.bytes);
        let is_due = estimate > limit
            || settings.is_full
            || self.replica.clock.monotonic() >= last.refresh_at;
        let is_evicting = last.bytes > limit && !settings.is_full;
        if is_evicting || (is_due && volume.count != last.volume.count) {
            let pause_factor = if is_evicting { 0 } else { PAUSE_FACTOR };
            return self.enforce(settings, estimate, pause_factor).await;
        }
        self.usage.live_bytes.store(estimate, Ordering::Relaxed);
        Some(last)
    }

    /// Measures, then evicts or changes `is_full`.
    async fn enforce(
        &mut self,
        settings: Settings,
        estimate: u64,
        pause_factor: u32,
    ) -> Option<Measurement> {
        let (replica, limit) = (self.replica, settings.maxmemory);
        let target = target_of(settings);
        let (volume, term, started) = (
            replica.raft.write_volume(),
            replica.raft.status().term,
            replica.clock.monotonic(),
        );
        let candidates = Candidates::new(estimate.saturating_sub(target));
        let (bytes, mut candidates) = self.walk(settings, candidates, pause_factor).await?;
        let now = replica.clock.monotonic();
        let refresh_at = now + now.saturating_duration_since(started) * REFRESH_FACTOR;
        self.usage.live_bytes.store(bytes, Ordering::Relaxed);
        let evictable_bytes = candidates.offered_bytes();
        let is_full = bytes.saturating_sub(evictable_bytes) > limit;
        if is_full != settings.is_full {
            self.set_full(settings, is_full, bytes).await?;
        }
        let conflict_count = std::mem::take(&mut self.conflict_count);
        if bytes > limit && evictable_bytes > 0 {
            if conflict_count >= CONFLICTS_MAX {
                candidates.ignore_revisions();
            }
            self.conflict_count = conflict_count.saturating_add(1);
            for batch in candidates.into_batches(bytes - target) {
                let mut command = settings.conditional_command("kelp.evict");
                command.extend(batch);
                self.is_current(settings).then_some(())?;
                if maintenance::propose(replica, command).await? != Reply::Integer(0) {
                    self.conflict_count = 0;
                }
            }
            self.evicted_with = (!is_full).then_some(settings);
        }
        Some(Measurement {
            bytes,
            volume,
            term,
            limit,
            refresh_at,
        })
    }

    /// Starts or ends `OOM`.
    async fn set_full(&self, settings: Settings, is_full: bool, bytes: u64) -> Option<()> {
        let mut command = settings.conditional_command("kelp.full");
        command.push(u8::from(is_full).to_string().into());
        maintenance::propose(self.replica, command).await?;
        let limit = settings.maxmemory;
        tracing::info!(is_full, bytes, limit, "the maxmemory state has changed");
        Some(())
    }

    async fn walk(
        &mut self,
        settings: Settings,
        mut candidates: Candidates,
        pause_factor: u32,
    ) -> Option<(u64, Candidates)> {
        let (mut view, mut walk) = (self.replica.raft.state().view(), Walk::default());
        loop {
            let (usage, now) = (Arc::clone(&self.usage), self.replica.clock.monotonic());
            let served = self.replica.raft.slot_guard().served();
            let step = move || {
                let mut keys = view
                    .redis(0)?
                    .read(|store| walk.step(|span| store.scan(span, Direction::Forward)))?;
                if let Some(served) = served {
                    let leaving = keys
                        .extract_if(.., |own| served.check_key(own.database, &own.key).is_err());
                    walk.bytes -= leaving.map(|key| key.bytes).sum::<u64>();
                }
                let time = view.time()?;
                if let Some(order) = settings.eviction_order() {
                    for key in keys
                        .into_iter()
                        .filter(|key| settings.may_evict(key.deadline))
                    {
                        candidates.offer(usage.rank(order, &key, time.unix_offset, now), key);
                    }
                }
                Ok((view, walk, candidates))
            };
            (view, walk, candidates) = maintenance::read(&*self.executor, step).await?;
            self.is_current(settings).then_some(())?;
            if walk.is_complete() {
                return Some((walk.bytes, candidates));
            }
            let elapsed = self
                .replica
                .clock
                .monotonic()
                .saturating_duration_since(now);
            tokio::time::sleep(elapsed * pause_factor).await;
            self.relieve(settings).await?;
        }
    }

    /// Whether this node still leads, with the same limit and policy.
    fn is_current(&self, settings: Settings) -> bool {
        let now = self.replica.raft.redis_settings();
        self.replica.leads()
            && (now.maxmemory, now.policy()) == (settings.maxmemory, settings.policy())
    }
}
