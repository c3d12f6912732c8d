//! Entry points for benchmarks of private code.

use kelp_wire::{HEARTBEAT_MAC_BYTES, HeartbeatKeyId};

use crate::security::link_secret::LinkSecret;

/// A link secret for benchmarks.
pub struct BenchSecret(LinkSecret);

impl BenchSecret {
    /// Builds the secret from exported TLS keying material.
    pub fn of(exported: &[u8; 40]) -> Self {
        Self(LinkSecret::of(exported))
    }

    /// The id of the secret.
    pub fn id(&self) -> HeartbeatKeyId {
        self.0.id()
    }

    /// The MAC of `bytes`.
    pub fn sign(&self, bytes: &[u8]) -> [u8; HEARTBEAT_MAC_BYTES] {
        self.0.sign(bytes)
    }

    /// Whether `mac` is that of `bytes`.
    pub fn verify(&self, bytes: &[u8], mac: &[u8; HEARTBEAT_MAC_BYTES]) -> bool {
        self.0.verify(bytes, mac)
    }
}
