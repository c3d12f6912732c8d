//! TLS to a node's own ports for `kelp health`, authenticated with the node's bundle.

use std::io;
use std::sync::Arc;

use kelp_raft::{ClusterId, NodeId};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::peer::client_config;
use super::{TlsError, TlsMaterial};
use crate::security::certs::node_name;

/// Connects to the node that owns a bundle.
pub struct OwnTls {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl OwnTls {
    /// `material` must be the bundle of `node` in `cluster`.
    pub fn new(
        material: &TlsMaterial,
        cluster: ClusterId,
        node: NodeId,
        alpn: &[u8],
    ) -> Result<Self, TlsError> {
        let name = ServerName::try_from(node_name(cluster, node));
        Ok(Self {
            connector: TlsConnector::from(Arc::new(client_config(material, alpn)?)),
            name: name.map_err(|error| TlsError::Bundle(error.to_string()))?,
        })
    }

    /// Runs the handshake with the node's own certificate. The caller sets the timeout.
    pub async fn connect<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.connector.connect(self.name.clone(), stream).await
    }
}
