//! A commit group.

use crate::base::codec::{long, short};
use crate::base::ids::Lsn;
use crate::disk::file_number::FileNumber;
use crate::disk::salt::Salt;
use crate::log::wal::buffer::WriteBuffer;
use crate::log::wal::format::{FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FrameHeader, FrameKind};
use crate::log::wal::record::StoredVote;
use crate::log::{Durable, LogNumber};

/// Records that are stored with one write and at most one sync.
pub(crate) struct Group {
    pub(crate) file: FileNumber,
    pub(crate) offset: u64,
    pub(crate) file_lsn: u64,
    pub(crate) tail: FileTail,
    /// How many of its bytes were submitted, not added by the log itself.
    pub(crate) waiting_bytes: usize,
    pub(crate) bytes: WriteBuffer,
    pub(crate) frames: Vec<FrameMark>,
    pub(crate) callbacks: Vec<Durable>,
    pub(crate) sync: bool,
    /// All votes, when one of them changed.
    pub(crate) votes: Option<Vec<(LogNumber, StoredVote)>>,
    /// Files that end before this position are obsolete once the group is durable.
    pub(crate) live_from: Lsn,
    /// The file after the current one, if it will be needed soon.
    pub(crate) next_file: Option<FileNumber>,
    /// A replacement header for its file.
    pub(crate) new_header: Option<[u8; FILE_HEADER_BYTES]>,
    /// Whether its file is sealed before it is full, because it has no live data.
    pub(crate) ends_early: bool,
}

impl Group {
    /// The group of an encoded `frame` with one record, which follows `tail` at position `start`.
    #[cold]
    pub(crate) fn of_frame(file: FileNumber, tail: FileTail, start: Lsn, frame: &[u8]) -> Self {
        let mark = FrameMark {
            position: 0,
            own_position: 0,
            kind: FrameKind::Data,
            body_bytes: frame.len() - FRAME_HEADER_BYTES,
            record_count: 1,
            first_sequence: tail.next_sequence,
        };
        Self {
            file,
            offset: tail.offset,
            file_lsn: start.0 - tail.offset,
            tail: tail.after_frame(frame),
            waiting_bytes: 0,
            bytes: WriteBuffer::reusing(frame.to_vec()),
            frames: vec![mark],
            callbacks: Vec::new(),
            sync: false,
            votes: None,
            live_from: Lsn::default(),
            next_file: None,
            new_header: None,
            ends_early: false,
        }
    }

    /// Fills in the frame headers. `synced_upto` is the length of the file's durable part, and
    /// `is_early` says that the file before may not be durable yet.
    pub(crate) fn encode_frames(&mut self, synced_upto: u64, is_early: bool) {
        for mark in &self.frames {
            let header = FrameHeader {
                kind: mark.kind,
                body_bytes: short(mark.body_bytes),
                record_count: mark.record_count,
                first_sequence: mark.first_sequence,
                synced_upto,
                predecessor_durable: self.tail.has_predecessor && !is_early,
            };
            let offset = self.offset + long(mark.position);
            let encoded = header.encode(self.tail.salt, offset);
            self.bytes.own[mark.own_position..][..FRAME_HEADER_BYTES].copy_from_slice(&encoded);
        }
    }

    /// Whether it ends in a seal.
    pub(crate) fn ends_file(&self) -> bool {
        let last = self.frames.last();
        last.is_some_and(|frame| frame.kind == FrameKind::Seal)
    }

    /// Where its last frame begins in the file.
    pub(crate) fn last_frame_offset(&self) -> u64 {
        let last = self.frames.last();
        self.offset + last.map_or(0, |frame| long(frame.position))
    }

    /// Where the file ends once the group is written.
    pub(crate) fn end_offset(&self) -> u64 {
        self.tail.offset
    }

    /// The log position after the group.
    pub(crate) fn end_lsn(&self) -> Lsn {
        Lsn(self.file_lsn + self.end_offset())
    }
}

/// The end of a file after a group.
#[derive(Clone, Copy)]
pub(crate) struct FileTail {
    pub(crate) salt: Salt,
    pub(crate) offset: u64,
    /// The sequence of the next record.
    pub(crate) next_sequence: u64,
    pub(crate) has_predecessor: bool,
}

impl FileTail {
    /// The end after a further `frame` with one record.
    #[inline]
    pub(crate) fn after_frame(self, frame: &[u8]) -> Self {
        Self {
            offset: self.offset + long(frame.len()),
            next_sequence: self.next_sequence + 1,
            ..self
        }
    }

    /// An empty frame to write at `offset`, after the end. A part of the file is synced, and so all
    /// of the file before.
    pub(crate) fn witness(&self, offset: u64, synced_upto: u64) -> [u8; FRAME_HEADER_BYTES] {
        let header = FrameHeader {
            kind: FrameKind::Data,
            body_bytes: 0,
            record_count: 0,
            first_sequence: self.next_sequence,
            synced_upto,
            predecessor_durable: self.has_predecessor,
        };
        header.encode(self.salt, offset)
    }
}

/// A frame of a buffer; its header is encoded when the buffer is written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameMark {
    /// Where its header starts in the buffer.
    pub(crate) position: usize,
    /// The same without the buffer's attached bytes.
    pub(crate) own_position: usize,
    pub(crate) kind: FrameKind,
    pub(crate) body_bytes: usize,
    pub(crate) record_count: u32,
    pub(crate) first_sequence: u64,
}
