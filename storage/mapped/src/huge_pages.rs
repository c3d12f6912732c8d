//! A hint that backs large allocations with huge pages, which makes random accesses to them cheaper.

/// The size of a transparent huge page where the base page has 4 KiB.
pub const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Asks for huge pages in the aligned multiples of [`HUGE_PAGE_BYTES`] within `memory`. Call it
/// before the first access. The first access to such a page then makes all of it resident.
///
/// The system may decline, which changes only the speed.
pub fn advise_huge_pages<T>(memory: &[T]) {
    let start = memory.as_ptr().cast::<u8>();
    let skipped = start.addr().next_multiple_of(HUGE_PAGE_BYTES) - start.addr();
    let bytes = size_of_val(memory).saturating_sub(skipped) / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
    if bytes > 0 {
        crate::system::want_huge_pages(start.wrapping_add(skipped), bytes, true);
    }
}
