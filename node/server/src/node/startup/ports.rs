//! Binds all listeners early, so that a port in use is reported immediately.

use std::net::SocketAddr;

use kelp_client::{Listener, Transport};

use crate::node::{NodeAddresses, NodeOptions, Port, StartError};

/// Bound listeners that do not accept yet.
pub(crate) struct Ports {
    pub(crate) client: Box<dyn Listener>,
    pub(crate) peer: Box<dyn Listener>,
    pub(crate) http: Box<dyn Listener>,
    pub(crate) resp: Option<Box<dyn Listener>>,
    pub(crate) addresses: NodeAddresses,
}

impl Ports {
    pub(crate) async fn open(
        options: &NodeOptions,
        transport: &dyn Transport,
    ) -> Result<Self, StartError> {
        let client = listen(Port::Client, options.client, transport).await?;
        let peer = listen(Port::Peer, options.peer, transport).await?;
        let http = listen(Port::Http, options.http, transport).await?;
        let resp = match options.resp {
            Some(address) => Some(listen(Port::Resp, address, transport).await?),
            None => None,
        };
        let address = |listener: &dyn Listener| listener.local_addr().map_err(StartError::Socket);
        let addresses = NodeAddresses {
            client: address(client.as_ref())?,
            peer: address(peer.as_ref())?,
            http: address(http.as_ref())?,
            resp: resp.as_deref().map(address).transpose()?,
        };
        Ok(Self {
            client,
            peer,
            http,
            resp,
            addresses,
        })
    }
}

async fn listen(
    port: Port,
    address: SocketAddr,
    transport: &dyn Transport,
) -> Result<Box<dyn Listener>, StartError> {
    transport
        .listen(address)
        .await
        .map_err(StartError::listen(port, address))
}
