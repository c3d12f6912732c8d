//! Streams and datagrams in memory, without any delay. A node can be cut off from the others.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kelp_admin::lock::lock;
use kelp_client::{BoxStream, Datagrams, Listener, Transport};
use tokio::io::{AsyncRead, DuplexStream, ReadBuf};
use tokio::sync::mpsc;

/// The buffer size of a connection, per direction.
const STREAM_BYTES: usize = 64 << 10;

/// The connections or datagrams that wait at a port. Further ones are refused or lost.
const BACKLOG_COUNT: usize = 128;

const CLIENT_HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 1, 0));

/// The network as one host sees it; by default, the host of all clients.
#[derive(Clone)]
pub struct LocalNetwork {
    host: IpAddr,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    listeners: BTreeMap<SocketAddr, mpsc::Sender<(BoxStream, SocketAddr)>>,
    datagram_ports: BTreeMap<SocketAddr, mpsc::Sender<(Vec<u8>, SocketAddr)>>,
    cut_hosts: Vec<IpAddr>,
    cut_pairs: Vec<[IpAddr; 2]>,
    cut_readers: Vec<Waker>,
}

impl Default for LocalNetwork {
    fn default() -> Self {
        Self {
            host: CLIENT_HOST,
            shared: Arc::default(),
        }
    }
}

impl LocalNetwork {
    /// Until `heal`, only clients reach `host`. Its other streams stall, and stay open.
    pub fn cut(&self, host: IpAddr) {
        lock(&self.shared).cut_hosts.push(host);
    }

    /// Like `cut`, but only between these two.
    pub fn cut_between(&self, [one, other]: [IpAddr; 2]) {
        lock(&self.shared)
            .cut_pairs
            .extend([[one, other], [other, one]]);
    }

    pub fn heal(&self) {
        let mut shared = lock(&self.shared);
        shared.cut_hosts.clear();
        shared.cut_pairs.clear();
        shared.cut_readers.drain(..).for_each(Waker::wake);
    }

    /// Connects from `own_port`. This and the stream need no runtime.
    pub fn open(&self, own_port: u16, target: SocketAddr) -> io::Result<BoxStream> {
        if self.is_cut_from(target.ip()) {
            return Err(ErrorKind::HostUnreachable.into());
        }
        let (up, down) = (
            tokio::io::duplex(STREAM_BYTES),
            tokio::io::duplex(STREAM_BYTES),
        );
        let end = |input, output| -> BoxStream {
            let (network, target) = (self.clone(), target.ip());
            Box::new(tokio::io::join(
                Reader {
                    input,
                    network,
                    target,
                },
                output,
            ))
        };
        let accepted = (end(up.1, down.0), SocketAddr::new(self.host, own_port));
        match lock(&self.shared).listeners.get(&target) {
            Some(listener) if listener.try_send(accepted).is_ok() => Ok(end(down.1, up.0)),
            _ => Err(ErrorKind::ConnectionRefused.into()),
        }
    }

    pub fn listener(&self, address: SocketAddr) -> Box<dyn Listener> {
        let (sender, port) = self.bind(address);
        lock(&self.shared).listeners.insert(address, sender);
        Box::new(port)
    }

    pub(super) fn seen_from(&self, host: IpAddr) -> Self {
        let shared = Arc::clone(&self.shared);
        Self { host, shared }
    }

    fn is_cut_from(&self, other: IpAddr) -> bool {
        let (ends, shared) = ([self.host, other], lock(&self.shared));
        self.host != other
            && !ends.contains(&CLIENT_HOST)
            && (ends.iter().any(|end| shared.cut_hosts.contains(end))
                || shared.cut_pairs.contains(&ends))
    }

    fn bind<T>(&self, address: SocketAddr) -> (mpsc::Sender<(T, SocketAddr)>, Port<T>) {
        let (sender, arrivals) = mpsc::channel(BACKLOG_COUNT);
        let (network, arrivals) = (self.clone(), arrivals.into());
        (
            sender,
            Port {
                network,
                address,
                arrivals,
            },
        )
    }
}

impl Transport for LocalNetwork {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        ready(Ok(self.listener(address))).boxed()
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        async { self.open(1, address.parse().map_err(io::Error::other)?) }.boxed()
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        let (sender, port) = self.bind(address);
        lock(&self.shared).datagram_ports.insert(address, sender);
        ready(Ok(Box::new(port) as Box<dyn Datagrams>)).boxed()
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        async { Ok(vec![address.parse().map_err(io::Error::other)?]) }.boxed()
    }
}

/// Receives connections or datagrams, each with its source.
struct Port<T> {
    network: LocalNetwork,
    address: SocketAddr,
    arrivals: tokio::sync::Mutex<mpsc::Receiver<(T, SocketAddr)>>,
}

impl<T> Port<T> {
    async fn next(&self) -> io::Result<(T, SocketAddr)> {
        let arrival = self.arrivals.lock().await.recv().await;
        arrival.ok_or(ErrorKind::AddrInUse.into())
    }
}

impl Listener for Port<BoxStream> {
    fn accept(&self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        self.next().boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl Datagrams for Port<Vec<u8>> {
    fn try_send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<usize> {
        if !self.network.is_cut_from(target.ip())
            && let Some(port) = lock(&self.network.shared).datagram_ports.get(&target)
        {
            // A sender does not learn of a lost datagram.
            drop(port.try_send((datagram.to_vec(), self.address)));
        }
        Ok(datagram.len())
    }

    fn receive_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        async move {
            let (datagram, source) = self.next().await?;
            Ok((io::Read::read(&mut &datagram[..], buffer)?, source))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

/// The input at either end of a connection from the host of `network` to `target`.
struct Reader {
    input: DuplexStream,
    network: LocalNetwork,
    target: IpAddr,
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.network.is_cut_from(self.target) {
            lock(&self.network.shared)
                .cut_readers
                .push(context.waker().clone());
            return Poll::Pending;
        }
        Pin::new(&mut self.input).poll_read(context, buffer)
    }
}
