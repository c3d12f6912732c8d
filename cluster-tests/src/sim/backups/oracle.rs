//! Compares what the product says of histories and targets with the writes that were applied.

use std::sync::atomic::AtomicU64;

use kelp_backup::{RepositoryError, Restored};
use kelp_raft::{RestoreAs, Until};
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{NodeId, Relation, Revision};
use kelp_storage::testing::MemFs;

use super::driver::Driver;
use super::offline::{self, Restore, Verdict};
use super::site::{Branch, Site, Writes, writes_of};
use super::store::{Frozen, Objects};
use crate::sim::Failure;
use crate::sim::scenario::demand;

/// The positions that are related after each step.
const RELATED_COUNT: usize = 24;

/// A write is seen a few ticks after its stamp, and a restart may hold the cluster's clock back.
const CLOCK_SLACK_MILLIS: u64 = 2_000;

/// The text of a target that is refused for its history.
const REFUSAL: &str = "set backup_to to another";

/// The last revision and the writes of a restore without a goal, or its refusal.
pub(super) type PlainRestore = Result<(Revision, Writes), String>;

/// What has happened to a target.
#[derive(Default)]
pub(super) struct Record {
    /// The writes of its last plain restore. It must never lose them.
    pub(super) restored: Writes,
    /// Earlier ends of a plain restore, and when they were checked.
    pub(super) ends: Vec<(u64, Revision)>,
    /// Its objects at the last check.
    objects: Objects,
    /// Whether something has happened that may leave a gap or a damaged generation.
    pub(super) is_disturbed: bool,
}

/// How the backups of a site are in the end.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Health {
    Restorable(Revision),
    Refused(String),
}

impl Site {
    /// Its health, once the archive has `revision`. The error is the report so far.
    pub(super) fn health(&self, revision: Revision) -> Result<Health, String> {
        let report = self.report().ok_or("no leader takes backups")?;
        match (report.problem(), report.restorable_revision) {
            (Some(cause), _) if cause.contains(REFUSAL) => Ok(Health::Refused(cause.to_owned())),
            (None, Some(restorable))
                if report.archived_revision >= Some(revision.get()) && !report.is_running =>
            {
                Ok(Health::Restorable(Revision::new(restorable)))
            }
            _ => Err(format!(
                "the backups are neither healthy nor refused: {report:?}"
            )),
        }
    }
}

impl Driver {
    /// Waits until the backups are healthy, or name an obstacle.
    pub(super) fn settle(&mut self) -> Result<Health, Failure> {
        self.until("a request is still late", |driver| {
            !driver.site.schedule.bucket.contents().has_late_changes()
        })?;
        let written = self.site.branch.end;
        self.until("no write is applied", |driver| {
            driver.site.branch.writes.keys().next_back() > Some(&written)
        })?;
        let revision = self.site.branch.end;
        self.wait(|driver| driver.site.health(revision))
    }

    /// After a step of an ordinary life, the backups are healthy again and all checks hold.
    pub(super) fn expect_health(&mut self) -> Result<(), Failure> {
        match self.settle()? {
            Health::Restorable(revision) => self.check_healthy(revision),
            Health::Refused(cause) => Err(Failure::Demand(format!(
                "the own target is refused: {cause}"
            ))),
        }
    }

