//! A bound port for Redis clients.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use kelp_client::Listener;

use super::Endpoint;
use super::socket::UnixSocket;
use crate::security::tls::PortTls;

/// The name of the port in logs.
pub(super) const PORT: &str = "redis";

/// A listener for Redis clients that does not accept yet.
pub struct RedisListener {
    pub(crate) listener: Box<dyn Listener>,
    pub(crate) tls: PortTls,
    pub(crate) mode: PortMode,
    /// Where clients are sent; `None` for a Unix socket.
    pub(crate) endpoint: Option<Endpoint>,
}

/// What a connection knows about its port.
#[derive(Clone, Copy)]
pub(crate) struct PortMode {
    pub(crate) address: SocketAddr,
    pub(crate) kind: ServerKind,
}

/// The kind of Redis server as which a port answers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerKind {
    Standalone,
    Cluster,
    Sentinel,
}

impl RedisListener {
    /// A port for clients of Redis Cluster.
    ///
    /// # Errors
    /// If the listener has no address.
    pub fn cluster_mode(listener: Box<dyn Listener>, tls: PortTls) -> io::Result<Self> {
        let (address, kind) = (listener.local_addr()?, ServerKind::Cluster);
        Ok(Self::new(listener, tls, PortMode { address, kind }))
    }

    /// A port that answers only as Redis Sentinel does.
    ///
    /// # Errors
    /// If the listener has no address.
    pub fn sentinel_mode(listener: Box<dyn Listener>, tls: PortTls) -> io::Result<Self> {
        let (address, kind) = (listener.local_addr()?, ServerKind::Sentinel);
        Ok(Self::new(listener, tls, PortMode { address, kind }))
    }

    /// A Unix socket with the commands of the ordinary port.
    ///
    /// # Errors
    /// If the path is in use, is another kind of file, or cannot be created.
    pub async fn unix(path: &Path, tls: PortTls) -> io::Result<Self> {
        let socket = UnixSocket::bind(path).await?;
        let address = socket.local_addr()?;
        Ok(Self {
            endpoint: None,
            ..Self::standalone(Box::new(socket), tls, address)
        })
    }

    /// Sends clients to `endpoint`, if there is one, instead of the listen address.
    #[must_use]
    pub(crate) fn announcing(mut self, endpoint: Option<Endpoint>) -> Self {
        self.endpoint = endpoint.or(self.endpoint);
        self
    }

    pub(crate) fn standalone(
        listener: Box<dyn Listener>,
        tls: PortTls,
        address: SocketAddr,
    ) -> Self {
        let kind = ServerKind::Standalone;
        Self::new(listener, tls, PortMode { address, kind })
    }

    fn new(listener: Box<dyn Listener>, tls: PortTls, mode: PortMode) -> Self {
        Self {
            listener,
            tls,
            mode,
            endpoint: Some(mode.address.into()),
        }
    }
}
