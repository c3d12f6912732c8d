//! The keys of the `state` keyspace.
//!
//! The first byte is the kind; numbers are big endian so that they sort correctly. The hot path has
//! dedicated functions for two kinds; [`StateKey`] covers all of them.

use std::borrow::Cow;

use bytes::{BufMut, Bytes, BytesMut};

use crate::access::{ACCESS, UserId};
use crate::model::{
    BatchNumber, Boot, Deadline, DecodeError, GroupId, NodeId, Revision, SessionId, SliceReader,
    StampMillis, SubBatchId,
};

pub(crate) const META: u8 = 0x00;
/// The bytes after [`META`] in the keys of per-node records.
const META_NODE_DIRECTORY: u8 = 9;
const META_MACHINE_CLOCK: u8 = 11;
/// The byte after [`META`] in the keys of epochs.
const META_EPOCH: u8 = 14;
/// The prefix of users' records; the database follows.
pub(crate) const RECORD: u8 = 0x01;
pub(crate) const EXPIRY: u8 = 0x02;
const EXECUTED: u8 = 0x03;
const EXECUTED_SUB_BATCHES: u8 = 0x01;
const EXECUTED_SESSIONS: u8 = 0x02;
const EXECUTED_FORGOTTEN: u8 = 0x03;
const EXECUTED_POPS: u8 = 0x04;
/// The prefix of the journal of pops.
pub(crate) const POP_JOURNAL: [u8; 2] = [EXECUTED, EXECUTED_POPS];
const HISTORY: u8 = 0x04;
const ELEMENT: u8 = 0x05;
pub(crate) const EXPIRY_DATE: u8 = 0x06;
pub(crate) const REDIS: u8 = 0x07;

/// The keys of a group's metadata records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[repr(u8)]
pub enum MetaKey {
    /// The last applied entry and the replicated clock.
    Applied = 1,
    /// The chain hash after the last applied entry.
    Chain = 2,
    /// The last applied membership and its log position.
    Membership = 3,
    /// The identity of the cluster.
    ClusterId = 4,
    /// The highest node id ever assigned.
    NewestNode = 5,
    /// The limits of keys and values.
    Limits = 6,
    /// The base that is added to every revision.
    RevisionBase = 7,
    /// The group's feature version.
    FeatureVersion = 8,
    /// The range of the state that was hashed last, and when.
    HashPass = 10,
    /// The slot rule.
    Shard = 12,
    /// The group's shard, and its copy of the map.
    ShardState = 13,
    /// How many entries of a shard have published messages.
    Published = 15,
}

impl MetaKey {
    const ALL: [Self; 12] = [
        Self::Applied,
        Self::Chain,
        Self::Membership,
        Self::ClusterId,
        Self::NewestNode,
        Self::Limits,
        Self::RevisionBase,
        Self::FeatureVersion,
        Self::HashPass,
        Self::Shard,
        Self::ShardState,
        Self::Published,
    ];

    /// The encoded key.
    pub const fn encode(self) -> [u8; 2] {
        [META, self as u8]
    }

    pub fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.encode())
    }
}

/// The half-open key ranges of the records about nodes, client sessions, pops and subscribers.
pub fn cluster_ranges() -> [(Bytes, Bytes); 4] {
    let subscribers = kelp_redis::subscribers::span();
    let range = |start: &'static [u8], end: &'static [u8]| (start.into(), end.into());
    [
        range(
            &[META, META_NODE_DIRECTORY],
            &[META, META_NODE_DIRECTORY + 1],
        ),
        range(&[META, META_MACHINE_CLOCK], &[META, META_MACHINE_CLOCK + 1]),
        range(&[EXECUTED], &[EXECUTED + 1]),
        (subscribers.start, subscribers.end),
    ]
}

/// The length of the prefix that `key` shares with all rows of its collection, if it is such a row.
/// The engine [groups keys](kelp_storage::Keyspace::group_keys_by) by it.
pub fn collection_prefix_bytes(key: &[u8]) -> Option<usize> {
    /// Ends the user key, in which a zero is followed by 0xFF. The collection's id follows.
    const NAME_END: [u8; 2] = [0, 1];
    let [ELEMENT, _database, rest @ ..] = key else {
        return None;
    };
    let name_bytes = rest.windows(2).position(|pair| pair == NAME_END)?;
    let after = rest.get(name_bytes + NAME_END.len() + size_of::<u64>()..)?;
    Some(key.len() - after.len())
}

