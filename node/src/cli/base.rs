//! Code shared by all commands: connections, exit codes, output and local files.

pub(crate) mod connection;
pub(crate) mod console;
pub(crate) mod destination;
pub mod failure;
pub(crate) mod files;
pub(crate) mod identity;
pub(crate) mod interruption;
pub(crate) mod login;
pub(crate) mod refusal;
pub(crate) mod saved_logins;
pub(crate) mod text;
pub(crate) mod tls_files;

pub use connection::{ClientArgs, OutputFormat};
pub use failure::{Exit, Failure};

/// Looks up an environment variable.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A runtime for commands that talk to a cluster. One thread serves all their connections.
pub(crate) fn client_runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Refused, format!("cannot start: {error}")))
}
