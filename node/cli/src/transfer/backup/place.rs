//! A backup of either kind, and its part for each shard.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_backup::{Point, Repository, Scope, Target, is_shard_folder, shard_path};
use kelp_command::{Environment, Failure};
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, Revision, StateError, StateView};
use kelp_storage::seams::RealFs;
use kelp_storage::{Backup, BackupFolder};

use super::generations::{self, Listed};
use super::{BackupSummary, backup_failure, with_progress};

pub(crate) enum Place {
    Single(PathBuf),
    Generations(Repository),
}

/// The single backup in a directory, which may have those of other shards within it.
pub(crate) fn folder(path: &Path) -> BackupFolder {
    BackupFolder::new(Arc::new(RealFs), path).ignoring(is_shard_folder)
}

fn read(path: &Path) -> Result<Backup, Failure> {
    folder(path).read().map_err(|error| backup_failure(&error))
}

impl Place {
    /// With `has_generations`, a new directory gets those.
    pub(crate) fn open(
        given: &Path,
        has_generations: bool,
        environment: Environment<'_>,
    ) -> Result<Self, Failure> {
        let target = Target::parse(given).map_err(Failure::usage)?;
        let repository = generations::open(target, has_generations, environment)?;
        Ok(repository.map_or_else(|| Self::Single(given.to_owned()), Self::Generations))
    }

    pub(crate) fn of_shard(&self, shard: GroupId) -> Self {
        match self {
            Self::Single(path) => Self::Single(shard_path(path, shard)),
            Self::Generations(repository) => Self::Generations(repository.of_shard(shard)),
        }
    }

    /// The shards that a restore of the newest state needs, in order.
    pub(crate) fn shards(&self) -> Result<Vec<GroupId>, Failure> {
        let folder = match self {
            Self::Single(path) => folder(path),
            Self::Generations(repository) => return generations::wait(repository.shards()),
        };
        let backup = folder.read().map_err(|error| backup_failure(&error))?;
        let state = folder.view(&backup).map_err(StateError::from);
        match state.and_then(|view| StateView::new(view).shard_state()) {
            Ok(Some(state)) if state.own == FIRST_SHARD => {
                Ok(state.map.shards.into_keys().collect())
            }
            Ok(_) => Ok(vec![FIRST_SHARD]),
            // A file is damaged, or the backup is of an embedded database.
            Err(_) => self.verify().map(|_| vec![FIRST_SHARD]),
        }
    }

    /// The states of one shard that can be restored, oldest first; `None` if a log archive also has
    /// those between and after them.
    pub(crate) fn separate_states(&self) -> Result<Option<Vec<Point>>, Failure> {
        match self {
            Self::Single(path) => {
                let backup = read(path)?;
                Ok(Some(vec![Point {
                    revision: Revision::new(backup.revision),
                    time_ms: backup.taken.get(),
                }]))
            }
            Self::Generations(repository) => {
                let inventory = generations::wait(repository.inventory(Scope::All))?;
                let states = inventory.coverage().spans.into_iter().map(|span| span.from);
                Ok((!inventory.has_archive()).then(|| states.collect()))
            }
        }
    }

    /// Whether it has a finished backup.
    pub(super) fn is_used(&self) -> bool {
        match self {
            Self::Single(path) => folder(path).read().is_ok(),
            Self::Generations(repository) => {
                generations::wait(repository.generations()).is_ok_and(|all| !all.is_empty())
            }
        }
    }

    /// Reads all of one shard's files. Returns its newest backup.
    pub(super) fn verify(&self) -> Result<BackupSummary, Failure> {
        match self {
            Self::Single(path) => {
                let backup = read(path)?;
                let verified = with_progress(folder(path), &backup, "verifying").verify();
                BackupSummary::of(&verified.map_err(|error| backup_failure(&error))?)
            }
            Self::Generations(repository) => generations::verify(repository),
        }
    }

    /// The backups of one shard.
    pub(super) fn list(&self) -> Result<Vec<Listed>, Failure> {
        match self {
            Self::Single(path) => {
                let backup = read(path)?;
                let backup = BackupSummary::of(&backup)?;
                Ok(vec![Listed {
                    until_revision: backup.revision,
                    until_ms: backup.taken_ms,
                    gap: false,
                    backup,
                }])
            }
            Self::Generations(repository) => generations::list(repository),
        }
    }
}
