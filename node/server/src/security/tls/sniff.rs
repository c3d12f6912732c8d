//! The stream below TLS. It distinguishes TLS from plaintext by peeking at the first byte, and fails
//! once the certificate of the other side is no longer accepted.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::open_connections::{Presented, Transfer};

/// First byte of every TLS connection: the content type of a handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

/// The protocol that the first byte indicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FirstByte {
    /// A TLS handshake.
    Tls,
    /// Anything else.
    Plaintext,
}

/// A stream that replays its peeked first byte.
#[derive(Debug)]
pub struct Sniffed<S> {
    first: Option<u8>,
    stream: S,
    /// The certificate of the other side, after the handshake.
    pub(super) presented: Option<Arc<Presented>>,
}

impl<S> Sniffed<S> {
    /// A stream of which nothing has been read.
    pub(super) fn unread(stream: S) -> Self {
        Self {
            first: None,
            stream,
            presented: None,
        }
    }

    /// The first byte, until it has been read.
    pub(crate) fn first(&self) -> Option<u8> {
        self.first
    }

    fn check(&self, transfer: Transfer, context: &Context<'_>) -> io::Result<()> {
        let presented = self.presented.as_ref();
        presented.map_or(Ok(()), |presented| presented.check(transfer, context))
    }
}

/// Waits for the first byte of `stream`. The caller bounds the time.
///
/// A connection that ends before its first byte is an `UnexpectedEof` error.
pub(crate) async fn sniff<S>(mut stream: S) -> io::Result<(FirstByte, Sniffed<S>)>
where
    S: AsyncRead + Unpin,
{
    let first = stream.read_u8().await?;
    let kind = if first == TLS_HANDSHAKE {
        FirstByte::Tls
    } else {
        FirstByte::Plaintext
    };
    let mut sniffed = Sniffed::unread(stream);
    sniffed.first = Some(first);
    Ok((kind, sniffed))
}

impl<S: AsyncRead + Unpin> AsyncRead for Sniffed<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if buffer.remaining() > 0
            && let Some(first) = self.first.take()
        {
            buffer.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        self.check(Transfer::Read, context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Sniffed<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(Transfer::Write, context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(Transfer::Write, context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
