//! Returns the pages of large blocks to the system when they are freed.
//!
//! mimalloc keeps free pages resident for at least four seconds, and has no thread of its own to
//! return them. After a burst of large replies, they would count against the node's ceiling although
//! nothing uses them (docs/adr/0040).

mod mimalloc;
mod system;

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicUsize, Ordering};

pub use mimalloc::Mimalloc;

/// A smaller block is never released: its page faults would cost more than its memory is worth.
pub const RELEASED_BYTES_MIN: usize = 128 << 10;

static RELEASED_FROM: AtomicUsize = AtomicUsize::new(usize::MAX);

/// Sets the size from which freed blocks are released, for the whole process. At first, none is.
pub fn release_from(bytes: usize) {
    RELEASED_FROM.store(bytes, Ordering::Relaxed);
}

/// An allocator that drops the pages of a large block before it passes the block back to `A`.
/// `A` must not expect a freed block to keep its content.
#[derive(Debug)]
pub struct Releasing<A>(pub A);

// SAFETY: every block comes from `A` and goes back to it with the same layout. Only the content of a
// block that is being freed is changed, which `GlobalAlloc` leaves to the caller until then.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Releasing<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the contract is the caller's.
        unsafe { self.0.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the contract is the caller's.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if is_released(layout.size()) {
            // SAFETY: the caller owns the block, and has given up its content.
            unsafe { drop_pages(block, layout.size()) };
        }
        // SAFETY: the contract is the caller's.
        unsafe { self.0.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        if !is_released(layout.size()) {
            // SAFETY: the contract is the caller's.
            return unsafe { self.0.realloc(block, layout, bytes) };
        }
        // SAFETY: the caller guarantees that `bytes` is not 0 and makes a valid layout with this
        // alignment. The two blocks are distinct, and both have the bytes that are copied.
        unsafe {
            let moved = self.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
            if !moved.is_null() {
                std::ptr::copy_nonoverlapping(block, moved, bytes.min(layout.size()));
                self.dealloc(block, layout);
            }
            moved
        }
    }
}

#[inline]
fn is_released(bytes: usize) -> bool {
    bytes >= RELEASED_BYTES_MIN && bytes >= RELEASED_FROM.load(Ordering::Relaxed)
}

/// Drops the pages that lie completely within a block. Their content is lost.
///
/// # Safety
/// The caller must own the `bytes` at `block`, and must not need their content.
#[cold]
unsafe fn drop_pages(block: *mut u8, bytes: usize) {
    // SAFETY: it only reads a constant of the process.
    let Ok(page) = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }) else {
        return;
    };
    let skipped = block.addr().next_multiple_of(page) - block.addr();
    let length = bytes.saturating_sub(skipped) / page * page;
    let start = block.wrapping_add(skipped).cast();
    // SAFETY: the range is within the block. If the call fails, the pages only stay resident.
    unsafe { libc::madvise(start, length, system::RELEASE) };
}

#[cfg(test)]
mod tests {
    use std::alloc::System;

    use super::*;

    const BYTES: usize = 1 << 20;

    /// Frees nothing, so that a test can read a block afterwards.
    struct Leaking;

    // SAFETY: the blocks are those of `System`.
    unsafe impl GlobalAlloc for Leaking {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            // SAFETY: the contract is the caller's.
            unsafe { System.alloc(layout) }
        }

        unsafe fn dealloc(&self, _: *mut u8, _: Layout) {}
    }

    /// Doubles a block of ones. Returns how many ones the old and the new block then have.
    fn ones_after_growing() -> [usize; 2] {
        let (allocator, layout) = (Releasing(Leaking), Layout::new::<[u8; BYTES]>());
        // SAFETY: both blocks have `BYTES` initialized bytes, and neither is ever really freed.
        unsafe {
            let old = allocator.alloc(layout);
            old.write_bytes(1, BYTES);
            [old, allocator.realloc(old, layout, 2 * BYTES)].map(|block| {
                let bytes = std::slice::from_raw_parts(block, BYTES);
                bytes.iter().map(|byte| usize::from(*byte)).sum()
            })
        }
    }

    #[test]
    fn a_block_loses_its_pages_from_the_set_size_on() {
        release_from(BYTES + 1);
        assert_eq!(ones_after_growing(), [BYTES, BYTES]);
        release_from(BYTES);
        let [old, new] = ones_after_growing();
        // macOS takes released pages only when it needs them.
        assert!(
            old <= 64 << 10 || cfg!(target_os = "macos"),
            "{old} bytes are more than a page"
        );
        assert_eq!(new, BYTES);
    }
}
