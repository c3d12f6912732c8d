//! The data directory of a pod.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kelp_command::{Exit, Failure, files, terminal};
use kelp_raft::{committed_position, vote_for_leader};
use kelp_seams::SystemClock;
use kelp_server::node::GROUP;
use kelp_server::ports::services::administration::NodeStanding;
use kelp_server::process::set_aside::SetAside;
use kelp_server::process::{IDENTITY_FILE, removal, seams};
use kelp_server::replica::features::KNOWN_FEATURES;
use kelp_state::{Boot, DatabaseId, NodeId, Position, Term};
use kelp_storage::raft::Renewal;
use kelp_storage::seams::RealFs;
use kelp_storage::{Database, DatabaseOptions, Inspection};

use crate::host::restore::directory::{UNFINISHED, move_into_place};

/// Above the starts that the lost directory may have counted without a write to the log.
const BOOT_DISTANCE: u64 = 1 << 20;

/// What a node that has lost its directory must still have.
#[derive(Clone, Copy)]
pub(super) struct Identity {
    directory: DatabaseId,
    boot: Boot,
    term: Term,
    leader: NodeId,
}

impl Identity {
    /// `None` if the node never had a directory. `since` is the log index of its return, which
    /// gives each of several returns another boot number.
    pub(super) fn of(standing: &NodeStanding, since: u64) -> Option<Self> {
        Some(Self {
            directory: DatabaseId::from_bytes(standing.directory?),
            boot: Boot::new(standing.boot.saturating_add(BOOT_DISTANCE + since)),
            term: Term::new(standing.term),
            leader: NodeId::new(standing.leader),
        })
    }
}

/// Whether it holds the data of a node that was not removed.
pub(super) fn has_data(directory: &Path) -> bool {
    files::exists(&directory.join(IDENTITY_FILE)) && !removal::is_removed(directory)
}

/// The id of the data in a directory.
pub(super) fn id(directory: &Path) -> Result<DatabaseId, Failure> {
    let inspection = Inspection::new(directory, Arc::new(RealFs));
    let inspection = inspection.map_err(|error| Failure::caused(Exit::Refused, &error))?;
    Ok(inspection.id())
}

/// Moves the data of a removed node out of the way, if the directory still has any.
pub(super) fn set_aside(directory: &Path) -> Result<(), Failure> {
    if !files::exists(&directory.join(IDENTITY_FILE)) {
        return Ok(());
    }
    let aside = SetAside::of(directory, id(directory)?);
    aside.keep().map_err(|error| {
        Failure::directory(directory, &error).hint(
            "its node was removed, and it cannot be renamed; empty it to let the node join again",
        )
    })?;
    terminal::message(format!(
        "this node was removed; its data is kept in {} until it has joined again and caught up",
        aside.path().display()
    ));
    Ok(())
}

/// The data with this id that was set aside, if there is any.
pub(super) fn kept(directory: &Path, id: [u8; 16]) -> Option<SetAside> {
    let aside = SetAside::of(directory, DatabaseId::from_bytes(id));
    files::exists(aside.path()).then_some(aside)
}

/// The end of what the node of a directory knew to be committed.
pub(super) fn position(directory: &Path) -> Result<Position, Failure> {
    let options = DatabaseOptions::default();
    let database = Database::open(directory, options, seams(Arc::new(SystemClock::new()))?);
    let database = database.map_err(|error| Failure::caused(Exit::Refused, &error))?;
    let position = committed_position(&database, GROUP, KNOWN_FEATURES);
    drop(database);
    position.map_err(|error| Failure::caused(Exit::Refused, &error))
}

/// Deletes the data that was set aside if it leaves no space for the copy. The cluster has just
/// renewed the node with `identity`.
pub(super) fn make_space(directory: &Path, identity: Identity) -> Result<(), Failure> {
    let aside = SetAside::of(directory, identity.directory);
    let deleted = aside.delete_if_space_is_short();
    if deleted.map_err(|error| Failure::directory(aside.path(), &error))? {
        terminal::message(
            "the data from before the removal is deleted, because the copy needs its space",
        );
    }
    Ok(())
}

/// Removes what an interrupted restore or deletion has left. Any other directory stays as it is.
pub(super) fn clear(directory: &Path) -> Result<(), Failure> {
    let unfinished = directory.join(UNFINISHED);
    if !removal::is_removed(directory) && !files::exists(&unfinished) {
        return Ok(());
    }
    let cleared = || {
        // It marks the directory until the end, and the identity goes before the other marker.
        files::create_shared_directory(&unfinished)?;
        files::remove(&directory.join(IDENTITY_FILE))?;
        files::sync_directory_of(&unfinished)?;
        for name in files::list(directory)?
            .iter()
            .filter(|name| *name != UNFINISHED)
        {
            files::remove(&directory.join(name))?;
        }
        files::sync_directory_of(&unfinished)?;
        files::remove_directory(&unfinished)
    };
    cleared().map_err(|error: io::Error| Failure::directory(directory, &error))
}

/// Makes a directory without data that has `identity`.
pub(super) fn recreate(directory: &Path, identity: Identity) -> Result<(), Failure> {
    let (unfinished, seams) = (
        directory.join(UNFINISHED),
        seams(Arc::new(SystemClock::new()))?,
    );
    let options = DatabaseOptions::default();
    let made = Renewal::recreate(
        &unfinished,
        options,
        seams,
        identity.directory,
        identity.boot,
    );
    let database = made.map_err(|error| Failure::caused(Exit::Refused, &error))?;
    let voted = vote_for_leader(&database, GROUP, identity.term, identity.leader);
    let closed = database.close();
    drop(database);
    voted.map_err(|error| Failure::caused(Exit::Refused, &error))?;
    closed.map_err(|error| Failure::caused(Exit::Refused, &error))?;
    move_into_place(&unfinished, directory).map_err(|error| Failure::directory(directory, &error))
}
