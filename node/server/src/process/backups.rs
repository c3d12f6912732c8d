//! Opens the target of backups with the real disk, network and environment.

use std::sync::Arc;

use kelp_backup::{Repository, Target};
use kelp_command::{Environment, Exit, Failure};
use kelp_seams::ThreadExecutor;
use kelp_storage::Seams;

use crate::config::BackupSettings;
use crate::node::BackupSchedule;

/// The repository at `target`, which is not touched yet. The `AWS_*` variables are checked.
pub fn repository(
    target: Target,
    environment: Environment<'_>,
    seams: &Seams,
) -> Result<Repository, Failure> {
    let opened = Repository::open(target, environment, seams);
    opened.map_err(|error| Failure::caused(Exit::Usage, &error))
}

#[expect(
    clippy::disallowed_methods,
    reason = "credentials come from the environment of the real process"
)]
pub(super) fn schedule(
    settings: Option<&BackupSettings>,
    seams: &Seams,
) -> Result<Option<BackupSchedule>, Failure> {
    let Some(settings) = settings else {
        return Ok(None);
    };
    let environment = |name: &str| std::env::var(name).ok();
    let executor = ThreadExecutor::new(Arc::clone(&seams.clock));
    let seams = Seams {
        executor: Arc::new(executor.with_blocking_threads(BackupSchedule::THREAD_COUNT)),
        ..seams.clone()
    };
    Ok(Some(BackupSchedule {
        repository: repository(settings.target.clone(), &environment, &seams)?,
        executor: seams.executor,
        every: settings.every,
        keep: settings.keep,
    }))
}
