//! Certificates, TLS and authentication.

pub mod certs;
pub(crate) mod door_reason;
pub(crate) mod link_secret;
pub mod tls;
