//! `kelp backup verify --replay`: a restore whose result is deleted again.

use std::path::Path;

use kelp_command::{Failure, files};
use kelp_raft::RestoreAs;
use kelp_state::{GroupId, Revision};

use super::directory::{UNFINISHED, check_empty};
use super::origin::Origin;
use crate::transfer::backup::place::Place;

/// Refuses a directory with other files, before hours are spent on the backup.
pub(crate) fn check_scratch(scratch: &Path) -> Result<(), Failure> {
    check_empty(scratch)
}

/// Restores the newest state of one shard, if there are several. Returns its last revision.
pub(crate) fn run(place: Place, shard: Option<u32>, scratch: &Path) -> Result<Revision, Failure> {
    let role = shard.map_or(RestoreAs::Cluster, |shard| {
        RestoreAs::NewShard(GroupId::new(shard))
    });
    let origin = Origin::find(place, role.shard(), None)?;
    let (directory, own) = (
        scratch.join(UNFINISHED),
        Revision::new(origin.backup().revision),
    );
    let restored = origin.restore_for_reading(&directory, role);
    if files::exists(&directory) {
        files::remove_directory(&directory)
            .map_err(|error| Failure::directory(&directory, &error))?;
    }
    Ok(restored?.reached.map_or(own, |(revision, _)| revision))
}
