//! Mutual TLS between nodes: both sides authenticate their node id and cluster.
//!
//! The dialler demands the name of the node that it wants; rustls checks it during the handshake.
//! The acceptor learns from the peer hello who the dialler claims to be and calls
//! [`PeerTls::verify_peer`] with the certificate.

use std::io;
use std::sync::Arc;

use kelp_raft::{ClusterId, NodeId};
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::any_node::AnyNode;
use super::refused::{self, NamingVerifier};
use super::{TlsError, TlsMaterial};
use crate::security::certs::{Identity, node_name};
use crate::security::link_secret::LinkSecret;

/// ALPN of the peer protocol, so that no other TLS service is mistaken for a peer.
const ALPN_PEER: &[u8] = b"kelp-peer/1";

/// TLS of the peer port of one node.
#[derive(Clone)]
pub struct PeerTls {
    cluster: ClusterId,
    node: NodeId,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    /// Accepts any node of the cluster.
    inquirer: TlsConnector,
}

impl PeerTls {
    /// Builds the client and server configurations. Checks that the certificate is that of `node`.
    pub fn new(material: &TlsMaterial, cluster: ClusterId, node: NodeId) -> Result<Self, TlsError> {
        check_own_identity(material, cluster, node)?;
        let mut inquiry = client_config(material, ALPN_PEER)?;
        let any_node = AnyNode::new(material, cluster)?;
        inquiry
            .dangerous()
            .set_certificate_verifier(Arc::new(any_node));
        Ok(Self {
            cluster,
            node,
            acceptor: TlsAcceptor::from(Arc::new(server_config(material)?)),
            connector: TlsConnector::from(Arc::new(client_config(material, ALPN_PEER)?)),
            inquirer: TlsConnector::from(Arc::new(inquiry)),
        })
    }

    /// The cluster whose nodes are accepted.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The id of this node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Runs the server handshake. The caller sets the timeout.
    pub async fn accept<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        Ok(TlsStream::Server(
            refused::accept(&self.acceptor, stream).await?,
        ))
    }

    /// Runs the client handshake and accepts only `peer`. The caller sets the timeout.
    pub async fn connect<S>(&self, peer: NodeId, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(node_name(self.cluster, peer));
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let connected = self.connector.connect(name, stream).await?;
        Ok(TlsStream::Client(connected))
    }

    /// Connects to any node of the cluster and returns its id. The caller sets the timeout.
    pub async fn identify<S>(&self, stream: S) -> io::Result<(NodeId, TlsStream<S>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        // The verifier uses the certificate's own name, so any valid name works here.
        let name = ServerName::try_from(node_name(self.cluster, self.node));
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let connected = self.inquirer.connect(name, stream).await?;
        let certificates = connected.get_ref().1.peer_certificates();
        let leaf = certificates.and_then(|certificates| certificates.first());
        match leaf.map(crate::security::certs::summarize_der) {
            Some(Ok(summary)) if let Identity::Node(_, node) = summary.identity => {
                Ok((node, TlsStream::Client(connected)))
            }
            _ => Err(io::Error::other("it is no node")),
        }
    }

    /// Exports the secret that authenticates the dialler's datagrams.
    pub(crate) fn secret<S>(
        &self,
        stream: &TlsStream<S>,
        peer: NodeId,
    ) -> Result<LinkSecret, rustls::Error> {
        let (cluster, own) = (self.cluster, self.node);
        match stream {
            TlsStream::Client(stream) => LinkSecret::export(stream.get_ref().1, cluster, own, peer),
            TlsStream::Server(stream) => LinkSecret::export(stream.get_ref().1, cluster, peer, own),
        }
    }

    /// Checks that the peer's certificate belongs to node `claimed` of this cluster.
    ///
    /// The chain was verified by the handshake; this is the check of the name.
    pub fn verify_peer<S>(&self, stream: &TlsStream<S>, claimed: NodeId) -> Result<(), TlsError> {
        let (_, session) = stream.get_ref();
        let certificates = session.peer_certificates().unwrap_or_default();
        let Some(leaf) = certificates.first() else {
            return Err(TlsError::Bundle("peer sent no certificate".to_owned()));
        };
        check_name(leaf, &node_name(self.cluster, claimed))
    }
}

fn check_own_identity(
    material: &TlsMaterial,
    cluster: ClusterId,
    node: NodeId,
) -> Result<(), TlsError> {
    let own = material.own.current();
    let leaf = own.key.end_entity_cert()?;
    check_name(leaf, &node_name(cluster, node))
}

fn check_name(leaf: &CertificateDer<'_>, expected: &str) -> Result<(), TlsError> {
    let parsed = ParsedCertificate::try_from(leaf)?;
    let name = ServerName::try_from(expected)
        .map_err(|error| TlsError::Bundle(format!("{expected}: {error}")))?;
    rustls::client::verify_server_name(&parsed, &name).map_err(|_| TlsError::WrongIdentity {
        expected: expected.to_owned(),
        found: crate::security::certs::summarize_der(leaf)
            .map_or_else(|error| error, |summary| summary.names.join(", ")),
    })
}

fn server_config(material: &TlsMaterial) -> Result<ServerConfig, TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(
        Arc::clone(&material.parts.roots),
        Arc::clone(&material.provider),
    )
    .build()
    .map_err(|error| TlsError::Bundle(error.to_string()))?;
    let mut config = ServerConfig::builder_with_details(
        Arc::clone(&material.provider),
        Arc::clone(&material.clock),
    )
    .with_protocol_versions(&[&TLS13])?
    .with_client_cert_verifier(Arc::new(NamingVerifier(verifier)))
    .with_cert_resolver(Arc::clone(&material.own) as _);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    config.alpn_protocols = vec![ALPN_PEER.to_vec()];
    Ok(config)
}

/// The dialling configuration: presents the node's certificate and trusts only the cluster CA.
pub(super) fn client_config(material: &TlsMaterial, alpn: &[u8]) -> Result<ClientConfig, TlsError> {
    let mut config = ClientConfig::builder_with_details(
        Arc::clone(&material.provider),
        Arc::clone(&material.clock),
    )
    .with_protocol_versions(&[&TLS13])?
    .with_root_certificates(Arc::clone(&material.parts.roots))
    .with_client_cert_resolver(Arc::clone(&material.own) as _);
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    config.alpn_protocols = vec![alpn.to_vec()];
    Ok(config)
}
