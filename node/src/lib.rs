//! The Kelp process: listeners, forwarding, peers, metrics and the command line.

mod access;
mod base;
#[doc(hidden)]
pub mod benching;
pub mod cli;
pub mod config;
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
mod golden;
pub mod node;
pub mod observe;
pub mod peer;
mod ports;
mod replica;
mod security;
pub use observe::{reports, status_report};
pub use ports::{administration, backup, http, members};
pub use replica::features;
pub use security::{certs, tls};

/// A development cluster and a node, as their commands run them.
pub mod process {
    pub use crate::cli::base::identity::ProcessIdentity;
    pub use crate::cli::dev::cluster::{DevOptions, run as run_dev};
    pub use crate::cli::dev::cluster_file::{CLUSTER_FILE, ClusterFile, ClusterNode};
    pub use crate::cli::dev::control::{Action, request};
    pub use crate::cli::dev::growth::add_node;
    pub use crate::cli::host::start::process::run as run_start;
}
