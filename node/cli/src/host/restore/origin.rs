//! Restores a backup of either kind into a new database.

use std::path::Path;
use std::sync::Arc;

use kelp_backup::{Destination, Goal, Repository, RestorePlan};
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Exit, Failure, terminal};
use kelp_raft::{NewCluster, Restoration, RestoreAs, RestoreError, Until};
use kelp_seams::SystemClock;
use kelp_server::node::GROUP;
use kelp_server::process::seams;
use kelp_server::replica::features::KNOWN_FEATURES;
use kelp_state::{ClusterId, GroupId, Member, NodeId, Revision};
use kelp_storage::{Backup, BackupFolder, Database, DatabaseOptions};

use super::directory::Restored;
use crate::transfer::backup::place::{self, Place};
use crate::transfer::backup::{backup_failure, generations, with_progress};

/// What is restored.
pub(crate) enum Origin {
    Single(BackupFolder, Backup),
    Generations(Box<(Repository, RestorePlan)>),
}

impl Origin {
    /// `place` is that of `shard`.
    pub(crate) fn find(place: Place, shard: GroupId, goal: Option<&Goal>) -> Result<Self, Failure> {
        let path = match place {
            Place::Single(path) => path,
            Place::Generations(repository) => {
                let plan = generations::wait(repository.plan(goal))?;
                return Ok(Self::Generations(Box::new((repository, plan))));
            }
        };
        let folder = place::folder(&path);
        let backup = folder.read().map_err(|error| backup_failure(&error))?;
        let until = goal
            .map(|goal| goal.of_shard(shard))
            .transpose()
            .map_err(Failure::usage)?;
        if until.is_some_and(|until| until != Until::Revision(Revision::new(backup.revision))) {
            return Err(Failure::refused(format!(
                "{} is a single backup, which has one state: `--until revision:{}` names it",
                path.display(),
                backup.revision
            )));
        }
        Ok(Self::Single(folder, backup))
    }

    pub(crate) fn backup(&self) -> &Backup {
        match self {
            Self::Single(_, backup) => backup,
            Self::Generations(planned) => &planned.1.generation().backup,
        }
    }

    /// Like `restore`, for a database that is only read, and on which no node is to start.
    pub(crate) fn restore_for_reading(
        self,
        directory: &Path,
        role: RestoreAs,
    ) -> Result<Restored, Failure> {
        let new = NewCluster {
            cluster: ClusterId::new(self.backup().owner.map(|byte| !byte)),
            group: GROUP,
            node: NodeId::new(1),
            member: Member::default(),
        };
        self.restore(directory, &new, role, true)
    }

    /// Creates a database in `directory`, and closes it.
    pub(super) fn restore(
        self,
        directory: &Path,
        new: &NewCluster,
        role: RestoreAs,
        keeps_users: bool,
    ) -> Result<Restored, Failure> {
        let database = &open(directory)?;
        let ends = match self {
            Self::Single(folder, backup) => {
                let folder = with_progress(folder, &backup, "restoring");
                let restored = Restoration::begin(database, &backup, new, role)
                    .and_then(|begun| begun.finish_from(&folder, &backup, keeps_users));
                restored
                    .map(|revision| (revision, None))
                    .map_err(|error| failure(&error))
            }
            Self::Generations(planned) => {
                let into = Destination {
                    database,
                    new,
                    role,
                    known: KNOWN_FEATURES,
                    keeps_users,
                };
                replay(&planned.0, planned.1, into)
                    .map(|own| (own.revision, Some((own.reached, own.time_ms))))
            }
        };
        let closed = database.close();
        let (revision, reached) = ends?;
        closed.map_err(|error| Failure::caused(Exit::Refused, &error))?;
        Ok(Restored {
            node: new.node,
            cluster: new.cluster,
            revision,
            reached,
        })
    }
}

pub(crate) fn open(directory: &Path) -> Result<Database, Failure> {
    let options = DatabaseOptions::default();
    let database = Database::open(directory, options, seams(Arc::new(SystemClock::new()))?);
    database.map_err(|error| Failure::caused(Exit::Refused, &error))
}

fn replay(
    repository: &Repository,
    plan: RestorePlan,
    into: Destination<'_>,
) -> Result<kelp_backup::Restored, Failure> {
    let files = plan.generation().files().ok();
    let total = files.map(|files| files.iter().map(|file| file.bytes).sum());
    let progress = Progress::start("restoring", Measure::Bytes(total));
    let outcome =
        generations::wait(repository.restore(plan, into, &|bytes| progress.advance(bytes)))?;
    drop(progress);
    if let Some(damage) = &outcome.passed_over {
        terminal::message(format!(
            "{damage}; an earlier generation and the archive have made up for it"
        ));
    }
    if outcome.confirmed < outcome.restored.reached {
        terminal::message(format!(
            "the changes after revision {} could not be checked: no hash of the old cluster was reached",
            outcome.confirmed
        ));
    }
    Ok(outcome.restored)
}

pub(super) fn failure(error: &RestoreError) -> Failure {
    match error {
        RestoreError::Backup(error) => backup_failure(error),
        RestoreError::SameCluster(_) => Failure::caused(Exit::Refused, error)
            .hint("a restored cluster needs certificates of its own: `kelp certs init`"),
        error => Failure::caused(Exit::Refused, error),
    }
}
