//! Takes groups from the queue, and decides where a file ends.

use kelp_seams::mutant;

use super::{FileEnd, Queue, WriteBuffer};
use crate::base::codec::long;
use crate::log::wal::files::{FIRST_FILE_BYTES, WalFiles};
use crate::log::wal::flusher::group::{FileTail, Group};
use crate::log::wal::format::{FRAME_HEADER_BYTES, FrameKind};

/// How full the current file is with the queued records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log::wal) enum Fill {
    /// It has room, or its successor is not ready and some writers must not wait for that.
    Open,
    Full,
    /// It has grown beyond its length by that of the longest file, so it ends even if writers wait.
    Overfull,
}

impl Queue {
    /// Arranges to seal the current file with the next write if it has no live data and is longer
    /// than a new one. Returns whether it did.
    pub(crate) fn end_unneeded_file(&mut self) -> bool {
        self.end_if_unneeded(self.file_length > FIRST_FILE_BYTES)
    }

    /// Like `end_unneeded_file`; `is_worthwhile` replaces the test of its length.
    pub(in crate::log::wal) fn end_if_unneeded(&mut self, is_worthwhile: bool) -> bool {
        let is_idle = self.offset > 0 && self.waiting_bytes() == 0;
        let ends = is_idle && self.needed_from().is_none() && is_worthwhile;
        self.file_end = if ends {
            FileEnd::Early
        } else {
            FileEnd::WhenFull
        };
        ends
    }

    /// Notes a writer that must wait neither for a sync nor for the creation of a file.
    pub(in crate::log::wal) fn note_unsynced_writer(&mut self) {
        self.unsynced_writer_in = Some(self.file);
    }

    pub(in crate::log::wal) fn fill(&self, files: &WalFiles) -> Fill {
        let end = self.offset + long(self.bytes.len() + FRAME_HEADER_BYTES);
        let length = self.file_length.max(self.keyspaces.file_bytes_min());
        if end < length || self.bytes.is_empty() {
            Fill::Open
        } else if end - length >= self.file_bytes {
            Fill::Overfull
        } else if self.unsynced_writer_in == Some(self.file) && !files.is_prepared(self.next_file) {
            Fill::Open
        } else {
            Fill::Full
        }
    }

    /// Takes all queued records with their callbacks. Unless `fill` is open, seals the file and
    /// starts the next one.
    pub(in crate::log::wal) fn take(&mut self, fill: Fill) -> Group {
        let last = self.frames.last();
        let is_sealed = last.is_some_and(|frame| frame.kind == FrameKind::Seal);
        let ends_early = self.file_end == FileEnd::Early && self.offset > 0;
        let seals = (fill != Fill::Open || ends_early) && !is_sealed;
        let waiting_bytes = self.waiting_bytes();
        if seals {
            self.mark_frame(FrameKind::Seal);
        }
        let mut group = self.take_bytes();
        group.waiting_bytes = waiting_bytes;
        group.callbacks = std::mem::take(&mut self.callbacks);
        group.votes = std::mem::take(&mut self.votes_changed).then(|| self.votes());
        let sync_wanted = std::mem::take(&mut self.sync_wanted) && !mutant!("ack_before_fsync");
        // A seal must be durable before anything in the next file is synced.
        group.sync = sync_wanted || seals || group.votes.is_some();
        if group.sync {
            self.sync_due = None;
        }
        group.ends_early = ends_early;
        if seals || ends_early {
            group.next_file = (!ends_early).then_some(self.next_file);
        }
        if seals {
            self.begin_next_file();
        }
        group
    }

    /// Takes the queued records alone. Callbacks and wishes for a sync stay for a later group.
    pub(in crate::log::wal) fn take_bytes(&mut self) -> Group {
        let (offset, waiting_bytes) = (self.offset, self.waiting_bytes());
        self.offset += long(self.bytes.len());
        (self.opening_bytes, self.file_end) = (0, FileEnd::WhenFull);
        Group {
            file: self.file,
            offset,
            file_lsn: self.file_lsn,
            tail: FileTail {
                salt: self.salt,
                offset: self.offset,
                next_sequence: self.next_sequence,
                has_predecessor: self.predecessor.is_some(),
            },
            waiting_bytes,
            bytes: std::mem::replace(
                &mut self.bytes,
                WriteBuffer::reusing(std::mem::take(&mut self.spare)),
            ),
            frames: std::mem::take(&mut self.frames),
            callbacks: Vec::new(),
            sync: false,
            votes: None,
            live_from: self.live_from(),
            next_file: (self.offset * 2 >= self.file_length).then_some(self.next_file),
            new_header: self.new_header.take(),
            ends_early: false,
        }
    }
}
