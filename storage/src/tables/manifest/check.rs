//! Reads the manifest in use again, up to its last durable frame.

use std::path::PathBuf;
use std::sync::Arc;

use super::frame::{FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FileHeader, FrameStatus, check_frame};
use crate::base::codec::{index, long};
use crate::base::damage::ReadError;
use crate::base::error::Corruption;
use crate::disk::check::{Check, CheckStep};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::disk::vfs::{VfsFile, read_up_to};

/// The durable, immutable prefix of a manifest.
pub(crate) struct ManifestPart {
    pub(crate) file: Arc<dyn VfsFile>,
    pub(crate) path: PathBuf,
    pub(crate) number: FileNumber,
    pub(crate) database: DatabaseId,
    /// The end of the last durable frame.
    pub(crate) end: u64,
}

/// Verifies the frames of a manifest step by step.
pub(crate) struct ManifestCheck {
    part: ManifestPart,
    /// Where the next frame starts; 0 before the header was read.
    offset: u64,
}

impl ManifestCheck {
    pub(crate) fn new(part: ManifestPart) -> Self {
        Self { part, offset: 0 }
    }

    fn corrupt(&self, fault: &str) -> ReadError {
        Corruption::new(&self.part.path, self.offset, fault).into()
    }

    /// Reads `count` bytes at the current offset.
    fn read(&self, count: u64) -> Result<Vec<u8>, ReadError> {
        let bytes = read_up_to(&*self.part.file, self.offset, index(count))
            .map_err(ReadError::io(&self.part.path, self.offset))?;
        if long(bytes.len()) < count {
            return Err(self.corrupt("the file ends early"));
        }
        Ok(bytes)
    }

    fn check_header(&self) -> Result<(), ReadError> {
        let bytes = self.read(long(FILE_HEADER_BYTES))?;
        let header = bytes.first_chunk().map(FileHeader::decode);
        let Some(Ok(header)) = header else {
            return Err(self.corrupt("the header does not match its check"));
        };
        if header.number != self.part.number || header.database != self.part.database {
            return Err(self.corrupt("the file is another manifest"));
        }
        Ok(())
    }
}

impl Check for ManifestCheck {
    fn step(&mut self, bytes_max: usize) -> Result<CheckStep, ReadError> {
        if self.offset == 0 {
            self.check_header()?;
            self.offset = long(FILE_HEADER_BYTES);
        }
        let left = self.part.end - self.offset;
        let mut bytes = self.read(left.min(long(bytes_max)))?;
        let salt = Salt::new(self.part.database, self.part.number);
        let mut position = 0;
        while bytes.len() - position >= FRAME_HEADER_BYTES {
            match check_frame(&bytes[position..], self.offset, salt) {
                FrameStatus::Intact(length) => {
                    position += length;
                    self.offset += long(length);
                }
                // A frame larger than a step is read in full, one at a time.
                FrameStatus::Longer(length) if position == 0 && long(length) <= left => {
                    bytes = self.read(long(length))?;
                }
                FrameStatus::Longer(length) if self.offset + long(length) <= self.part.end => break,
                FrameStatus::Longer(_) => return Err(self.corrupt("a frame is cut off")),
                FrameStatus::Damaged(fault) => return Err(self.corrupt(fault)),
            }
        }
        if position == 0 && self.offset < self.part.end {
            return Err(self.corrupt("a frame is cut off"));
        }
        Ok(CheckStep {
            bytes: bytes.len(),
            is_done: self.offset >= self.part.end,
        })
    }

    fn restart(&mut self) {
        self.offset = 0;
    }
}
