//! The offset between the replicated clock and a machine's boottime.

use bytes::{BufMut, BytesMut};
use kelp_seams::MachineBoot;

use super::codec::{DecodeError, SliceReader};

/// The replicated clock relative to boottime. Valid for all processes until the machine reboots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MachineClock {
    /// The machine's boot id.
    pub boot: MachineBoot,
    /// Replicated clock minus boottime, in milliseconds.
    pub ahead_millis: i64,
}

impl MachineClock {
    /// Bytes of [`encode_into`](Self::encode_into).
    pub(crate) const BYTES: usize = 16 + 8;

    /// Appends the boot id and the offset.
    pub(crate) fn encode_into(self, out: &mut BytesMut) {
        out.put_slice(&self.boot.get());
        out.put_i64(self.ahead_millis);
    }

    /// Reads what [`encode_into`](Self::encode_into) wrote.
    pub(crate) fn read(reader: &mut SliceReader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            boot: MachineBoot::new(reader.array()?),
            ahead_millis: i64::from_be_bytes(reader.array()?),
        })
    }
}
