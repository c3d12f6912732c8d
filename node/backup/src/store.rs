//! Named objects that are written whole: the part that a directory and a bucket have in common.

pub(crate) mod directory;
pub(crate) mod s3;

use bytes::Bytes;

use crate::error::Result;

/// The end of the name of an unfinished file in a directory.
pub(crate) const PART_SUFFIX: &str = ".part";

/// Appends exactly this many further bytes of an object to the buffer. An error ends the upload.
pub(crate) type Fill<'a> = &'a mut dyn FnMut(&mut Vec<u8>, usize) -> Result<()>;

/// An object in a listing.
pub(crate) struct Object {
    /// Its name within the folder.
    pub(crate) name: String,
    pub(crate) bytes: u64,
}

/// A name is a path with slashes. A listing shows every write and removal that has returned.
pub(crate) trait Store: Send + Sync {
    /// The objects of `folder` whose names sort after `after`, in order.
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Object>>;

    /// Up to `bytes_max` bytes from `offset`, fewer only at the end; `None` if the object is absent.
    fn read(&self, name: &str, offset: u64, bytes_max: usize) -> Result<Option<Bytes>>;

    /// Writes an object of `length` bytes durably. After an error it is as before, or complete.
    fn write(&self, name: &str, length: u64, fill: Fill<'_>) -> Result<()>;

    /// Removes an object, which may be absent.
    fn remove(&self, name: &str) -> Result<()>;

    /// Refuses a place that holds files of something else, before a repository is made there.
    fn check_unused(&self) -> Result<()>;

    /// Like `write`, from memory.
    fn put(&self, name: &str, mut bytes: &[u8]) -> Result<()> {
        self.write(name, bytes.len() as u64, &mut |buffer, count| {
            let part = bytes.split_off(..count);
            buffer.extend_from_slice(part.expect("a store asks for the length that it was given"));
            Ok(())
        })
    }
}

/// The lengths of the parts of an object. An empty one has one part.
pub(crate) fn parts(length: u64, part_bytes: usize) -> impl ExactSizeIterator<Item = usize> {
    let size = part_bytes as u64;
    let count = usize::try_from(length.div_ceil(size).max(1)).unwrap_or(usize::MAX);
    (0..count).map(move |number| {
        let left = length - number as u64 * size;
        usize::try_from(left).map_or(part_bytes, |left| left.min(part_bytes))
    })
}
