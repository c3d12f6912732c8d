//! Certificates, TLS and authentication.

pub mod certs;
pub(crate) mod handshake_refusal;
pub(crate) mod link_secret;
pub mod tls;
