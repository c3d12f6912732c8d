//! The client side of a handshake with a node, which is known by its internal name.

use std::io;
use std::sync::{Arc, Mutex};

use kelp_admin::certs::{Identity, node_name, summarize_der};
use kelp_admin::lock::lock;
use kelp_state::{ClusterId, NodeId};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, SignatureScheme,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::TlsMaterial;
use super::issuer::{Chain, Side};
use super::snapshot::{Party, Snapshot, Verified};

/// The dialled node belongs to another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("node {node} of cluster {cluster} is there, which is another cluster")]
pub struct ForeignNode {
    /// Its node id.
    pub node: NodeId,
    /// Its cluster.
    pub cluster: ClusterId,
}

impl ForeignNode {
    /// Extracts the foreign node from a handshake error, if that was the cause.
    pub(crate) fn met(error: &io::Error) -> Option<Self> {
        match error.get_ref()?.downcast_ref()? {
            Error::InvalidCertificate(CertificateError::Other(OtherError(other))) => {
                other.downcast_ref().copied()
            }
            _ => None,
        }
    }
}

/// The node that a dialler accepts.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedNode {
    pub(super) cluster: ClusterId,
    /// `None` accepts any node of the cluster.
    pub(super) node: Option<NodeId>,
}

impl ExpectedNode {
    /// The name to ask for. Any internal name makes a port present the node's own certificate.
    pub(super) fn name(self) -> ServerName<'static> {
        let name = node_name(self.cluster, self.node.unwrap_or(NodeId::new(0)));
        ServerName::try_from(name).expect("letters, digits and dots are a DNS name")
    }
}

impl TlsMaterial {
    /// Runs the client handshake with this bundle's certificate. The caller sets the timeout.
    pub(super) async fn dial<S>(
        &self,
        wanted: ExpectedNode,
        alpn: &[u8],
        stream: S,
    ) -> io::Result<(TlsStream<S>, Verified)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (mut config, check) = self.client_config(wanted).map_err(io::Error::other)?;
        config.alpn_protocols = vec![alpn.to_vec()];
        let connector = TlsConnector::from(Arc::new(config));
        let stream = connector.connect(wanted.name(), stream).await?;
        let verified = lock(&check.verified).take();
        let verified = verified.ok_or_else(|| io::Error::other("it has shown no certificate"))?;
        Ok((stream, verified))
    }

    pub(super) fn client_config(
        &self,
        wanted: ExpectedNode,
    ) -> Result<(ClientConfig, Arc<NodeVerifier>), Error> {
        let snapshot = self.snapshot();
        let own = SingleCertAndKey::from(Arc::clone(&snapshot.contents.own.key));
        let verifier = Arc::new(NodeVerifier {
            snapshot,
            wanted,
            verified: Mutex::default(),
        });
        let (provider, clock) = (Arc::clone(&self.provider), Arc::clone(&self.clock));
        let mut config = ClientConfig::builder_with_details(provider, clock)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier) as _)
            .with_client_cert_resolver(Arc::new(own));
        config.resumption = Resumption::disabled();
        config.enable_early_data = false;
        Ok((config, verifier))
    }
}

/// Verifies the chain, and then the identity in place of a host name.
#[derive(Debug)]
pub(super) struct NodeVerifier {
    snapshot: Arc<Snapshot>,
    wanted: ExpectedNode,
    verified: Mutex<Option<Verified>>,
}

impl NodeVerifier {
    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.snapshot.provider.signature_verification_algorithms
    }
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.wanted.node.is_none()
            && let Identity::Node(cluster, node) =
                summarize_der(leaf).map_err(Error::General)?.identity
            && cluster != self.wanted.cluster
        {
            let foreign = Arc::new(ForeignNode { node, cluster });
            return Err(CertificateError::Other(OtherError(foreign)).into());
        }
        let chain = Chain {
            leaf,
            intermediates,
        };
        let verified = self
            .snapshot
            .verify(chain, Party::Node(Side::Server), now)?;
        let is_wanted = matches!(verified.identity, Identity::Node(cluster, node)
            if cluster == self.wanted.cluster && self.wanted.node.is_none_or(|wanted| wanted == node));
        if !is_wanted {
            let (expected, presented) = (name.to_owned(), verified.leaf.names);
            return Err(CertificateError::NotValidForNameContext {
                expected,
                presented,
            }
            .into());
        }
        *lock(&self.verified) = Some(verified);
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(rustls::PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, self.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms().supported_schemes()
    }
}
