//! A group's metadata records: applied position, time, membership and others.
//!
//! Each starts with a version. An entry writes the applied position and clock first, and the chain
//! hash, which covers its replies, last. So a view within an entry already has that entry's index
//! and time, and the chain record carries its own index.

use bytes::{BufMut, Bytes, BytesMut};
use kelp_redis::Rules;
use kelp_storage::DatabaseId;
use kelp_storage::raft::{EntryTerm, LogPosition};

use crate::model::{
    ChainHash, DecodeError, KEY_BYTES_MAX, LogIndex, MachineClock, NodeId, ReplicatedTime,
    Revision, SliceReader, StampMillis, VALUE_BYTES_MAX,
};

const VERSION: u8 = 1;

/// The version of an applied record that includes the Unix offset.
const VERSION_WITH_OFFSET: u8 = 2;

fn start(bytes: usize) -> BytesMut {
    let mut out = BytesMut::with_capacity(1 + bytes);
    out.put_u8(VERSION);
    out
}

/// Reads a record of the first version, whose fields `read` must use up.
fn decode<'a, T>(
    bytes: &'a [u8],
    what: &'static str,
    read: impl FnOnce(&mut SliceReader<'a>) -> Result<T, DecodeError>,
) -> Result<T, DecodeError> {
    let mut reader = SliceReader::new(bytes, what);
    reader.version(VERSION)?;
    let record = read(&mut reader)?;
    reader.finish().map(|()| record)
}

fn put_position(position: LogPosition, out: &mut BytesMut) {
    out.put_u64(position.index.get());
    out.put_u64(position.term.term);
    out.put_u64(position.term.leader);
}

fn read_position(reader: &mut SliceReader<'_>) -> Result<LogPosition, DecodeError> {
    let index = LogIndex::new(reader.u64()?);
    let term = EntryTerm {
        term: reader.u64()?,
        leader: reader.u64()?,
    };
    Ok(LogPosition { index, term })
}

/// The last applied entry and what time it was then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedRecord {
    /// The last applied entry.
    pub position: LogPosition,
    /// The largest stamp so far, and the Unix offset.
    pub time: ReplicatedTime,
}

impl AppliedRecord {
    /// The encoded record.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(1 + 32 + 8);
        let unix_offset = self.time.unix_offset;
        out.put_u8(if unix_offset == 0 {
            VERSION
        } else {
            VERSION_WITH_OFFSET
        });
        put_position(self.position, &mut out);
        out.put_u64(self.time.clock.get());
        if unix_offset != 0 {
            out.put_i64(unix_offset);
        }
        out.freeze()
    }

    /// Reads a record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "applied record");
        let version = reader.version(VERSION_WITH_OFFSET)?;
        let position = read_position(&mut reader)?;
        let clock = StampMillis::new(reader.u64()?);
        let unix_offset = match version {
            VERSION => 0,
            _ => match i64::from_be_bytes(reader.array()?) {
                // A zero offset must be encoded as version 1.
                0 => return Err(reader.malformed()),
                unix_offset => unix_offset,
            },
        };
        reader.finish()?;
        Ok(Self {
            position,
            time: ReplicatedTime { clock, unix_offset },
        })
    }
}

/// The chain hash after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainRecord {
    /// The entry.
    pub index: LogIndex,
    /// The hash over everything up to it.
    pub hash: ChainHash,
}

impl ChainRecord {
    /// The encoded record.
    pub fn encode(&self) -> Bytes {
        let mut out = start(24);
        out.put_u64(self.index.get());
        out.put_u128(self.hash.get());
        out.freeze()
    }

    /// Reads a record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(bytes, "chain record", |reader| {
            Ok(Self {
                index: LogIndex::new(reader.u64()?),
                hash: ChainHash::new(reader.u128()?),
            })
        })
    }
}

/// The last applied membership and its log position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipRecord {
    /// The position of the membership entry.
    pub position: LogPosition,
    /// The entry's payload, in the format of the log.
    pub payload: Bytes,
}

impl MembershipRecord {
    /// The encoded record.
    pub fn encode(&self) -> Bytes {
        let mut out = start(24 + self.payload.len());
        put_position(self.position, &mut out);
        out.put_slice(&self.payload);
        out.freeze()
    }

    /// Reads a record; the payload shares the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "membership record");
        reader.version(VERSION)?;
        let position = read_position(&mut reader)?;
        let payload = reader.take_rest();
        if payload.is_empty() {
            return Err(DecodeError::malformed("membership record"));
        }
        Ok(Self {
            position,
            payload: bytes.slice_ref(payload),
        })
    }
}

