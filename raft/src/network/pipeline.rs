//! Pipelines append requests and yields their replies in order.
//!
//! ```text
//! requests -> [window] -> bus
//! replies  <- the oldest request's reply, then the next
//! ```
//!
//! A conflict, a higher vote, a partial success or a failed call ends the stream, as openraft
//! requires; the next stream resends the later requests. Log retention also ends it when the
//! follower needs entries that are about to be discarded.
//!
//! An empty request with nothing else in flight uses the control connection, like a heartbeat:
//! until its reply, openraft sends nothing else and cannot discard the entries it would send next.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, Stream, StreamExt};
use kelp_state::LogIndex;
use openraft::RPCTypes;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use super::thrift::Thrift;
use super::{Appended, Client, Window, appended, last_of};
use crate::base::type_config::{LogId, TypeConfig};
use crate::rpc::bus::{BusError, PeerClass};
use crate::rpc::links::{CallError, decode_reply};
use crate::rpc::message::RaftKind;
use crate::snapshot::Followers;

/// A sent request with its reply.
struct Sent {
    previous: Option<LogId>,
    last: Option<LogId>,
    bytes: usize,
    /// The bytes in flight right after this request was sent.
    in_flight_bytes: usize,
    class: PeerClass,
    reply: Result<Bytes, CallError>,
    elapsed: Duration,
}

/// The stream of replies to a stream of append requests.
pub(super) struct Pipeline<'a, S> {
    client: &'a mut Client,
    input: S,
    input_ended: bool,
    ended: bool,
    in_flight: FuturesOrdered<BoxFuture<'static, Sent>>,
    in_flight_bytes: usize,
    /// The first entry that the follower lacks; none before the first request.
    next: Option<LogIndex>,
    thrift: Thrift,
}

impl<'a, S> Pipeline<'a, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    pub(super) fn new(client: &'a mut Client, input: S) -> Self {
        Self {
            client,
            input,
            input_ended: false,
            ended: false,
            in_flight: FuturesOrdered::new(),
            in_flight_bytes: 0,
            next: None,
            thrift: Thrift::default(),
        }
    }

    /// Sends available requests until the window is full, or a spare follower pauses.
    fn fill(&mut self, context: &mut Context<'_>) {
        while !self.input_ended
            && self
                .client
                .window
                .has_capacity(self.in_flight.len(), self.in_flight_bytes)
            && !self.thrift.is_paused(&self.client.demand, context)
        {
            match self.input.poll_next_unpin(context) {
                Poll::Ready(Some(request)) => self.send(&request),
                Poll::Ready(None) => self.input_ended = true,
                Poll::Pending => return,
            }
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        let links = &self.client.links;
        let encoded = self.client.encode_append(request);
        let bytes = encoded.len();
        self.in_flight_bytes += bytes;
        let in_flight_bytes = self.in_flight_bytes;
        let (previous, last) = (request.prev_log_id, last_of(request));
        self.next.get_or_insert_with(|| index_after(previous));
        let target = self.client.target;
        let mut class = self.client.append_class;
        let mut deadline = self.client.append_deadline(self.in_flight_bytes);
        if request.entries.is_empty() && self.in_flight.is_empty() {
            class = PeerClass::Control;
        } else {
            deadline = self.client.window.deadline(deadline);
        }
        let begun = Instant::now();
        if !request.entries.is_empty() && last >= request.leader_commit {
            self.thrift.note_sent(begun);
        }
        let call = links.call(target, class, RaftKind::Append, encoded, deadline);
        let sent = call.map(move |reply| Sent {
            previous,
            last,
            bytes,
            in_flight_bytes,
            class,
            reply,
            elapsed: begun.elapsed(),
        });
        self.in_flight.push_back(sent.boxed());
    }

    /// Turns a reply into what openraft expects, and ends the stream unless all was accepted.
    fn receive(&mut self, sent: Sent) -> Appended {
        self.in_flight_bytes -= sent.bytes;
        self.update_window(&sent);
        let (previous, last) = (sent.previous, sent.last);
        let result = self.interpret(sent);
        match result {
            Ok(Ok(matching)) => {
                self.acknowledged(matching);
                if matching != previous {
                    let committed = self.client.leader_cache.committed();
                    self.thrift.note_acknowledged(matching <= committed);
                }
                self.ended = matching != last;
            }
            _ => self.ended = true,
        }
        result
    }

    /// Updates the window and the follower's connection state from a reply.
    fn update_window(&mut self, sent: &Sent) {
        if sent.class != PeerClass::Append {
            return;
        }
        let window = &mut self.client.window;
        match &sent.reply {
            Ok(_) => window.answered(sent.bytes, sent.in_flight_bytes, sent.elapsed),
            Err(CallError::Bus(BusError::Timeout)) => window.timed_out(),
            Err(_) => *window = Window::default(),
        }
        if matches!(sent.reply, Err(CallError::Bus(BusError::Timeout))) {
            self.followers().timed_out(self.client.target);
        }
        let is_gone = matches!(
            sent.reply,
            Err(CallError::Bus(BusError::Unreachable(_) | BusError::Lost(_)))
        );
        if is_gone {
            self.followers().disconnected(self.client.target);
        }
    }

    fn acknowledged(&mut self, matching: Option<LogId>) {
        let next = index_after(matching);
        self.next = Some(next);
        if self.sends_entries() {
            self.followers().acknowledged(self.client.target, next);
        }
    }

    fn followers(&self) -> &Followers {
        &self.client.shipping.followers
    }

    /// Whether this is the stream of entries to a follower, not one of a heartbeat.
    fn sends_entries(&self) -> bool {
        self.client.append_class == PeerClass::Append
    }

    /// Whether the follower needs entries that are about to be discarded. Finite streams, such as
    /// probes for the last common entry, are not interrupted, because openraft waits for them.
    fn needs_discarded_entries(&self, context: &Context<'_>) -> bool {
        let Some(next) = self.next.filter(|_| self.sends_entries()) else {
            return false;
        };
        let (followers, target) = (self.followers(), self.client.target);
        !self.input_ended && !followers.may_stream(target, next, context.waker())
    }

    fn interpret(&self, sent: Sent) -> Appended {
        let body = sent.reply.map_err(|error| {
            let deadline = self.client.append_deadline(sent.bytes);
            let action = RPCTypes::AppendEntries;
            self.client
                .links
                .rpc_error(error, self.client.target, action, deadline)
        })?;
        appended(decode_reply(body)?, sent.previous, sent.last)
    }
}

/// The index of the entry after `last`.
fn index_after(last: Option<LogId>) -> LogIndex {
    last.map_or(LogIndex::new(0), |last| LogIndex::new(last.index).next())
}

impl<S> Stream for Pipeline<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    type Item = Appended;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Appended>> {
        if self.ended {
            return Poll::Ready(None);
        }
        self.fill(context);
        match self.in_flight.poll_next_unpin(context) {
            Poll::Ready(Some(sent)) => Poll::Ready(Some(self.receive(sent))),
            Poll::Ready(None) if self.input_ended => Poll::Ready(None),
            Poll::Ready(None) | Poll::Pending if self.needs_discarded_entries(context) => {
                self.ended = true;
                let peer = self.client.target;
                tracing::info!(%peer, "a follower is too far behind for entries, it gets a snapshot");
                let error = NetworkError::from_string("the next entries are to be discarded");
                Poll::Ready(Some(Err(RPCError::Network(error))))
            }
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}
