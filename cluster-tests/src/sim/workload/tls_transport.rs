//! Transparent TLS for clients that have no TLS support of their own.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_client::{BoxStream, Datagrams, Listener, Tls, Transport};
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

/// A transport whose `connect` includes a TLS handshake.
pub(super) struct TlsTransport {
    inner: Arc<dyn Transport>,
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl TlsTransport {
    /// Wraps `inner`. `tls` must have a server name that is valid for all nodes.
    pub(super) fn new(inner: Arc<dyn Transport>, tls: &Tls) -> Self {
        let name = tls.server_name.clone();
        Self {
            inner,
            connector: TlsConnector::from(Arc::clone(&tls.config)),
            name: name.expect("simulated nodes share a name"),
        }
    }
}

impl Transport for TlsTransport {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        self.inner.listen(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        async {
            let stream = self.inner.connect(address).await?;
            let secure = self.connector.connect(self.name.clone(), stream).await?;
            Ok(Box::new(secure) as BoxStream)
        }
        .boxed()
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        self.inner.bind_datagrams(address)
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        self.inner.resolve(address)
    }
}
