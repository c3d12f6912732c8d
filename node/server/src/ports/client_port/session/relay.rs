//! The requests of a connection that other shards execute. Their frames pass unchanged.
//!
//! The requests for one shard share an exchange, which keeps their order. Before a slot takes another
//! way, and around a request for several shards, the input waits until the earlier ones are answered.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use kelp_raft::Raft;
use kelp_redis::command::Command;
use kelp_state::GroupId;
use kelp_state::shard::{Coverage, Served, SharedTable, Target, origin_of};
use kelp_wire::{Request, RequestId, RespVersion, ResponseHeader, SessionAction, Status};

use super::{Replies, RequestMark, SessionLane};
use crate::access::AccessGate;
use crate::ports::client_port::entry_types::check_relayed;
use crate::ports::connections::PortContext;
use crate::ports::relay::{Broken, Exchange, Origin, Outbound, Service, SilenceLimit};
use crate::ports::services::Services;
use crate::ports::shard::{Locality, OwnSlots, Owner, begins_in_first_shard, hides_keys};

pub(super) struct Relay {
    port: Arc<PortContext>,
    outbound: Arc<Outbound>,
    client_address: SocketAddr,
    /// How many relays the connection's own input has passed.
    pub(super) hops: u8,
    streams: Vec<ShardStream>,
    /// The requests of all streams.
    in_flight_count: usize,
    /// No request is parsed until all that keep an order are answered.
    is_held: bool,
    /// A relayed write has an unknown outcome. A later one could pass it through another node of its
    /// shard, so the input stays held and the connection closes.
    is_in_doubt: bool,
    /// The request for several shards that runs.
    spreading: Option<RequestId>,
    /// The last request, if only its execution shows its slot.
    kept: Option<(RequestId, Bytes)>,
}

