//! Snapshot transfer messages, for a node whose next entry the leader has discarded.
//!
//! There are three requests (begin, chunk, finish) and one reply type. The receiver reports its
//! position and the sender continues from there, also after a broken connection.

use bytes::{BufMut, Bytes, BytesMut};
use openraft::SnapshotMeta;
use openraft::type_config::alias::SnapshotMetaOf;

use super::put_bytes;
use crate::base::codec::{Codec, CodecError, Reader};
use crate::base::payload;
use crate::base::type_config::{LogId, LogPayload, StoredMembership, TypeConfig, Vote};

/// Longest description of a state, as the engine bounds it.
const DESCRIPTION_BYTES_MAX: usize = 16 << 20;

/// The largest begin request: the peer frame limit minus the frame and envelope headers.
pub(crate) const BEGIN_BYTES_MAX: usize = (17 << 20) - 64;

/// Most bytes of a file in one chunk. Enough to keep a fast link busy, little enough that sender
/// and receiver hold a transfer in a few megabytes and a slow link shows progress.
pub(crate) const CHUNK_BYTES_MAX: usize = 1 << 20;

/// The longest failure reason.
const REASON_BYTES_MAX: usize = 512;

const POSITION: u8 = 0;
const VOTE: u8 = 1;
const UNKNOWN: u8 = 2;
const WORKING: u8 = 3;
const FAILED: u8 = 4;

/// The position of a snapshot in the log and its membership.
pub(crate) type Meta = SnapshotMetaOf<TypeConfig>;

/// Starts a snapshot transfer, or resumes an interrupted one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotBegin {
    /// The leader's vote.
    pub(crate) vote: Vote,
    /// The feature version that the snapshot was made with.
    pub(crate) features: u32,
    /// Both of its log ids are present.
    pub(crate) meta: Meta,
    /// The engine's description of the files.
    pub(crate) description: Bytes,
}

/// A position in a snapshot's files, which are sent sequentially.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    /// The file index; equals the file count when all are received.
    pub(crate) file: u32,
    /// The byte offset in the file.
    pub(crate) offset: u64,
}

/// Identifies a transfer at its receiver. It is the body of a finish request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TransferId(pub(crate) u64);

/// A piece of one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotChunk {
    /// Assigned by the receiver.
    pub(crate) transfer: TransferId,
    /// Where the piece starts.
    pub(crate) at: Position,
    pub(crate) bytes: Bytes,
}

/// The reply to all three requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SnapshotReply {
    /// Send from here on; when that is the end of the last file, finish.
    Position(TransferId, Position),
    /// The receiver's vote. After begin or chunk, it is newer than the sender's. After finish,
    /// either it is newer, or the snapshot is installed or not needed.
    Vote(Vote),
    /// The transfer is not known, or no longer: begin again.
    Unknown,
    /// Files are being checked or installed: ask again.
    Working,
    /// The transfer failed for this reason and was discarded.
    Failed(String),
}

impl Codec for SnapshotBegin {
    /// # Panics
    ///
    /// When a log id of `meta` is missing: a snapshot always covers the first membership.
    fn put(&self, out: &mut BytesMut) {
        self.vote.put(out);
        out.put_u32(self.features);
        let (last, stored) = (self.meta.last_log_id, &self.meta.last_membership);
        last.expect("a snapshot covers an entry").put(out);
        let position = stored.log_id().as_ref();
        position.expect("a snapshot covers a membership").put(out);
        let membership = LogPayload::Membership(stored.membership().clone());
        put_bytes(out, &payload::encode(&membership));
        put_bytes(out, &self.description);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let vote = Vote::read(reader)?;
        let features = reader.u32("features")?;
        let last = LogId::read(reader)?;
        let position = LogId::read(reader)?;
        let membership = payload::decode_membership(read_bytes(reader, "membership")?)?;
        let description = read_bytes(reader, "description")?;
        if description.len() > DESCRIPTION_BYTES_MAX {
            return Err(CodecError::TooLarge("description"));
        }
        Ok(Self {
            vote,
            features,
            meta: SnapshotMeta {
                last_log_id: Some(last),
                last_membership: StoredMembership::new(Some(position), membership),
            },
            description,
        })
    }
}

impl Codec for SnapshotChunk {
    fn put(&self, out: &mut BytesMut) {
        self.transfer.put(out);
        self.at.put(out);
        out.put_slice(&self.bytes);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let chunk = Self {
            transfer: TransferId::read(reader)?,
            at: Position::read(reader)?,
            bytes: reader.take_rest(),
        };
        match chunk.bytes.len() {
            0 => Err(CodecError::Truncated("chunk")),
            1..=CHUNK_BYTES_MAX => Ok(chunk),
            _ => Err(CodecError::TooLarge("chunk")),
        }
    }

    fn capacity(&self) -> usize {
        8 + 4 + 8 + self.bytes.len()
    }
}

impl Codec for SnapshotReply {
    /// A long reason is cut.
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Position(transfer, at) => {
                out.put_u8(POSITION);
                transfer.put(out);
                at.put(out);
            }
            Self::Vote(vote) => {
                out.put_u8(VOTE);
                vote.put(out);
            }
            Self::Unknown => out.put_u8(UNKNOWN),
            Self::Working => out.put_u8(WORKING),
            Self::Failed(reason) => {
                out.put_u8(FAILED);
                let end = reason.floor_char_boundary(REASON_BYTES_MAX);
                out.put_slice(&reason.as_bytes()[..end]);
            }
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(match reader.u8("snapshot outcome")? {
            POSITION => Self::Position(TransferId::read(reader)?, Position::read(reader)?),
            VOTE => Self::Vote(Vote::read(reader)?),
            UNKNOWN => Self::Unknown,
            WORKING => Self::Working,
            FAILED if reader.remaining() > REASON_BYTES_MAX => {
                return Err(CodecError::TooLarge("reason"));
            }
            FAILED => {
                let text = String::from_utf8(reader.take_rest().to_vec());
                Self::Failed(text.map_err(|_| CodecError::NotText("reason"))?)
            }
            other => return Err(CodecError::undefined("snapshot outcome", other)),
        })
    }
}

impl Codec for TransferId {
    fn put(&self, out: &mut BytesMut) {
        out.put_u64(self.0);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        reader.u64("transfer").map(Self)
    }
}

impl Codec for Position {
    fn put(&self, out: &mut BytesMut) {
        out.put_u32(self.file);
        out.put_u64(self.offset);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self {
            file: reader.u32("file")?,
            offset: reader.u64("offset")?,
        })
    }
}

fn read_bytes(reader: &mut Reader, field: &'static str) -> Result<Bytes, CodecError> {
    let count = reader.length(field)?;
    reader.bytes(count, field)
}
