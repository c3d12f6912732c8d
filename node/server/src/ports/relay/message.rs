//! The peer message `relay`, and the segments of its streams. Format: docs/formats/relay.md.

use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::access::{CREDENTIAL_BYTES, Credential};
use kelp_state::{CommandIdentity, GroupId, SessionId};

use super::{Page, Query, ReplyFraming, Signal};
use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const RELAY: u8 = NODE_KIND_FIRST + 14;

pub(super) const ENVELOPE: Envelope = Envelope::new(RELAY, "relay message");

const VERSION: u8 = 1;

/// Follows the readiness in the reply to a probe. A node of 0.4.0 leaves it out while its shard is held
/// at a feature version without numbers.
pub(super) const TAKES_NUMBERS: &[u8] = &[1];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Asks whether the receiver takes streams.
    Probe {
        needs_redis: bool,
    },
    Send(Turn, Bytes),
    /// Waits a moment for segments of the receiver.
    Collect(Turn),
}

/// The place of a call in its trunk. Each kind of call is numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Turn {
    pub(super) trunk: u64,
    pub(super) number: u64,
}

/// The first byte of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    Ready = 0,
    /// It finishes its streams, but new ones belong on another node.
    Unready = 1,
    NoRedisPort = 2,
    /// It has closed the trunk.
    Closed = 3,
}

/// What serves a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    Client = 0,
    Redis = 1,
    /// One [`Query`].
    Part = 2,
    /// Commands of the relaying node for the log.
    Log = 3,
}

/// The client for which a stream is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) credential: Credential,
    pub(crate) address: SocketAddr,
    /// Whether its hello on the client port has agreed on large values.
    pub(crate) takes_large: bool,
    /// How many relays its requests have passed.
    pub(crate) hops: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Segment {
    Open(Service, Origin),
    Data(Bytes),
    /// The receiver may send this many more bytes.
    Credit(u32),
    End(StreamEnd),
    Signal(Signal),
}

/// Why no more bytes come from one side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StreamEnd {
    Closed,
    /// The requests without a reply were not executed.
    Refused(String),
    /// That side does not read either.
    Lost(String),
}

impl Request {
    /// `group` is that of the receiver.
    pub(super) fn encode(&self, group: GroupId) -> Bytes {
        let mut body = BytesMut::from(&[VERSION][..]);
        let mut put_turn = |kind, turn: &Turn, segments: &[u8]| {
            body.put_u8(kind);
            body.put_u64(turn.trunk);
            body.put_u64(turn.number);
            body.put_slice(segments);
        };
        match self {
            Self::Probe { needs_redis } => body.put_slice(&[1, (*needs_redis).into()]),
            Self::Send(turn, segments) => put_turn(2, turn, segments),
            Self::Collect(turn) => put_turn(3, turn, &[]),
        }
        ENVELOPE.request(group, body.freeze())
    }

    pub(super) fn decode(body: &Bytes) -> Result<Self, MessageError> {
        let turn = |mut rest: Bytes| {
            let (trunk, number) = (rest.try_get_u64().ok()?, rest.try_get_u64().ok()?);
            Some((Turn { trunk, number }, rest))
        };
        let request = match body[..] {
            [VERSION, 1, flag @ (0 | 1)] => Some(Self::Probe {
                needs_redis: flag == 1,
            }),
            [VERSION, 2, ..] => turn(body.slice(2..)).map(|(turn, rest)| Self::Send(turn, rest)),
            [VERSION, 3, ..] => turn(body.slice(2..)).map(|(turn, _)| Self::Collect(turn)),
            _ => None,
        };
        request.ok_or(ENVELOPE.malformed())
    }
}

pub(super) fn encode_reply(wall: WallMillis, readiness: Readiness, segments: &[u8]) -> Bytes {
    ENVELOPE.reply(wall, [&[readiness as u8], segments].concat().into())
}

/// `None` also for the empty reply of a node of another group.
pub(super) fn decode_reply(reply: Bytes) -> Option<(Readiness, Bytes)> {
    use Readiness::{Closed, NoRedisPort, Ready, Unready};
    let mut body = ENVELOPE.reply_body(reply).ok()?;
    let number = usize::from(body.try_get_u8().ok()?);
    Some((*[Ready, Unready, NoRedisPort, Closed].get(number)?, body))
}

