//! Serves a pinned state as an RDB file.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::StateView;
use kelp_redis::rdb::{Dialect, RdbTotals, RdbWriter};
use serde::{Deserialize, Serialize};

use super::PIECE_BYTES_MAX;
use crate::ports::services::shards::rdb_part;

/// A flag in the first byte of a piece. Only the last piece has it, because older clients take any
/// bit for the end.
const VERSION_SPECIFIC_STREAM: u8 = 2;

/// The version of an RDB file, as a request names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RdbDialect {
    Common,
    Redis,
    Valkey,
    #[serde(rename = "redis_8_8")]
    Redis8_8,
}

/// A part of the file. It may be empty although more follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RdbPiece {
    pub bytes: Bytes,
    pub is_last: bool,
    pub totals: RdbTotals,
    /// Whether not all servers can read a stream of the file.
    pub has_version_specific_stream: bool,
}

/// A file that is being read.
pub(super) struct RdbFile {
    state: StateView,
    writer: RdbWriter,
    /// Written and not yet read.
    rest: Bytes,
    /// The last piece and its number. A client repeats a request whose reply was lost.
    last: Option<(u64, RdbPiece)>,
}

impl RdbFile {
    pub(super) fn new(state: StateView, dialect: RdbDialect) -> Self {
        let writer = match dialect {
            RdbDialect::Common => RdbWriter::new(Dialect::Common),
            RdbDialect::Redis => RdbWriter::new(Dialect::Redis),
            RdbDialect::Valkey => RdbWriter::new(Dialect::Valkey),
            RdbDialect::Redis8_8 => RdbWriter::for_redis_8_8(),
        };
        Self {
            state,
            writer,
            rest: Bytes::new(),
            last: None,
        }
    }

    /// The piece with this 0-based number: the next one, or the last again. It reads the disk.
    pub(super) fn read(&mut self, number: u64) -> Result<RdbPiece, String> {
        match &self.last {
            Some((last, piece)) if *last == number => return Ok(piece.clone()),
            last if last.as_ref().map_or(0, |(last, _)| last + 1) != number => {
                return Err(format!("piece {number} of the RDB file is not the next"));
            }
            _ => {}
        }
        if number == 0 {
            let served = rdb_part(&self.state)?;
            self.writer.keep_to(served);
        }
        let mut is_last = false;
        if self.rest.is_empty() {
            let view = self.state.redis(0);
            let written = view.and_then(|view| view.write_rdb(&mut self.writer));
            // The writer may have lost its place, so no later request may be answered.
            self.last = Some((u64::MAX - 1, RdbPiece::default()));
            let written = written.map_err(|error| format!("the data cannot be read: {error}"))?;
            is_last = written.is_none();
            self.rest = written.unwrap_or_default();
        }
        let piece = RdbPiece {
            bytes: self.rest.split_to(self.rest.len().min(PIECE_BYTES_MAX)),
            is_last,
            totals: self.writer.totals(),
            has_version_specific_stream: self.writer.has_version_specific_stream(),
        };
        self.last = Some((number, piece.clone()));
        Ok(piece)
    }
}

impl RdbPiece {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(17 + self.bytes.len());
        out.put_u8(if self.is_last && self.has_version_specific_stream {
            1 | VERSION_SPECIFIC_STREAM
        } else {
            self.is_last.into()
        });
        out.put_u64(self.totals.keys);
        out.put_u64(self.totals.lost_field_ttls);
        out.put_slice(&self.bytes);
        out.freeze()
    }

    /// Reads the reply to [`CopyStep::Rdb`](super::CopyStep::Rdb).
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        let flags = bytes.try_get_u8().ok()?;
        let totals = RdbTotals {
            keys: bytes.try_get_u64().ok()?,
            lost_field_ttls: bytes.try_get_u64().ok()?,
        };
        Some(Self {
            bytes,
            is_last: flags != 0,
            totals,
            has_version_specific_stream: flags & VERSION_SPECIFIC_STREAM != 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_piece_reports_a_version_specific_stream() {
        let mut piece = RdbPiece {
            has_version_specific_stream: true,
            ..RdbPiece::default()
        };
        assert_eq!(piece.encode()[0], 0);
        piece.is_last = true;
        assert_eq!(RdbPiece::decode(piece.encode()), Some(piece));
    }
}
