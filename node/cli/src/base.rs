//! Code shared by all commands: connections, exit codes, output and local files.

pub(crate) mod connection;
pub(crate) mod console;
pub(crate) mod destination;
pub mod failure;
pub(crate) mod files;
pub(crate) mod identity;
pub(crate) mod interruption;
pub(crate) mod login;
pub(crate) mod mode;
pub(crate) mod refusal;
mod runtime;
pub(crate) mod saved_logins;
pub(crate) mod text;
pub(crate) mod tls_files;
pub(crate) mod words;

pub use connection::{ClientArgs, OutputFormat};
pub use failure::{Exit, Failure};
pub(crate) use runtime::client_runtime;

/// Looks up an environment variable.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;
