//! The buffer of submitted, unwritten records and its bookkeeping.
//!
//! Log positions are assigned here under one short lock. The buffer's file and offset are known,
//! because the lengths of earlier buffers are fixed. Records are copied or encoded under the lock,
//! and frame headers after it.

mod batches;
mod take;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use kelp_seams::Monotonic;

pub(super) use self::take::Fill;
use super::SyncTime;
use super::buffer::WriteBuffer;
use super::flusher::group::FrameMark;
use super::format::{
    self, FILE_HEADER_BYTES, FRAME_BODY_BYTES_TARGET, FRAME_HEADER_BYTES, FileHeader, FrameKind,
    Predecessor, RECORD_HEADER_BYTES, padded,
};
use super::keyspaces::KeyspaceMarks;
use super::record::{Head, Record, StoredVote};
use crate::base::codec::{long, short};
use crate::base::damage::Damage;
use crate::base::error::StorageError;
use crate::base::ids::Lsn;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::log::{Durable, LogNumber};

/// Larger buffers are freed after use, so that a burst does not hold memory forever. Twice the
/// admission threshold, so that normal buffers are reused.
const KEPT_BUFFER_BYTES_MAX: usize = 16 << 20;

/// The location of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordLocation {
    /// Where it starts, header included.
    pub(crate) lsn: Lsn,
    /// The length of its payload.
    pub(crate) bytes: u32,
}

/// A log as of the last submission.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogHead {
    pub(crate) head: Head,
    /// The position of the first entry; meaningless in an empty log.
    pub(crate) first_lsn: Lsn,
}

/// Whether submissions are accepted.
#[derive(Clone, Debug)]
pub(crate) enum Status {
    Open,
    Poisoned(Arc<io::Error>),
    Damaged(Arc<Damage>),
    Closed,
}

impl Status {
    #[inline]
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        match self {
            Self::Open => Ok(()),
            Self::Poisoned(error) => Err(StorageError::Poisoned(Arc::clone(error))),
            Self::Damaged(damage) => Err(StorageError::Damaged(Arc::clone(damage))),
            Self::Closed => Err(StorageError::Closed),
        }
    }
}

/// When the current file ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FileEnd {
    #[default]
    WhenFull,
    /// With the next write, because it has no live data.
    Early,
}

/// Invariants:
/// - `bytes` begins at `offset` of `file`.
/// - All lengths are multiples of the alignment.
/// - `heads` is the state of every log after the last record.
pub(crate) struct Queue {
    database: DatabaseId,
    /// The maximum file length.
    file_bytes: u64,
    /// The length of the current file.
    file_length: u64,
    file_end: FileEnd,
    /// The last file that a thread has written to that waits for no sync.
    unsynced_writer_in: Option<FileNumber>,
    /// The version of the current file's header.
    version: u16,
    /// The header that the file needs from the next write on.
    new_header: Option<[u8; FILE_HEADER_BYTES]>,
    pub(crate) status: Status,
    bytes: WriteBuffer,
    frames: Vec<FrameMark>,
    callbacks: Vec<Durable>,
    spare: Vec<u8>,
    /// Buffered bytes of a new file's header and heads, which alone do not trigger a write.
    opening_bytes: usize,
    file: FileNumber,
    next_file: FileNumber,
    salt: Salt,
    predecessor: Option<Predecessor>,
    offset: u64,
    /// The log position of the file's first byte.
    file_lsn: u64,
    next_sequence: u64,
    pub(crate) sync_wanted: bool,
    votes_changed: bool,
    /// The deadline for a sync that has no waiter.
    pub(crate) sync_due: Option<Monotonic>,
    /// Whether the flusher is already scheduled to check the queue.
    pub(crate) timer_armed: bool,
    heads: BTreeMap<LogNumber, LogHead>,
    /// The state of every logged keyspace after the last record.
    pub(crate) keyspaces: KeyspaceMarks,
    /// Positions from which files are pinned while they are copied.
    held: Vec<Lsn>,
}

/// Where a queue starts after recovery.
pub(crate) struct QueueStart {
    pub(crate) database: DatabaseId,
    pub(crate) file_bytes: u64,
    pub(crate) file: FileNumber,
    pub(crate) predecessor: Option<Predecessor>,
    pub(crate) file_lsn: Lsn,
    pub(crate) next_sequence: u64,
    pub(crate) heads: BTreeMap<LogNumber, LogHead>,
    pub(crate) keyspaces: KeyspaceMarks,
}

