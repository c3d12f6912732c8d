//! mimalloc as a global allocator.

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_realloc_aligned, mi_zalloc_aligned,
};

/// Unlike the crate `mimalloc`, it asks for an alignment only if a block needs more than a word's.
/// That halves the instructions of a small allocation.
#[derive(Debug)]
pub struct Mimalloc;

// SAFETY: these functions return null or a block of the size and alignment, and never unwind.
unsafe impl GlobalAlloc for Mimalloc {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the layout is valid. Every block of mimalloc consists of aligned words.
        unsafe {
            if layout.align() <= size_of::<usize>() {
                mi_malloc(layout.size()).cast()
            } else {
                mi_malloc_aligned(layout.size(), layout.align()).cast()
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the layout is valid.
        unsafe { mi_zalloc_aligned(layout.size(), layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: the caller guarantees that the block is of this allocator.
        unsafe { mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that the block is of this allocator.
        unsafe { mi_realloc_aligned(block.cast(), bytes, layout.align()).cast() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_of_any_size_have_their_alignment() {
        for align in [1, 4, 8, 16, 64, 4_096] {
            for bytes in (1..300).chain([70_000]) {
                let layout = Layout::from_size_align(bytes, align).unwrap();
                // SAFETY: no size is 0, and each block is freed once.
                unsafe {
                    for block in [(); 3].map(|()| Mimalloc.alloc(layout)) {
                        assert!(!block.is_null() && block.addr().is_multiple_of(align));
                        Mimalloc.dealloc(block, layout);
                    }
                }
            }
        }
    }
}
