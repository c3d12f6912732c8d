//! A verifier that accepts any node of the cluster, for dialling an address with an unknown id.

use std::sync::Arc;

use kelp_raft::{ClusterId, NodeId};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};

use super::{TlsError, TlsMaterial};
use crate::security::certs::{Identity, node_name, summarize_der};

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
    pub(crate) fn met(error: &std::io::Error) -> Option<Self> {
        match error.get_ref()?.downcast_ref()? {
            Error::InvalidCertificate(CertificateError::Other(OtherError(other))) => {
                other.downcast_ref().copied()
            }
            _ => None,
        }
    }
}

/// Runs the standard checks against the certificate's own name, which must be a cluster node's.
#[derive(Debug)]
pub(super) struct AnyNode {
    cluster: ClusterId,
    verifier: Arc<WebPkiServerVerifier>,
}

impl AnyNode {
    pub(super) fn new(material: &TlsMaterial, cluster: ClusterId) -> Result<Self, TlsError> {
        let roots = Arc::clone(&material.parts.roots);
        let provider = Arc::clone(&material.provider);
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider).build();
        Ok(Self {
            cluster,
            verifier: verifier.map_err(|error| TlsError::Bundle(error.to_string()))?,
        })
    }
}

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let summary = summarize_der(end_entity).map_err(Error::General)?;
        let name = match summary.identity {
            Identity::Node(cluster, node) if cluster == self.cluster => node_name(cluster, node),
            Identity::Node(cluster, node) => {
                let foreign = Arc::new(ForeignNode { node, cluster });
                return Err(CertificateError::Other(OtherError(foreign)).into());
            }
            _ => return Err(CertificateError::NotValidForName.into()),
        };
        let name = ServerName::try_from(name).map_err(|error| Error::General(error.to_string()))?;
        self.verifier
            .verify_server_cert(end_entity, intermediates, &name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
