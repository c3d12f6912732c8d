//! TLS configuration for all ports of a node.
//!
//! Each handshake uses the current `snapshot` of the node's files and the cluster's decisions. A
//! new snapshot closes the `open_connections` whose certificates it does not accept.
//!
//! Two families of configuration come from one bundle. [`PeerTls`] is for the peer port: TLS 1.3,
//! certificates on both sides, and no resumption at all, because a resumed session would skip the
//! certificate check. [`PortTls`] is for the client and HTTP ports, where the first byte decides
//! between TLS and plaintext. The cryptographic provider and the clock are arguments; nothing here
//! installs a process-wide default, so several nodes can live in one process and a simulation can
//! fake the time at which a certificate expires.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::certs::layout::DirectoryFiles;
use kelp_admin::certs::{Bundle, CertificateSummary, CertsError};
use kelp_admin::lock::lock;
use kelp_seams::{Clock, WallMillis};
use kelp_state::NodeId;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use tokio::sync::watch;

mod accepting;
mod client_certificate;
mod contents;
mod dialling;
mod expiring_clients;
#[cfg(test)]
pub(crate) mod fixtures;
mod issuer;
mod open_connections;
mod own;
mod peer;
mod port;
mod refused;
mod reload;
mod snapshot;
mod sniff;
#[cfg(test)]
mod tests;

pub(crate) use client_certificate::ClientCertificate;
pub use dialling::ForeignNode;
pub(crate) use issuer::Issuer;
pub use own::node_tls;
pub use own::{OwnTls, bundle_tls};
pub use peer::PeerTls;
pub use port::{Accepted, ClientAuth, PortStream, PortTls};
pub(crate) use refused::RefusedClient;
pub use reload::CertificateFiles;
pub(crate) use reload::{FileTexts, Upkeep};
pub(crate) use snapshot::{Decisions, Snapshot};
pub use sniff::Sniffed;
pub(crate) use sniff::{FirstByte, sniff};

use contents::Contents;
use expiring_clients::ExpiringClients;
use open_connections::OpenConnections;

/// Why a TLS configuration could not be made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The bundle could not be read.
    #[error("cannot read the certificates")]
    Certs(#[from] CertsError),
    /// The bundle was read, and is not usable.
    #[error("certificate bundle is unusable: {0}")]
    Bundle(String),
    /// The certificate has the wrong identity.
    #[error("certificate stands for {found}, expected {expected}")]
    WrongIdentity {
        /// The name that this node needs.
        expected: String,
        /// The names in the certificate.
        found: String,
    },
    /// rustls refused the parts.
    #[error("tls configuration is refused")]
    Rustls(#[from] rustls::Error),
}

/// A parsed bundle together with the provider and clock that its users need.
///
/// Cheap to clone. All clones and derived configurations present one certificate and trust the same
/// CAs, also after a change. The key is never printed.
#[derive(Clone)]
pub struct TlsMaterial {
    shared: Arc<Shared>,
    provider: Arc<CryptoProvider>,
    clock: Arc<SeamTime>,
}

struct Shared {
    current: watch::Sender<Arc<Snapshot>>,
    /// Locked while `current` is replaced, so that no connection misses a change.
    open: Mutex<OpenConnections>,
    expiring: ExpiringClients,
    upkeep: Upkeep,
}

impl TlsMaterial {
    /// Reads the node bundle in `directory`, once. [`TlsMaterial::open`] follows its changes.
    pub fn load(directory: &Path, clock: Arc<dyn Clock>) -> Result<Self, TlsError> {
        let texts = FileTexts::of(DirectoryFiles::read_node(directory)?);
        Self::new(&texts, Upkeep::default(), default_provider(), clock)
    }

    /// Parses a bundle that is already in memory.
    pub fn from_bundle(
        bundle: &Bundle,
        provider: Arc<CryptoProvider>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TlsError> {
        let texts = FileTexts::of(DirectoryFiles::of(bundle));
        Self::new(&texts, Upkeep::default(), provider, clock)
    }

    fn new(
        texts: &FileTexts,
        upkeep: Upkeep,
        provider: Arc<CryptoProvider>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TlsError> {
        let contents = Arc::new(Contents::parse(texts, &provider)?);
        let snapshot = Snapshot::new(contents, Decisions::default(), &provider);
        let shared = Shared {
            current: watch::Sender::new(Arc::new(snapshot)),
            open: Mutex::default(),
            expiring: ExpiringClients::default(),
            upkeep,
        };
        Ok(Self {
            shared: Arc::new(shared),
            provider,
            clock: Arc::new(SeamTime(clock)),
        })
    }

    /// The summary of the current certificate.
    pub fn summary(&self) -> Arc<CertificateSummary> {
        Arc::clone(&self.snapshot().contents.own.summary)
    }

    /// The expiry time of the certificate or of a CA above it, whichever is earlier.
    pub fn not_after(&self) -> WallMillis {
        self.snapshot().expiry.not_after
    }

    /// What the node presents and accepts now.
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.shared.current.borrow())
    }

    /// Subscribes to changes of the certificates and of the trust in them.
    pub(crate) fn changes(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.shared.current.subscribe()
    }

    /// Puts the cluster's decisions into effect. Calls take turns, so none can undo a later one.
    pub(crate) fn decide(&self, decide: impl FnOnce(&Decisions) -> Decisions) {
        let mut open = lock(&self.shared.open);
        let current = self.snapshot();
        let decisions = decide(&current.decisions);
        if current.decisions != decisions {
            self.publish(current.with_decisions(decisions), &mut open);
        }
    }

    /// Whether `node` is a former member.
    pub(crate) fn has_removed(&self, node: NodeId) -> bool {
        self.shared
            .current
            .borrow()
            .decisions
            .removed
            .contains(&node)
    }

    fn publish(&self, snapshot: Snapshot, open: &mut OpenConnections) {
        let snapshot = Arc::new(snapshot);
        self.shared.current.send_replace(Arc::clone(&snapshot));
        open.close_refused(&snapshot);
    }

    /// The clock by which certificates expire.
    pub(crate) fn clock(&self) -> &dyn Clock {
        self.clock.0.as_ref()
    }

    pub(crate) fn now(&self) -> WallMillis {
        self.clock().wall()
    }
}

impl fmt::Debug for TlsMaterial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TlsMaterial")
            .field("certificate", &self.summary().subject)
            .finish_non_exhaustive()
    }
}

/// The provider of production: aws-lc-rs, named here and nowhere else.
pub fn default_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// Lets rustls read the time from the [`Clock`] seam.
struct SeamTime(Arc<dyn Clock>);

impl fmt::Debug for SeamTime {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("SeamTime")
    }
}

impl TimeProvider for SeamTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(unix_time(self.0.wall()))
    }
}

fn unix_time(time: WallMillis) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(time.get()))
}
