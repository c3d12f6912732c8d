//! One end of a stream. To the session that serves it, it is a socket.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Signals;
use super::message::StreamEnd;
use super::trunk::{Trunk, WINDOW_BYTES};

/// Only one task may wait for it. Dropping it resets the stream.
pub(crate) struct Stream {
    pub(super) trunk: Arc<Trunk>,
    number: u64,
    is_shut_down: bool,
    is_finished: bool,
}

impl Stream {
    pub(super) fn new(trunk: &Arc<Trunk>, number: u64) -> Self {
        Self {
            trunk: Arc::clone(trunk),
            number,
            is_shut_down: false,
            is_finished: false,
        }
    }

    pub(super) fn signals(&self) -> Signals {
        Signals::new(&self.trunk, self.number)
    }

    pub(super) fn set_movable(&self, is_movable: bool) {
        self.trunk
            .with_pipe(self.number, |pipe| pipe.is_movable = is_movable);
    }

    /// Queues bytes that the caller has counted against the node's memory.
    pub(super) fn push(&self, bytes: BytesMut) {
        self.trunk.with_pipe(self.number, |pipe| {
            if pipe.other_end.is_none() {
                pipe.unsent.unsplit(bytes);
            }
        });
    }

    /// Ends this direction after the queued bytes.
    pub(super) fn end(&self, end: StreamEnd) {
        self.trunk.with_pipe(self.number, |pipe| {
            pipe.own_end = (!pipe.is_lost()).then_some(end);
        });
    }

    /// Like `end`, for a side that has nothing more to read.
    pub(super) fn finish(mut self, end: StreamEnd) {
        self.end(end);
        self.is_finished = true;
    }

    /// Drops the bytes that no call has taken, and returns the number of the others.
    pub(super) fn withdraw(&self) -> u64 {
        self.trunk.with_pipe(self.number, |pipe| {
            pipe.withdraw();
            pipe.sent_bytes
        })
    }

    pub(super) fn poll_bytes(
        &self,
        context: &Context<'_>,
        bytes_max: usize,
    ) -> Poll<Result<BytesMut, StreamEnd>> {
        self.trunk.with_pipe(self.number, |pipe| {
            if !pipe.received.is_empty() {
                let bytes = pipe.received.len().min(bytes_max);
                pipe.read_bytes += bytes;
                return Poll::Ready(Ok(pipe.received.split_to(bytes)));
            }
            pipe.waker = Some(context.waker().clone());
            pipe.other_end
                .clone()
                .map_or(Poll::Pending, |end| Poll::Ready(Err(end)))
        })
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // Its client was told that the relay has failed, so no further request is begun.
        if self.trunk.with_pipe(self.number, |pipe| pipe.is_lost()) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if !self.is_shut_down {
            match ready!(self.poll_bytes(context, buffer.remaining())) {
                Ok(bytes) => buffer.put_slice(&bytes),
                Err(StreamEnd::Closed) => {}
                Err(_) => return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        // First, so that the end of a silence is not missed.
        self.trunk.with_pipe(self.number, |pipe| {
            pipe.waker = Some(context.waker().clone());
        });
        // A reply that is not written yet can still be put back, if it is that of a pop.
        let bytes_max = if self.trunk.is_silent() {
            0
        } else {
            WINDOW_BYTES
        };
        self.trunk.with_pipe(self.number, |pipe| {
            match bytes_max.saturating_sub(pipe.unsent.len()).min(bytes.len()) {
                _ if pipe.is_lost() => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
                0 => Poll::Pending,
                taken => {
                    pipe.unsent.extend_from_slice(&bytes[..taken]);
                    Poll::Ready(Ok(taken))
                }
            }
        })
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// The end is sent by `finish`, which knows its cause. Nothing is read until then.
    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_shut_down = true;
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.trunk.release(self.number, self.is_finished);
    }
}
