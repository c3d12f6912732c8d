//! Joins the parts that several shards write into one RDB file. Shard 0 comes first.

use super::checksum::crc64;
use super::file::OPCODE_END;

/// Each part ends with [`OPCODE_END`] and a checksum of its own.
const FOOTER_BYTES: usize = 1 + size_of::<u64>();

/// Keeps the checksum of the whole file.
#[derive(Default)]
pub struct JoinedFile {
    checksum: u64,
    /// The last bytes of the current part, which may be its footer.
    held: Vec<u8>,
}

impl JoinedFile {
    /// Takes the next bytes of a part, and returns the next ones of the file.
    pub fn add(&mut self, bytes: &[u8], ends_part: bool) -> Vec<u8> {
        let mut out = std::mem::take(&mut self.held);
        out.extend_from_slice(bytes);
        let last = out.split_off(out.len().saturating_sub(FOOTER_BYTES));
        if !ends_part {
            self.held = last;
        }
        self.checksum = crc64(self.checksum, &out);
        out
    }

    /// The end of the file.
    pub fn finish(self) -> Vec<u8> {
        [
            &[OPCODE_END][..],
            &crc64(self.checksum, &[OPCODE_END]).to_le_bytes(),
        ]
        .concat()
    }
}
