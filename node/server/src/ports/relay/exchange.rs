//! The relaying end of a stream: sends requests, and cuts what returns into whole replies.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use kelp_seams::mutant;
use kelp_state::GroupId;
use kelp_wire::{DecodeResponse, FrameLimits, decode_response};

use super::message::{Origin, Service, StreamEnd};
use super::stream::Stream;
use super::{Outbound, Signals};
use crate::observe::RelayMetrics;
use crate::ports::connections::{PortContext, SMALL_REPLY_BYTES, Share};

/// How long a stream waits for a node that does not answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SilenceLimit {
    /// So that its client has a reply in the usual time.
    Short,
    /// Until the link counts as broken.
    #[default]
    Long,
}

pub(crate) struct Exchange {
    pub(crate) origin: Origin,
    /// The reply is taken whatever memory it needs, because it has the only copy of its elements.
    pub(crate) is_for_pop: bool,
    stream: Stream,
    pub(crate) shard: GroupId,
    framing: ReplyFraming,
    /// The start of the next reply, and its memory.
    input: BytesMut,
    share: Share,
    queued_bytes: u64,
    metrics: Arc<RelayMetrics>,
}

/// Why the requests of an exchange get no more replies.
#[derive(Clone, Debug)]
pub(crate) struct Broken {
    pub(crate) shard: GroupId,
    pub(crate) text: String,
    /// The bytes of requests that the other node may have taken.
    sent_bytes: u64,
}

/// Finds the end of a reply without reading its start again.
pub(crate) struct ReplyFraming {
    service: Service,
    /// The length of the complete elements or frames.
    at: usize,
    /// How many elements are missing.
    open_count: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed;

impl Exchange {
    pub(crate) fn open(
        port: &PortContext,
        relay: &Arc<Outbound>,
        shard: GroupId,
        service: Service,
        origin: Origin,
        silence_limit: SilenceLimit,
    ) -> Self {
        Self {
            origin,
            is_for_pop: false,
            stream: relay.open(shard, service, origin, silence_limit),
            shard,
            framing: ReplyFraming::of(service),
            input: BytesMut::new(),
            share: port.budget.share(),
            queued_bytes: 0,
            metrics: Arc::clone(&relay.metrics),
        }
    }

    /// Waits until it has a node. No request may be open.
    pub(crate) async fn wait_for_node(&mut self) -> Result<(), Broken> {
        poll_fn(|context| {
            // First, so that the task is woken when the trunk gets its node.
            while self.poll_reply(context)?.is_ready() {}
            if self.stream.trunk.has_node() {
                Poll::Ready(Ok(()))
            } else {
                Poll::Pending
            }
        })
        .await
    }

    /// Whether it breaks as soon as its node is not ready and another one is.
    pub(crate) fn set_movable(&self, is_movable: bool) {
        self.stream.set_movable(is_movable);
    }

    pub(crate) fn signals(&self) -> Signals {
        self.stream.signals()
    }

    /// Queues a request. Returns its position, for [`Broken::may_have_executed`].
    pub(crate) fn send(&mut self, request: BytesMut) -> u64 {
        self.send_all(request, 1);
        self.queued_bytes
    }

    /// Queues bytes with `count` requests of clients.
    pub(crate) fn send_all(&mut self, requests: BytesMut, count: usize) {
        (0..count).for_each(|_| self.metrics.count_request());
        self.queued_bytes += requests.len() as u64;
        self.stream.push(requests);
    }

    /// The position of the last request.
    pub(crate) fn position(&self) -> u64 {
        self.queued_bytes
    }

    /// Gives it up, as if it had broken.
    pub(crate) fn abandon(self, text: String) -> Broken {
        Broken {
            shard: self.shard,
            text,
            sent_bytes: self.stream.withdraw(),
        }
    }

    /// Ends the input of the serving session, and with it a blocking command.
    pub(crate) fn close(&self) {
        self.stream.end(StreamEnd::Closed);
    }

    /// Whether further requests should go to another node.
    pub(crate) fn is_retired(&self) -> bool {
        self.stream.trunk.is_retired()
    }

    pub(crate) async fn reply(&mut self) -> Result<BytesMut, Broken> {
        poll_fn(|context| self.poll_reply(context)).await
    }