/// One key of the `state` keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateKey {
    /// A metadata record.
    Meta(MetaKey),
    /// The data directory that a node announced first.
    NodeDirectory {
        /// The node.
        node: NodeId,
    },
    /// The offset of the replicated clock from a node's boottime.
    MachineClock {
        /// The node.
        node: NodeId,
    },
    /// A user's key.
    Record {
        /// The database.
        database: u8,
        /// The user's key.
        key: Bytes,
    },
    /// An entry of the expiry index. It may be stale; the record is authoritative.
    Expiry {
        /// The deadline.
        at: Deadline,
        /// The database.
        database: u8,
        /// The user's key.
        key: Bytes,
    },
    /// The newest boot of a node and its last executed sub-batch.
    NodeProgress {
        /// The node.
        node: NodeId,
    },
    /// The replies of an executed sub-batch.
    SubBatchResult(SubBatchId),
    /// A client session.
    Session {
        /// The session.
        session: SessionId,
    },
    /// The reply to one command of a session.
    SessionReply {
        /// The session.
        session: SessionId,
        /// The client's number of the command.
        sequence: u64,
    },
    /// One change, for watchers.
    History {
        /// When it happened.
        revision: Revision,
    },
    /// A Redis row without a user key, such as a script.
    Redis {
        /// The bytes after the prefix.
        rest: Bytes,
    },
    /// A user, a trust decision or an audit record; see `docs/formats/access.md`.
    Access {
        /// The bytes after the prefix.
        rest: Bytes,
    },
    /// A row of a Redis collection; see `docs/formats/redis.md`.
    Element {
        /// The bytes after the prefix.
        rest: Bytes,
    },
    /// The highest session of another shard that was evicted.
    ForgottenSessions {
        /// The shard that has opened it.
        origin: GroupId,
        /// Its user.
        user: UserId,
    },
    /// An epoch.
    Epoch {
        /// How many came before it.
        number: u64,
    },
    /// A row of the journal of pops.
    Pops {
        /// The bytes after the prefix.
        rest: Bytes,
    },
}

impl StateKey {
    /// The encoded key.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(32);
        match self {
            Self::Meta(key) => out.put_slice(&key.encode()),
            Self::NodeDirectory { node } => {
                out.put_slice(&[META, META_NODE_DIRECTORY]);
                out.put_u16(node.get());
            }
            Self::MachineClock { node } => {
                out.put_slice(&[META, META_MACHINE_CLOCK]);
                out.put_u16(node.get());
            }
            Self::Epoch { number } => {
                out.put_slice(&[META, META_EPOCH]);
                out.put_u64(*number);
            }
            Self::Record { database, key } => put_record_key(*database, key, &mut out),
            Self::Expiry { at, database, key } => {
                put_expiry_key(*at, &[&[*database], &key[..]].concat(), &mut out);
            }
            Self::NodeProgress { node } => put_node(*node, &mut out),
            Self::SubBatchResult(id) => {
                put_node(id.node, &mut out);
                out.put_u64(id.boot.get());
                out.put_u64(id.batch.get());
            }
            Self::Session { session } => put_session(*session, &mut out),
            Self::SessionReply { session, sequence } => {
                put_session(*session, &mut out);
                out.put_u64(*sequence);
            }
            Self::ForgottenSessions { origin, user } => {
                out.put_slice(&[EXECUTED, EXECUTED_FORGOTTEN]);
                out.put_u32(origin.get());
                out.put_u32(user.0);
            }
            Self::Pops { rest } => {
                out.put_slice(&POP_JOURNAL);
                out.put_slice(rest);
            }
            Self::History { revision } => {
                out.put_u8(HISTORY);
                out.put_u64(revision.get());
            }
            Self::Redis { rest } => {
                out.put_u8(REDIS);
                out.put_slice(rest);
            }
            Self::Access { rest } => {
                out.put_u8(ACCESS);
                out.put_slice(rest);
            }
            Self::Element { rest } => {
                out.put_u8(ELEMENT);
                out.put_slice(rest);
            }
        }
        out.freeze()
    }

    /// Reads a key of the engine.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "state key");
        let key = match reader.u8()? {
            META => match reader.u8()? {
                META_NODE_DIRECTORY => Self::NodeDirectory {
                    node: NodeId::new(reader.u16()?),
                },
                META_MACHINE_CLOCK => Self::MachineClock {
                    node: NodeId::new(reader.u16()?),
                },
                META_EPOCH => Self::Epoch {
                    number: reader.u64()?,
                },
                number => {
                    let key = MetaKey::ALL.into_iter().find(|key| *key as u8 == number);
                    Self::Meta(key.ok_or(reader.malformed())?)
                }
            },
            RECORD => Self::Record {
                database: reader.u8()?,
                key: rest_of(&mut reader),
            },
            kind @ (EXPIRY | EXPIRY_DATE) => {
                let millis = reader.u64()?;
                Self::Expiry {
                    at: if kind == EXPIRY {
                        Deadline::Clock(StampMillis::new(millis))
                    } else {
                        Deadline::Date(millis)
                    },
                    database: reader.u8()?,
                    key: rest_of(&mut reader),
                }
            }
            EXECUTED => match reader.u8()? {
                EXECUTED_SUB_BATCHES => decode_sub_batch(&mut reader)?,
                EXECUTED_SESSIONS => decode_session(&mut reader)?,
                EXECUTED_POPS => Self::Pops {
                    rest: rest_of(&mut reader),
                },
                EXECUTED_FORGOTTEN => Self::ForgottenSessions {
                    origin: GroupId::new(reader.u32()?),
                    user: UserId(reader.u32()?),
                },
                _ => return Err(reader.malformed()),
            },
            HISTORY => Self::History {
                revision: Revision::new(reader.u64()?),
            },
            REDIS => Self::Redis {
                rest: rest_of(&mut reader),
            },
            ACCESS => Self::Access {
                rest: rest_of(&mut reader),
            },
            ELEMENT => Self::Element {
                rest: rest_of(&mut reader),
            },
            _ => return Err(reader.malformed()),
        };
        reader.finish()?;
        Ok(key)
    }
}

