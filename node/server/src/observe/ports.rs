//! Atomic gauges and counters of client connections.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::{AccessMetrics, RelayMetrics};
use crate::security::handshake_refusal::HandshakeRefusal;
use crate::security::tls::RefusedClient;

/// Connection counts and memory use of the client ports.
#[derive(Debug, Default)]
pub struct ConnectionMetrics {
    greeted: AtomicUsize,
    unauthenticated: AtomicUsize,
    held_bytes: AtomicUsize,
    refused: [AtomicU64; HandshakeRefusal::ALL.len()],
    access: Arc<AccessMetrics>,
    relay: Arc<RelayMetrics>,
}

impl ConnectionMetrics {
    /// Connections that have sent HELLO.
    pub(crate) fn greeted(&self) -> &AtomicUsize {
        &self.greeted
    }

    /// Connections that have not sent HELLO yet.
    pub(crate) fn unauthenticated(&self) -> &AtomicUsize {
        &self.unauthenticated
    }

    /// Bytes held by all connections.
    pub(crate) fn held_bytes(&self) -> &AtomicUsize {
        &self.held_bytes
    }

    /// Their logins and refused requests.
    pub(crate) fn access(&self) -> &Arc<AccessMetrics> {
        &self.access
    }

    /// Their requests for other shards.
    pub(crate) fn relay(&self) -> &Arc<RelayMetrics> {
        &self.relay
    }

    /// Counts a rejected connection.
    pub(crate) fn refused(&self, reason: HandshakeRefusal) {
        self.refused[reason as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts and logs a rejected client.
    pub(crate) fn rejected(
        &self,
        port: &'static str,
        reason: HandshakeRefusal,
        address: SocketAddr,
        certificate: Option<&str>,
        detail: &dyn fmt::Display,
    ) {
        self.refused(reason);
        let reason = reason.label();
        tracing::warn!(port, reason, %address, certificate, %detail, "a client is turned away");
    }

    /// Calls [`ConnectionMetrics::rejected`] if one side of the handshake rejected the other.
    pub(crate) fn handshake_failed(
        &self,
        port: &'static str,
        address: SocketAddr,
        error: &io::Error,
    ) {
        if let Some(refused) = RefusedClient::of(error) {
            let certificate = refused.certificate.as_deref();
            self.rejected(port, refused.reason, address, certificate, refused);
        }
    }

    pub(crate) fn refused_count(&self, reason: HandshakeRefusal) -> u64 {
        self.refused[reason as usize].load(Ordering::Relaxed)
    }
}