impl Queue {
    pub(crate) fn new(start: QueueStart) -> Self {
        let mut queue = Self {
            database: start.database,
            file_bytes: start.file_bytes,
            file_length: start.file_bytes,
            file_end: FileEnd::WhenFull,
            unsynced_writer_in: None,
            version: format::FIRST_VERSION,
            new_header: None,
            status: Status::Open,
            bytes: WriteBuffer::default(),
            frames: Vec::new(),
            callbacks: Vec::new(),
            spare: Vec::new(),
            opening_bytes: 0,
            file: start.file,
            next_file: start.file,
            salt: Salt::new(start.database, start.file),
            predecessor: start.predecessor,
            offset: 0,
            file_lsn: start.file_lsn.0,
            next_sequence: start.next_sequence,
            sync_wanted: false,
            votes_changed: false,
            sync_due: None,
            timer_armed: false,
            heads: start.heads,
            keyspaces: start.keyspaces,
            held: Vec::new(),
        };
        queue.begin_file();
        queue
    }

    /// Sets the length at which `file` is full.
    pub(crate) fn set_file_length(&mut self, file: FileNumber, length: u64) {
        if self.file == file {
            self.file_length = length.min(self.file_bytes);
        }
    }

    /// Bytes that wait to be written.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.bytes.len() - self.opening_bytes
    }

    /// The state of `log` for the head of the next file. The caller changes it together with the
    /// record that it pushes.
    pub(crate) fn head(&mut self, log: LogNumber) -> &mut LogHead {
        self.heads.entry(log).or_default()
    }

    /// Queues a record other than an entry.
    pub(crate) fn push(&mut self, log: LogNumber, record: &Record<'_>) -> RecordLocation {
        let encoded = record.encode(log);
        if matches!(record, Record::PutVote(_)) {
            self.votes_changed = true;
        }
        let parts = [encoded.as_slice(), &[]];
        self.push_parts(parts, format::record_check(parts))
    }

    /// Raises the file's version before a record that needs it, so that older releases reject the
    /// file. They would take that record for a torn tail.
    pub(crate) fn raise_version(&mut self, version: u16) {
        if self.version < version {
            self.version = version;
            let header = self.header().encode(self.version);
            if self.offset == 0 {
                self.bytes.own[..FILE_HEADER_BYTES].copy_from_slice(&header);
            } else {
                self.new_header = Some(header);
            }
        }
    }

    /// Runs `callback` once all that was pushed before is written, and synced if `sync` says so.
    pub(crate) fn push_callback(&mut self, callback: Durable, sync: SyncTime) {
        self.callbacks.push(callback);
        match sync {
            SyncTime::Now => self.sync_wanted = true,
            SyncTime::Later(due) => self.sync_due = self.sync_due.into_iter().chain(due).min(),
        }
    }

    /// Whether a sync or a callback waits for the next group.
    pub(crate) fn is_awaited(&self) -> bool {
        self.sync_wanted || self.votes_changed || !self.callbacks.is_empty()
    }

    /// The position after all queued bytes.
    pub(crate) fn end(&self) -> Lsn {
        Lsn(self.file_lsn + self.offset + long(self.bytes.len()))
    }

    /// Like `end`, but excludes a new file's header and heads while no record follows them.
    pub(crate) fn waiting_end(&self) -> Lsn {
        if self.waiting_bytes() == 0 {
            Lsn(self.file_lsn + self.offset)
        } else {
            self.end()
        }
    }

    /// Pins the live files until `release`; returns the first pinned position.
    pub(crate) fn hold(&mut self) -> Lsn {
        let from = self.live_from();
        self.held.push(from);
        from
    }

    /// Undoes one `hold`.
    pub(crate) fn release(&mut self, from: Lsn) {
        if let Some(position) = self.held.iter().position(|held| *held == from) {
            self.held.swap_remove(position);
        }
    }

    /// Adds an empty frame to an unwritten file, to witness the previous file's sync. The queue
    /// must be empty, so that the frame does not count as submitted bytes.
    pub(crate) fn push_witness(&mut self) {
        if cfg!(any(test, debug_assertions)) {
            assert_eq!(self.waiting_bytes(), 0, "a witness goes alone");
        }
        self.mark_frame(FrameKind::Data);
        self.opening_bytes = self.bytes.len();
    }

    /// Adds the last frame of the current file; nothing may follow.
    pub(crate) fn push_seal(&mut self) {
        self.mark_frame(FrameKind::Seal);
    }

    /// Whether a group was already taken for the current file.
    pub(crate) fn file_is_begun(&self) -> bool {
        self.offset > 0
    }

    /// Takes the pending callbacks, when their records will never be written.
    pub(crate) fn take_callbacks(&mut self) -> Vec<Durable> {
        std::mem::take(&mut self.callbacks)
    }

    /// Takes a written buffer back for reuse.
    pub(crate) fn give_back(&mut self, buffer: WriteBuffer) {
        let mut bytes = buffer.own;
        if bytes.capacity() <= KEPT_BUFFER_BYTES_MAX && bytes.capacity() > self.spare.capacity() {
            bytes.clear();
            self.spare = bytes;
        }
    }

    pub(crate) fn votes(&self) -> Vec<(LogNumber, StoredVote)> {
        let with_vote = self.heads.iter().filter_map(|(log, known)| {
            let vote = known.head.vote.clone()?;
            Some((*log, vote))
        });
        with_vote.collect()
    }

    /// Queues a record whose payload is `parts`, and has the checksum `check`.
    pub(crate) fn push_parts(&mut self, parts: [&[u8]; 2], check: u32) -> RecordLocation {
        self.push_record(parts[0].len() + parts[1].len(), |buffer| {
            buffer.own.extend_from_slice(parts[0]);
            buffer.own.extend_from_slice(parts[1]);
            check
        })
    }

    /// Queues a record. `fill` appends its payload and returns the checksum.
    #[inline]
    fn push_record(
        &mut self,
        payload_bytes: usize,
        fill: impl FnOnce(&mut WriteBuffer) -> u32,
    ) -> RecordLocation {
        let record_bytes = RECORD_HEADER_BYTES + padded(payload_bytes);
        let fits = self.frames.last().is_some_and(|frame| {
            frame.kind == FrameKind::Data
                && frame.body_bytes + record_bytes <= FRAME_BODY_BYTES_TARGET
        });
        if !fits {
            self.mark_frame(FrameKind::Data);
        }
        let offset = self.offset + long(self.bytes.len());
        format::push_record(&mut self.bytes, payload_bytes, self.salt, offset, fill);
        let frame = self
            .frames
            .last_mut()
            .expect("a frame was just seen or made");
        frame.body_bytes += record_bytes;
        frame.record_count += 1;
        self.next_sequence += 1;
        RecordLocation {
            lsn: Lsn(self.file_lsn + offset),
            bytes: short(payload_bytes),
        }
    }

    #[inline]
    fn mark_frame(&mut self, kind: FrameKind) {
        self.frames.push(FrameMark {
            position: self.bytes.len(),
            own_position: self.bytes.own.len(),
            kind,
            body_bytes: 0,
            record_count: 0,
            first_sequence: self.next_sequence,
        });
        self.bytes.own.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
    }

    fn begin_next_file(&mut self) {
        self.predecessor = Some(Predecessor {
            number: self.file,
            length: self.offset,
            last_sequence: self.next_sequence - 1,
        });
        self.file = self.next_file;
        self.file_length = self.file_bytes;
        self.file_lsn += self.offset;
        self.offset = 0;
        self.salt = Salt::new(self.database, self.file);
        self.begin_file();
    }

    fn header(&self) -> FileHeader {
        FileHeader {
            number: self.file,
            database: self.database,
            predecessor: self.predecessor,
        }
    }

    /// Puts header and heads of a new file into the empty buffer.
    fn begin_file(&mut self) {
        self.next_file = self.file.next();
        self.version = format::FIRST_VERSION;
        let header = self.header().encode(self.version);
        self.bytes.own.extend_from_slice(&header);
        let heads: Vec<_> = self
            .heads
            .iter()
            .map(|(log, known)| (*log, known.head.clone()))
            .collect();
        for (log, head) in heads {
            self.push(log, &Record::Head(head));
        }
        if let Some(keyspaces) = self.keyspaces.encode() {
            let parts = [keyspaces.as_slice(), &[]];
            self.push_parts(parts, format::record_check(parts));
        }
        self.opening_bytes = self.bytes.len();
    }

    /// The first position still needed, at most the start of the current file.
    pub(crate) fn live_from(&self) -> Lsn {
        let first = self.needed_from().unwrap_or(Lsn(u64::MAX));
        first.min(Lsn(self.file_lsn))
    }

    /// The first position that a log, a keyspace or a copy still needs.
    fn needed_from(&self) -> Option<Lsn> {
        let with_entries = self
            .heads
            .values()
            .filter(|known| known.head.entries.is_some());
        let entries = with_entries.map(|known| known.first_lsn);
        let held = self.held.iter().copied();
        entries
            .chain(self.keyspaces.needed_from())
            .chain(held)
            .min()
    }
}

// A file header is written with the first group and always fits one buffer.
const _: () = assert!(FILE_HEADER_BYTES < FRAME_BODY_BYTES_TARGET);
