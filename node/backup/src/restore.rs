//! Restores a plan into a database. The database blocks, so no node may share the caller's thread.

mod replay;

use kelp_raft::{NewCluster, Restoration, RestoreAs, Until};
use kelp_state::{KnownFeatures, Revision};
use kelp_storage::Database;
use kelp_storage::raft::StagedVersion;

use crate::error::{RepositoryError, Result, time_text};
use crate::inventory::{Faults, Scope};
use crate::plan::RestorePlan;
use crate::repository::Repository;
use crate::until::Goal;

/// Each plan after the first is due to another damaged table, or to pruning.
const PLANS_MAX: usize = 16;

/// What a backup is to become.
#[derive(Clone, Copy)]
pub struct Destination<'a> {
    /// It is empty.
    pub database: &'a Database,
    /// Its cluster and first member.
    pub new: &'a NewCluster,
    /// Its shard.
    pub role: RestoreAs,
    /// The feature versions of this program.
    pub known: KnownFeatures,
    /// False leaves out the users.
    pub keeps_users: bool,
}

/// The end of a restored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The last revision of the old cluster that it has.
    pub reached: Revision,
    /// The Unix time of its last entry, in milliseconds.
    pub time_ms: u64,
    /// The revision after which the new cluster continues.
    pub revision: Revision,
}

/// A finished restore.
#[non_exhaustive]
pub struct Outcome {
    /// Where it ends.
    pub restored: Restored,
    /// The last revision that the generation has, or that a hash or an epoch has confirmed.
    pub confirmed: Revision,
    /// Why the newest generation was not used, if it was not.
    pub passed_over: Option<RepositoryError>,
}

impl Repository {
    /// Plans a restore up to `goal`, or of all that the repository has.
    pub async fn plan(&self, goal: Option<&Goal>) -> Result<RestorePlan> {
        let until = goal.map(|goal| goal.of_shard(self.shard())).transpose();
        let until = until.map_err(RepositoryError::Configuration)?;
        let inventory = self.inventory(Scope::Restore(until)).await?;
        let plan = inventory.plan(until);
        let times = inventory.names.iter().map(|name| name.taken_ms);
        let times: Vec<_> = times
            .chain(inventory.origin.map(|origin| origin.time_ms))
            .collect();
        let ends = inventory
            .segments
            .last()
            .map(|last| last.time_ms)
            .into_iter()
            .chain(times.iter().copied());
        let last_ms = ends.fold(self.clock.wall().get(), u64::max);
        let first_ms = times.iter().min();
        let time = goal
            .zip(first_ms)
            .and_then(|(goal, first_ms)| goal.time_within(*first_ms, last_ms));
        let (Some(Until::Revision(number)), Some(time)) = (until, time.map(time_text)) else {
            return plan;
        };
        Err(RepositoryError::NotCovered(match plan {
            Ok(_) => format!(
                "{number} is both a revision and a Unix time of this backup: write `--until revision:{number}` or `--until {time}`"
            ),
            Err(cause) => format!("{cause}; if {number} is a Unix time, write `--until {time}`"),
        }))
    }

    /// Restores, durably when this returns. It plans again if a table is damaged or was pruned.
    /// `on_read` gets the size of each piece of a table.
    pub async fn restore(
        &self,
        mut plan: RestorePlan,
        into: Destination<'_>,
        on_read: &dyn Fn(u64),
    ) -> Result<Outcome> {
        let (until, mut faults) = (plan.legs.last().and_then(|own| own.until), Faults::new());
        let (restoration, staged) = loop {
            let restoration =
                Restoration::begin(into.database, &plan.generation.backup, into.new, into.role)?;
            match self
                .stage(&plan, &restoration, into.database, on_read)
                .await
            {
                Err(RepositoryError::Damaged { object, fault }) if faults.len() < PLANS_MAX => {
                    faults.insert(object, fault);
                    let inventory = self.inventory_with(Scope::Restore(until), &faults).await?;
                    plan = match inventory.plan(until) {
                        Err(RepositoryError::NotCovered(cause)) => {
                            let cause = format!(
                                "{cause}; `kelp backup verify` also reads the earlier tables"
                            );
                            return Err(self
                                .explain(&plan, RepositoryError::NotCovered(cause))
                                .await);
                        }
                        Err(cause) => return Err(self.explain(&plan, cause).await),
                        Ok(next) => next,
                    };
                }
                staged => break (restoration, staged?),
            }
        };
        restoration.install(staged)?;
        let mut replay = restoration.replay(into.known)?;
        let confirmed = match self.replay(&plan, &mut replay).await {
            Err(cause @ RepositoryError::NotCovered(_)) => {
                return Err(self.explain(&plan, cause).await);
            }
            confirmed => confirmed?,
        };
        let (reached, time_ms) = (replay.revision(), replay.time_ms());
        let revision = restoration.finish(reached, into.keeps_users)?;
        Ok(Outcome {
            restored: Restored {
                reached,
                time_ms,
                revision,
            },
            confirmed,
            passed_over: plan.passed_over(),
        })
    }

    async fn stage(
        &self,
        plan: &RestorePlan,
        restoration: &Restoration<'_>,
        database: &Database,
        on_read: &dyn Fn(u64),
    ) -> Result<StagedVersion> {
        let mut staging =
            database.stage(restoration.keyspace(), &plan.generation.backup.description)?;
        let repository = self.with_generation_of(plan);
        for (number, file) in plan.generation.files()?.iter().enumerate() {
            let write = |offset, piece: bytes::Bytes| {
                on_read(piece.len() as u64);
                staging.write(number, offset, &piece)?;
                Ok(())
            };
            repository.read_table(file, write).await?;
        }
        Ok(staging.finish()?)
    }

    /// Names pruning as the cause if it was.
    async fn explain(&self, plan: &RestorePlan, cause: RepositoryError) -> RepositoryError {
        match self
            .with_generation_of(plan)
            .has(plan.generation.name())
            .await
        {
            Ok(false) => RepositoryError::NotCovered(format!(
                "pruning has removed the generation during the restore; run it again, or name a later point ({cause})"
            )),
            _ => cause,
        }
    }

    fn with_generation_of(&self, plan: &RestorePlan) -> Self {
        self.of_shard(plan.legs.first().map_or(self.shard(), |first| first.shard))
    }
}
