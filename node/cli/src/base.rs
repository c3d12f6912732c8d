//! What client commands share: connection options, logins, certificates and output.

pub(crate) mod connection;
pub(crate) mod http;
pub(crate) mod login;
pub(crate) mod output;
pub(crate) mod saved_logins;
pub(crate) mod tls_files;

pub(crate) use connection::Context;
pub(crate) use connection::{ClientArgs, OutputFormat};
