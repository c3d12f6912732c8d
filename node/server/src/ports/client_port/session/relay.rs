//! The requests of a connection that other shards execute. Their frames pass unchanged.
//!
//! The requests for one shard share an exchange, which keeps their order. Before a slot takes another
//! way, and around a request for several shards, the input waits until the earlier ones are answered.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use kelp_raft::shard::{Coverage, Served, SharedTable, Target, origin_of};
use kelp_raft::{GroupId, Raft};
use kelp_redis::command::Command;
use kelp_wire::{
    ExtendedRequest, Request, RequestId, RespVersion, ResponseHeader, SessionAction, Status,
};

use super::{RequestMark, Session};
use crate::access::AccessGate;
use crate::observe::RequestKind;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::relay::{Broken, Exchange, Origin, Service, SilenceLimit};
use crate::ports::services::Services;
use crate::ports::shard::{Locality, OwnSlots, Owner, hides_keys};

#[derive(Default)]
pub(super) struct Relay {
    /// How many relays the connection's own input has passed.
    hops: u8,
    streams: Vec<ShardStream>,
    /// The requests of all streams.
    pub(super) in_flight_count: usize,
    /// No request is parsed until all that keep an order are answered.
    pub(super) is_held: bool,
    /// A relayed write has an unknown outcome. A later one could pass it through another node of its
    /// shard, so the input stays held and the connection closes.
    is_in_doubt: bool,
    /// The request for several shards that runs.
    pub(super) spreading: Option<RequestId>,
    /// The last request, if only its execution shows its slot.
    pub(super) kept: Option<(RequestId, Bytes)>,
}

/// Invariant: it has a request, except while replies are passed on. Asserted in `continue_relay`.
struct ShardStream {
    shard: GroupId,
    /// That of the map by which it was chosen.
    shard_count: usize,
    /// Watches wait long and keep no order, so they have streams of their own.
    is_for_watches: bool,
    exchange: Exchange,
    /// By id and position, because a client may use an id twice.
    requests: BTreeMap<(u32, u64), (RequestMark, bool)>,
}

/// What becomes of a request among shards.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    /// Also for a suspended slot, which is refused in the usual way.
    Here,
    Kept,
    Shard(GroupId),
    Spread,
}

impl Relay {
    /// Takes the status of a request that another shard was sent.
    pub(super) fn note(&mut self, status: Status) {
        self.is_in_doubt |= status == Status::OutcomeUnknown;
        self.is_held |= self.is_in_doubt;
    }

    #[inline]
    pub(super) fn has_work(&self) -> bool {
        self.is_held || self.in_flight_count > 0
    }
}

impl Session {
    /// The session for the requests that another node relays. It needs no hello.
    pub(crate) fn relayed(
        services: Arc<Services>,
        origin: Origin,
        gate: AccessGate,
        slot: ClientSlot,
    ) -> Self {
        let mut session = Self::new(services, Caller::at(origin.address), gate);
        (session.slot, session.takes_large) = (Some(slot), origin.takes_large);
        session.relay.hops = origin.hops;
        session
    }

    /// `None`: the request must be presented again.
    #[inline(never)]
    pub(super) fn destination_of(
        &mut self,
        served: Served,
        request: &ExtendedRequest<'_>,
    ) -> Option<Destination> {
        let destination = destination(&self.port.replica.raft, served, request);
        let may_start = match destination {
            Destination::Here => true,
            Destination::Kept | Destination::Spread => self.is_settled(),
            Destination::Shard(shard) => {
                let count = self.shard_count();
                let mut ordered = self
                    .relay
                    .streams
                    .iter()
                    .filter(|stream| !stream.is_for_watches);
                ordered.all(|stream| {
                    stream.shard_count == count && (stream.shard != shard || self.may_use(stream))
                })
            }
        };
        self.relay.is_held = !may_start;
        may_start.then_some(destination)
    }

