//! Reports what a restore would do, by its plan for a fresh listing, and has the obstacles removed.
//!
//! A listing costs requests, so between two plans the leader adds what it has archived itself.

use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_backup::{Coverage, Point, Scope};
use kelp_seams::mutant;
use kelp_state::Revision;
use tokio::time::{Instant, timeout};

use super::leader::{Failure, Leader, Part};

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

/// A stretch of the archive that the target has acknowledged.
#[derive(Clone, Copy)]
pub(super) struct Appended {
    after: Revision,
    end: Point,
}

impl Appended {
    /// How far a restore gets that reaches `planned` without this stretch.
    fn extend(self, planned: Point) -> Point {
        if !(self.after..=self.end.revision).contains(&planned.revision) {
            return planned;
        }
        Point {
            revision: self.end.revision,
            time_ms: self.end.time_ms.max(planned.time_ms),
        }
    }
}

impl Leader<'_> {
    /// Reports that the archive now continues from `after` to `end`.
    pub(super) fn note_appended(&self, after: Revision, end: Point) {
        {
            let appended = &mut self.state().appended;
            let continued = appended.filter(|own| own.end.revision == after);
            let after = continued.map_or(after, |own| own.after);
            *appended = Some(Appended { after, end });
        }
        let reach = {
            let progress = lock(&self.task.backups.progress);
            progress.restorable_revision.zip(progress.restorable_ms)
        };
        self.report(reach.map(|(revision, time_ms)| Point {
            revision: Revision::new(revision),
            time_ms,
        }));
    }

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
            let is_short = reach.map(|own| own.revision) < archived;
            if is_short {
                // The target has lost some of it.
                self.state().appended = None;
            }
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

    fn report(&self, planned: Option<Point>) {
        let appended = self.state().appended;
        let reach = planned.map(|planned| appended.map_or(planned, |own| own.extend(planned)));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stretch_that_continues_the_plan_extends_it() {
        let point = |revision, time_ms| Point {
            revision: Revision::new(revision),
            time_ms,
        };
        let appended = Appended {
            after: Revision::new(10),
            end: point(20, 500),
        };
        for (planned, reach) in [
            (point(9, 100), point(9, 100)),
            (point(10, 100), point(20, 500)),
            (point(20, 600), point(20, 600)),
            (point(21, 700), point(21, 700)),
        ] {
            assert_eq!(appended.extend(planned), reach);
        }
    }
}
