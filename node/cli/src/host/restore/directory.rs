//! Builds a data directory from a backup.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_command::{Environment, Exit, Failure, files};
use kelp_raft::{NewCluster, Restoration, RestoreError};
use kelp_seams::{Clock, SystemClock};
use kelp_server::node::GROUP;
use kelp_server::process::{IDENTITY_FILE, identity};
use kelp_server::replica::restored;
use kelp_state::{ClusterId, Member, NodeId, Revision};
use kelp_storage::seams::{RealFs, Vfs as _};

use super::RestoreArgs;
use super::origin::{Origin, failure};
use crate::transfer::backup::place::Place;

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

/// Creates the data directory, which becomes usable only once it is complete.
pub(crate) fn run(args: &RestoreArgs, environment: Environment<'_>) -> Result<Restored, Failure> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let (_, node, cluster) = identity(&args.certs, clock)?;
    // Strip any trailing slash.
    let directory: PathBuf = args.dir.components().collect();
    let directory = &*directory;
    check_empty(directory)?;
    // Read the backup before writing anything: a wrong path is the most common mistake.
    let origin = find(args, environment)?;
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
    let restored = origin.restore(&unfinished, &new, args.role(), !args.without_users);
    let restored = restored
        .map_err(|failure| failure.hint(format!("{} can be removed", unfinished.display())))?;
    let placed =
        restored::mark(&RealFs, &unfinished).and_then(|()| move_into_place(&unfinished, directory));
    placed.map_err(|error| Failure::directory(directory, &error))?;
    Ok(restored)
}

fn find(args: &RestoreArgs, environment: Environment<'_>) -> Result<Origin, Failure> {
    let place = Place::open(&args.backup, false, environment)?;
    // Before a split, the cluster of an earlier time had one shard.
    if args.shard.is_none() && args.until.is_none() {
        let shards = place.shards()?;
        if shards.len() > 1 {
            return Err(failure(&RestoreError::Sharded(shards)));
        }
    }
    let shard = args.role().shard();
    Origin::find(place.of_shard(shard), shard, args.until.as_ref())
}

pub(super) fn check_empty(directory: &Path) -> Result<(), Failure> {
    let names = match files::list(directory) {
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
pub(crate) fn move_into_place(unfinished: &Path, directory: &Path) -> io::Result<()> {
    let move_file = |name: &str| RealFs.rename(&unfinished.join(name), &directory.join(name));
    for name in files::list(unfinished)? {
        if name != IDENTITY_FILE {
            move_file(&name)?;
        }
    }
    RealFs.sync_dir(directory)?;
    move_file(IDENTITY_FILE)?;
    files::remove_directory(unfinished)?;
    RealFs.sync_dir(directory)
}
