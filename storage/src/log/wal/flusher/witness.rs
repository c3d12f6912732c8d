//! The proof of the last sync: docs/formats/wal.md, "Witness".

use std::io;

use super::super::format::WITNESS_ALIGNMENT;
use super::group::Group;
use super::{Failure, Writer, classify};
use crate::base::error::is_no_space;

/// The first offset that shares no sector with data that ends at `end`.
pub(super) const fn witness_offset(end: u64) -> u64 {
    end.next_multiple_of(WITNESS_ALIGNMENT)
}

impl Writer {
    /// Records the synced length in a separate sector after the group, before the sync is
    /// acknowledged, so that recovery cannot mistake later damage for a torn write. The next group
    /// starts at its normal offset and eventually overwrites this frame. The frame is not synced,
    /// so a power loss may drop it.
    pub(super) fn write_witness(&mut self, group: &Group) -> Result<(), Failure> {
        // Nothing is synced in this file yet; its first frames witness the previous file.
        let Some((number, file)) = self.current.as_ref().filter(|_| self.synced > 0) else {
            return Ok(());
        };
        let offset = witness_offset(group.end_offset());
        let witness = group.witness(offset, self.synced);
        match file.write_at(&witness, offset).map_err(classify) {
            Ok(()) => {
                self.wal.counters.wrote_witness(witness.len());
                self.witness_at = offset;
                Ok(())
            }
            // Do not block the next group, which may need no new space. HARDSTATE is preallocated.
            Err(Failure::NoSpace) => {
                let noted = self.hard_state.put_durable(*number, self.synced);
                self.witness_at = u64::MAX;
                match noted {
                    // Some file systems need free space even for an overwrite.
                    Err(error) if is_no_space(&error) => Ok(()),
                    noted => noted.map_err(Failure::Broken),
                }
            }
            Err(failure) => Err(failure),
        }
    }

    /// Truncates the witness off a sealed file, once the next file serves as its witness.
    pub(super) fn cut_full_file(&mut self) -> io::Result<()> {
        let full = self.full.take();
        full.map_or(Ok(()), |(file, length)| file.set_len(length))
    }
}
