//! Builds a data directory from a backup.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_backup::Plan;
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Environment, Exit, Failure, files, terminal};
use kelp_raft::{
    ClusterId, Member, NewCluster, NodeId, Restoration, RestoreAs, RestoreError, Revision,
};
use kelp_seams::{Clock, SystemClock};
use kelp_server::node::GROUP;
use kelp_server::process::{IDENTITY_FILE, identity, seams};
use kelp_server::replica::features::{KNOWN_FEATURES, readable_by_all};
use kelp_storage::{Backup, BackupFolder, Database, DatabaseOptions, RealFs, Vfs};

use super::RestoreArgs;
use crate::transfer::backup::place::{self, Place};
use crate::transfer::backup::{backup_failure, generations, with_progress};

/// The staging folder. It is inside the data directory because a mount point cannot be renamed.
pub(crate) const UNFINISHED: &str = "restoring";

/// The first node of the new cluster.
pub(crate) struct Restored {
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) revision: Revision,
    /// From generations: the last revision of the old cluster, and its Unix time in milliseconds.
    pub(crate) reached: Option<(Revision, u64)>,
}

/// What is restored.
enum Origin {
    Single(BackupFolder, Backup),
    Generations(Box<Plan>),
}

/// Creates the data directory, which becomes usable only once it is complete.
pub(crate) fn run(args: &RestoreArgs, environment: Environment<'_>) -> Result<Restored, Failure> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let (_, node, cluster) = identity(&args.certs, Arc::clone(&clock))?;
    let vfs: Arc<dyn Vfs> = Arc::new(RealFs);
    // Strip any trailing slash.
    let directory: PathBuf = args.dir.components().collect();
    let directory = &*directory;
    check_empty(&*vfs, directory)?;
    // Read the backup before writing anything: a wrong path is the most common mistake.
    let origin = Origin::find(args, environment)?;
    Restoration::check(origin.backup(), cluster, args.role()).map_err(|error| match error {
        RestoreError::SameCluster(_) if args.shard.is_some() => {
            Failure::caused(Exit::Refused, &error).hint(
                "--unsafe restores a lost shard into it; a new cluster needs `kelp certs init`",
            )
        }
        error => failure(&error),
    })?;
    let unfinished = directory.join(UNFINISHED);
    let new = NewCluster {
        cluster,
        group: GROUP,
        node,
        member: Member {
            name: args.name.clone().unwrap_or_else(|| format!("n{node}")),
            ..Member::default()
        },
    };
    let options = readable_by_all(&DatabaseOptions::default());
    let database = Database::open(&unfinished, options, seams(clock)?);
    let database = database.map_err(|error| Failure::caused(Exit::Refused, &error))?;
    let restored = origin.restore(&database, &new, args.role(), !args.without_users);
    database.close();
    drop(database);
    let restored = restored
        .map_err(|failure| failure.hint(format!("{} can be removed", unfinished.display())))?;
    move_into_place(&*vfs, &unfinished, directory)
        .map_err(|error| Failure::directory(directory, &error))?;
    Ok(restored)
}

impl Origin {
    fn find(args: &RestoreArgs, environment: Environment<'_>) -> Result<Self, Failure> {
        let place = Place::open(&args.backup, false, environment)?;
        // Before a split, the cluster of an earlier time had one shard.
        if args.shard.is_none() && args.until.is_none() {
            let shards = place.shards()?;
            if shards.len() > 1 {
                return Err(failure(&RestoreError::Sharded(shards)));
            }
        }
        let folder = match place.of_shard(args.role().shard()) {
            Place::Single(path) => place::folder(&path),
            Place::Generations(repository) => {
                let plan = repository
                    .plan(args.until)
                    .map_err(|error| generations::failure(&error))?;
                return Ok(Self::Generations(Box::new(plan)));
            }
        };
        let backup = folder.read().map_err(|error| backup_failure(&error))?;
        let own = kelp_raft::Until::Revision(Revision::new(backup.revision));
        if args.until.is_some_and(|until| until != own) {
            return Err(Failure::refused(format!(
                "{} is a single backup, which has only revision {}: leave out --until",
                args.backup.display(),
                backup.revision
            )));
        }
        Ok(Self::Single(folder, backup))
    }

    fn backup(&self) -> &Backup {
        match self {
            Self::Single(_, backup) => backup,
            Self::Generations(plan) => &plan.generation.backup,
        }
    }

    fn restore(
        self,
        database: &Database,
        new: &NewCluster,
        role: RestoreAs,
        keeps_users: bool,
    ) -> Result<Restored, Failure> {
        let (revision, reached) = match self {
            Self::Single(folder, backup) => {
                let folder = with_progress(folder, &backup, "restoring");
                let restored = Restoration::begin(database, &backup, new, role)
                    .and_then(|begun| begun.finish_from(&folder, &backup, keeps_users));
                (restored.map_err(|error| failure(&error))?, None)
            }
            Self::Generations(plan) => {
                let files = plan.generation.files().ok();
                let total = files.map(|files| files.iter().map(|file| file.bytes).sum());
                let progress = Progress::start("restoring", Measure::Bytes(total));
                let on_read = |bytes| progress.advance(bytes);
                let restored = plan.restore_checked(
                    database,
                    new,
                    role,
                    KNOWN_FEATURES,
                    keeps_users,
                    &on_read,
                );
                let (restored, confirmed) =
                    restored.map_err(|error| generations::failure(&error))?;
                drop(progress);
                if confirmed < restored.reached {
                    terminal::message(format!(
                        "the changes after revision {confirmed} could not be checked: no hash of the old cluster was reached"
                    ));
                }
                (
                    restored.revision,
                    Some((restored.reached, restored.time_ms)),
                )
            }
        };
        Ok(Restored {
            node: new.node,
            cluster: new.cluster,
            revision,
            reached,
        })
    }
}

fn check_empty(vfs: &dyn Vfs, directory: &Path) -> Result<(), Failure> {
    let names = match vfs.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names.map_err(|error| Failure::directory(directory, &error))?,
    };
    let text = match names.iter().find(|name| *name == UNFINISHED) {
        Some(_) => "holds the rest of a restore that did not end: remove what is in it",
        None if names.is_empty() => return Ok(()),
        None => "is not empty: a backup is restored into a new directory only",
    };
    let text = format!("{} {text}", directory.display());
    Err(Failure::refused(text))
}

/// Moves a closed database from `unfinished` to `directory`. The identity file moves last, because
/// a node refuses a non-empty directory without it.
pub(crate) fn move_into_place(
    vfs: &dyn Vfs,
    unfinished: &Path,
    directory: &Path,
) -> io::Result<()> {
    let move_file = |name: &str| vfs.rename(&unfinished.join(name), &directory.join(name));
    for name in vfs.list(unfinished)? {
        if name != IDENTITY_FILE {
            move_file(&name)?;
        }
    }
    vfs.sync_dir(directory)?;
    move_file(IDENTITY_FILE)?;
    files::remove_directory(unfinished)?;
    vfs.sync_dir(directory)
}

fn failure(error: &RestoreError) -> Failure {
    match error {
        RestoreError::Backup(error) => backup_failure(error),
        RestoreError::SameCluster(_) => Failure::caused(Exit::Refused, error)
            .hint("a restored cluster needs certificates of its own: `kelp certs init`"),
        error => Failure::caused(Exit::Refused, error),
    }
}