impl Segment {
    pub(super) fn put(&self, stream: u64, out: &mut BytesMut) {
        let (kind, payload): (u8, &[u8]) = match self {
            Self::Open(service, origin) => (1, &origin.encode(*service)),
            Self::Data(bytes) => (2, bytes),
            Self::Credit(bytes) => (3, &bytes.to_be_bytes()),
            Self::End(StreamEnd::Closed) => (4, &[]),
            Self::End(StreamEnd::Refused(cause)) => (5, cause.as_bytes()),
            Self::End(StreamEnd::Lost(cause)) => (6, cause.as_bytes()),
            Self::Signal(Signal::Waiting) => (7, &[]),
            Self::Signal(Signal::Ready) => (8, &[]),
            Self::Signal(Signal::Number(number)) => (9, &number_bytes(*number)),
        };
        out.put_u64(stream);
        out.put_u8(kind);
        put_bytes(out, payload);
    }

    /// Takes the first segment, and the number of its stream.
    pub(super) fn take(input: &mut Bytes) -> Option<(u64, Self)> {
        let (stream, kind) = (input.try_get_u64().ok()?, input.try_get_u8().ok()?);
        let mut payload = take_bytes(input)?;
        let text = |payload: &[u8]| String::from_utf8_lossy(payload).into_owned();
        let segment = match kind {
            1 => Origin::decode(&payload).map(|(service, origin)| Self::Open(service, origin))?,
            2 => Self::Data(payload),
            3 => Self::Credit(payload.try_get_u32().ok()?),
            4 => Self::End(StreamEnd::Closed),
            5 => Self::End(StreamEnd::Refused(text(&payload))),
            6 => Self::End(StreamEnd::Lost(text(&payload))),
            7 => Self::Signal(Signal::Waiting),
            8 => Self::Signal(Signal::Ready),
            9 => Self::Signal(Signal::Number(take_number(&mut payload)?)),
            _ => return None,
        };
        Some((stream, segment))
    }
}

impl Origin {
    fn encode(&self, service: Service) -> Vec<u8> {
        let head = [service as u8, self.hops, self.takes_large.into()];
        let credential = self.credential.encode().unwrap_or_default();
        [&head, &credential[..], self.address.to_string().as_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<(Service, Self)> {
        let (&[service, hops, takes_large], rest) = bytes.split_first_chunk()?;
        let (credential, address) = rest.split_first_chunk()?;
        let origin = Self {
            credential: if *credential == [0; CREDENTIAL_BYTES] {
                Credential::Anonymous
            } else {
                Credential::decode(credential)?
            },
            address: str::from_utf8(address).ok()?.parse().ok()?,
            takes_large: takes_large == 1,
            hops,
        };
        let services = [Service::Client, Service::Redis, Service::Part, Service::Log];
        Some((*services.get(usize::from(service))?, origin))
    }
}

pub(crate) fn number_bytes(number: CommandIdentity) -> Vec<u8> {
    [number.session.get(), number.sequence, number.floor]
        .map(u64::to_be_bytes)
        .concat()
}

/// `None` also for the number 0, which no command of the log can have.
pub(crate) fn take_number(input: &mut dyn Buf) -> Option<CommandIdentity> {
    let number = CommandIdentity {
        session: SessionId::new(input.try_get_u64().ok()?),
        sequence: input.try_get_u64().ok()?,
        floor: input.try_get_u64().ok()?,
    };
    (number.sequence > 0).then_some(number)
}

pub(super) fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32(u32::try_from(bytes.len()).expect("keys and segments are short"));
    out.put_slice(bytes);
}

pub(super) fn take_bytes(input: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(input.try_get_u32().ok()?).ok()?;
    (length <= input.len()).then(|| input.split_to(length))
}

/// The fuzzing entry point for the decoders, which must not panic.
pub(crate) fn decode_all(bytes: &Bytes) {
    drop((Request::decode(bytes), decode_reply(bytes.clone())));
    drop((Query::decode(bytes.clone()), Page::decode(bytes.clone())));
    drop(super::trunk::Trunk::new().receive(bytes.clone()));
    for mut framing in [ReplyFraming::resp(), ReplyFraming::binary()] {
        assert!(!matches!(framing.end_in(bytes), Ok(Some(end)) if end > bytes.len()));
    }
}
