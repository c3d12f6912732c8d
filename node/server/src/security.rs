//! Certificates, TLS and authentication.

pub(crate) mod handshake_refusal;
pub(crate) mod link_secret;
pub mod tls;
