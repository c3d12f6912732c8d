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
pub(crate) struct TlsTransport {
    inner: Arc<dyn Transport>,
    connector: TlsConnector,
    name: Option<ServerName<'static>>,
}

impl TlsTransport {
    /// Wraps `inner`. Unless `tls` has a server name, certificates must name the host that is dialled.
    pub(crate) fn new(inner: Arc<dyn Transport>, tls: &Tls) -> Self {
        Self {
            inner,
            connector: TlsConnector::from(Arc::clone(&tls.config)),
            name: tls.server_name.clone(),
        }
    }
}

fn name_of(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)
}

impl Transport for TlsTransport {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        self.inner.listen(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        async {
            let name = self.name.clone().map_or_else(|| name_of(address), Ok)?;
            let stream = self.inner.connect(address).await?;
            let secure = self.connector.connect(name, stream).await?;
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