    /// Starts a request whose destination is not `Here`. Returns false if this shard tries it.
    #[inline(never)]
    pub(super) fn divert(
        &mut self,
        destination: Destination,
        mut mark: RequestMark,
        request: &ExtendedRequest<'_>,
        frame: &[u8],
    ) -> bool {
        if !request.is_write() && mark.kind == RequestKind::Write {
            mark.kind = RequestKind::Read;
        }
        match destination {
            Destination::Here | Destination::Kept => {
                (self.relay.kept, self.relay.is_held) =
                    (Some((mark.id, Bytes::copy_from_slice(frame))), true);
                return false;
            }
            _ if !self.admits(mark) => {}
            Destination::Shard(shard) => self.send_to(shard, mark, frame, request.is_write()),
            Destination::Spread => self.spread(mark, request),
        }
        true
    }

    /// Refuses a request that this shard has not served, or sends a kept one to the owner of `target`.
    pub(super) fn refuse_unserved(&mut self, mark: RequestMark, target: Target) {
        let raft = &self.port.replica.raft;
        let kept = self.relay.kept.take_if(|(id, _)| *id == mark.id);
        match (Owner::of(raft, target, Coverage::Cluster), kept) {
            (Owner::Shard(shard), Some((_, frame))) => self.send_to(shard, mark, &frame, true),
            (owner, _) => {
                self.refuse(
                    mark,
                    Status::Unavailable,
                    &owner.refusal(raft, target).to_string(),
                );
            }
        }
    }

    /// Passes on the replies that have arrived, as fast as the client reads.
    #[inline(never)]
    pub(super) fn continue_relay(&mut self) {
        let waker = Waker::from(Arc::clone(self.lane.mailbox()));
        let mut streams = std::mem::take(&mut self.relay.streams);
        for stream in &mut streams {
            assert!(!stream.requests.is_empty(), "an idle exchange was kept");
            while !stream.requests.is_empty()
                && self.memory_use.may_serve()
                && let Poll::Ready(result) =
                    stream.exchange.poll_reply(&Context::from_waker(&waker))
            {
                match result {
                    Ok(reply) => self.pass_on(stream, reply),
                    Err(broken) => self.fail_stream(stream, &broken),
                }
            }
        }
        streams.retain(|stream| !stream.requests.is_empty());
        // So that a busy shard does not take all of a slow client's output.
        let first = streams.len().min(1);
        streams.rotate_left(first);
        self.relay.streams = streams;
        if self.relay.is_held && !self.relay.is_in_doubt && self.is_settled() {
            (self.relay.is_held, self.relay.kept) = (false, None);
            waker.wake();
        }
    }

    /// Ends the relayed watches of a node that stops.
    pub(super) fn end_relayed_watches(&mut self) {
        let ended: Vec<_> = self
            .relay
            .streams
            .extract_if(.., |stream| stream.is_for_watches)
            .collect();
        for (mark, _) in ended
            .into_iter()
            .flat_map(|stream| stream.requests.into_values())
        {
            self.relay.in_flight_count -= 1;
            self.refuse(
                mark,
                Status::Unavailable,
                "this node shuts down; try another node",
            );
        }
    }

    #[inline]
    pub(super) fn closes_in_doubt(&self) -> bool {
        self.relay.is_in_doubt && self.is_settled() && self.memory_use.output.is_empty()
    }

    pub(super) fn origin(&self) -> Origin {
        Origin {
            credential: self.gate.actor().credential,
            address: self.caller.address(),
            takes_large: self.takes_large,
            hops: self.relay.hops,
        }
    }

    fn send_to(&mut self, shard: GroupId, mark: RequestMark, frame: &[u8], is_write: bool) {
        let mut streams = self.relay.streams.iter();
        // `destination_of` has checked the stream that keeps the order.
        let known = streams.position(|stream| {
            (stream.shard, stream.is_for_watches) == (shard, mark.waits)
                && (!mark.waits || self.may_use(stream))
        });
        let at = known.unwrap_or_else(|| {
            let stream = ShardStream {
                shard,
                shard_count: self.shard_count(),
                is_for_watches: mark.waits,
                exchange: Exchange::open(
                    &self.port,
                    &self.services.relay,
                    shard,
                    Service::Client,
                    self.origin(),
                    SilenceLimit::Short,
                ),
                requests: BTreeMap::new(),
            };
            self.relay.streams.push(stream);
            self.relay.streams.len() - 1
        });
        let stream = &mut self.relay.streams[at];
        let position = stream.exchange.send(frame.into());
        stream
            .requests
            .insert((mark.id.get(), position), (mark, is_write));
        self.relay.in_flight_count += 1;
    }

