//! Verifies that a closed log file is intact up to its seal.

use super::files::WalFile;
use super::recover::scan::{Boundary, Frame, Scanner, read_header};
use crate::base::codec::{index, long};
use crate::base::damage::ReadError;
use crate::base::error::Corruption;
use crate::disk::check::{Check, CheckStep};

/// Walks over one file.
pub(crate) struct WalCheck {
    file: WalFile,
    /// Up to the end of the seal.
    length: u64,
    /// The current position; `None` before the header is read.
    boundary: Option<Boundary>,
}

impl WalCheck {
    pub(crate) fn new(file: WalFile, length: u64) -> Self {
        Self {
            file,
            length,
            boundary: None,
        }
    }

    fn corrupt(&self, offset: u64, fault: &str) -> ReadError {
        Corruption::new(self.file.handle.path(), offset, fault).into()
    }

    fn begin(&self) -> Result<Boundary, ReadError> {
        let read = self.file.handle.get().and_then(|file| read_header(&*file));
        let header = read
            .map_err(ReadError::io(self.file.handle.path(), 0))?
            .map_err(|_| self.corrupt(0, "the file header is damaged"))?;
        if header.number != self.file.number {
            return Err(self.corrupt(0, "the header is that of another file"));
        }
        Ok(Boundary::first(&header))
    }
}

impl Check for WalCheck {
    fn step(&mut self, bytes_max: usize) -> Result<CheckStep, ReadError> {
        let start = match self.boundary {
            Some(boundary) => boundary,
            None => self.begin()?,
        };
        let io = || ReadError::io(self.file.handle.path(), start.offset);
        let file = &*self.file.handle.get().map_err(io())?;
        let scanner = Scanner::new(file, self.file.salt, start.next_sequence);
        let mut scanner = scanner.map_err(io())?;
        scanner.go_to(start);
        let end = start.offset.saturating_add(long(bytes_max));
        let is_done = loop {
            match scanner.next_frame().map_err(io())? {
                Frame::Data if scanner.offset < end => {}
                Frame::Data => break false,
                Frame::Sealed if scanner.offset == self.length => break true,
                Frame::Sealed => {
                    let fault = "the file does not end where it was closed";
                    return Err(self.corrupt(scanner.offset, fault));
                }
                Frame::Fault(fault) => return Err(self.corrupt(scanner.offset, fault)),
            }
        };
        self.boundary = Some(scanner.boundary());
        Ok(CheckStep {
            bytes: index(scanner.offset - start.offset),
            is_done,
        })
    }

    fn restart(&mut self) {
        self.boundary = None;
    }
}
