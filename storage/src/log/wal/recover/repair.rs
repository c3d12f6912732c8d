//! Makes recovered data durable, truncates a torn tail and deletes unneeded files.

use std::io;

use super::super::files::WalFile;
use super::super::format::{
    FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FileHeader, FrameHeader, FrameKind,
};
use super::Recovery;
use super::scan::{Frame, Scanner};
use crate::base::codec::long;
use crate::base::error::OpenError;
use crate::disk::vfs::{Vfs, read_full};

impl Recovery {
    /// Truncates a torn tail, makes the newest file durable, seals it and deletes leftover files.
    /// The result is durable on return. After a crash, the next open repeats the repair.
    pub(crate) fn repair(&mut self, vfs: &dyn Vfs) -> Result<(), OpenError> {
        if let Some(newest) = self.files.last() {
            let repaired = self.repair_newest(newest);
            self.newest_length = repaired.map_err(OpenError::io("repair", &newest.path))?;
            self.sealed = true;
        }
        for path in self.leftovers.drain(..) {
            vfs.remove(&path).map_err(OpenError::io("remove", &path))?;
        }
        vfs.sync_dir(&self.directory)
            .map_err(OpenError::io("sync", &self.directory))
    }

    /// Returns the length of the newest file once it is sealed.
    fn repair_newest(&self, newest: &WalFile) -> io::Result<u64> {
        let end = self.newest_length;
        if !self.sealed {
            newest.file.set_len(end)?;
        }
        if self.durable_upto < end {
            self.write_again(newest)?;
        }
        newest.file.sync_all()?;
        if self.sealed {
            return Ok(end);
        }
        let seal = FrameHeader {
            kind: FrameKind::Seal,
            body_bytes: 0,
            record_count: 0,
            first_sequence: self.next_sequence,
            synced_upto: end,
            predecessor_durable: true,
        };
        newest.file.write_at(&seal.encode(newest.salt, end), end)?;
        newest.file.sync_all()?;
        tracing::info!(path = %newest.path.display(), end, "cut the log after its last frame");
        Ok(end + long(FRAME_HEADER_BYTES))
    }

    /// Rewrites in place all data that is not proven durable. Each frame is reread, verified and
    /// written from the same buffer, because the page cache may have dropped it since replay.
    fn write_again(&self, newest: &WalFile) -> io::Result<()> {
        let file = &*newest.file;
        if self.durable_upto < long(FILE_HEADER_BYTES) {
            let mut header = [0; FILE_HEADER_BYTES];
            read_full(file, &mut header, 0)?;
            FileHeader::decode(&header).map_err(|_| reads_differently())?;
            file.write_at(&header, 0)?;
        }
        let mut scanner = Scanner::new(file, newest.salt, self.next_sequence)?;
        let last_durable = self
            .unwitnessed
            .iter()
            .take_while(|boundary| boundary.offset <= self.durable_upto)
            .last();
        if let Some(start) = last_durable.or(self.unwitnessed.front()) {
            scanner.go_to(*start);
        }
        while scanner.offset < self.newest_length {
            let offset = scanner.offset;
            if let Frame::Fault(_) = scanner.next_frame()? {
                return Err(reads_differently());
            }
            file.write_at(scanner.frame(), offset)?;
        }
        let same =
            scanner.offset == self.newest_length && scanner.next_sequence == self.next_sequence;
        same.then_some(()).ok_or_else(reads_differently)
    }
}

/// The OS dropped unsynced pages between two reads.
fn reads_differently() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the log reads differently the second time",
    )
}