    fn pass_on(&mut self, stream: &mut ShardStream, reply: BytesMut) {
        let header = ResponseHeader::decode(reply.first_chunk().expect("a reply has a frame"));
        let with_id = (header.id.get(), 0)..=(header.id.get(), u64::MAX);
        // A reply to no request precedes the end of the stream.
        if let Some((_, (mark, _))) = stream.requests.extract_if(with_id, |_, _| true).next() {
            self.relay.in_flight_count -= 1;
            self.memory_use.output.append(reply);
            let status = Status::from_byte(header.status).expect("the framing has decoded it");
            self.relay.note(status);
            self.finished(mark, status);
        }
    }

    fn fail_stream(&mut self, stream: &mut ShardStream, broken: &Broken) {
        for ((_, position), (mark, is_write)) in std::mem::take(&mut stream.requests) {
            self.relay.in_flight_count -= 1;
            if is_write && broken.may_have_executed(position) {
                self.relay.note(Status::OutcomeUnknown);
                self.refuse(mark, Status::OutcomeUnknown, &broken.doubt());
            } else {
                self.refuse(mark, Status::Unavailable, &broken.text);
            }
        }
    }

    fn may_use(&self, stream: &ShardStream) -> bool {
        stream.exchange.origin == self.origin() && !stream.exchange.is_retired()
    }

    /// Whether no later request can pass an earlier one.
    fn is_settled(&self) -> bool {
        !(self.lane.is_writing() || self.lane.is_timed())
            && self.relay.spreading.is_none()
            && self
                .relay
                .streams
                .iter()
                .all(|stream| stream.is_for_watches)
    }

    fn shard_count(&self) -> usize {
        self.port.replica.shards.state().map.shards.len()
    }
}

fn destination(raft: &Raft, served: Served, request: &ExtendedRequest<'_>) -> Destination {
    let locality = match (request.plain(), request) {
        (
            Some(Request::Session {
                action: SessionAction::Close(session),
                ..
            }),
            _,
        ) => {
            let shard = origin_of(session);
            let is_other = raft
                .shard_state()
                .is_some_and(|state| shard != state.own && state.map.shards.contains_key(&shard));
            return if is_other {
                Destination::Shard(shard)
            } else {
                Destination::Here
            };
        }
        (Some(plain), _) => Locality::of_request(served, &plain),
        (
            None,
            ExtendedRequest::Redis {
                database, commands, ..
            },
        ) => locality_of_redis(OwnSlots::new(raft, served), *database, commands.to_vec()),
        (None, _) => Locality::Here,
    };
    let owner = |target: Target| Owner::of(raft, target, Coverage::Cluster);
    match locality {
        Locality::Elsewhere(target) if let Owner::Shard(shard) = owner(target) => {
            Destination::Shard(shard)
        }
        Locality::Here | Locality::Elsewhere(_) => Destination::Here,
        Locality::MayMove => Destination::Kept,
        Locality::Spread => Destination::Spread,
    }
}

fn locality_of_redis(slots: OwnSlots, database: u8, commands: Vec<Vec<Bytes>>) -> Locality {
    let request = kelp_redis::Request {
        commands,
        ..kelp_redis::Request::command(Vec::new(), RespVersion::V2)
    };
    let locality = match &request.commands[..] {
        _ if SharedTable::changed_in(&request).is_some() => Locality::Spread,
        [only] if let Ok(command) = Command::resolve(only) => {
            Locality::of_command(slots, database, command, only)
        }
        _ => Locality::of_transaction(slots, database, &request),
    };
    if locality == Locality::MayMove && !hides_keys(&request) {
        Locality::Here
    } else {
        locality
    }
}
