//! Lets clients follow their keys through splits, although they know only the first nodes.
//!
//! A connection to one of those goes to the node at the same place in the shard that has the keys.
//! During a split it goes to parent and child in turns, so that the checks notice if both serve.
//! A connection ends only after its node has refused a key as that of another shard.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use kelp_client::{BoxStream, Datagrams, Listener, TokioTransport, Transport};
use kelp_server::base::lock::lock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Both protocols have it as text.
const REFUSAL: &[u8] = b"WRONGSHARD ";

/// The client ports of a shard's nodes, and then their Redis ports.
pub(crate) type Ports = Vec<String>;

pub(crate) struct Routes {
    first: Ports,
    /// The shards that may have the keys; none before the first split.
    shards: Mutex<Vec<Ports>>,
    turn: AtomicUsize,
}

struct Followed {
    stream: BoxStream,
    is_refused: bool,
}

impl Routes {
    pub(crate) fn new(first: Ports) -> Self {
        Self {
            first,
            shards: Mutex::default(),
            turn: AtomicUsize::new(0),
        }
    }

    pub(crate) fn lead_to(&self, shards: Vec<Ports>) {
        *lock(&self.shards) = shards;
    }

    fn replacement(&self, address: &str) -> Option<String> {
        let (shards, place) = (
            lock(&self.shards),
            self.first.iter().position(|own| own == address)?,
        );
        let turn = self
            .turn
            .fetch_add(1, Ordering::Relaxed)
            .checked_rem(shards.len())?;
        shards[turn].get(place).cloned()
    }
}

impl Transport for Routes {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        TokioTransport.listen(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async {
            let replacement = self.replacement(address);
            let stream = TokioTransport
                .connect(replacement.as_deref().unwrap_or(address))
                .await?;
            Ok(Box::new(Followed {
                stream,
                is_refused: false,
            }) as BoxStream)
        })
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        TokioTransport.bind_datagrams(address)
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        TokioTransport.resolve(address)
    }
}

impl AsyncRead for Followed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.is_refused {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            // A refusal that two reads divide is followed by another.
            self.is_refused = buffer.filled()[start..]
                .windows(REFUSAL.len())
                .any(|part| part == REFUSAL);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Followed {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
