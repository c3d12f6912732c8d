//! The simulated `Transport` of one machine.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kelp_client::{BoxStream, Datagrams, Listener, Transport};
use kelp_state::NodeId;

use super::Network;
use super::connection::{Endpoint, Side};
use super::dial::DialId;
use super::names::node_named;
use super::state::{HostState, State};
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

    /// Runs `act`, unless this process has been unplugged.
    fn if_plugged<T>(&self, act: impl FnOnce(&mut State) -> T) -> Option<T> {
        self.network.with(|state| {
            let is_plugged = state.is_current(self.host, self.incarnation);
            is_plugged.then(|| act(state))
        })
    }

    /// Runs `act`, or fails if this process has been unplugged.
    fn alive<T>(&self, act: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let down = || Err(io::ErrorKind::NetworkDown.into());
        self.if_plugged(act).unwrap_or_else(down)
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

    /// Binds an address of this machine. `open` opens the port, and chooses one for 0.
    fn bind(
        &self,
        address: SocketAddr,
        open: fn(&mut HostState, u16) -> io::Result<u16>,
    ) -> io::Result<Bound> {
        if !self.is_own(address.ip()) {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        let port = self.alive(|state| open(state.host(self.host), address.port()))?;
        Ok(Bound {
            transport: self.clone(),
            address: SocketAddr::new(address.ip(), port),
        })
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
        let bound = self.bind(address, |host, port| host.listeners.open(port));
        ready(bound.map(|bound| Box::new(SimListener(bound)) as Box<dyn Listener>)).boxed()
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        self.open(address).boxed()
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        let bound = self.bind(address, |host, port| host.sockets.open(port));
        ready(bound.map(|bound| Box::new(SimDatagrams(bound)) as Box<dyn Datagrams>)).boxed()
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        async move { Ok(vec![self.look_up(address).await?]) }.boxed()
    }
}

/// A port of a process, for streams or for datagrams.
struct Bound {
    transport: HostTransport,
    address: SocketAddr,
}

impl Bound {
    /// Runs `act` with its machine and port number, unless the process has been unplugged.
    fn with<T>(&self, act: impl FnOnce(&mut State, Host, u16) -> T) -> Option<T> {
        let (host, port) = (self.transport.host, self.address.port());
        self.transport.if_plugged(|state| act(state, host, port))
    }
}

struct SimListener(Bound);

impl Listener for SimListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        poll_fn(move |context| {
            let waker = context.waker();
            let accepted = self
                .0
                .with(|state, host, port| state.accept(host, port, waker));
            // A dead process needs no wakeup.
            accepted.unwrap_or(Poll::Pending).map_ok(|(id, address)| {
                let stream = SimStream::new(self.0.transport.network.clone(), id, Side::Acceptor);
                (Box::new(stream) as BoxStream, address)
            })
        })
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0.address)
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        self.0.with(State::stop_listening);
    }
}

struct SimDatagrams(Bound);

impl Datagrams for SimDatagrams {
    fn try_send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<usize> {
        let Bound { transport, address } = &self.0;
        let to = Endpoint {
            host: transport.machine(target)?,
            address: target,
        };
        let from = Endpoint::local(transport.host, address.port());
        transport.alive(|state| state.send_datagram(from, to, datagram))
    }

    fn receive_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        poll_fn(move |context| {
            let waker = context.waker();
            let receive =
                |state: &mut State, host, port| state.receive_datagram(host, port, buffer, waker);
            self.0.with(receive).unwrap_or(Poll::Pending)
        })
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0.address)
    }
}

impl Drop for SimDatagrams {
    fn drop(&mut self) {
        self.0.with(State::close_socket);
    }
}
