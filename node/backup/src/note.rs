//! A position and a time: the contents of `OWNER`, `IDLE` and the position of a generation.

use bytes::{Buf, BufMut};
use kelp_state::Position;

use crate::frame;

const MAGIC: [u8; 4] = *b"KPOS";

/// The directories have at most 1.2 MiB.
pub(crate) const BYTES_MAX: usize = 2 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Note {
    pub(crate) position: Position,
    /// A Unix time at which that was the end of its history, in milliseconds.
    pub(crate) time_ms: u64,
    /// Whether the log archive is to continue it.
    pub(crate) is_archived: bool,
}

impl Note {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = frame::begin(MAGIC, 1);
        out.put_u64_le(self.time_ms);
        out.put_u8(self.is_archived.into());
        out.extend(self.position.encode());
        frame::finish(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        let ((_, mut body), short) = (frame::open(bytes, MAGIC, 1)?, |_| "it is too short");
        Ok(Self {
            time_ms: body.try_get_u64_le().map_err(short)?,
            is_archived: body.try_get_u8().map_err(short)? != 0,
            position: Position::decode(body).map_err(|_| "it cannot be read")?,
        })
    }
}
