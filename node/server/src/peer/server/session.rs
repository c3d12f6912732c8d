//! One accepted connection: requests in, in order; replies out, whenever they are ready.
//!
//! Each handler future is polled once immediately, so first polls happen in arrival order. Replies
//! carry the request id and may be reordered, so that a slow read index cannot delay a vote.
//! Reading stops while too many requests run or replies wait, which applies backpressure. Pings are
//! then not read either, so the session sends unsolicited pongs: a broken connection would only
//! cause all requests to be sent again.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, Stream};
use kelp_raft::{HandleError, PeerClass, PeerHandler};
use kelp_state::NodeId;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Interval;

use crate::peer::book::PeerRecord;
use crate::peer::context::LinkContext;
use crate::peer::frame::{Frame, FrameError, FrameKind, Refusal, payload_fits};
use crate::peer::pipe::{FramePipe, invalid};
use crate::peer::silence_timeout::SilenceTimeout;

/// Maximum running requests per connection. Each is a batch, so this is ample for pipelining.
pub(crate) const RUNNING_MAX: usize = 4096;

/// Maximum bytes of running requests per connection: four times the forwarding or append window.
const RUNNING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Maximum bytes of unsent replies.
const OUTPUT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The id of pongs that answer no ping.
const UNASKED: u64 = 0;

/// The connection is closed after this many silence periods without a byte.
const SILENCES_MAX: u32 = 4;

type Reply = Result<Bytes, HandleError>;

/// A request whose reply is not ready yet.
struct Running {
    id: u64,
    bytes: usize,
    future: BoxFuture<'static, Reply>,
}

impl Future for Running {
    type Output = (u64, usize, Reply);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (id, bytes) = (self.id, self.bytes);
        let future = self.future.as_mut();
        future.poll(context).map(|reply| (id, bytes, reply))
    }
}

/// The state of one accepted connection.
///
/// Invariant: `running_bytes` is the sum of the requests in `running`.
/// Asserted in `check_progress`.
pub(crate) struct Session<S> {
    pipe: FramePipe<S>,
    from: NodeId,
    class: PeerClass,
    handler: Arc<dyn PeerHandler>,
    record: Arc<PeerRecord>,
    running: FuturesUnordered<Running>,
    running_bytes: usize,
    ticks: Interval,
    /// Renewed when bytes arrive.
    until_heard: SilenceTimeout,
    /// Renewed when bytes leave, and while there are none to write.
    until_written: SilenceTimeout,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    pub(crate) fn new(
        pipe: FramePipe<S>,
        from: NodeId,
        class: PeerClass,
        handler: Arc<dyn PeerHandler>,
        record: Arc<PeerRecord>,
        links: &LinkContext,
    ) -> Self {
        let limits = &links.limits;
        let ticks = links.ticks.interval(limits.ping_interval);
        let silence_timeout =
            || SilenceTimeout::new(limits.silence * SILENCES_MAX, limits.ping_interval);
        Self {
            pipe,
            from,
            class,
            handler,
            record,
            running: FuturesUnordered::new(),
            running_bytes: 0,
            ticks,
            until_heard: silence_timeout(),
            until_written: silence_timeout(),
        }
    }

    /// Serves until the peer closes (`Ok`) or something is wrong with it.
    pub(crate) async fn run(mut self) -> io::Result<()> {
        let end = poll_fn(|context| self.poll(context)).await;
        self.pipe.count_traffic(&self.record);
        end
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let finished = self.collect_replies(context)?;
            let arrived = match self.read_requests(context)? {
                Requests::Closed => return Poll::Ready(Ok(())),
                Requests::None => false,
                Requests::Some => true,
            };
            while self.ticks.poll_tick(context).is_ready() {
                self.check_progress()?;
            }
            let before = self.pipe.output_bytes();
            let written = self.pipe.poll_write(context)?.is_ready();
            if written || self.pipe.output_bytes() < before {
                self.until_written.renew();
            }
            self.pipe.count_traffic(&self.record);
            // Poll again if writing has freed the capacity that reading was waiting for.
            let was_full = before >= OUTPUT_BYTES_MAX && !self.is_full();
            if !finished && !arrived && !was_full {
                return Poll::Pending;
            }
        }
    }

    fn is_full(&self) -> bool {
        self.running.len() >= RUNNING_MAX
            || self.running_bytes >= RUNNING_BYTES_MAX
            || self.pipe.output_bytes() >= OUTPUT_BYTES_MAX
    }

    /// Queues the replies that have become ready; whether there were any.
    fn collect_replies(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let mut any = false;
        while self.pipe.output_bytes() < OUTPUT_BYTES_MAX {
            let running = Pin::new(&mut self.running);
            let Poll::Ready(Some((id, bytes, reply))) = running.poll_next(context) else {
                break;
            };
            any = true;
            self.running_bytes -= bytes;
            self.push_reply(id, reply)?;
        }
        Ok(any)
    }

    fn read_requests(&mut self, context: &mut Context<'_>) -> io::Result<Requests> {
        let mut requests = Requests::None;
        let before = self.pipe.read_bytes();
        while !self.is_full() {
            match self.pipe.poll_frame(context)? {
                Poll::Ready(Some(frame)) => {
                    requests = Requests::Some;
                    self.receive(frame, context)?;
                }
                Poll::Ready(None) => return Ok(Requests::Closed),
                Poll::Pending => break,
            }
        }
        if self.pipe.read_bytes() > before {
            self.until_heard.renew();
            self.record.heard();
        }
        Ok(requests)
    }

    fn receive(&mut self, frame: Frame, context: &mut Context<'_>) -> io::Result<()> {
        match frame.kind {
            FrameKind::Request => {
                let (id, bytes) = (frame.id, frame.payload.len());
                let mut future = self.handler.handle(self.from, self.class, frame.payload);
                // The first poll, in arrival order. `running` may poll it again immediately.
                if let Poll::Ready(reply) = future.as_mut().poll(context) {
                    return self.push_reply(id, reply);
                }
                self.running_bytes += bytes;
                self.running.push(Running { id, bytes, future });
                Ok(())
            }
            FrameKind::Ping => {
                self.pipe.push(FrameKind::Pong, frame.id, &Bytes::new());
                Ok(())
            }
            FrameKind::Refusal => Err(io::Error::other(Refusal::decode(&frame.payload))),
            kind => Err(invalid(FrameError::Unexpected(kind))),
        }
    }

    fn push_reply(&mut self, id: u64, reply: Reply) -> io::Result<()> {
        let reply = reply.map_err(io::Error::other)?;
        if !payload_fits(reply.len()) {
            let bytes = reply.len();
            return Err(io::Error::other(format!(
                "reply of {bytes} bytes is over the limit"
            )));
        }
        self.pipe.push(FrameKind::Reply, id, &reply);
        Ok(())
    }

    /// Gives up on a peer that neither pings nor reads.
    fn check_progress(&mut self) -> io::Result<()> {
        let bytes: usize = self.running.iter().map(|running| running.bytes).sum();
        assert_eq!(self.running_bytes, bytes, "the bytes of running requests");
        // A full session does not read, so silence is not the peer's fault.
        if self.is_full() {
            self.until_heard.renew();
            self.pipe.push(FrameKind::Pong, UNASKED, &Bytes::new());
        } else if self.until_heard.tick() {
            return Err(io::Error::other("peer was silent for too long"));
        }
        if self.until_written.tick() {
            return Err(io::Error::other("peer does not read its replies"));
        }
        Ok(())
    }
}

/// The result of a read.
enum Requests {
    None,
    Some,
    Closed,
}
