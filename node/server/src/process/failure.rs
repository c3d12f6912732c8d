//! Maps startup errors to an exit code, a message and advice.

use std::error::Error;
use std::io;
use std::path::Path;

use kelp_command::failure::directory_hint;
use kelp_command::{Exit, Failure};
use kelp_storage::seams::RealFs;
use kelp_storage::{Damage, OpenError, Quarantine};

use crate::node::{NodeEnd, StartError};
use crate::replica::quarantine::{REPLACEMENT_TEXT_UNKNOWN, replacement_text};

/// The startup failure for a quarantined `directory`. The node itself reports other problems.
pub fn fenced(directory: &Path) -> Option<Failure> {
    let refused = Quarantine::refuse(&RealFs, directory).err()?;
    let OpenError::Quarantined { .. } = refused else {
        return None;
    };
    let mut failure = start_failure(&StartError::Directory(refused));
    let what = "its data is damaged and its directory has a file QUARANTINE";
    failure.message = format!("{what}: {}", failure.message);
    Some(failure)
}

/// The failure of a node that was running. Its exit code tells a supervisor whether to restart it.
pub(crate) fn end_failure(end: &NodeEnd) -> Failure {
    let exit = if end.is_final {
        Exit::Refused
    } else {
        Exit::Failed
    };
    Failure::new(exit, format!("the node cannot continue: {}", end.reason))
}

/// The exit code and advice for each startup error.
pub(crate) fn start_failure(error: &StartError) -> Failure {
    let failure = |exit| Failure::caused(exit, error);
    let refused = |hint: &str| failure(Exit::Refused).hint(hint);
    match error {
        StartError::Listen { source, port, .. } => {
            listen_failure(&port.to_string(), source.kind(), error)
        }
        StartError::Directory(OpenError::Locked { .. }) => {
            refused("stop the other process, or choose another directory with --dir")
        }
        StartError::Directory(OpenError::NotADatabase { .. }) => {
            refused("choose an empty or absent directory with --dir")
        }
        StartError::Directory(OpenError::Quarantined { quarantine, .. }) => {
            let kind = quarantine.as_ref().map(|marker| marker.damage.kind);
            refused(kind.map_or(REPLACEMENT_TEXT_UNKNOWN, replacement_text))
        }
        StartError::Directory(OpenError::NewerFormat { .. }) => {
            refused("a newer version of kelp has written it: install a newer one")
        }
        StartError::Directory(OpenError::Corruption(corruption)) => {
            let damage = Damage::from(corruption.clone());
            refused(replacement_text(damage.kind))
        }
        StartError::Directory(OpenError::Io { source, .. }) => {
            failure(exit_of(source)).hint(directory_hint(source.kind()))
        }
        StartError::Raft(kelp_raft::StartError::ForeignData { .. }) => {
            refused("give this node its own directory with --dir, or the certificates of that one")
        }
        StartError::Raft(kelp_raft::StartError::Timing(_)) | StartError::Tls(_) => {
            failure(Exit::Usage)
        }
        StartError::Storage(_)
        | StartError::Socket(_)
        | StartError::Bootstrap(_)
        | StartError::Raft(kelp_raft::StartError::Storage(_)) => failure(Exit::Failed),
        _ => failure(Exit::Refused),
    }
}

/// Why the address of the option `port` cannot be listened on.
pub(crate) fn listen_failure(port: &str, kind: io::ErrorKind, error: &dyn Error) -> Failure {
    let (exit, hint) = match kind {
        io::ErrorKind::AddrInUse => (
            Exit::Unavailable,
            "stop the program that uses it, or choose another",
        ),
        io::ErrorKind::PermissionDenied => (Exit::Usage, "choose a port above 1023"),
        // During boot, services may start before the host has its addresses.
        io::ErrorKind::AddrNotAvailable => (
            Exit::Unavailable,
            "this host does not have the address (yet): choose another",
        ),
        _ => (Exit::Usage, "choose an address of this machine"),
    };
    Failure::caused(exit, error).hint(format!("{hint} with --{port}"))
}

/// Permission and path errors need an operator. A full or failing disk may recover by itself.
fn exit_of(error: &io::Error) -> Exit {
    match error.kind() {
        io::ErrorKind::PermissionDenied
        | io::ErrorKind::NotFound
        | io::ErrorKind::NotADirectory
        | io::ErrorKind::AlreadyExists
        | io::ErrorKind::ReadOnlyFilesystem
        | io::ErrorKind::Unsupported
        | io::ErrorKind::InvalidInput => Exit::Refused,
        _ => Exit::Failed,
    }
}
