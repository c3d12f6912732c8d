//! Builds a data directory from a backup.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_command::{Exit, Failure, files};
use kelp_raft::{ClusterId, Member, NewCluster, NodeId, RestoreError, Revision};
use kelp_seams::{Clock, SystemClock};
use kelp_server::node::GROUP;
use kelp_server::process::{IDENTITY_FILE, identity, seams};
use kelp_server::replica::features::readable_by_all;
use kelp_storage::{BackupFolder, Database, DatabaseOptions, RealFs, Vfs};

use super::RestoreArgs;
use crate::transfer::backup::{backup_failure, with_progress};

/// The staging folder. It is inside the data directory because a mount point cannot be renamed.
const UNFINISHED: &str = "restoring";

/// The first node of the new cluster.
pub(crate) struct Restored {
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) revision: Revision,
}

/// Creates the data directory, which becomes usable only once it is complete.
pub(crate) fn run(args: &RestoreArgs) -> Result<Restored, Failure> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let (_, node, cluster) = identity(&args.certs, Arc::clone(&clock))?;
    let vfs: Arc<dyn Vfs> = Arc::new(RealFs);
    // Strip any trailing slash.
    let directory: PathBuf = args.dir.components().collect();
    let directory = &*directory;
    check_empty(&*vfs, directory)?;
    let folder = BackupFolder::new(Arc::clone(&vfs), &args.backup);
    // Read the backup before writing anything: a wrong path is the most common mistake.
    let backup = folder.read().map_err(|error| backup_failure(&error))?;
    if backup.owner == cluster.get() {
        return Err(failure(&RestoreError::SameCluster(cluster)));
    }
    let folder = with_progress(folder, &backup, "restoring");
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
    let restored = if args.without_users {
        kelp_raft::restore_without_users(&database, &folder, &new)
    } else {
        kelp_raft::restore(&database, &folder, &new)
    };
    database.close();
    drop(database);
    let revision = restored.map_err(|error| {
        failure(&error).hint(format!("{} can be removed", unfinished.display()))
    })?;
    move_into_place(&*vfs, &unfinished, directory)
        .map_err(|error| Failure::directory(directory, &error))?;
    Ok(Restored {
        node,
        cluster,
        revision,
    })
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
fn move_into_place(vfs: &dyn Vfs, unfinished: &Path, directory: &Path) -> io::Result<()> {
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
