//! Memory-mapped file writes, and the other system calls and buffers of Kelp that need unsafe code.
//!
//! A `write` of 200 bytes takes more than a microsecond; a mapped write is only a copy. The data is
//! in the page cache, so it survives a process crash, and a file sync makes it durable.
//!
//! A failed page write kills the process instead of returning an error. So a file is mapped only if
//! its disk space is guaranteed ([ADR
//! 16](../../../docs/adr/0016-the-log-is-written-through-memory.md)).

mod chunk;
mod frame;
mod huge_pages;
mod lanes;
mod prefetch;
mod process;
mod readers;
#[doc(hidden)]
pub mod system;

use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use memmap2::{MmapOptions, MmapRaw, UncheckedAdvice};

pub use chunk::{Appender, Chunk};
pub use frame::Frame;
pub use huge_pages::{HUGE_PAGE_BYTES, advise_huge_pages};
pub use lanes::matching_words;
pub use prefetch::prefetch;
pub use process::OwnProcess;
pub use readers::{announce, announced, withdraw};
pub use system::start_writeback;

/// For fewer bytes, a further system call costs more than it saves.
const RELEASED_BYTES_MIN: usize = 256 << 10;

/// A writable mapping of the start of a file.
///
/// Invariants:
/// - The mapping is written and never read.
/// - It does not extend past the end of the file.
#[derive(Debug)]
pub struct MappedFile {
    map: MmapRaw,
    /// From the first to the last write since pages were released. The lock serializes writes.
    written: Mutex<Option<Range<usize>>>,
}

impl MappedFile {
    /// Maps the first `length` bytes of `file`, which must be preallocated. Returns `None` if the
    /// file system cannot guarantee the space. The caller must be the only writer and must not
    /// shrink the file while it is mapped.
    ///
    /// # Errors
    /// A system call failed; ordinary writes to the file still work.
    pub fn new(file: &File, length: u64) -> io::Result<Option<Self>> {
        let is_known = system::writes_in_place(file)?;
        let length = usize::try_from(length).map_err(io::Error::other)?;
        if !is_known || file.metadata()?.len() < length as u64 || length == 0 {
            return Ok(None);
        }
        let map = MmapOptions::new().len(length).map_raw(file)?;
        Ok(Some(Self {
            map,
            written: Mutex::new(None),
        }))
    }

    /// Writes `data` at `offset`. Writes nothing and returns false if it exceeds the mapping.
    #[inline]
    pub fn write_at(&self, data: &[u8], offset: u64) -> bool {
        let map = &self.map;
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let fits = start.checked_add(data.len());
        if fits.is_none_or(|end| end > map.len()) {
            return false;
        }
        // SAFETY: the range is within the mapping, which lives as long as `map`. `data` cannot
        // overlap it, because no reference into the mapping is ever created. The lock excludes
        // other writes, and the file is read only through system calls.
        unsafe {
            let target = map.as_mut_ptr().add(start);
            std::ptr::copy_nonoverlapping(data.as_ptr(), target, data.len());
        }
        written.get_or_insert(start..start).end = start + data.len();
        true
    }

    /// Takes the written pages out of the mapping, if they are many. Call it before a sync, which
    /// otherwise interrupts the writing thread once for each of them.
    ///
    /// # Errors
    /// The system call failed; the data is unharmed.
    pub fn release_written(&self) -> io::Result<()> {
        let written = self
            .written
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let Some(range) = written.filter(|range| range.len() >= RELEASED_BYTES_MIN) else {
            return Ok(());
        };
        // SAFETY: the range is within the mapping, which is shared. So the pages stay in the page
        // cache with their content, also that of a concurrent write, and stay dirty.
        unsafe {
            self.map
                .unchecked_advise_range(UncheckedAdvice::DontNeed, range.start, range.len())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn what_is_written_is_in_the_file() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(10_000).unwrap();
        let Some(mapped) = MappedFile::new(&file, 8_192).unwrap() else {
            return;
        };
        assert!(mapped.write_at(b"first", 0));
        assert!(mapped.write_at(b"over a page", 4_090));
        assert!(mapped.write_at(b"last", 8_188));
        for (data, offset) in [(&b"outside"[..], 8_188), (b"x", u64::MAX), (b"x", 9_000)] {
            assert!(!mapped.write_at(data, offset));
        }
        drop(mapped);
        let mut content = vec![0; 10_000];
        file.read_exact_at(&mut content, 0).unwrap();
        assert_eq!(&content[..5], b"first");
        assert_eq!(&content[4_090..4_101], b"over a page");
        assert_eq!(&content[8_188..8_192], b"last");
        let written = content.iter().filter(|byte| **byte != 0).count();
        assert_eq!(written, 5 + 11 + 4);
    }

    #[test]
    fn released_pages_keep_their_content_and_take_more() {
        let (file, length) = (tempfile::tempfile().unwrap(), RELEASED_BYTES_MIN + 9);
        file.set_len(1 << 20).unwrap();
        let Some(mapped) = MappedFile::new(&file, 1 << 20).unwrap() else {
            return;
        };
        assert!(mapped.write_at(&vec![7; length], 5));
        mapped.release_written().unwrap();
        assert!(mapped.write_at(&[7], length as u64 + 5));
        let mut content = vec![0; length + 1];
        file.read_exact_at(&mut content, 5).unwrap();
        assert!(content.iter().all(|byte| *byte == 7));
    }

    #[test]
    fn a_file_that_is_too_short_is_not_mapped() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(100).unwrap();
        assert!(MappedFile::new(&file, 101).unwrap().is_none());
        assert!(MappedFile::new(&file, 0).unwrap().is_none());
    }
}
