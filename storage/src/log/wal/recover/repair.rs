//! Makes recovered data durable, truncates a torn tail and deletes unneeded files.

use std::io;

use super::super::files::WalFile;
use super::super::format::{
    FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FileHeader, FrameHeader, FrameKind,
};
use super::scan::{Frame, Scanner};
use super::{FileEnd, Recovery};
use crate::base::codec::long;
use crate::base::error::OpenError;
use crate::disk::salt::Salt;
use crate::disk::vfs::{Vfs, VfsFile, read_full};

impl Recovery {
    /// Truncates a torn tail, makes the newest files durable, seals the last and deletes leftover
    /// files. The result is durable on return. After a crash, the next open repeats the repair.
    pub(crate) fn repair(&mut self, vfs: &dyn Vfs) -> Result<(), OpenError> {
        // The earlier file first: the seal of the later one says that it is durable.
        let ends = [self.before_early.as_mut(), Some(&mut self.newest)];
        let files = [self.files.iter().nth_back(1), self.files.last()];
        for (end, file) in ends.into_iter().zip(files) {
            if let (Some(end), Some(file)) = (end, file) {
                let repaired = end.repair(file);
                repaired.map_err(OpenError::io("repair", file.handle.path()))?;
            }
        }
        for path in self.leftovers.drain(..) {
            vfs.remove(&path).map_err(OpenError::io("remove", &path))?;
        }
        vfs.sync_dir(&self.directory)
            .map_err(OpenError::io("sync", &self.directory))
    }
}

impl FileEnd {
    /// Makes `listed` durable up to this end, and seals it.
    fn repair(&mut self, listed: &WalFile) -> io::Result<()> {
        let (file, end) = (listed.handle.get()?, self.length);
        if self.fault.is_some() {
            file.set_len(end)?;
        }
        if self.durable_upto < end {
            self.write_again(&*file, listed.salt)?;
        }
        file.sync_all()?;
        if self.fault.take().is_none() {
            return Ok(());
        }
        let seal = FrameHeader {
            kind: FrameKind::Seal,
            body_bytes: 0,
            record_count: 0,
            first_sequence: self.next_sequence,
            synced_upto: end,
            predecessor_durable: true,
        };
        file.write_at(&seal.encode(listed.salt, end), end)?;
        file.sync_all()?;
        let path = listed.handle.path().display();
        tracing::info!(%path, end, "cut the log after its last frame");
        self.length += long(FRAME_HEADER_BYTES);
        Ok(())
    }

    /// Rewrites in place all data that is not proven durable. Each frame is reread, verified and
    /// written from the same buffer, because the page cache may have dropped it since replay.
    fn write_again(&self, file: &dyn VfsFile, salt: Salt) -> io::Result<()> {
        if self.durable_upto < long(FILE_HEADER_BYTES) {
            let mut header = [0; FILE_HEADER_BYTES];
            read_full(file, &mut header, 0)?;
            FileHeader::decode(&header).map_err(|_| reads_differently())?;
            file.write_at(&header, 0)?;
        }
        let mut scanner = Scanner::new(file, salt, self.next_sequence)?;
        let last_durable = self
            .unwitnessed
            .iter()
            .take_while(|boundary| boundary.offset <= self.durable_upto)
            .last();
        if let Some(start) = last_durable.or(self.unwitnessed.front()) {
            scanner.go_to(*start);
        }
        while scanner.offset < self.length {
            let offset = scanner.offset;
            if let Frame::Fault(_) = scanner.next_frame()? {
                return Err(reads_differently());
            }
            file.write_at(scanner.frame(), offset)?;
        }
        let same = scanner.offset == self.length && scanner.next_sequence == self.next_sequence;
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
