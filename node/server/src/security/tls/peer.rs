//! Mutual TLS between nodes: both sides authenticate their node id and cluster.
//!
//! The dialler demands the name of the node that it wants, which is checked during the handshake.
//! The acceptor learns from the peer hello who the dialler claims to be and calls
//! [`PeerTls::verify_peer`] with the certificate.

use std::io;

use kelp_admin::certs::{CertificateSummary, Identity, node_name, summarize_der};
use kelp_state::{ClusterId, NodeId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsStream;

use super::accepting::Acceptor;
use super::dialling::ExpectedNode;
use super::issuer::Side;
use super::port::ONLY_TLS13;
use super::snapshot::{Party, Verified};
use super::{ClientAuth, Sniffed, TlsError, TlsMaterial};
use crate::security::link_secret::LinkSecret;

/// ALPN of the peer protocol, so that no other TLS service is mistaken for a peer.
const ALPN_PEER: &[u8] = b"kelp-peer/1";

/// TLS of the peer port of one node.
#[derive(Clone)]
pub struct PeerTls {
    cluster: ClusterId,
    node: NodeId,
    acceptor: Acceptor,
}

impl PeerTls {
    /// Builds the client and server configurations. Checks that the certificate is that of `node`.
    pub fn new(material: &TlsMaterial, cluster: ClusterId, node: NodeId) -> Result<Self, TlsError> {
        check_identity(&material.summary(), cluster, node)?;
        let acceptor = Acceptor {
            material: material.clone(),
            party: Party::Node(Side::Client),
            auth: ClientAuth::Required,
            alpn: [ALPN_PEER.to_vec()].into(),
            versions: ONLY_TLS13,
        };
        acceptor.configure()?;
        Ok(Self {
            cluster,
            node,
            acceptor,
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
        Ok(TlsStream::Server(self.acceptor.accept(stream).await?.0))
    }

    /// Like [`PeerTls::accept`]. The stream fails once the peer's certificate is no longer accepted.
    pub(crate) async fn accept_link<S>(
        &self,
        stream: Sniffed<S>,
    ) -> io::Result<TlsStream<Sniffed<S>>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (mut stream, verified) = self.acceptor.accept(stream).await?;
        let material = &self.acceptor.material;
        stream.get_mut().0.presented = verified.map(|verified| material.follow(verified));
        Ok(TlsStream::Server(stream))
    }

    /// Runs the client handshake and accepts only `peer`. The caller sets the timeout.
    pub async fn connect<S>(&self, peer: NodeId, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        Ok(self.dial(Some(peer), stream).await?.0)
    }

    /// Like [`PeerTls::connect`]. The stream fails once the peer's certificate is no longer accepted.
    pub(crate) async fn connect_link<S>(
        &self,
        peer: NodeId,
        stream: S,
    ) -> io::Result<TlsStream<Sniffed<S>>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (mut stream, verified) = self.dial(Some(peer), Sniffed::unread(stream)).await?;
        stream.get_mut().0.presented = Some(self.acceptor.material.follow(verified));
        Ok(stream)
    }

    /// Connects to any node of the cluster and returns its id. The caller sets the timeout.
    pub async fn identify<S>(&self, stream: S) -> io::Result<(NodeId, TlsStream<S>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (stream, verified) = self.dial(None, stream).await?;
        match verified.identity {
            Identity::Node(_, node) => Ok((node, stream)),
            _ => Err(io::Error::other("it is no node")),
        }
    }

    async fn dial<S>(&self, node: Option<NodeId>, stream: S) -> io::Result<(TlsStream<S>, Verified)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let cluster = self.cluster;
        let material = &self.acceptor.material;
        let (stream, verified) = material
            .dial(ExpectedNode { cluster, node }, ALPN_PEER, stream)
            .await?;
        Ok((TlsStream::Client(stream), verified))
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
    pub(crate) fn verify_peer<S>(
        &self,
        stream: &TlsStream<S>,
        claimed: NodeId,
    ) -> Result<(), TlsError> {
        let (_, session) = stream.get_ref();
        let certificates = session.peer_certificates().unwrap_or_default();
        let Some(leaf) = certificates.first() else {
            return Err(TlsError::Bundle("peer sent no certificate".to_owned()));
        };
        let summary = summarize_der(leaf).map_err(TlsError::Bundle)?;
        check_identity(&summary, self.cluster, claimed)
    }
}

/// Only the whole name counts: a wildcard, which an outside CA may issue, stands for no node.
fn check_identity(
    certificate: &CertificateSummary,
    cluster: ClusterId,
    node: NodeId,
) -> Result<(), TlsError> {
    if certificate.identity == Identity::Node(cluster, node) {
        return Ok(());
    }
    Err(TlsError::WrongIdentity {
        expected: node_name(cluster, node),
        found: certificate.names.join(", "),
    })
}
