//! Frames: the parts of 4 KiB of one huge page, each with an owner of its own.

use std::io;
use std::sync::Arc;

use memmap2::{MmapMut, MmapRaw};

use crate::{HUGE_PAGE_BYTES, system};

/// Memory of [`Frame::BYTES`] bytes. Its slab is unmapped when all its frames are dropped.
///
/// Invariant: it lies within `slab`, begins at a multiple of its length, and overlaps no other.
#[derive(Debug)]
pub struct Frame {
    slab: Arc<MmapRaw>,
    offset: usize,
}

impl Frame {
    /// The length of each frame.
    pub const BYTES: usize = 4096;

    /// The count of frames in a slab.
    pub const PER_SLAB: usize = HUGE_PAGE_BYTES / Self::BYTES;

    /// Whether this system may give a slab a huge page, and can take single frames back.
    pub fn is_supported() -> bool {
        Self::is_one_page() && system::has_huge_pages()
    }

    fn is_one_page() -> bool {
        system::page_bytes() == Some(Self::BYTES as u64)
    }

    /// Maps a slab, and returns its zeroed frames in the order of their addresses.
    pub fn slab() -> io::Result<Vec<Self>> {
        if !Self::is_one_page() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        // Twice the length has an aligned part. The rest is never touched, so it takes no memory.
        let slab = Arc::new(MmapRaw::from(MmapMut::map_anon(2 * HUGE_PAGE_BYTES)?));
        system::want_huge_pages(slab.as_ptr(), slab.len(), true);
        let start = slab.as_ptr().addr();
        let first = start.next_multiple_of(HUGE_PAGE_BYTES) - start;
        let frame = |number| Self {
            slab: Arc::clone(&slab),
            offset: first + number * Self::BYTES,
        };
        Ok((0..Self::PER_SLAB).map(frame).collect())
    }

    /// Gives its memory back to the system at once. The other frames lose their huge page.
    pub fn discard(self) -> io::Result<()> {
        // Otherwise the system would fill the gap again.
        system::want_huge_pages(self.slab.as_ptr(), self.slab.len(), false);
        let advice = memmap2::UncheckedAdvice::DontNeed;
        // SAFETY: the range is exactly one page of the system. Only `self` could access it.
        unsafe {
            self.slab
                .unchecked_advise_range(advice, self.offset, Self::BYTES)
        }
    }

    /// Its contents.
    #[inline]
    pub fn bytes(&self) -> &[u8; Self::BYTES] {
        // SAFETY: the range is mapped and initialized, and only `self` gives access to it.
        unsafe { &*self.slab.as_ptr().add(self.offset).cast() }
    }

    /// Its contents, to change.
    #[inline]
    pub fn bytes_mut(&mut self) -> &mut [u8; Self::BYTES] {
        // SAFETY: as in `bytes`, and `self` is borrowed exclusively.
        unsafe { &mut *self.slab.as_mut_ptr().add(self.offset).cast() }
    }
}