/// Appends the engine's key of a user's key.
pub(crate) fn put_record_key(database: u8, key: &[u8], out: &mut BytesMut) {
    out.put_slice(&[RECORD, database]);
    out.put_slice(key);
}

/// Appends an expiry index key: kind, deadline, database and user key.
pub(crate) fn put_expiry_key(at: Deadline, database_and_key: &[u8], out: &mut BytesMut) {
    out.put_u8(match at {
        Deadline::Clock(_) => EXPIRY,
        Deadline::Date(_) => EXPIRY_DATE,
    });
    out.put_u64(at.millis());
    out.put_slice(database_and_key);
}

/// The lowest expiry index key for deadline `at`.
pub(crate) fn expiry_start(at: Deadline) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + size_of::<u64>());
    put_expiry_key(at, &[], &mut out);
    out.freeze()
}

/// The engine's key of a user's key.
pub(crate) fn record_key(database: u8, key: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(2 + key.len());
    put_record_key(database, key, &mut out);
    out.freeze()
}

/// Like [`record_key`], in `buffer` if it fits.
pub(super) fn record_key_in<'a>(buffer: &'a mut [u8], database: u8, key: &[u8]) -> Cow<'a, [u8]> {
    let Some(out) = buffer.get_mut(..2 + key.len()) else {
        return Cow::Owned(record_key(database, key).into());
    };
    out[..2].copy_from_slice(&[RECORD, database]);
    out[2..].copy_from_slice(key);
    Cow::Borrowed(out)
}

fn put_node(node: NodeId, out: &mut BytesMut) {
    out.put_slice(&[EXECUTED, EXECUTED_SUB_BATCHES]);
    out.put_u16(node.get());
}

fn put_session(session: SessionId, out: &mut BytesMut) {
    out.put_slice(&[EXECUTED, EXECUTED_SESSIONS]);
    out.put_u64(session.get());
}

fn rest_of(reader: &mut SliceReader<'_>) -> Bytes {
    Bytes::copy_from_slice(reader.take_rest())
}

fn decode_sub_batch(reader: &mut SliceReader<'_>) -> Result<StateKey, DecodeError> {
    let node = NodeId::new(reader.u16()?);
    if reader.is_empty() {
        return Ok(StateKey::NodeProgress { node });
    }
    let boot = Boot::new(reader.u64()?);
    let batch = BatchNumber::new(reader.u64()?);
    Ok(StateKey::SubBatchResult(SubBatchId { node, boot, batch }))
}

fn decode_session(reader: &mut SliceReader<'_>) -> Result<StateKey, DecodeError> {
    let session = SessionId::new(reader.u64()?);
    if reader.is_empty() {
        return Ok(StateKey::Session { session });
    }
    Ok(StateKey::SessionReply {
        session,
        sequence: reader.u64()?,
    })
}
