//! The end of a connection that its owner holds.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Network;
use super::connection::{ConnectionId, Side};

/// One end of a connection. Dropping it closes the connection normally.
pub(super) struct SimStream {
    network: Network,
    id: ConnectionId,
    side: Side,
}

impl SimStream {
    pub(super) fn new(network: Network, id: ConnectionId, side: Side) -> Self {
        Self { network, id, side }
    }
}

impl AsyncRead for SimStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (id, side) = (self.id, self.side);
        self.network
            .with(|state| state.read(id, side, buffer, context.waker()))
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let (id, side) = (self.id, self.side);
        self.network
            .with(|state| state.write(id, side, bytes, context.waker()))
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (id, side) = (self.id, self.side);
        self.network.with(|state| state.shut_down(id, side));
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        let (id, side) = (self.id, self.side);
        self.network.with(|state| state.close(id, side));
    }
}
