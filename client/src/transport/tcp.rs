//! TCP and UDP of the operating system, through tokio.
//!
//! Every stream has `TCP_NODELAY` set: both sides batch frames themselves, and the last small
//! segment of a batch must not wait for an ACK. Keepalive detects a dead peer on an idle
//! connection.

#![expect(clippy::disallowed_methods, reason = "this is the transport seam")]

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream, UdpSocket, lookup_host};

use super::{BoxStream, Datagrams, Listener, Transport};
use crate::race::first_of;

/// An idle connection is probed after this long.
const KEEPALIVE_IDLE: Duration = Duration::from_mins(1);

/// Pause between probes that are not answered.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Probes without an answer after which the connection is broken.
const KEEPALIVE_PROBES: u32 = 3;

/// Connections that wait to be accepted: all clients of a node that reconnect at once. Beyond it a
/// client waits a second or more for its next try. Linux lowers it to `net.core.somaxconn`.
const LISTEN_BACKLOG: i32 = 16_384;

/// The real network.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokioTransport;

impl Transport for TokioTransport {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        async move {
            let listener = TcpListener::bind(address).await?;
            SockRef::from(&listener).listen(LISTEN_BACKLOG)?;
            Ok(Box::new(listener) as Box<dyn Listener>)
        }
        .boxed()
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        async move { connect_to_any(&self.resolve(address).await?).await }.boxed()
    }

    fn connect_privately<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, io::Result<Option<BoxStream>>> {
        async move {
            let mut addresses = self.resolve(address).await?;
            addresses.retain(|address| address.ip().to_canonical().is_loopback());
            if addresses.is_empty() {
                return Ok(None);
            }
            connect_to_any(&addresses).await.map(Some)
        }
        .boxed()
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        async move {
            let socket = UdpSocket::bind(address).await?;
            // Until tokio has seen the socket writable once, `try_send_to` would refuse.
            socket.writable().await?;
            Ok(Box::new(socket) as Box<dyn Datagrams>)
        }
        .boxed()
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        async move {
            // The OS resolver rejects brackets, and std rejects interface names inside them.
            let bare = address.rsplit_once("]:").and_then(|(host, port)| {
                let host = host.strip_prefix('[').filter(|host| host.contains('%'))?;
                Some((host, port.parse::<u16>().ok()?))
            });
            let addresses: Vec<_> = match bare {
                Some(bare) => lookup_host(bare).await?.collect(),
                None => lookup_host(address).await?.collect(),
            };
            if addresses.is_empty() {
                return Err(io::Error::new(
                    io::ErrorKind::NotFound,
                    "name has no address",
                ));
            }
            Ok(addresses)
        }
        .boxed()
    }
}

async fn connect_to_any(addresses: &[SocketAddr]) -> io::Result<BoxStream> {
    let stream = first_of(addresses, TcpStream::connect).await?;
    prepare(&stream)?;
    Ok(Box::new(stream))
}

/// Sets the socket options of a dialled or accepted stream.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

impl Listener for TcpListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        async move {
            let (stream, address) = TcpListener::accept(self).await?;
            match prepare(&stream) {
                // macOS refuses options for a connection that was reset. That is no failure of the
                // listener, and the first read reports it.
                Err(error) if error.kind() != io::ErrorKind::InvalidInput => Err(error),
                _ => Ok((Box::new(stream) as BoxStream, address)),
            }
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        TcpListener::local_addr(self)
    }
}

impl Datagrams for UdpSocket {
    fn try_send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<usize> {
        UdpSocket::try_send_to(self, datagram, target)
    }

    fn receive_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        self.recv_from(buffer).boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        UdpSocket::local_addr(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_prepared_stream_is_probed_when_it_has_been_idle() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let stream = TcpStream::connect(address).await.unwrap();
        prepare(&stream).unwrap();
        let socket = SockRef::from(&stream);
        assert!(stream.nodelay().unwrap());
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), KEEPALIVE_IDLE);
        assert_eq!(socket.tcp_keepalive_interval().unwrap(), KEEPALIVE_INTERVAL);
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), KEEPALIVE_PROBES);
    }
}
