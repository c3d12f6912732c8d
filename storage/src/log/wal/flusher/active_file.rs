//! The file that takes frames, and the proof of its last sync: docs/formats/wal.md, "Witness".

use std::io;
use std::sync::Arc;

use kelp_seams::mutant;

use super::group::{FileTail, Group};
use crate::base::error::is_no_space;
use crate::base::metrics::Counters;
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::VfsFile;
use crate::log::hard_state::HardState;
use crate::log::wal::format::WITNESS_ALIGNMENT;

/// Zeroed at once. It delays one sync by about half a millisecond.
const ZEROED_BYTES: u64 = 256 << 10;

/// For a larger sync, the second write costs more than the metadata.
const SMALL_SYNC_BYTES_MAX: u64 = 32 << 10;

pub(super) struct ActiveFile {
    pub(super) number: FileNumber,
    pub(super) file: Arc<dyn VfsFile>,
    /// The length of its durable part.
    pub(super) synced: u64,
    /// The end of what is written, which may be beyond the group that a sync is for.
    pub(super) tail: FileTail,
    /// The end of the part that was prepared for syncs.
    zeroed: u64,
    /// The offset of the witness frame, if that is the only proof of the last sync.
    witness_at: Option<u64>,
}

/// Where a witness is counted, and what replaces it on a full disk.
#[derive(Clone, Copy)]
pub(super) struct Witnesses<'a> {
    pub(super) counters: &'a Counters,
    pub(super) hard_state: &'a HardState,
}

/// The first offset that shares no sector with data that ends at `end`.
const fn witness_offset(end: u64) -> u64 {
    end.next_multiple_of(WITNESS_ALIGNMENT)
}

impl ActiveFile {
    /// The empty file that `first` is for.
    pub(super) fn new(first: &Group, file: Arc<dyn VfsFile>) -> Self {
        Self {
            number: first.file,
            file,
            synced: 0,
            tail: first.tail,
            zeroed: 0,
            witness_at: None,
        }
    }

    /// Whether a witness frame lies ahead, which must not be overwritten without a replacement.
    pub(super) fn has_witness(&self) -> bool {
        self.witness_at.is_some()
    }

    /// Writes the frames of `group`; see [`Group::encode_frames`] for `is_early`.
    pub(super) fn write(
        &mut self,
        group: &mut Group,
        is_early: bool,
        witnesses: Witnesses<'_>,
    ) -> io::Result<()> {
        if self.witness_at.is_some_and(|at| at < group.end_offset()) && !mutant!("late_witness") {
            // These frames overwrite the witness and may share a sector with the data it covers.
            self.write_witness(group.tail, witnesses)?;
        }
        group.encode_frames(self.synced, is_early);
        if let Some(header) = &group.new_header {
            self.file.write_at(header, 0)?;
        }
        // Syncing memory-mapped writes costs several times as much.
        group.bytes.write_with(group.offset, |bytes, offset| {
            if group.sync {
                self.file.write_at(bytes, offset)
            } else {
                self.file.write_small(bytes, offset)
            }
        })?;
        self.tail = group.tail;
        if group.last_frame_offset() >= witness_offset(self.synced) {
            // The last frame now serves as a permanent witness.
            self.witness_at = None;
        }
        Ok(())
    }

    /// Writes zeros ahead of the end, so that most small syncs change no file metadata. This halves
    /// the time of such a sync, and writes its bytes twice (docs/adr/0022). Call it between the
    /// write of `group` and its sync, which so makes the metadata of the zeroed blocks durable too.
    pub(super) fn zero_ahead(&mut self, group: &Group) -> io::Result<()> {
        // No witness so far lies beyond that of this group.
        let unused_from = witness_offset(group.end_offset()) + WITNESS_ALIGNMENT;
        let is_small = group.end_offset().saturating_sub(self.synced) <= SMALL_SYNC_BYTES_MAX;
        if !is_small || unused_from <= self.zeroed || group.bytes.is_empty() {
            return Ok(());
        }
        self.zeroed = unused_from + ZEROED_BYTES;
        match self.file.expect_syncs(unused_from..self.zeroed) {
            // The group itself has found space.
            Err(error) if is_no_space(&error) => Ok(()),
            zeroed => zeroed,
        }
    }

    /// Records that the first `length` bytes are durable. Call it before the sync is acknowledged.
    pub(super) fn note_synced(&mut self, length: u64, witnesses: Witnesses<'_>) -> io::Result<()> {
        self.synced = self.synced.max(length);
        if mutant!("late_witness") {
            return Ok(());
        }
        self.write_witness(self.tail, witnesses)
    }

    /// Records the synced length in a separate sector after `tail`, so that recovery cannot mistake
    /// later damage for a torn write. The next group starts at its normal offset and eventually
    /// overwrites this frame. The frame is not synced, so a power loss may drop it.
    fn write_witness(&mut self, tail: FileTail, witnesses: Witnesses<'_>) -> io::Result<()> {
        let offset = witness_offset(tail.offset);
        let witness = tail.witness(offset, self.synced);
        match self.file.write_at(&witness, offset) {
            Ok(()) => {
                witnesses.counters.wrote_witness(witness.len());
                self.witness_at = Some(offset);
                Ok(())
            }
            // Do not block the next group, which may need no new space. HARDSTATE is preallocated.
            Err(error) if is_no_space(&error) => {
                self.witness_at = None;
                match witnesses.hard_state.put_durable(self.number, self.synced) {
                    // Some file systems need free space even for an overwrite.
                    Err(error) if is_no_space(&error) => Ok(()),
                    noted => noted,
                }
            }
            Err(error) => Err(error),
        }
    }
}