    pub(crate) fn poll_reply(&mut self, context: &Context<'_>) -> Poll<Result<BytesMut, Broken>> {
        let (cause, is_refused) = loop {
            let bytes = self.input.len();
            match self.framing.end_in(&self.input) {
                Ok(Some(end)) => {
                    self.share.set(bytes - end);
                    return Poll::Ready(Ok(self.input.split_to(end)));
                }
                Ok(None)
                    if bytes > SMALL_REPLY_BYTES
                        && !self.is_for_pop
                        && self.share.is_overflowing(bytes) =>
                {
                    self.share.budget().memory().count_refusal();
                    break ("this node has no memory for the reply".to_owned(), false);
                }
                Ok(None) => self.share.set(bytes),
                Err(Malformed) => break ("the reply is malformed".to_owned(), false),
            }
            match ready!(self.stream.poll_bytes(context, usize::MAX)) {
                Ok(more) => self.input.unsplit(more),
                Err(StreamEnd::Refused(cause)) => break (cause, true),
                Err(StreamEnd::Lost(cause)) if !cause.is_empty() => break (cause, false),
                Err(_) => break ("its node has closed the connection".to_owned(), false),
            }
        };
        let sent_bytes = self.stream.withdraw();
        Poll::Ready(Err(Broken {
            shard: self.shard,
            text: format!("the relay to shard {} has failed: {cause}", self.shard),
            sent_bytes: if is_refused { 0 } else { sent_bytes },
        }))
    }
}

impl Broken {
    /// Whether the request at `position`, which has no reply, may take effect or have done so.
    pub(crate) fn may_have_executed(&self, position: u64) -> bool {
        position <= self.sent_bytes && !mutant!("resend_broken_relay")
    }

    /// The text for such a write.
    pub(crate) fn doubt(&self) -> String {
        format!("{}; the write may or may not be executed", self.text)
    }
}

impl ReplyFraming {
    pub(super) fn resp() -> Self {
        Self::of(Service::Redis)
    }

    pub(super) fn binary() -> Self {
        Self::of(Service::Client)
    }

    fn of(service: Service) -> Self {
        Self {
            service,
            at: 0,
            open_count: 1,
        }
    }

    /// The length of the first reply. Until there is one, each call gets the same bytes plus more.
    pub(super) fn end_in(&mut self, input: &[u8]) -> Result<Option<usize>, Malformed> {
        while self.open_count > 0 {
            let rest = &input[self.at..];
            let next = match self.service {
                Service::Client => frame(rest)?,
                Service::Redis | Service::Part | Service::Log => element(rest)?,
            };
            let Some((bytes, following)) = next.filter(|(bytes, _)| *bytes <= rest.len()) else {
                return Ok(None);
            };
            self.at += bytes;
            self.open_count = following.saturating_add(self.open_count - 1);
        }
        Ok(Some(std::mem::replace(self, Self::of(self.service)).at))
    }
}

/// The length of a part of a reply, and the number of parts that it announces.
type Measured = Result<Option<(usize, usize)>, Malformed>;

fn frame(input: &[u8]) -> Measured {
    Ok(
        match decode_response(input, &FrameLimits::FULL).map_err(|_| Malformed)? {
            DecodeResponse::Frame { consumed, response } => Some((consumed, response.more.into())),
            DecodeResponse::Incomplete { .. } => None,
        },
    )
}

fn element(input: &[u8]) -> Measured {
    let Some(end) = input.iter().position(|byte| *byte == b'\n') else {
        return Ok(None);
    };
    let number = |digits| {
        let number = str::from_utf8(digits)
            .ok()
            .and_then(|text| text.parse::<u32>().ok());
        number.map(|number| number as usize).ok_or(Malformed)
    };
    Ok(Some(match &input[..end] {
        [b'$' | b'*', b'-', ..] => (end + 1, 0),
        [b'$' | b'=', digits @ .., b'\r'] => (end + 1 + number(digits)? + 2, 0),
        [b'*' | b'~' | b'>', digits @ .., b'\r'] => (end + 1, number(digits)?),
        [b'%', digits @ .., b'\r'] => (end + 1, 2 * number(digits)?),
        _ => (end + 1, 0),
    }))
}