    /// What the health claims can be restored, and is of this history.
    pub(super) fn check_healthy(&mut self, claimed: Revision) -> Result<(), Failure> {
        self.check_relations()?;
        let (verdict, plain) = self.check_target()?;
        let (reached, writes) = plain.map_err(|cause| {
            Failure::Demand(format!("a healthy target cannot be restored: {cause}"))
        })?;
        demand(
            reached >= claimed && self.site.branch.has(reached, &writes),
            || {
                format!(
                    "the health claims revision {claimed}, and a restore gives revision {reached}, or another history"
                )
            },
        )?;
        let contents = self.site.schedule.bucket.contents();
        let (writer_count, has_landed_late) = (contents.writers.len(), contents.has_landed_late);
        drop(contents);
        demand(writer_count <= 1, || {
            "two clusters have taken one target".to_owned()
        })?;
        // A node that was rebuilt from a snapshot lacks the log, and its archive begins again.
        let purges = self.plan.knobs.retention != kelp_raft::LogRetention::default();
        let fault = verdict
            .fault()
            .filter(|_| !(self.record.is_disturbed || has_landed_late || purges));
        demand(fault.is_none(), || {
            format!("verify fails without a cause: {fault:?}")
        })?;
        if verdict.fault().is_none() && !self.record.is_disturbed {
            self.check_promised_time()?;
        }
        self.record.ends.push((self.wall().get(), reached));
        Ok(())
    }

    /// Verify says what the restores do, and each of those gives a state that has existed. Returns
    /// the verdict and the plain restore.
    pub(super) fn check_target(&mut self) -> Result<(Verdict, PlainRestore), Failure> {
        let objects = self.site.schedule.bucket.contents().objects.clone();
        let store = || Frozen::of(objects.clone());
        let verdict = offline::verify(store(), FIRST_SHARD)
            .map_err(|error| Failure::Demand(format!("verify ends with: {error}")))?;
        let plain = self
            .restore(store(), None)?
            .map(|(restored, writes)| (restored.reached, writes));
        demand(plain.is_ok() == verdict.obstacle.is_none(), || {
            format!(
                "verify says {:?}, and a restore {:?}",
                verdict.obstacle,
                plain.as_ref().err()
            )
        })?;
        if let Ok((_, writes)) = &plain {
            let lost = self
                .record
                .restored
                .iter()
                .find(|(revision, key)| writes.get(revision) != Some(key));
            demand(lost.is_none(), || {
                format!("the target has lost the write {lost:?}")
            })?;
            self.record.restored.clone_from(writes);
        }
        if !verdict.coverage.spans.is_empty() {
            let span = *self.rng.pick(&verdict.coverage.spans);
            let revision = Revision::new(
                self.rng
                    .within(span.from.revision.get(), span.to.revision.get()),
            );
            let time_ms = self.rng.within(span.from.time_ms, span.to.time_ms);
            for until in [Until::Revision(revision), Until::Time(time_ms)] {
                let failure = self.restore(store(), Some(until))?.err();
                // A generation is dated by the clock of its node.
                let failure =
                    failure.filter(|cause| !cause.contains("the generation for that time"));
                demand(failure.is_none(), || {
                    format!("verify promises {until:?}, and a restore says {failure:?}")
                })?;
            }
        }
        self.check_restore_during_pruning(objects, plain.is_ok())?;
        Ok((verdict, plain))
    }

    /// Restores, and checks a result against the branches. The inner error is the product's refusal.
    pub(super) fn restore(
        &mut self,
        store: Frozen,
        until: Option<Until>,
    ) -> Result<Result<(Restored, Writes), String>, Failure> {
        let (restored, writes, _) = match self.restore_as(NodeId::new(1), store, until) {
            Ok(found) => found,
            Err(refusal) => return Ok(Err(refusal.to_string())),
        };
        self.count("restores");
        let others = self
            .branches
            .iter()
            .chain(self.other.as_ref().map(|other| &other.branch));
        let mut branches = others
            .chain([&self.site.branch])
            .filter(|own| own.has(restored.reached, &writes));
        let is_right = match until {
            Some(Until::Revision(revision)) => {
                restored.reached == revision && branches.next().is_some()
            }
            Some(Until::Time(time_ms)) => {
                restored.time_ms <= time_ms
                    && branches.any(|own| own.was_at(restored.reached, time_ms))
            }
            None => branches.next().is_some(),
        };
        demand(is_right, || {
            format!(
                "a restore to {until:?} gives a state that never existed: {restored:?} with {} keys",
                writes.len()
            )
        })?;
        Ok(Ok((restored, writes)))
    }

