//! A bound port for Redis clients.

use std::io;
use std::net::SocketAddr;

use kelp_client::Listener;

use crate::security::tls::PortTls;

/// The name of the port in logs.
pub(super) const PORT: &str = "redis";

/// A listener for Redis clients that does not accept yet.
pub struct RedisListener {
    pub(crate) listener: Box<dyn Listener>,
    pub(crate) tls: PortTls,
    pub(crate) mode: PortMode,
}

/// What a connection knows about its port.
#[derive(Clone, Copy)]
pub(crate) struct PortMode {
    pub(crate) address: SocketAddr,
    pub(crate) is_cluster: bool,
}

impl RedisListener {
    /// A port for clients of Redis Cluster.
    ///
    /// # Errors
    /// If the listener has no address.
    pub fn cluster_mode(listener: Box<dyn Listener>, tls: PortTls) -> io::Result<Self> {
        let mode = PortMode {
            address: listener.local_addr()?,
            is_cluster: true,
        };
        Ok(Self {
            listener,
            tls,
            mode,
        })
    }

    pub(crate) fn standalone(
        listener: Box<dyn Listener>,
        tls: PortTls,
        address: SocketAddr,
    ) -> Self {
        Self {
            listener,
            tls,
            mode: PortMode {
                address,
                is_cluster: false,
            },
        }
    }
}