/// The replicated limits of keys and values; the format's own maxima until the cluster sets others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Longest user key.
    pub key_bytes_max: u32,
    /// Longest value. The default doubles at feature version 12.
    pub value_bytes_max: u32,
}

impl Default for Limits {
    fn default() -> Self {
        let [key_bytes_max, value_bytes_max] = [KEY_BYTES_MAX, VALUE_BYTES_MAX]
            .map(|limit| u32::try_from(limit).expect("the formats' maxima are below 4 GiB"));
        Self {
            key_bytes_max,
            value_bytes_max,
        }
    }
}

impl Limits {
    /// The longest value under `rules`.
    pub(crate) fn value_bytes_max_at(self, rules: Rules) -> usize {
        match self.value_bytes_max as usize {
            VALUE_BYTES_MAX => crate::features::value_bytes_max(rules),
            set_by_cluster => set_by_cluster,
        }
    }

    /// The encoded record.
    pub fn encode(&self) -> Bytes {
        let mut out = start(8);
        out.put_u32(self.key_bytes_max);
        out.put_u32(self.value_bytes_max);
        out.freeze()
    }

    /// Reads a record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(bytes, "limits record", |reader| {
            Ok(Self {
                key_bytes_max: reader.u32()?,
                value_bytes_max: reader.u32()?,
            })
        })
    }
}

/// The last hashed range, from which a new leader resumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashPass {
    /// When, by the replicated clock.
    pub clock: StampMillis,
    /// Where the range began; empty: at the first key.
    pub from: Bytes,
}

impl HashPass {
    /// The encoded record.
    pub fn encode(&self) -> Bytes {
        let mut out = start(8 + self.from.len());
        out.put_u64(self.clock.get());
        out.put_slice(&self.from);
        out.freeze()
    }

    /// Reads a record; the key shares the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "hash pass");
        reader.version(VERSION)?;
        Ok(Self {
            clock: StampMillis::new(reader.u64()?),
            from: bytes.slice_ref(reader.take_rest()),
        })
    }
}

/// Encodes the highest node id ever assigned.
pub fn encode_newest_node(node: NodeId) -> Bytes {
    let mut out = start(2);
    out.put_u16(node.get());
    out.freeze()
}

/// Reads what [`encode_newest_node`] wrote.
pub(crate) fn decode_newest_node(bytes: &[u8]) -> Result<NodeId, DecodeError> {
    decode(bytes, "newest node", SliceReader::u16).map(NodeId::new)
}

/// The record of the feature version.
pub(crate) fn encode_features(version: u32) -> Bytes {
    let mut out = start(4);
    out.put_u32(version);
    out.freeze()
}

/// Reads what [`encode_features`] wrote.
pub(crate) fn decode_features(bytes: &[u8]) -> Result<u32, DecodeError> {
    decode(bytes, "feature version", SliceReader::u32)
}

/// The record of the data directory that a node announced first.
pub(crate) fn encode_directory(directory: DatabaseId) -> Bytes {
    let mut out = start(16);
    out.put_slice(directory.as_bytes());
    out.freeze()
}

/// Reads what [`encode_directory`] wrote.
pub(crate) fn decode_directory(bytes: &[u8]) -> Result<DatabaseId, DecodeError> {
    decode(bytes, "node directory", SliceReader::array).map(DatabaseId::from_bytes)
}

/// Encodes a node's machine clock record.
pub(crate) fn encode_machine(clock: MachineClock) -> Bytes {
    let mut out = start(MachineClock::BYTES);
    clock.encode_into(&mut out);
    out.freeze()
}

/// Reads what [`encode_machine`] wrote.
pub(crate) fn decode_machine(bytes: &[u8]) -> Result<MachineClock, DecodeError> {
    decode(bytes, "machine clock", MachineClock::read)
}

/// Encodes the base that is added to every revision. Restore, recovery and an import write it.
pub fn encode_revision_base(base: Revision) -> Bytes {
    let mut out = start(8);
    out.put_u64(base.get());
    out.freeze()
}

/// Reads what [`encode_revision_base`] wrote.
pub(crate) fn decode_revision_base(bytes: &[u8]) -> Result<Revision, DecodeError> {
    decode(bytes, "revision base", SliceReader::u64).map(Revision::new)
}
