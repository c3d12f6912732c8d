//! The network seam, used by both clients and nodes.
//!
//! Production code holds an `Arc<dyn Transport>` and never opens a socket itself, so that it also
//! runs on a simulated network. Streams carry plain bytes; the caller adds TLS. Addresses that may
//! need resolving are "host:port" strings; local ones are socket addresses.

mod tcp;

use std::io;
use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

pub use tcp::TokioTransport;

/// A connected, ordered stream of bytes in both directions.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// A boxed stream of any type.
pub type BoxStream = Box<dyn ByteStream>;

/// Opens streams, listeners and datagram sockets.
pub trait Transport: Send + Sync + 'static {
    /// Starts to listen on an address of this machine; port 0 takes any free port.
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>>;

    /// Connects to the first address of "host:port" that accepts. Has no timeout; drop it to
    /// cancel.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>>;

    /// Like `connect`, for a stream that will carry a password without TLS. `None`: others could
    /// read such a stream, so none was opened.
    ///
    /// [`TokioTransport`] connects only to loopback addresses. The default connects to any, which
    /// suits a tunnel or a simulated network.
    fn connect_privately<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, io::Result<Option<BoxStream>>> {
        Box::pin(async move { self.connect(address).await.map(Some) })
    }

    /// Opens a socket for datagrams on an address of this machine; port 0 takes any free port.
    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>>;

    /// Looks up "host:port"; not empty when it succeeds.
    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;
}

/// Accepts streams.
pub trait Listener: Send + Sync {
    /// Waits for the next stream. Cancel-safe. Errors are transient (one failed stream, or no file
    /// descriptors left): the caller should pause and retry.
    fn accept(&self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>>;

    /// The address listened on, with the real port.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// Sends and receives datagrams, unordered and unreliable.
pub trait Datagrams: Send + Sync {
    /// Sends one datagram immediately, or fails with `WouldBlock` if the socket buffer is full.
    fn try_send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<usize>;

    /// Waits for a datagram, and truncates it to the buffer. Cancel-safe.
    fn receive_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>>;

    /// The address bound, with the real port.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}
