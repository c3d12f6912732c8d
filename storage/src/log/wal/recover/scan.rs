//! Reads one write-ahead log file up to its seal or its first invalid frame.

use std::io;
use std::ops::Range;

use crate::base::codec::{FormatFault, index, long};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::disk::vfs::{VfsFile, read_full};
use crate::log::wal::batch_record::Pieces;
use crate::log::wal::format::{
    ALIGNMENT, FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FileHeader, FrameHeader, FrameKind,
    LARGE_FRAME_BODY_BYTES_MAX, RECORD_HEADER_BYTES, padded, record_at,
};

/// How much is searched for frames at a time.
const SEARCH_BYTES: usize = 1 << 20;

/// So many zeros count as the unused space of a file. A witness is at most 4 KiB after its frames.
const NEAR_SEARCH_BYTES: usize = 16 << 10;

/// Reads the header of a file. A file too short to have one is damaged.
pub(crate) fn read_header(file: &dyn VfsFile) -> io::Result<Result<FileHeader, FormatFault>> {
    let mut bytes = [0; FILE_HEADER_BYTES];
    let count = read_full(file, &mut bytes, 0)?;
    if count < bytes.len() {
        return Ok(Err(FormatFault::Damaged));
    }
    Ok(FileHeader::decode(&bytes))
}

/// The result of reading a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// An intact frame; its body is in the scanner.
    Data,
    /// The end that a seal marks.
    Sealed,
    /// No intact frame starts here.
    Fault(&'static str),
}

/// A position between two frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Boundary {
    pub(crate) offset: u64,
    /// The sequence that the next record has there.
    pub(crate) next_sequence: u64,
}

impl Boundary {
    /// The position before the first frame of a file.
    pub(crate) fn first(header: &FileHeader) -> Self {
        Self {
            offset: long(FILE_HEADER_BYTES),
            next_sequence: header.first_sequence(),
        }
    }
}

/// Read size, so that a log of small frames needs few system calls.
const READ_AHEAD_BYTES: u64 = 1 << 20;

/// The first read size where few frames are expected. It doubles with each read.
const FIRST_READ_AHEAD_BYTES: u64 = 4 << 10;

/// Walks over the frames of a file.
pub(crate) struct Scanner<'a> {
    file: &'a dyn VfsFile,
    salt: Salt,
    length: u64,
    /// Where the next frame starts: everything before is intact.
    pub(crate) offset: u64,
    /// The sequence that the next record has.
    pub(crate) next_sequence: u64,
    /// The highest durable offset recorded in the frames so far.
    pub(crate) synced_upto: u64,
    /// A piece of the file and where it starts.
    window: Vec<u8>,
    window_offset: u64,
    read_ahead_bytes: u64,
    /// The last frame in the window, its body, and its records in the body.
    frame: Range<usize>,
    body: Range<usize>,
    records: Vec<(usize, usize)>,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(file: &'a dyn VfsFile, salt: Salt, next_sequence: u64) -> io::Result<Self> {
        Ok(Self {
            file,
            salt,
            length: file.len()?,
            offset: long(FILE_HEADER_BYTES),
            next_sequence,
            synced_upto: 0,
            window: Vec::new(),
            window_offset: 0,
            read_ahead_bytes: READ_AHEAD_BYTES,
            frame: 0..0,
            body: 0..0,
            records: Vec::new(),
        })
    }

    /// A scanner for what was appended after `boundary`, which may be little or nothing.
    pub(crate) fn resumed(
        file: &'a dyn VfsFile,
        salt: Salt,
        boundary: Boundary,
    ) -> io::Result<Self> {
        Ok(Self {
            offset: boundary.offset,
            read_ahead_bytes: FIRST_READ_AHEAD_BYTES,
            ..Self::new(file, salt, boundary.next_sequence)?
        })
    }

    /// Resumes at a boundary from an earlier scan of the same file.
    pub(crate) fn go_to(&mut self, boundary: Boundary) {
        self.offset = boundary.offset;
        self.next_sequence = boundary.next_sequence;
    }

    pub(crate) fn boundary(&self) -> Boundary {
        Boundary {
            offset: self.offset,
            next_sequence: self.next_sequence,
        }
    }

    /// Reads the next frame and verifies all of it before any record is exposed.
    pub(crate) fn next_frame(&mut self) -> io::Result<Frame> {
        let Some(found) = self.fetch(self.offset, FRAME_HEADER_BYTES)? else {
            return Ok(Frame::Fault("the file ends without a seal"));
        };
        let Some(header) = FrameHeader::decode(&self.window[found], self.salt, self.offset) else {
            return Ok(Frame::Fault("no frame starts here"));
        };
        if header.first_sequence != self.next_sequence {
            return Ok(Frame::Fault(
                "the frame's records do not continue those before it",
            ));
        }
        let body_offset = self.offset + long(FRAME_HEADER_BYTES);
        let body_bytes = index(u64::from(header.body_bytes));
        if body_bytes > LARGE_FRAME_BODY_BYTES_MAX {
            return Ok(Frame::Fault("the frame is longer than a frame may be"));
        }
        let Some(frame) = self.fetch(self.offset, FRAME_HEADER_BYTES + body_bytes)? else {
            return Ok(Frame::Fault("the file ends inside the frame"));
        };
        self.body = frame.start + FRAME_HEADER_BYTES..frame.end;
        self.frame = frame;
        if !self.split(header.record_count, body_offset) {
            return Ok(Frame::Fault("the checksum of a record does not hold"));
        }
        self.offset = body_offset + long(body_bytes);
        self.next_sequence += u64::from(header.record_count);
        self.synced_upto = self.synced_upto.max(header.synced_upto);
        Ok(match header.kind {
            FrameKind::Data => Frame::Data,
            FrameKind::Seal => Frame::Sealed,
        })
    }

    /// The bytes of the last intact frame.
    pub(crate) fn frame(&self) -> &[u8] {
        &self.window[self.frame.clone()]
    }

    /// The payloads of the last intact frame with their offsets in the file.
    pub(crate) fn records(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let body = &self.window[self.body.clone()];
        let body_offset = self.window_offset + long(self.body.start);
        self.records.iter().map(move |(position, length)| {
            let start = position + RECORD_HEADER_BYTES;
            (body_offset + long(*position), &body[start..start + length])
        })
    }

    /// Splits the body into records. Returns whether it is exactly `record_count` valid ones.
    fn split(&mut self, record_count: u32, body_offset: u64) -> bool {
        self.records.clear();
        let body = &self.window[self.body.clone()];
        let mut position = 0;
        for _ in 0..record_count {
            let Some(payload) = record_at(body, position, self.salt, body_offset) else {
                return false;
            };
            let length = payload.len();
            self.records.push((position, length));
            position += RECORD_HEADER_BYTES + padded(length);
        }
        position == body.len()
    }

    /// Brings a piece of the file into the window. None when the file ends inside it; nothing is
    /// allocated for bytes that the file does not have.
    fn fetch(&mut self, offset: u64, count: usize) -> io::Result<Option<Range<usize>>> {
        let left = self.length.saturating_sub(offset);
        if left < long(count) {
            return Ok(None);
        }
        let held = self.window_offset + long(self.window.len());
        if offset < self.window_offset || held < offset + long(count) {
            let wanted = self.read_ahead_bytes.max(long(count)).min(left);
            self.read_ahead_bytes = READ_AHEAD_BYTES.min(self.read_ahead_bytes * 2);
            self.window.resize(index(wanted), 0);
            let read = read_full(self.file, &mut self.window, offset)?;
            self.window.truncate(read);
            self.window_offset = offset;
        }
        let start = index(offset - self.window_offset);
        Ok((start + count <= self.window.len()).then(|| start..start + count))
    }
}

