//! Keeps the limit without a measurement, when the data changes faster than it is measured (docs/adr/0078).
//!
//! The node's sample of the rows gives the excess and a threshold of rank. A walk evicts the keys
//! up to that rank as it meets them, so the cost of a key does not grow with the data. If the
//! policy keeps too much, `OOM` starts instead.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_redis::eviction::{Candidates, Rank, SizedKey, Survey};
use kelp_redis::{Direction, Reply, Settings};

use super::{Evictor, target_of};
use crate::replica::maintenance;

/// It starts at this fraction above the limit: twice the standard error of the sample, and half of
/// the excess at which writes wait.
const EXCESS_DIVISOR: u64 = 20;

/// A survey that has evicted nothing is repeated after this many times its duration, and `PAUSE_MIN`.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// The rank of a key, if it may be evicted.
type Ranking = Arc<dyn Fn(&SizedKey) -> Option<Rank> + Send + Sync>;

impl Evictor<'_> {
    /// `None` if it has failed, or has changed the state so that a measurement in progress is of no use.
    pub(super) async fn relieve(&mut self, settings: Settings) -> Option<()> {
        let (replica, limit) = (self.replica, settings.maxmemory);
        if settings.is_full {
            self.pacing.exempt(0);
            let estimate = replica.raft.counts().estimate(replica.raft.now());
            if estimate.is_complete && estimate.bytes < target_of(settings) {
                self.set_full(settings, false, estimate.bytes).await;
                return None;
            }
            return Some(());
        }
        let (mark, mut has_evicted) = (limit.saturating_add(limit / EXCESS_DIVISOR), false);
        while replica.clock.monotonic() >= self.survey_at {
            if self.sampled_bytes() <= mark {
                self.pacing.exempt(0);
                break;
            }
            let (ranking, started) = (self.ranking(settings), replica.clock.monotonic());
            let survey = self.survey(Arc::clone(&ranking)).await?;
            self.pacing.exempt(survey.uncounted_bytes);
            if survey.kept_bytes > mark {
                self.set_full(settings, true, survey.live_bytes).await;
                return None;
            }
            // Rows that are newer than the survey may be those of a copy in progress.
            let is_over = survey.live_bytes > mark;
            let elapsed = replica.clock.monotonic().saturating_duration_since(started);
            let is_relieved = is_over && self.evict_lowest(settings, &survey, ranking).await?;
            // Near the limit only a measurement starts OOM, so it must go on while that may be due.
            if is_relieved && survey.kept_bytes <= limit {
                has_evicted = true;
            } else {
                self.survey_at = replica.clock.monotonic() + PAUSE_MIN + elapsed * PAUSE_FACTOR;
            }
        }
        self.evicted_with = has_evicted.then_some(settings);
        (!has_evicted).then_some(())
    }

    fn sampled_bytes(&self) -> u64 {
        let raft = &self.replica.raft;
        raft.counts().estimate(raft.now()).bytes
    }

    fn ranking(&self, settings: Settings) -> Ranking {
        let (usage, now) = (Arc::clone(&self.usage), self.replica.clock.monotonic());
        let unix_offset = self.replica.raft.now().unix_offset;
        Arc::new(move |key| {
            let order = settings.eviction_order();
            let order = order.filter(|_| settings.may_evict(key.deadline))?;
            Some(usage.rank(order, key, unix_offset, now))
        })
    }

    async fn survey(&self, ranking: Ranking) -> Option<Survey> {
        let raft = self.replica.raft.clone();
        let read = move || {
            let ((rows, view), served) = (raft.counts().sampled_rows(), raft.slot_guard().served());
            view.redis(0)?
                .read(|store| Survey::of(store, rows, served, &*ranking))
        };
        maintenance::read(&*self.executor, read).await
    }

    /// Returns whether it has evicted any key.
    async fn evict_lowest(
        &self,
        settings: Settings,
        survey: &Survey,
        ranking: Ranking,
    ) -> Option<bool> {
        let excess = || {
            let bytes = self.sampled_bytes().saturating_sub(survey.uncounted_bytes);
            self.usage.live_bytes.store(bytes, Ordering::Relaxed);
            bytes.saturating_sub(target_of(settings))
        };
        let Some(threshold) = survey.threshold(target_of(settings)) else {
            return Some(false);
        };
        let (mut walk, mut has_evicted) = (survey.walk(threshold), false);
        while excess() > 0 && !walk.is_complete() {
            let (view, ranking) = (self.replica.raft.state().view(), Arc::clone(&ranking));
            let step = move || {
                let is_low = |key: &SizedKey| ranking(key).is_some_and(|rank| rank <= threshold);
                let keys = view.redis(0)?.read(|store| {
                    walk.step_among(&|span| store.scan(span, Direction::Forward), &is_low)
                })?;
                let mut candidates = Candidates::new(u64::MAX);
                for key in keys {
                    candidates.offer(ranking(&key).unwrap_or(threshold), key);
                }
                Ok((walk, candidates))
            };
            let candidates;
            (walk, candidates) = maintenance::read(&*self.executor, step).await?;
            self.is_current(settings).then_some(())?;
            let mut proposals = Vec::new();
            for batch in candidates.into_batches(excess()) {
                let command = [settings.conditional_command("kelp.evict"), batch].concat();
                proposals.push(maintenance::propose(self.replica, command));
            }
            for reply in join_all(proposals).await {
                has_evicted |= reply? != Reply::Integer(0);
            }
        }
        Some(has_evicted)
    }
}
