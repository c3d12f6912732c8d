//! Brings a copy of a saved heap back to the saved state, at the cost of what a run has changed.

use super::{Arena, Heap, Object};
use crate::Id;

/// The slots that a copy keeps allocated beyond the saved ones. A thread may keep many copies.
const SPARE_SLOTS: usize = 64;

impl Heap {
    /// A copy that notes its changes for [`Heap::restore`].
    pub(crate) fn working_copy(&self) -> Self {
        Self {
            strings: self.strings.working_copy(),
            tables: self.tables.working_copy(),
            functions: self.functions.working_copy(),
            cells: self.cells.working_copy(),
            coroutines: self.coroutines.working_copy(),
            roots: self.roots.clone(),
            ..Self::default()
        }
    }

    /// Gives a working copy of `saved` the objects of that again.
    pub(crate) fn restore(&mut self, saved: &Self) {
        if self.has_collected {
            *self = saved.working_copy();
            return;
        }
        self.strings.restore(&saved.strings);
        self.tables.restore(&saved.tables);
        self.functions.restore(&saved.functions);
        self.cells.restore(&saved.cells);
        self.coroutines.restore(&saved.coroutines);
        self.roots.truncate(saved.roots.len());
        self.roots.shrink_to(saved.roots.len() + SPARE_SLOTS);
    }

    /// The approximate memory of a copy. It depends on the platform, so no result may depend on it.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.meter.bytes()
            + self.strings.uncounted_bytes()
            + self.tables.uncounted_bytes()
            + self.functions.uncounted_bytes()
            + self.cells.uncounted_bytes()
            + self.coroutines.uncounted_bytes()
            + size_of_val(&self.roots[..])
    }
}

impl<T> Arena<T> {
    #[cold]
    pub(super) fn note_change(&mut self, id: Id) {
        self.is_unchanged[id.0] = false;
        self.changed.push(id.0);
    }
}

impl<T: Object> Arena<T> {
    fn working_copy(&self) -> Self {
        let mut copy = self.clone();
        copy.slots.reserve_exact(self.spare_slots());
        copy.is_unchanged = vec![true; self.slots.len()];
        copy.changed.clear();
        copy
    }

    /// Without a collection, a run only adds slots at the end and takes free ones from the end.
    fn restore(&mut self, saved: &Self) {
        self.slots.truncate(saved.slots.len());
        self.slots
            .shrink_to(saved.slots.len() + saved.spare_slots());
        for index in self.changed.drain(..) {
            self.slots[index] = saved.slots[index].clone();
            self.is_unchanged[index] = true;
        }
        self.free.extend_from_slice(&saved.free[self.free.len()..]);
    }

    /// Growing copies all slots, so only a run that adds a good part of them should cause it.
    fn spare_slots(&self) -> usize {
        SPARE_SLOTS + self.slots.len() / 8
    }

    /// The libraries and the unused slots.
    fn uncounted_bytes(&self) -> usize {
        let libraries: usize = self.slots[..self.permanent].iter().map(T::bytes).sum();
        libraries + (self.free.len() + self.spare_slots()) * size_of::<T>()
    }
}