/// Durability evidence from frames found after an invalid one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Witness {
    /// Everything below this offset was durable once.
    pub(crate) synced_upto: u64,
    /// The whole file before was durable once.
    pub(crate) predecessor_durable: bool,
}

/// Searches for valid frame headers from offset `from` on and collects their evidence.
pub(crate) fn find_witness(file: &dyn VfsFile, salt: Salt, from: u64) -> io::Result<Witness> {
    search(file, salt, from, SEARCH_BYTES, |_| false)
}

/// Whether no frame of `file` says that its predecessor was durable.
pub(crate) fn is_early(file: &dyn VfsFile, salt: Salt) -> io::Result<bool> {
    // Usually the first frame does.
    let first = search(file, salt, long(FILE_HEADER_BYTES), ALIGNMENT, |_| true)?;
    Ok(!first.predecessor_durable && !find_witness(file, salt, 0)?.predecessor_durable)
}

/// Like `find_witness`, but stops at a long run of zeros.
pub(crate) fn find_near_witness(file: &dyn VfsFile, salt: Salt, from: u64) -> io::Result<Witness> {
    let is_unused = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
    search(file, salt, from, NEAR_SEARCH_BYTES, is_unused)
}

/// Searches `step_bytes` at a time, up to the end of the file or the first piece that `is_last`.
fn search(
    file: &dyn VfsFile,
    salt: Salt,
    from: u64,
    step_bytes: usize,
    is_last: impl Fn(&[u8]) -> bool,
) -> io::Result<Witness> {
    let mut witness = Witness::default();
    let mut start = from.next_multiple_of(long(ALIGNMENT));
    let mut bytes = vec![0; step_bytes + FRAME_HEADER_BYTES];
    loop {
        let count = read_full(file, &mut bytes, start)?;
        let found = &bytes[..count];
        for position in (0..count.min(step_bytes)).step_by(ALIGNMENT) {
            if !FrameHeader::has_magic(&found[position..]) {
                continue;
            }
            let offset = start + long(position);
            if let Some(header) = FrameHeader::decode(&found[position..], salt, offset) {
                witness.synced_upto = witness.synced_upto.max(header.synced_upto);
                witness.predecessor_durable |= header.predecessor_durable;
            }
        }
        if count < bytes.len() || is_last(found) {
            return Ok(witness);
        }
        start += long(step_bytes);
    }
}

/// The end reason of an intact file.
pub(crate) const SEALED: &str = "the file is sealed";

/// Calls `see` with each record's offset and payload, until it fails. Returns the end reason.
pub(crate) fn walk<E>(
    file: &dyn VfsFile,
    database: DatabaseId,
    number: FileNumber,
    mut see: impl FnMut(u64, &[u8]) -> Result<(), E>,
) -> io::Result<Result<&'static str, E>> {
    let Ok(header) = read_header(file)? else {
        return Ok(Ok("the file has no header"));
    };
    let mut scanner = Scanner::new(file, Salt::new(database, number), header.first_sequence())?;
    let mut pieces = Pieces::default();
    loop {
        match scanner.next_frame()? {
            Frame::Data => {
                for (offset, payload) in scanner.records() {
                    let whole = pieces.add(offset, payload);
                    if let Some(Err(error)) = whole.map(|(offset, payload)| see(offset, payload)) {
                        return Ok(Err(error));
                    }
                }
            }
            Frame::Sealed => return Ok(Ok(SEALED)),
            Frame::Fault(fault) => return Ok(Ok(fault)),
        }
    }
}