/// Invariant: it has a request, except while replies are passed on. Asserted in `advance`.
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
    pub(super) fn new(services: &Services, client_address: SocketAddr) -> Self {
        Self {
            port: Arc::clone(&services.port),
            outbound: Arc::clone(&services.relay),
            client_address,
            hops: 0,
            streams: Vec::new(),
            in_flight_count: 0,
            is_held: false,
            is_in_doubt: false,
            spreading: None,
            kept: None,
        }
    }

    pub(super) fn in_flight_count(&self) -> usize {
        self.in_flight_count
    }

    pub(super) fn holds_input(&self) -> bool {
        self.is_held
    }

    pub(super) fn has_kept(&self) -> bool {
        self.kept.is_some()
    }

    #[inline]
    pub(super) fn has_work(&self) -> bool {
        self.is_held || self.in_flight_count > 0
    }

    /// `None`: the request must be presented again.
    #[inline(never)]
    pub(super) fn destination_of(
        &mut self,
        served: Served,
        request: &Request<'_>,
        takes_large: bool,
        lane: &SessionLane,
        gate: &AccessGate,
    ) -> Option<Destination> {
        let destination = destination(&self.port.replica.raft, served, request, self.hops);
        let may_start = match destination {
            Destination::Here => true,
            Destination::Kept | Destination::Spread => self.is_settled(lane),
            Destination::Shard(shard) => {
                let count = self.shard_count();
                let mut ordered = self.streams.iter().filter(|stream| !stream.is_for_watches);
                ordered.all(|stream| {
                    stream.shard_count == count
                        && (stream.shard != shard || stream.takes(self.origin(gate, takes_large)))
                })
            }
        };
        self.is_held = !may_start;
        may_start.then_some(destination)
    }

    /// Keeps the frame of a request that this shard tries, and holds the input meanwhile.
    pub(super) fn keep(&mut self, id: RequestId, frame: &[u8]) {
        (self.kept, self.is_held) = (Some((id, Bytes::copy_from_slice(frame))), true);
    }

    /// Holds the input until this request for several shards is answered.
    pub(super) fn begin_spread(&mut self, id: RequestId) {
        (self.spreading, self.is_held) = (Some(id), true);
    }

    /// Takes the status of any request that a task has answered.
    #[inline]
    pub(super) fn note_served(&mut self, mark: &RequestMark, status: Status) {
        let spread = self.spreading.take_if(|id| *id == mark.id && !mark.waits);
        if spread.is_some() {
            self.note(status);
        }
    }

    /// Refuses a request that this shard has not served, or sends a kept one to the owner of `target`.
    pub(super) fn refuse_unserved(
        &mut self,
        mark: RequestMark,
        target: Target,
        gate: &AccessGate,
        replies: &mut Replies,
    ) {
        let raft = &self.port.replica.raft;
        let kept = self.kept.take_if(|(id, _)| *id == mark.id);
        match (Owner::of(raft, target, Coverage::Cluster), kept) {
            (Owner::Shard(shard), Some((_, frame))) => {
                self.send_to(shard, mark, &frame, true, gate);
            }
            (owner, _) => {
                replies.refuse(
                    mark,
                    Status::Unavailable,
                    &owner.refusal(raft, target).to_string(),
                );
            }
        }
    }

    /// Passes on the replies that have arrived, as fast as the client reads.
    #[inline(never)]
    pub(super) fn advance(&mut self, lane: &SessionLane, replies: &mut Replies) {
        let waker = Waker::from(Arc::clone(lane.mailbox()));
        let mut streams = std::mem::take(&mut self.streams);
        for stream in &mut streams {
            assert!(!stream.requests.is_empty(), "an idle exchange was kept");
            while !stream.requests.is_empty()
                && replies.memory_use.may_serve()
                && let Poll::Ready(result) =
                    stream.exchange.poll_reply(&Context::from_waker(&waker))
            {
                match result {
                    Ok(reply) => self.pass_on(stream, reply, replies),
                    Err(broken) => self.fail_stream(stream, &broken, replies),
                }
            }
        }
        streams.retain(|stream| !stream.requests.is_empty());
        // So that a busy shard does not take all of a slow client's output.
        let first = streams.len().min(1);
        streams.rotate_left(first);
        self.streams = streams;
        if self.is_held && !self.is_in_doubt && self.is_settled(lane) {
            (self.is_held, self.kept) = (false, None);
            waker.wake();
        }
    }

    /// Ends the relayed watches of a node that stops.
    pub(super) fn end_watches(&mut self, replies: &mut Replies) {
        let ended: Vec<_> = self
            .streams
            .extract_if(.., |stream| stream.is_for_watches)
            .collect();
        for (mark, _) in ended
            .into_iter()
            .flat_map(|stream| stream.requests.into_values())
        {
            self.in_flight_count -= 1;
            replies.refuse(
                mark,
                Status::Unavailable,
                "this node shuts down; try another node",
            );
        }
    }

    #[inline]
    pub(super) fn closes_in_doubt(&self, lane: &SessionLane, replies: &Replies) -> bool {
        self.is_in_doubt && self.is_settled(lane) && replies.memory_use.output.is_empty()
    }

    pub(super) fn origin(&self, gate: &AccessGate, takes_large: bool) -> Origin {
        Origin {
            credential: gate.actor().credential,
            address: self.client_address,
            takes_large,
            hops: self.hops,
        }
    }

    pub(super) fn send_to(
        &mut self,
        shard: GroupId,
        mark: RequestMark,
        frame: &[u8],
        is_write: bool,
        gate: &AccessGate,
    ) {
        let mut streams = self.streams.iter();
        // `destination_of` has checked the stream that keeps the order.
        let known = streams.position(|stream| {
            (stream.shard, stream.is_for_watches) == (shard, mark.waits)
                && (!mark.waits || stream.takes(self.origin(gate, mark.takes_large)))
        });
        let at = known.unwrap_or_else(|| {
            let stream = ShardStream {
                shard,
                shard_count: self.shard_count(),
                is_for_watches: mark.waits,
                exchange: Exchange::open(
                    &self.port,
                    &self.outbound,
                    shard,
                    Service::Client,
                    self.origin(gate, mark.takes_large),
                    SilenceLimit::Short,
                ),
                requests: BTreeMap::new(),
            };
            self.streams.push(stream);
            self.streams.len() - 1
        });
        let stream = &mut self.streams[at];
        let position = stream.exchange.send(frame.into());
        stream
            .requests
            .insert((mark.id.get(), position), (mark, is_write));
        self.in_flight_count += 1;
    }

    fn pass_on(&mut self, stream: &mut ShardStream, reply: BytesMut, replies: &mut Replies) {
        let header = ResponseHeader::decode(reply.first_chunk().expect("a reply has a frame"));
        let with_id = (header.id.get(), 0)..=(header.id.get(), u64::MAX);
        // A reply to no request precedes the end of the stream.
        if let Some((_, (mark, _))) = stream.requests.extract_if(with_id, |_, _| true).next() {
            self.in_flight_count -= 1;
            let status = Status::from_byte(header.status).expect("the framing has decoded it");
            if status == Status::Ok
                && let Err((status, text)) = check_relayed(mark, &reply)
            {
                return replies.refuse(mark, status, &text);
            }
            replies.memory_use.output.append(reply);
            self.note(status);
            replies.finished(mark, status);
        }
    }

    fn fail_stream(&mut self, stream: &mut ShardStream, broken: &Broken, replies: &mut Replies) {
        for ((_, position), (mark, is_write)) in std::mem::take(&mut stream.requests) {
            self.in_flight_count -= 1;
            if is_write && broken.may_have_executed(position) {
                self.note(Status::OutcomeUnknown);
                replies.refuse(mark, Status::OutcomeUnknown, &broken.doubt());
            } else {
                replies.refuse(mark, Status::Unavailable, &broken.text);
            }
        }
    }

    /// Takes the status of a request that another shard was sent.
    fn note(&mut self, status: Status) {
        self.is_in_doubt |= status == Status::OutcomeUnknown;
        self.is_held |= self.is_in_doubt;
    }

    /// Whether no later request can pass an earlier one.
    fn is_settled(&self, lane: &SessionLane) -> bool {
        !(lane.is_writing() || lane.is_timed())
            && self.spreading.is_none()
            && self.streams.iter().all(|stream| stream.is_for_watches)
    }

    fn shard_count(&self) -> usize {
        self.port.replica.shards.state().map.shards.len()
    }
}

impl ShardStream {
    /// Whether a further request may use it.
    fn takes(&self, origin: Origin) -> bool {
        self.exchange.origin == origin && !self.exchange.is_retired()
    }
}

fn destination(raft: &Raft, served: Served, request: &Request<'_>, hops: u8) -> Destination {
    let locality = match *request {
        Request::Session {
            action: SessionAction::Close(session),
            ..
        } => {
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
        Request::Redis {
            database, commands, ..
        } => locality_of_redis(
            OwnSlots::new(raft, served),
            database,
            commands.to_vec(),
            hops,
        ),
        _ => Locality::of_request(served, request),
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

fn locality_of_redis(
    slots: OwnSlots,
    database: u8,
    commands: Vec<Vec<Bytes>>,
    hops: u8,
) -> Locality {
    if hops == 0
        && !slots.served.has_databases
        && begins_in_first_shard(commands.iter().map(Vec::as_slice))
    {
        return Locality::Elsewhere(Target::FirstShard);
    }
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
