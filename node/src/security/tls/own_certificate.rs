//! The node's certificate, which can be replaced at runtime.
//!
//! It is resolved in each handshake, so a renewal applies to all new inbound and outbound
//! connections. Open connections are not affected.

use std::sync::Arc;

use kelp_raft::{ClusterId, NodeId};
use rustls::client::ResolvesClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{Error, SignatureScheme};
use tokio::sync::watch;

use super::any_node::AnyNode;
use super::{TlsError, TlsMaterial};
use crate::security::certs::{Bundle, CertificateSummary, Identity, node_name, summarize_der};

/// Invariant: the key belongs to the certificate, which the summary describes.
#[derive(Clone, Debug)]
pub(super) struct Certified {
    pub(super) key: Arc<CertifiedKey>,
    pub(super) summary: Arc<CertificateSummary>,
}

/// The current certificate, with change notification.
#[derive(Debug)]
pub(super) struct OwnCertificate {
    current: watch::Sender<Certified>,
}

impl OwnCertificate {
    pub(super) fn new(current: Certified) -> Self {
        Self {
            current: watch::Sender::new(current),
        }
    }

    pub(super) fn current(&self) -> Certified {
        self.current.borrow().clone()
    }

    pub(super) fn renewals(&self) -> Renewals {
        Renewals(self.current.subscribe())
    }
}

/// A subscription to certificate renewals.
pub(crate) struct Renewals(watch::Receiver<Certified>);

impl Renewals {
    /// Resolves when the certificate was replaced since the last time. Cancel-safe.
    pub(crate) async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            // The sender was dropped, so no renewal can follow.
            std::future::pending::<()>().await;
        }
    }
}

impl TlsMaterial {
    /// Uses the certificate of `bundle` for new handshakes. The trusted CAs do not change.
    ///
    /// # Errors
    /// The certificate is another node's, does not match its key, or fails verification against the
    /// trusted CAs. The current one stays in use.
    pub fn renew(&self, bundle: &Bundle) -> Result<Arc<CertificateSummary>, TlsError> {
        let renewed = certified(bundle, &self.provider)?;
        let current = self.own.current();
        let Identity::Node(cluster, node) = current.summary.identity else {
            return Err(TlsError::Bundle("it is not that of a node".to_owned()));
        };
        if renewed.summary.identity != current.summary.identity {
            return Err(TlsError::WrongIdentity {
                expected: node_name(cluster, node),
                found: renewed.summary.names.join(", "),
            });
        }
        self.check_accepted(&renewed.key.cert, cluster, node)?;
        let summary = Arc::clone(&renewed.summary);
        self.own.current.send_replace(renewed);
        Ok(summary)
    }

    /// Verifies `chain` against the trusted CAs, as both a client and a server certificate.
    fn check_accepted(
        &self,
        chain: &[CertificateDer<'_>],
        cluster: ClusterId,
        node: NodeId,
    ) -> Result<(), TlsError> {
        let unusable = |error: &dyn std::fmt::Display| TlsError::Bundle(error.to_string());
        let Some((leaf, intermediates)) = chain.split_first() else {
            return Err(unusable(&"it holds no certificate"));
        };
        let now = self
            .clock
            .current_time()
            .ok_or(Error::FailedToGetCurrentTime)?;
        let roots = Arc::clone(&self.parts.roots);
        let provider = Arc::clone(&self.provider);
        let acceptor = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        let acceptor = acceptor.map_err(|error| unusable(&error))?;
        acceptor.verify_client_cert(leaf, intermediates, now)?;
        let name = ServerName::try_from(node_name(cluster, node));
        let name = name.map_err(|error| unusable(&error))?;
        AnyNode::new(self, cluster)?.verify_server_cert(leaf, intermediates, &name, &[], now)?;
        Ok(())
    }
}

/// Reads certificate and key of a bundle.
pub(super) fn certified(bundle: &Bundle, provider: &CryptoProvider) -> Result<Certified, TlsError> {
    let unusable = |error: &dyn std::fmt::Display| TlsError::Bundle(error.to_string());
    let chain = CertificateDer::pem_slice_iter(bundle.certificate_pem.as_bytes());
    let chain: Result<Vec<_>, _> = chain.collect();
    let chain = chain.map_err(|error| unusable(&error))?;
    let leaf = chain
        .first()
        .ok_or_else(|| unusable(&"it holds no certificate"))?;
    let summary = Arc::new(summarize_der(leaf).map_err(|error| unusable(&error))?);
    let key = PrivateKeyDer::from_pem_slice(bundle.key_pem.as_bytes());
    let key = key.map_err(|error| unusable(&error))?;
    let key = Arc::new(CertifiedKey::from_der(chain, key, provider)?);
    Ok(Certified { key, summary })
}

impl ResolvesServerCert for OwnCertificate {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current().key)
    }
}

impl ResolvesClientCert for OwnCertificate {
    fn resolve(
        &self,
        _authorities: &[&[u8]],
        _schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        Some(self.current().key)
    }

    fn has_certs(&self) -> bool {
        true
    }
}
