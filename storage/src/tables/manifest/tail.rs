//! Reads the edits that another process has appended to the manifest since an earlier read.

use std::io;
use std::path::Path;

use super::frame::{FRAME_HEADER_BYTES, FrameStatus, check_frame, payload_of};
use super::{Edit, Loaded, current, edit, load};
use crate::base::codec::{index, long};
use crate::base::error::OpenError;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::disk::vfs::{Vfs, VfsFile, read_up_to};

/// The first read at a frame. It holds a usual edit.
const READ_BYTES: usize = 4096;

/// The end of the edits that were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ManifestPosition {
    pub(crate) number: FileNumber,
    end: u64,
    /// The offset and header of the last frame. They tell this file from another of the same name.
    last_frame: (u64, [u8; FRAME_HEADER_BYTES]),
}

/// The edits after a position, each with its file offset, and the position after them.
pub(crate) struct Appended {
    pub(crate) edits: Vec<(u64, Edit)>,
    pub(crate) position: ManifestPosition,
}

impl Loaded {
    pub(crate) fn position(&self) -> ManifestPosition {
        let (offset, frame) = &self.last_frame;
        ManifestPosition {
            number: self.number,
            end: self.end,
            last_frame: (*offset, header_of(frame)),
        }
    }
}

impl ManifestPosition {
    /// Reads the edits after this position. Returns `None` if only [`load`] can tell the state: the
    /// manifest was replaced, or its end is torn or damaged.
    pub(crate) fn read_appended(
        self,
        vfs: &dyn Vfs,
        directory: &Path,
        database: DatabaseId,
    ) -> Result<Option<Appended>, OpenError> {
        if current::load(vfs, directory)? != Some(self.number) {
            return Ok(None);
        }
        let path = directory.join(self.number.manifest_name());
        let file = match vfs.open_to_read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(OpenError::io("open", &path))?,
        };
        let appended = self.read_frames(&*file, Salt::new(database, self.number));
        appended.map_err(OpenError::io("read", &path))
    }

    /// Whether the manifest still ends here.
    pub(crate) fn is_newest(
        self,
        vfs: &dyn Vfs,
        directory: &Path,
        database: DatabaseId,
    ) -> Result<bool, OpenError> {
        let newest = match self.read_appended(vfs, directory, database)? {
            Some(appended) => Some(appended.position),
            None => load(vfs, directory, database)?.map(|loaded| loaded.position()),
        };
        Ok(newest == Some(self))
    }

    fn read_frames(mut self, file: &dyn VfsFile, salt: Salt) -> io::Result<Option<Appended>> {
        let (offset, header) = self.last_frame;
        if read_up_to(file, offset, FRAME_HEADER_BYTES)? != header {
            return Ok(None);
        }
        let mut edits = Vec::new();
        loop {
            let mut bytes = read_up_to(file, self.end, READ_BYTES)?;
            if bytes.iter().all(|byte| *byte == 0) {
                let position = self;
                return Ok(Some(Appended { edits, position }));
            }
            if let FrameStatus::Longer(length) = check_frame(&bytes, self.end, salt) {
                let left = index(file.len()?.saturating_sub(self.end));
                bytes = read_up_to(file, self.end, length.min(left))?;
            }
            let FrameStatus::Intact(length) = check_frame(&bytes, self.end, salt) else {
                return Ok(None);
            };
            let Some(Ok(edit)) = payload_of(&bytes).map(edit::decode) else {
                return Ok(None);
            };
            edits.push((self.end, edit));
            self.last_frame = (self.end, header_of(&bytes));
            self.end += long(length);
        }
    }
}

fn header_of(frame: &[u8]) -> [u8; FRAME_HEADER_BYTES] {
    frame.first_chunk().copied().unwrap_or_default()
}
