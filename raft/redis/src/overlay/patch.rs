//! Changes a few bytes of a pending value in place (docs/adr/0084).
//!
//! A patch counts exactly like a write of the whole value. A value that shares its buffer, with the
//! store or a reply, is copied first.

use bytes::Bytes;

use super::{Key, Overlay};
use crate::{Result, Store};

/// A request with more patches keeps the old values instead, each once, so its undo stays bounded.
const UNDO_COUNT_MAX: usize = 64;

/// The count of a link in a page.
const PATCH_BYTES: usize = 6;

/// A row that was looked up and may be patched. It is valid until its request ends.
pub(crate) enum OpenRow {
    /// Its position. A clone of the value would force a patch to copy it.
    Pending(usize),
    Stored(Bytes),
}

/// New bytes for a place within a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patch {
    pub(crate) offset: usize,
    pub(crate) bytes: [u8; PATCH_BYTES],
}

#[derive(Debug)]
pub(super) struct UndoPatch {
    position: usize,
    patch: Patch,
    /// The request that had written the value.
    request: u64,
}

impl Overlay {
    /// Like `get`, for a row that may be patched.
    #[inline]
    pub(crate) fn open(&self, store: &dyn Store, key: &[u8]) -> Result<Option<OpenRow>> {
        Ok(match self.points.get(key) {
            Some((position, point)) => point.value.as_ref().map(|_| OpenRow::Pending(position)),
            None if self.is_in_span(key) => None,
            None => store.get(key)?.map(OpenRow::Stored),
        })
    }

    /// The value of a row. It is empty if a pending row has been deleted since.
    #[inline]
    pub(crate) fn value_of<'a>(&'a self, row: &'a OpenRow) -> &'a [u8] {
        match row {
            OpenRow::Pending(position) => {
                let point = self.points.at(*position).1;
                point
                    .and_then(|point| point.value.as_deref())
                    .unwrap_or_default()
            }
            OpenRow::Stored(value) => value,
        }
    }

    /// Like `set` with the patched value of `row`, which is that of `key`. The patch must fit it.
    /// It is not for records, which `written_records` would miss.
    #[inline]
    pub(crate) fn patch(&mut self, key: &[u8], row: OpenRow, patch: Patch) -> usize {
        let mut value = match row {
            OpenRow::Pending(position) => {
                let (key, point) = self.points.at_mut(position);
                let point = point.expect("the patch fits its value");
                let value = point.value.as_mut().expect("the patch fits its value");
                let (request, is_older) = (point.request, point.request != self.request);
                let needs_undo = is_older || point.is_patched;
                if needs_undo && self.undo_patches.len() == UNDO_COUNT_MAX {
                    value.clone()
                } else {
                    self.scans.forget_key(key);
                    let patch = patch.apply(value);
                    if needs_undo {
                        self.undo_patches.push(UndoPatch {
                            position,
                            patch,
                            request,
                        });
                        (point.request, point.is_patched) = (self.request, true);
                    }
                    if is_older {
                        self.growth.written_bytes += key.len() + value.len();
                        self.growth.replaced_bytes += key.len() + value.len();
                    }
                    return value.len();
                }
            }
            OpenRow::Stored(value) => value,
        };
        patch.apply(&mut value);
        self.set_key(Key::Borrowed(key), Some(value))
    }

    /// The replaced points must have been restored.
    #[inline]
    pub(super) fn roll_back_patches(&mut self) {
        while let Some(undo) = self.undo_patches.pop() {
            let (key, point) = self.points.at_mut(undo.position);
            let point = point.expect("the patched point was restored");
            self.scans.forget_key(key);
            undo.patch
                .apply(point.value.as_mut().expect("a delete is never patched"));
            point.request = undo.request;
        }
    }
}

impl Patch {
    /// Whether it lies within a value of this length.
    pub(crate) fn fits(self, value_bytes: usize) -> bool {
        self.offset + PATCH_BYTES <= value_bytes
    }

    /// Changes a value that it fits, and returns the patch that undoes this.
    pub(crate) fn apply(mut self, value: &mut Bytes) -> Self {
        let mut own = Vec::from(std::mem::take(value));
        own[self.offset..][..PATCH_BYTES].swap_with_slice(&mut self.bytes);
        *value = own.into_boxed_slice().into();
        self
    }
}
