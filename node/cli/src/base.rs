//! How commands connect to a cluster: its options, logins and certificates.

pub(crate) mod connection;
pub(crate) mod http;
pub(crate) mod login;
pub(crate) mod saved_logins;
pub(crate) mod tls_files;

pub(crate) use connection::Context;
pub use connection::{ClientArgs, OutputFormat};
