//! Proxies that put a distance between nodes on loopback.
//!
//! They hold what they receive for half a round trip, and go on receiving meanwhile, as a long
//! cable does. The link faults of `kelp dev` do not serve: they count whole milliseconds in each
//! direction, stop the writer meanwhile, and exist only in Kelp.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

use super::timer::Timer;

/// The most that one read takes. It is also the largest datagram.
const CHUNK_BYTES: usize = 64 << 10;
/// The reads that are under way in one direction: far more than arrive in a millisecond.
const CHUNKS_MAX: usize = 1_024;

/// The proxies of one cluster. They share a thread, and end on drop.
pub(super) struct Proxies {
    runtime: Runtime,
    one_way: Duration,
}

impl Proxies {
    pub(super) fn new(round_trip: Duration) -> Result<Self> {
        Ok(Self {
            runtime: Builder::new_multi_thread()
                .worker_threads(1)
                .enable_io()
                .build()?,
            one_way: round_trip / 2,
        })
    }

    /// Forwards the connections and datagrams that arrive at `entry` to `target`.
    pub(super) fn add(&self, entry: SocketAddr, target: SocketAddr) -> Result<()> {
        let listener = self.runtime.block_on(TcpListener::bind(entry))?;
        let socket = self.runtime.block_on(UdpSocket::bind(entry))?;
        // A node notices when a connection or a proxy fails, so their errors need no report.
        self.runtime.spawn(accept(listener, target, self.one_way));
        self.runtime
            .spawn(forward_datagrams(socket, target, self.one_way));
        Ok(())
    }
}

async fn accept(listener: TcpListener, target: SocketAddr, delay: Duration) -> Result<()> {
    loop {
        let (mut near, _) = listener.accept().await?;
        tokio::spawn(async move {
            let mut far = TcpStream::connect(target).await?;
            near.set_nodelay(true)?;
            far.set_nodelay(true)?;
            let ((from_near, to_near), (from_far, to_far)) = (near.split(), far.split());
            tokio::try_join!(
                carry(from_near, to_far, delay),
                carry(from_far, to_near, delay)
            )
        });
    }
}

/// Carries one direction of a connection. Its end is an error, which closes both directions.
async fn carry(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, delay: Duration) -> Result<()> {
    let (sender, mut under_way) = mpsc::channel(CHUNKS_MAX);
    let receive = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            ensure!(length > 0, "the connection is closed");
            let chunk = buffer[..length].to_vec();
            sender.send((Instant::now() + delay, chunk)).await?;
        }
    };
    let deliver = async {
        let mut timer = Timer::new()?;
        while let Some((due, chunk)) = under_way.recv().await {
            timer.sleep_until(due).await?;
            to.write_all(&chunk).await?;
        }
        Ok(())
    };
    tokio::select! {
        end = receive => end,
        end = deliver => end,
    }
}

/// Kelp's nodes measure their distance with datagrams.
async fn forward_datagrams(socket: UdpSocket, target: SocketAddr, delay: Duration) -> Result<()> {
    let (socket, mut buffer) = (Arc::new(socket), vec![0; CHUNK_BYTES]);
    loop {
        let length = socket.recv(&mut buffer).await?;
        let due = Instant::now() + delay;
        let (socket, datagram) = (Arc::clone(&socket), buffer[..length].to_vec());
        tokio::spawn(async move {
            Timer::new()?.sleep_until(due).await?;
            anyhow::Ok(socket.send_to(&datagram, target).await?)
        });
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use kelp_test_kit::free_address;

    use super::*;

    #[test]
    fn each_direction_takes_half_the_round_trip() {
        let (entry, target) = (free_address(), free_address());
        let listener = TcpListener::bind(target).unwrap();
        let proxies = Proxies::new(Duration::from_millis(20)).unwrap();
        proxies.add(entry, target).unwrap();
        let near = TcpStream::connect(entry).unwrap();
        let (far, _) = listener.accept().unwrap();
        for (mut from, mut to) in [(&near, &far), (&far, &near)] {
            let (sent, mut received) = (Instant::now(), [0; 4]);
            from.write_all(b"ping").unwrap();
            to.read_exact(&mut received).unwrap();
            assert_eq!(&received, b"ping");
            assert!(sent.elapsed() >= Duration::from_millis(10));
        }
    }
}
