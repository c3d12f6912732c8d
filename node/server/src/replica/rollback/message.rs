//! The peer message that exchanges disk positions. Format: docs/formats/peer.md, part 3.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::{Boot, GroupId};
use kelp_storage::raft::{EntryTerm, LogIndex, LogPosition};

use super::position::DiskPosition;
use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const POSITIONS: u8 = NODE_KIND_FIRST + 8;

const ENVELOPE: Envelope = Envelope::new(POSITIONS, "message about the positions of disks");

/// The body of both request and reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Positions {
    /// The sender's disk position.
    pub(crate) own: DiskPosition,
    /// The receiver's disk position, as the sender remembers it.
    pub(crate) remembered: DiskPosition,
    /// Whether the sender hears from a leader, or leads.
    pub(crate) has_leader: bool,
}

impl Positions {
    pub(super) fn encode_request(&self, group: GroupId) -> Bytes {
        ENVELOPE.request(group, self.body())
    }

    pub(super) fn encode_reply(&self, wall: WallMillis) -> Bytes {
        ENVELOPE.reply(wall, self.body())
    }

    pub(super) fn decode_reply(reply: Bytes) -> Result<Self, MessageError> {
        Self::decode(&ENVELOPE.reply_body(reply)?)
    }

    /// Reads the body of a request or a reply.
    pub(super) fn decode(body: &Bytes) -> Result<Self, MessageError> {
        read(&mut body.clone()).ok_or(ENVELOPE.malformed())
    }

    fn body(&self) -> Bytes {
        let mut body = BytesMut::with_capacity(68);
        put_position(&mut body, &self.own);
        put_position(&mut body, &self.remembered);
        body.put_u8(u8::from(self.has_leader));
        body.freeze()
    }
}

fn read(body: &mut Bytes) -> Option<Positions> {
    let positions = Positions {
        own: take_position(body)?,
        remembered: take_position(body)?,
        has_leader: take_flag(body)?,
    };
    body.is_empty().then_some(positions)
}

fn put_position(body: &mut BytesMut, position: &DiskPosition) {
    body.put_u64(position.boot.get());
    body.put_u8(u8::from(position.last.is_some()));
    if let Some(last) = position.last {
        body.put_u64(last.term.term);
        body.put_u64(last.term.leader);
        body.put_u64(last.index.get());
    }
}

fn take_position(body: &mut Bytes) -> Option<DiskPosition> {
    let boot = Boot::new(body.try_get_u64().ok()?);
    let last = if take_flag(body)? {
        let term = EntryTerm {
            term: body.try_get_u64().ok()?,
            leader: body.try_get_u64().ok()?,
        };
        let index = LogIndex::new(body.try_get_u64().ok()?);
        Some(LogPosition { index, term })
    } else {
        None
    };
    Some(DiskPosition { boot, last })
}

fn take_flag(body: &mut Bytes) -> Option<bool> {
    match body.try_get_u8().ok()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}

/// For fuzzers: decodes a body that may hold anything.
pub(crate) fn read_any_positions(body: &Bytes) {
    if let Ok(positions) = Positions::decode(body) {
        assert_eq!(positions.body(), *body);
    }
}

#[cfg(test)]
mod tests {
    use kelp_raft::PeerRequest;

    use super::*;
    use crate::golden;

    fn positions() -> Positions {
        let last = LogPosition {
            index: LogIndex::new(40),
            term: EntryTerm { term: 5, leader: 2 },
        };
        Positions {
            own: DiskPosition {
                boot: Boot::new(3),
                last: Some(last),
            },
            remembered: DiskPosition {
                boot: Boot::new(7),
                last: None,
            },
            has_leader: true,
        }
    }

    #[test]
    fn request_and_reply_keep_their_bytes_and_read_back() {
        let request = positions().encode_request(GroupId::new(0));
        golden::check("positions_request.bin", &request);
        let body = PeerRequest::decode(request).unwrap().body;
        assert_eq!(Positions::decode(&body), Ok(positions()));
        let reply = positions().encode_reply(WallMillis::new(9));
        golden::check("positions_reply.bin", &reply);
        assert_eq!(Positions::decode_reply(reply), Ok(positions()));
    }

    #[test]
    fn a_cut_message_is_refused() {
        let body = positions().body();
        for length in 0..body.len() {
            let cut = Positions::decode(&body.slice(..length));
            assert_eq!(cut, Err(ENVELOPE.malformed()), "{length} bytes");
        }
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            read_any_positions(&Bytes::from(bytes));
        }
    }
}
