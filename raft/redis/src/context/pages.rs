//! Reads and writes of the pages of a collection, each charged to the budget.
//!
//! A command passes several pages for one element and keeps none of them, so their bytes cost less
//! than those of other rows.

use bytes::Bytes;

use super::Context;
use super::environment::INLINE_COUNT_MAX;
use super::rows::{NEW_BYTE_WORK, POINT_WORK, WRITE_WORK};
use crate::overlay::{Key, OpenRow, Patch};
use crate::{Error, Kind, Result};

/// The work of searching or copying a page, besides its bytes.
const PAGE_WORK: u64 = 128;
/// So many bytes of a page are one unit of work.
const BYTES_PER_WORK: u64 = 8;

/// The limits of pages are multiples of the most inline elements, so that a test shrinks them all.
const PAGE_BYTES_PER_INLINE_ELEMENT: usize = 8;
const PAGED_ELEMENTS_PER_INLINE_ELEMENT: u64 = 512;
/// [`Context::paged_count_max`] outside of tests.
pub(crate) const PAGED_COUNT_MAX: u64 = INLINE_COUNT_MAX as u64 * PAGED_ELEMENTS_PER_INLINE_ELEMENT;
/// A set has pages for so many times more members, because only a tree makes a fair draw cheap.
pub(crate) const PAGED_SET_FACTOR: u64 = 16;
/// A few short entries.
const PAGE_BYTES_MIN: usize = 64;

impl Context<'_> {
    /// The size above which a page is split: 1 KiB.
    pub(crate) fn page_bytes_max(&self) -> usize {
        let bytes =
            (self.environment.inline_count_max).saturating_mul(PAGE_BYTES_PER_INLINE_ELEMENT);
        bytes.clamp(PAGE_BYTES_MIN, 1 << 10)
    }

    /// The most fields of a hash in pages: 65,536. Beyond that, few writes would
    /// share a page between two flushes, and each would be flushed as a whole page.
    pub(crate) fn paged_count_max(&self) -> u64 {
        (self.environment.inline_count_max as u64).saturating_mul(PAGED_ELEMENTS_PER_INLINE_ELEMENT)
    }

    /// Like `paged_count_max`, for a hash or a set.
    pub(crate) fn paged_count_max_of(&self, kind: Kind) -> u64 {
        let factor = if self.has_large_trees(kind) {
            PAGED_SET_FACTOR
        } else {
            1
        };
        self.paged_count_max().saturating_mul(factor)
    }

    /// Whether this type stays in pages beyond `paged_count_max` (docs/adr/0082).
    #[inline]
    pub(crate) fn has_large_trees(&self, kind: Kind) -> bool {
        kind == Kind::Set && self.rules.has_large_set_trees()
    }

    /// Lowers the work since `work_before` to that of reading a row with `bytes`. So a request can
    /// use as many members of a set in pages as of one in rows.
    pub(crate) fn charge_as_read(&self, work_before: u64, bytes: usize) {
        self.work
            .update(|work| work.min(work_before + POINT_WORK + bytes as u64));
    }

    /// Like `charge_as_read`, for a write. The work still bounds the memory of the written pages.
    pub(crate) fn charge_as_write(&self, work_before: u64, bytes: usize) {
        let most = work_before + WRITE_WORK + (1 + NEW_BYTE_WORK) * bytes as u64;
        let most = most.max(NEW_BYTE_WORK * self.overlay.written_bytes() as u64);
        if self.work.get() > most {
            self.work.set(most);
            self.release_write(bytes);
        }
    }

    /// A page, which may share a larger buffer of the store.
    pub(crate) fn get_page(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let page = self.overlay.get(self.store, key)?;
        self.charge_page(key.len() + page.as_ref().map_or(0, Bytes::len))?;
        Ok(page)
    }

    /// Like `get_page`, for one that may be patched.
    #[inline]
    pub(crate) fn open_page(&self, key: &[u8]) -> Result<Option<OpenRow>> {
        let page = self.overlay.open(self.store, key)?;
        self.charge_page(key.len() + page.as_ref().map_or(0, |page| self.bytes_of(page).len()))?;
        Ok(page)
    }

    #[inline]
    pub(crate) fn bytes_of<'p>(&'p self, page: &'p OpenRow) -> &'p [u8] {
        self.overlay.value_of(page)
    }

    pub(crate) fn put_page(&mut self, key: &[u8], page: Bytes) -> Result<()> {
        let page_bytes = page.len();
        let replaced = self.overlay.set_key(Key::Borrowed(key), Some(page));
        self.charge_page_write(key.len(), page_bytes, replaced)
    }

    /// Like `put_page` with the patched page.
    pub(crate) fn patch_page(&mut self, key: &[u8], page: OpenRow, patch: Patch) -> Result<()> {
        let page_bytes = self.bytes_of(&page).len();
        // In a damaged tree, a new page can get the number of one that is open.
        if !patch.fits(page_bytes) {
            return Err(Error::Corrupt("page"));
        }
        let replaced = self.overlay.patch(key, page, patch);
        self.charge_page_write(key.len(), page_bytes, replaced)
    }

    /// Only the first write of a page in a sub-batch reaches the store.
    #[inline]
    fn charge_page_write(
        &mut self,
        key_bytes: usize,
        page_bytes: usize,
        replaced_bytes: usize,
    ) -> Result<()> {
        self.effects.has_written = true;
        let added = match replaced_bytes {
            0 => WRITE_WORK + NEW_BYTE_WORK * (key_bytes + page_bytes) as u64,
            replaced => NEW_BYTE_WORK * page_bytes.saturating_sub(replaced) as u64,
        };
        self.charge(added)?;
        self.charge_page(key_bytes + page_bytes)?;
        self.check_held()
    }

    /// Charges a search or a copy of a page.
    #[inline]
    pub(crate) fn charge_page(&self, bytes: usize) -> Result<()> {
        self.charge(PAGE_WORK + bytes as u64 / BYTES_PER_WORK)
    }

    /// Counts a page that parts of the reply may keep in memory.
    pub(crate) fn hold_page(&self, bytes: usize) -> Result<()> {
        self.held.add_read(bytes)
    }

    /// Makes the writes so far final, and reports none of them as a change of a key. They must have
    /// changed only how values are stored.
    pub(crate) fn settle_silently(&mut self) {
        self.overlay.begin();
    }
}
