//! Serves a pinned state as an RDB file.

use bytes::Bytes;
use kelp_redis::rdb::{RdbOptions, RdbPiece, RdbWriter};
use kelp_state::StateView;

use super::PIECE_BYTES_MAX;
use crate::ports::services::shards::rdb_part;

/// A file that is being read.
pub(super) struct RdbFile {
    state: StateView,
    /// After an error the writer may have lost its place, so each later request gets that error.
    writer: Result<RdbWriter, String>,
    /// Written and not yet read.
    rest: Bytes,
    /// The last piece and its number. A client asks for it again if a reply was lost, and to keep the
    /// copy while its own reader is slow.
    last: Option<(u64, RdbPiece)>,
}

impl RdbFile {
    pub(super) fn new(state: StateView, options: RdbOptions) -> Self {
        Self {
            state,
            writer: Ok(RdbWriter::new(options)),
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
        let piece = self.next_piece();
        match &piece {
            Ok(piece) => self.last = Some((number, piece.clone())),
            Err(cause) => self.writer = Err(cause.clone()),
        }
        piece
    }

    fn next_piece(&mut self) -> Result<RdbPiece, String> {
        let writer = self.writer.as_mut().map_err(|cause| cause.clone())?;
        if self.last.is_none() {
            writer.keep_to(rdb_part(&self.state)?);
        }
        if self.rest.is_empty() {
            let written = self.state.redis(0).and_then(|view| view.write_rdb(writer));
            match written.map_err(|error| format!("the data cannot be read: {error}"))? {
                RdbPiece::Bytes(bytes) => self.rest = bytes,
                end @ RdbPiece::End(_) => return Ok(end),
            }
        }
        let length = self.rest.len().min(PIECE_BYTES_MAX);
        Ok(RdbPiece::Bytes(self.rest.split_to(length)))
    }
}
