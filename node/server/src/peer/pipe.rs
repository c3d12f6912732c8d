//! A stream of frames over a stream of bytes, for one task that reads and writes.
//!
//! One task drives both directions, so the TLS session needs no lock. Reading and writing are
//! `poll` functions that the owner calls in its own loop; the owner decides when to stop reading.

use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use super::book::PeerRecord;
use super::frame::{
    Frame, FrameError, FrameKind, GREETING_BYTES_MAX, LARGE_FRAME_BYTES_MAX, Refusal,
    bytes_missing, decode_frame,
};
use super::output::{Output, SLICES_MAX};

/// Capacity of a read block: four TLS records.
const READ_BYTES: usize = 64 * 1024;

/// Below this spare capacity a new block is allocated, to avoid small reads.
const SPARE_BYTES_MIN: usize = 4 * 1024;

/// Maximum allocation for an announced frame length. The rest is allocated once this much has arrived.
const RESERVE_BYTES_MAX: usize = 1024 * 1024;

/// Frames in both directions over one stream.
///
/// Until [`FramePipe::lift_limit`] the peer is unauthenticated and frames must be small.
pub(super) struct FramePipe<S> {
    stream: S,
    input: BytesMut,
    output: Output,
    length_max: usize,
    needs_flush: bool,
    read_bytes: u64,
    written_bytes: u64,
    /// The written and the read bytes that the record of the peer has.
    counted: (u64, u64),
}

impl<S: AsyncRead + AsyncWrite + Unpin> FramePipe<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            input: BytesMut::new(),
            output: Output::default(),
            length_max: GREETING_BYTES_MAX,
            needs_flush: false,
            read_bytes: 0,
            written_bytes: 0,
            counted: (0, 0),
        }
    }

    /// Allows full-size frames, once the peer is authenticated.
    pub(super) fn lift_limit(&mut self) {
        self.length_max = LARGE_FRAME_BYTES_MAX;
    }

    pub(super) fn stream(&self) -> &S {
        &self.stream
    }

    #[cfg(test)]
    pub(super) fn into_stream(self) -> S {
        self.stream
    }

    /// Queues a frame; [`FramePipe::poll_write`] sends it.
    pub(super) fn push(&mut self, kind: FrameKind, id: u64, payload: &Bytes) {
        self.output.push(kind, id, payload);
    }

    /// Bytes queued and not yet handed to the stream.
    pub(super) fn output_bytes(&self) -> usize {
        self.output.len()
    }

    /// Bytes read from the stream so far.
    pub(super) fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Bytes handed to the stream so far.
    pub(super) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Adds the bytes since the last call to the totals of the peer.
    pub(super) fn count_traffic(&mut self, record: &PeerRecord) {
        let (sent, received) = (self.written_bytes, self.read_bytes);
        record.count_traffic(sent - self.counted.0, received - self.counted.1);
        self.counted = (sent, received);
    }

    /// The next frame; `None` when the peer closed the connection between two frames.
    pub(super) fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<Frame>>> {
        loop {
            if let Some(frame) = decode_frame(&mut self.input, self.length_max).map_err(invalid)? {
                if frame.payload.len() >= RESERVE_BYTES_MAX {
                    // The input would keep the block of that frame for reuse.
                    self.input = BytesMut::from(&self.input[..]);
                }
                return Poll::Ready(Ok(Some(frame)));
            }
            self.reserve_input();
            let read = pin!(self.stream.read_buf(&mut self.input)).poll(context);
            let count = ready!(read)?;
            if count == 0 {
                return Poll::Ready(self.end_of_stream());
            }
            self.read_bytes += u64::try_from(count).unwrap_or(0);
        }
    }

    /// Reserves capacity for the next read. A block is filled before the next is allocated: frames
    /// are slices of their block, and a long-lived frame must not pin a block alone.
    fn reserve_input(&mut self) {
        let missing = bytes_missing(&self.input);
        let spare = self.input.capacity() - self.input.len();
        if self.input.len() >= RESERVE_BYTES_MAX {
            // A block of its own: doubling would copy the frame often, and later frames would pin it.
            if spare < missing {
                let mut block = BytesMut::with_capacity(self.input.len() + missing);
                block.extend_from_slice(&self.input);
                self.input = block;
            }
        } else if spare < missing.clamp(SPARE_BYTES_MIN, RESERVE_BYTES_MAX) {
            self.input
                .reserve(missing.clamp(READ_BYTES, RESERVE_BYTES_MAX));
        }
    }

    fn end_of_stream(&self) -> io::Result<Option<Frame>> {
        if self.input.is_empty() {
            return Ok(None);
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    /// Writes all that is queued and flushes; ready when nothing is left.
    ///
    /// TLS buffers many small writes even if nothing can be sent. So each write waits for a flush,
    /// which makes write progress a proof that the peer still reads.
    pub(super) fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_flush(context))?;
        while !self.output.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let filled = self.output.slices(&mut slices);
            let stream = Pin::new(&mut self.stream);
            let count = ready!(stream.poll_write_vectored(context, &slices[..filled]))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.output.advance(count);
            self.written_bytes += u64::try_from(count).unwrap_or(0);
            self.needs_flush = true;
            ready!(self.poll_flush(context))?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.needs_flush {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Reads one handshake frame. A closed connection is an error.
    pub(super) async fn read_frame(&mut self) -> io::Result<Frame> {
        let frame = std::future::poll_fn(|context| self.poll_frame(context)).await?;
        frame.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    /// Writes one handshake frame and flushes.
    pub(super) async fn write_frame(&mut self, kind: FrameKind, payload: &Bytes) -> io::Result<()> {
        self.push(kind, 0, payload);
        std::future::poll_fn(|context| self.poll_write(context)).await
    }

    /// Writes a refusal as the last frame.
    pub(super) async fn refuse(&mut self, refusal: &Refusal) -> io::Result<()> {
        let mut payload = BytesMut::new();
        refusal.encode(&mut payload);
        let payload = payload.freeze();
        self.write_frame(FrameKind::Refusal, &payload).await?;
        self.shutdown().await
    }

    /// Tells the peer that no more bytes come.
    pub(super) async fn shutdown(&mut self) -> io::Result<()> {
        let stream = &mut self.stream;
        std::future::poll_fn(|context| Pin::new(&mut *stream).poll_shutdown(context)).await
    }
}

pub(super) fn invalid(error: FrameError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
