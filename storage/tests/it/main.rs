//! The engine, used from outside the crate.

#![expect(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "these tests use real files, threads and processes"
)]

mod api;
mod checkpoint;
// It counts threads in `/proc`.
#[cfg(target_os = "linux")]
mod empty;
mod follow;
mod kill;
mod kinds;
mod loads;
mod locks;
mod process;
mod read_only;
// Elsewhere, the limit counts only processes.
#[cfg(target_os = "linux")]
mod thread_limit;
mod working_directory;

use kelp_storage::KeyspaceKind;

const KINDS: [KeyspaceKind; 3] = [KeyspaceKind::Lsm, KeyspaceKind::Tree, KeyspaceKind::Hash];
