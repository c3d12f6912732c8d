//! The payloads of the log: a kind byte, then the content.
//!
//! The first byte of an encoded [`Entry`](crate::Entry) is its version, which is below the other
//! kind markers. So a normal entry is stored and sent exactly as proposed, without a prefix or a
//! copy. Layout: `docs/formats/peer.md`, part 2.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};

use crate::model::{DecodeError, Member, NodeId, SliceReader, StampMillis};

/// The entry with which a new leader commits what came before it.
pub const BLANK: u8 = 0x40;
/// Membership, version 1, without `stays_learner` and `join_by`.
pub const MEMBERSHIP_V1: u8 = 0x41;
/// Membership, version 2.
pub const MEMBERSHIP_V2: u8 = 0x42;
/// First bytes below this are versions of an encoded entry.
const ENTRY_VERSION_END: u8 = BLANK;
const _: () = assert!(
    BLANK < MEMBERSHIP_V1,
    "markers lie above the versions of entries"
);

/// Voter sets in one membership: two while a change is in progress.
const CONFIGS_MAX: usize = 4;
/// Members of a group; far above the seven voters that make sense.
const MEMBERS_MAX: usize = 1024;
/// Longest string in a membership: an address or a member name.
pub const STRING_BYTES_MAX: usize = 255;

/// Whether `entry` may be stored as a normal entry, that is, starts with a version of one.
#[inline]
pub fn is_entry(entry: &[u8]) -> bool {
    entry
        .first()
        .is_some_and(|version| (1..ENTRY_VERSION_END).contains(version))
}

/// Whether `payload` is a membership.
#[inline]
pub fn is_membership(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(&(MEMBERSHIP_V1 | MEMBERSHIP_V2)))
}

/// The content of a membership entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipPayload {
    /// The voter sets; two in a joint configuration. None is empty, and each voter is a member.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// Voters and learners. [`Member::voter`] is not encoded: it follows from `voters`.
    pub members: BTreeMap<NodeId, Member>,
}

impl MembershipPayload {
    /// The highest node id; 0 without members.
    pub fn newest_node(&self) -> NodeId {
        let newest = self.members.last_key_value();
        newest.map_or(NodeId::new(0), |(node, _)| *node)
    }

    /// The log payload, of the newest version.
    ///
    /// # Panics
    /// If a string is longer than [`STRING_BYTES_MAX`]; callers validate their input first.
    pub fn encode(&self) -> Bytes {
        let count = |count: usize| u16::try_from(count).expect("members are 16-bit ids");
        let mut out = BytesMut::with_capacity(256);
        out.put_u8(MEMBERSHIP_V2);
        out.put_u8(u8::try_from(self.voters.len()).expect("a joint membership has two configs"));
        for voters in &self.voters {
            out.put_u16(count(voters.len()));
            for voter in voters {
                out.put_u16(voter.get());
            }
        }
        out.put_u16(count(self.members.len()));
        for (node, member) in &self.members {
            out.put_u16(node.get());
            for text in [&member.name, &member.peer, &member.client, &member.http] {
                out.put_u8(u8::try_from(text.len()).expect("callers check string lengths"));
                out.put_slice(text.as_bytes());
            }
            out.put_u8(u8::from(member.stays_learner));
            out.put_u64(member.join_by.map_or(0, StampMillis::get));
        }
        out.freeze()
    }

    /// Reads a log payload of either version.
    pub fn decode(payload: &[u8]) -> Result<Self, CodecError> {
        let mut reader = SliceReader::new(payload, "membership");
        let kind = field(reader.u8(), "log payload")?;
        if !is_membership(payload) {
            return Err(CodecError::undefined("payload kind", kind));
        }
        let config_count = usize::from(field(reader.u8(), "config count")?);
        if config_count > CONFIGS_MAX {
            return Err(CodecError::TooLarge("config count"));
        }
        let mut voters: Vec<BTreeSet<NodeId>> = Vec::with_capacity(config_count);
        for _ in 0..config_count {
            let ids = (0..read_count(&mut reader)?).map(|_| reader.u16().map(NodeId::new));
            voters.push(field(ids.collect(), "voter")?);
        }
        let mut members = BTreeMap::new();
        for _ in 0..read_count(&mut reader)? {
            let node = NodeId::new(field(reader.u16(), "member")?);
            let mut member = read_member(&mut reader, kind)?;
            member.voter = voters.iter().any(|voters| voters.contains(&node));
            members.insert(node, member);
        }
        let is_member = |voter: &NodeId| members.contains_key(voter);
        if voters.iter().any(BTreeSet::is_empty) || !voters.iter().flatten().all(is_member) {
            return Err(CodecError::undefined("membership", 0_u8));
        }
        match reader.remaining() {
            0 => Ok(Self { voters, members }),
            count => Err(CodecError::Trailing(count)),
        }
    }
}

/// Why bytes from a peer or from the log cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input ends inside a field.
    #[error("input ends inside {0}")]
    Truncated(&'static str),
    /// A field holds a value that the format does not define.
    #[error("{field} has undefined value {value}")]
    Undefined {
        /// The field.
        field: &'static str,
        /// Its value.
        value: u64,
    },
    /// Bytes follow the last field.
    #[error("{0} bytes follow the last field")]
    Trailing(usize),
    /// A count or length is above its limit.
    #[error("{0} is above its limit")]
    TooLarge(&'static str),
    /// A string is not UTF-8.
    #[error("{0} is not utf-8")]
    NotText(&'static str),
}

impl CodecError {
    /// The format does not define `value` for `field`.
    pub fn undefined(field: &'static str, value: impl Into<u64>) -> Self {
        let value = value.into();
        Self::Undefined { field, value }
    }
}

fn read_member(reader: &mut SliceReader<'_>, kind: u8) -> Result<Member, CodecError> {
    let mut member = Member {
        name: read_string(reader, "member name")?,
        peer: read_string(reader, "peer address")?,
        client: read_string(reader, "client address")?,
        http: read_string(reader, "http address")?,
        ..Member::default()
    };
    if kind == MEMBERSHIP_V2 {
        member.stays_learner = match field(reader.u8(), "stays a learner")? {
            flag @ (0 | 1) => flag == 1,
            other => return Err(CodecError::undefined("stays a learner", other)),
        };
        let join_by = field(reader.u64(), "time to join")?;
        member.join_by = (join_by != 0).then_some(StampMillis::new(join_by));
    }
    Ok(member)
}

fn read_count(reader: &mut SliceReader<'_>) -> Result<usize, CodecError> {
    let count = usize::from(field(reader.u16(), "member count")?);
    if count > MEMBERS_MAX {
        return Err(CodecError::TooLarge("member count"));
    }
    Ok(count)
}

fn read_string(reader: &mut SliceReader<'_>, name: &'static str) -> Result<String, CodecError> {
    let length = field(reader.u8(), name)?;
    let bytes = field(reader.take(length.into()), name)?;
    String::from_utf8(bytes.to_vec()).map_err(|_| CodecError::NotText(name))
}

/// Names the field in which the input ends.
fn field<T>(read: Result<T, DecodeError>, name: &'static str) -> Result<T, CodecError> {
    read.map_err(|_| CodecError::Truncated(name))
}
