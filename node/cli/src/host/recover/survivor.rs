//! Recovers a cluster from the data of one surviving node.

use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::sync::Arc;

use kelp_command::{Exit, Failure, files};
use kelp_raft::{RecoverError, Survivor};
use kelp_seams::{Clock, SystemClock};
use kelp_server::node::GROUP;
use kelp_server::process::{IDENTITY_FILE, origin, seams};
use kelp_storage::{Database, DatabaseOptions, OpenError};

/// Returns a report on the node's log and members. With `is_wanted`, makes it the only member.
pub(crate) fn run(directory: &Path, is_wanted: bool) -> Result<String, Failure> {
    if !files::exists(&directory.join(IDENTITY_FILE)) {
        let text = format!("{} is not the data of a node", directory.display());
        return Err(Failure::refused(text));
    }
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let options = DatabaseOptions::default();
    let database = Database::open(directory, options, seams(clock)?);
    let database = database.map_err(|error| {
        let failure = Failure::caused(Exit::Refused, &error);
        match error {
            OpenError::Locked { .. } => failure.hint("the node must not run meanwhile"),
            OpenError::Io { source, .. } if is_read_only(source.kind()) => failure.hint(
                "copy the directory to where you can write; `kelp debug log` shows from here how far its log goes",
            ),
            _ => failure,
        }
    })?;
    let done = recover(&database, is_wanted);
    let closed = database.close();
    let done = done?;
    closed.map_err(|error| Failure::caused(Exit::Refused, &error))?;
    Ok(done)
}

fn is_read_only(kind: io::ErrorKind) -> bool {
    use io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
    matches!(kind, PermissionDenied | ReadOnlyFilesystem)
}

fn recover(database: &Database, is_wanted: bool) -> Result<String, Failure> {
    let survivor = kelp_raft::survivor(database, GROUP).map_err(|error| failure(&error))?;
    let known = describe(&survivor);
    if !is_wanted {
        return Ok(format!("{known}{}", next_steps(&survivor)));
    }
    record(database.directory(), &survivor, &known)
        .map_err(|error| Failure::directory(database.directory(), &error))?;
    kelp_raft::recover(database, GROUP, &survivor).map_err(|error| failure(&error))?;
    // The surviving directory may be a copy.
    origin::forget(database.directory())
        .map_err(|error| Failure::directory(database.directory(), &error))?;
    Ok(format!(
        "{known}\nNode {} is the only member now. Start it, then let new nodes in with `kelp member add`. The data of \
         the old ones must never be started again.\n",
        survivor.node
    ))
}

fn describe(survivor: &Survivor) -> String {
    let last = survivor.last;
    let mut text = format!(
        "node {} of cluster {}: its log ends with entry {} of term {}\n",
        survivor.node, survivor.cluster, last.index, last.term.term
    );
    for (node, member) in &survivor.members {
        let role = if member.voter { "voter" } else { "learner" };
        let (name, peer) = (&member.name, &member.peer);
        let _ = writeln!(text, "  member {node}: {name}, {role}, {peer}");
    }
    match survivor.committed {
        Some(committed) if committed >= last.index => {}
        committed => {
            let from = committed.map_or(0, |committed| committed.get() + 1);
            let _ = writeln!(
                text,
                "Entries from {from} on are not known to be committed: writes among them may have been told to have \
                 failed, and will have happened."
            );
        }
    }
    text
}

fn next_steps(survivor: &Survivor) -> String {
    format!(
        "
Nothing was changed. Do this only when a majority of these nodes is lost for good.

What will be lost: every write that the others have acknowledged and that is not in this log. If the data of
another node is left, ask it the same, and go on with the one with the highest term, and of those with the
highest entry.

Then destroy the data of all other nodes, so that they can never make a majority of their own again, and let
node {} go on alone: the same command with --unsafe.
",
        survivor.node
    )
}

/// Records the recovery in the data directory, to help explain lost writes later.
fn record(directory: &Path, survivor: &Survivor, known: &str) -> io::Result<()> {
    let path = directory.join(format!("RECOVERED-{}", survivor.last.index));
    let now = SystemClock::new().wall().get();
    let text = format!("`kelp recover --unsafe` at {now} ms since 1970\n{known}");
    files::write_durably(&files::create(&path)?, &path, text.as_bytes())
}

fn failure(error: &RecoverError) -> Failure {
    Failure::caused(Exit::Refused, error)
}
