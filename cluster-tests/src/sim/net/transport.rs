//! The simulated `Transport` of one machine.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kelp_client::{BoxStream, Datagrams, Listener, Transport};
use kelp_raft::NodeId;

use super::Network;
use super::connection::{Endpoint, Side};
use super::dial::DialId;
use super::names::node_named;
use super::state::State;
use super::stream::SimStream;
use crate::sim::Host;

/// The transport of one process.
#[derive(Clone)]
pub(super) struct HostTransport {
    network: Network,
    host: Host,
    incarnation: u64,
}

impl HostTransport {
    pub(super) fn new(network: Network, host: Host, incarnation: u64) -> Arc<Self> {
        Arc::new(Self {
            network,
            host,
            incarnation,
        })
    }

    /// Runs `act`, or fails if this process has been unplugged.
    fn alive<T>(&self, act: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        self.network.with(|state| {
            if !state.is_current(self.host, self.incarnation) {
                return Err(io::ErrorKind::NetworkDown.into());
            }
            act(state)
        })
    }

    /// Whether this is an address of this machine.
    fn is_own(&self, address: IpAddr) -> bool {
        address.is_unspecified() || address.is_loopback() || address == self.host.address()
    }

    /// The machine with this address, as seen from here.
    fn machine(&self, address: SocketAddr) -> io::Result<Host> {
        if self.is_own(address.ip()) {
            return Ok(self.host);
        }
        let moving = || self.network.names().host_at(address.ip());
        Host::at(address.ip())
            .or_else(moving)
            .ok_or_else(|| io::ErrorKind::HostUnreachable.into())
    }

    fn check_own(&self, address: SocketAddr) -> io::Result<()> {
        if self.is_own(address.ip()) {
            return Ok(());
        }
        Err(io::ErrorKind::AddrNotAvailable.into())
    }

    /// The address that a "host:port" stands for.
    async fn look_up(&self, address: &str) -> io::Result<SocketAddr> {
        if let Ok(address) = address.parse() {
            return Ok(address);
        }
        let (name, port) = address
            .rsplit_once(':')
            .ok_or(io::ErrorKind::InvalidInput)?;
        let port = port.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        let address = match node_named(name) {
            Some(node) => self.network.look_up_peer(node).await?,
            None => machine_named(name).ok_or(io::ErrorKind::NotFound)?,
        };
        Ok(SocketAddr::new(address, port))
    }

    async fn open(&self, address: &str) -> io::Result<BoxStream> {
        let address = self.look_up(address).await?;
        let to = Endpoint {
            host: self.machine(address)?,
            address,
        };
        let id = self.alive(|state| state.dial(self.host, to))?;
        let network = self.network.clone();
        let dialling = Dialling { network, id };
        let connection = poll_fn(|context| {
            self.network
                .with(|state| state.dialled(id, context.waker()))
        })
        .await?;
        drop(dialling);
        let stream = SimStream::new(self.network.clone(), connection, Side::Dialler);
        Ok(Box::new(stream))
    }
}

/// Cancels the dial when dropped.
struct Dialling {
    network: Network,
    id: DialId,
}

impl Drop for Dialling {
    fn drop(&mut self) {
        self.network.with(|state| state.give_up_dial(self.id));
    }
}

fn machine_named(name: &str) -> Option<IpAddr> {
    if name == "localhost" {
        return Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    let host = match name.split_at_checked(1)? {
        ("n", node) => Host::Node(NodeId::new(u16::from(node.parse::<u8>().ok()?))),
        ("c", client) => Host::Client(client.parse().ok()?),
        _ => return None,
    };
    Some(host.address())
}

impl Transport for HostTransport {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        let port = self.check_own(address).and_then(|()| {
            self.alive(|state| state.host(self.host).listeners.open(address.port()))
        });
        let listener = port.map(|port| {
            let listener = SimListener {
                transport: self.clone(),
                address: SocketAddr::new(address.ip(), port),
            };
            Box::new(listener) as Box<dyn Listener>
        });
        ready(listener).boxed()
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        self.open(address).boxed()
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        let port = self
            .check_own(address)
            .and_then(|()| self.alive(|state| state.host(self.host).sockets.open(address.port())));
        let socket = port.map(|port| {
            let socket = SimDatagrams {
                transport: self.clone(),
                address: SocketAddr::new(address.ip(), port),
            };
            Box::new(socket) as Box<dyn Datagrams>
        });
        ready(socket).boxed()
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        async move { Ok(vec![self.look_up(address).await?]) }.boxed()
    }
}

struct SimListener {
    transport: HostTransport,
    address: SocketAddr,
}

impl Listener for SimListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        let HostTransport {
            network,
            host,
            incarnation,
        } = &self.transport;
        let port = self.address.port();
        poll_fn(move |context| {
            let accepted = network.with(|state| {
                if !state.is_current(*host, *incarnation) {
                    // The process is dead, so no wakeup is needed.
                    return Poll::Pending;
                }
                state.accept(*host, port, context.waker())
            });
            accepted.map_ok(|(id, address)| {
                let stream = SimStream::new(network.clone(), id, Side::Acceptor);
                (Box::new(stream) as BoxStream, address)
            })
        })
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        let HostTransport {
            host, incarnation, ..
        } = self.transport;
        let port = self.address.port();
        self.transport.network.with(|state| {
            if state.is_current(host, incarnation) {
                state.stop_listening(host, port);
            }
        });
    }
}

struct SimDatagrams {
    transport: HostTransport,
    address: SocketAddr,
}

impl Datagrams for SimDatagrams {
    fn try_send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<usize> {
        let to = Endpoint {
            host: self.transport.machine(target)?,
            address: target,
        };
        let from = Endpoint::local(self.transport.host, self.address.port());
        self.transport
            .alive(|state| state.send_datagram(from, to, datagram))
    }

    fn receive_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        let HostTransport {
            network,
            host,
            incarnation,
        } = &self.transport;
        let port = self.address.port();
        poll_fn(move |context| {
            network.with(|state| {
                if !state.is_current(*host, *incarnation) {
                    return Poll::Pending;
                }
                state.receive_datagram(*host, port, buffer, context.waker())
            })
        })
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl Drop for SimDatagrams {
    fn drop(&mut self) {
        let HostTransport {
            host, incarnation, ..
        } = self.transport;
        let port = self.address.port();
        self.transport.network.with(|state| {
            if state.is_current(host, incarnation) {
                state.close_socket(host, port);
            }
        });
    }
}
