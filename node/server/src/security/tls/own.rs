//! TLS from commands to the ports of nodes, authenticated with a bundle.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kelp_admin::certs::BundleKind;
use kelp_admin::certs::layout::DirectoryFiles;
use kelp_client::Tls;
use kelp_seams::Clock;
use kelp_state::{ClusterId, NodeId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;

use super::dialling::ExpectedNode;
use super::{FileTexts, TlsError, TlsMaterial, Upkeep, default_provider};

/// Connects to the node that owns a bundle.
pub struct OwnTls {
    material: TlsMaterial,
    wanted: ExpectedNode,
    alpn: Vec<u8>,
}

impl OwnTls {
    /// `material` must be the bundle of `node` in `cluster`.
    pub fn new(
        material: &TlsMaterial,
        cluster: ClusterId,
        node: NodeId,
        alpn: &[u8],
    ) -> Result<Self, TlsError> {
        let node = Some(node);
        let wanted = ExpectedNode { cluster, node };
        material.client_config(wanted)?;
        Ok(Self {
            material: material.clone(),
            wanted,
            alpn: alpn.to_vec(),
        })
    }

    /// Runs the handshake with the node's own certificate. The caller sets the timeout.
    pub async fn connect<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let dialled = self.material.dial(self.wanted, &self.alpn, stream).await;
        dialled.map(|(stream, _)| stream)
    }
}

/// TLS with the client or node bundle in `directory`, read once.
///
/// A certificate with a name of a cluster accepts any node of that cluster, at any address. With
/// another certificate, or with `ca.crt` alone, the host of the endpoint is verified.
pub fn bundle_tls(directory: &Path, clock: Arc<dyn Clock>) -> Result<Tls, TlsError> {
    let files = DirectoryFiles::read(directory, &[BundleKind::Client, BundleKind::Node])?;
    if files.authorities.is_some() && files.pair.is_some() {
        let (texts, clock) = (FileTexts::of(files), Arc::clone(&clock));
        let material = TlsMaterial::new(&texts, Upkeep::default(), default_provider(), clock)?;
        if let Some(cluster) = material.summary().identity.cluster() {
            return node_tls(&material, cluster, None);
        }
    }
    Tls::from_directory_with_clock(directory, clock)
        .map_err(|error| TlsError::Bundle(error.to_string()))
}

/// TLS to the client port of `node`, or else of any node of the cluster, at any address.
pub fn node_tls(
    material: &TlsMaterial,
    cluster: ClusterId,
    node: Option<NodeId>,
) -> Result<Tls, TlsError> {
    let wanted = ExpectedNode { cluster, node };
    Ok(Tls {
        config: Arc::new(material.client_config(wanted)?.0),
        server_name: Some(wanted.name()),
    })
}