    pub(super) fn restore_as(
        &self,
        node: NodeId,
        store: Frozen,
        until: Option<Until>,
    ) -> Result<(Restored, Writes, MemFs), RepositoryError> {
        Restore {
            role: RestoreAs::Cluster,
            until,
            node,
            now: self.wall(),
        }
        .run(store, writes_of)
    }

    /// `Past` is true, and a true past is never another history.
    pub(super) fn check_relations(&mut self) -> Result<(), Failure> {
        let (cluster, leader) = (&self.site.cluster, self.site.cluster.leader());
        let Some(raft) = leader.and_then(|leader| cluster.node(leader).replica()) else {
            return Ok(());
        };
        let writes = writes_of(&raft.state().view());
        for _ in 0..RELATED_COUNT.min(self.samples.len()) {
            let sample = self.rng.pick(&self.samples);
            let is_past = writes.get(&sample.write.0) == Some(&sample.write.1);
            // A backup of 0.3.0 says nothing about epochs.
            let mut without_epoch = sample.position.clone();
            (without_epoch.epoch, without_epoch.applied) = (None, None);
            for position in [&sample.position, &without_epoch] {
                let relation = raft.relate(cluster.setup().knobs.cluster, position);
                let relation = relation.map_err(|error| Failure::Demand(error.to_string()))?;
                // The first writes of a cluster can come before it has a directory or an epoch.
                let has_evidence = position.epoch.is_some() || sample.write.0.get() > 40 << 16;
                let is_right = match relation {
                    Relation::Past => is_past,
                    Relation::Other(_) => !(is_past && has_evidence),
                    Relation::Likely | Relation::Ahead(_) => true,
                };
                demand(is_right, || {
                    format!("{position:?} is called {relation:?}; is it the past: {is_past}")
                })?;
            }
        }
        Ok(())
    }

    fn check_promised_time(&mut self) -> Result<(), Failure> {
        let schedule = &self.site.schedule;
        let promised_ms =
            u64::try_from(schedule.every.as_millis()).unwrap_or(0) * schedule.keep.get() as u64;
        let start_ms = self.wall().get().saturating_sub(promised_ms);
        let Some((_, revision)) = self
            .record
            .ends
            .iter()
            .find(|(at_ms, _)| *at_ms >= start_ms)
            .copied()
        else {
            return Ok(());
        };
        let failure = self
            .restore(
                self.site.schedule.bucket.frozen(),
                Some(Until::Revision(revision)),
            )?
            .err();
        demand(failure.is_none(), || {
            format!("the promised revision {revision} is gone: {failure:?}")
        })
    }

    /// The restore begins with the objects of the last check, and meets those of now.
    fn check_restore_during_pruning(
        &mut self,
        later: Objects,
        is_intact: bool,
    ) -> Result<(), Failure> {
        let earlier = std::mem::replace(&mut self.record.objects, later.clone());
        if earlier.is_empty() || !is_intact || self.record.is_disturbed {
            return Ok(());
        }
        let requests_left = AtomicU64::new(self.rng.within(1, 24));
        let failure = self
            .restore(
                Frozen {
                    earlier,
                    later,
                    requests_left,
                },
                None,
            )?
            .err();
        self.count("restores during pruning");
        demand(
            failure
                .as_ref()
                .is_none_or(|cause| cause.contains("pruning")),
            || format!("a restore that meets pruning says: {failure:?}"),
        )
    }
}

impl Branch {
    /// Whether it had these writes at `revision`.
    fn has(&self, revision: Revision, writes: &Writes) -> bool {
        revision <= self.end && self.writes.range(..=revision).eq(writes)
    }

    /// Whether it had no later write than `revision` at that time.
    fn was_at(&self, revision: Revision, time_ms: u64) -> bool {
        let mut later = self.seen_ms.iter().filter(|(own, _)| **own > revision);
        later.all(|(_, seen_ms)| seen_ms + CLOCK_SLACK_MILLIS > time_ms)
    }
}
