//! Reports what a restore would do, by its plan for a fresh listing, and has the obstacles removed.

use std::time::Duration;

use kelp_backup::{Coverage, Point, Scope};
use kelp_seams::mutant;
use tokio::time::{Instant, timeout};

use super::leader::{Failure, Leader, Part};
use crate::base::lock::lock;

/// How often the newest state is planned. That lists the archive since the newest generation.
const CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// The same while that plan fails.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// How often all generations are planned. That lists the whole archive.
const FULL_CHECK_INTERVAL: Duration = Duration::from_hours(1);

/// The result of one check.
struct Finding {
    /// The end of a plain restore, or why it would fail.
    reach: Result<Point, Failure>,
    /// Whether the restore would begin with the newest generation.
    is_newest_intact: bool,
    has_marker: bool,
    /// Only after a check of all generations.
    coverage: Option<Coverage>,
}

impl Leader<'_> {
    /// Never ends.
    pub(super) async fn check_health(&self) {
        let (mut full, mut mended_at, mut has_failed) =
            (None::<(Instant, u64)>, None::<Instant>, false);
        loop {
            let pause = if has_failed {
                RETRY_PAUSE
            } else {
                CHECK_INTERVAL
            };
            let _is_due = timeout(pause, self.check_due.notified()).await;
            let (added_count, has_base) = {
                let state = self.state();
                (state.added_count, state.has_base())
            };
            let archived = self.archived();
            if !*self.is_admitted.borrow() || !has_base {
                self.report(None);
                self.note(Part::Plan, None);
                continue;
            }
            let is_recent = |(at, count): (Instant, u64)| {
                count == added_count && at.elapsed() < FULL_CHECK_INTERVAL
            };
            let is_full = !full.is_some_and(is_recent);
            // The archive reports a target that does not answer.
            let Some(finding) = self
                .find(is_full)
                .await
                .filter(|_| self.state().added_count == added_count)
            else {
                has_failed = true;
                continue;
            };
            if let Some(Coverage { spans, faults, .. }) = finding.coverage {
                full = Some((Instant::now(), added_count));
                self.task.backups.update(|progress| {
                    progress.restorable_since_ms = spans.last().map(|span| span.from.time_ms);
                    progress.missing = faults.into_iter().next_back();
                });
            }
            let reach = finding.reach.as_ref().ok().copied();
            self.report(reach);
            // The parent of a new shard needs a few seconds to archive the split.
            let is_early = self.state().newest.is_none() && !has_failed;
            has_failed = reach.is_none();
            let cause = finding.reach.err().filter(|_| !is_early);
            self.note(
                Part::Plan,
                cause.map(|cause| format!("a restore would fail: {cause}")),
            );
            let is_broken = reach.is_none() || !finding.is_newest_intact;
            let is_short = reach.map(|own| own.revision) < archived;
            if (is_broken || is_short || !finding.has_marker)
                && mended_at.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL)
            {
                (mended_at, full) = (Some(Instant::now()), None);
                self.mend(is_broken);
            }
        }
    }

    async fn find(&self, is_full: bool) -> Option<Finding> {
        if let Some(revision) = self.archived().filter(|_| mutant!("health_by_last_upload")) {
            let reach = Ok(Point {
                revision,
                time_ms: self.task.replica.clock.wall().get(),
            });
            return Some(Finding {
                reach,
                is_newest_intact: true,
                has_marker: true,
                coverage: None,
            });
        }
        let scope = if is_full {
            Scope::All
        } else {
            Scope::Restore(None)
        };
        let inventory = self.repository.inventory(scope).await.ok()?;
        let found = self.blocking(move |_| {
            let plan = inventory.plan(None);
            Ok::<_, Failure>(Finding {
                is_newest_intact: plan.as_ref().is_ok_and(|plan| plan.passed_over().is_none()),
                reach: plan
                    .map(|plan| plan.reach())
                    .map_err(|error| error.to_string()),
                has_marker: inventory.has_marker(),
                coverage: is_full.then(|| inventory.coverage()),
            })
        });
        found.await.ok()
    }

    fn report(&self, reach: Option<Point>) {
        self.task.backups.update(|progress| {
            progress.restorable_revision = reach.map(|own| own.revision.get());
            progress.restorable_ms = reach.map(|own| own.time_ms);
        });
    }

    /// A survey writes the marker, and archives again what the log still has.
    fn mend(&self, needs_generation: bool) {
        self.state().needs_survey = true;
        self.archive_due.notify_one();
        if needs_generation && !lock(&self.task.backups.progress).is_running {
            self.task.backups.wanted.notify_one();
        }
    }
}
