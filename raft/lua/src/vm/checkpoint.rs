//! Saves a run between two calls, so that later runs can start there instead of repeating them.

use std::cell::Cell;
use std::mem;

use super::Vm;
use crate::Id;
use crate::heap::Heap;

/// The objects, steps and bytes of a run. It lacks the state of `math.random` and the options of
/// `cjson`, so the code before it must not have used those.
pub struct Checkpoint {
    saved: Heap,
    /// A copy of `saved`. It is absent before the first run, and after one that has panicked.
    working: Cell<Option<Heap>>,
    globals: Id,
}

impl Checkpoint {
    /// The steps before it.
    pub fn steps(&self) -> u64 {
        self.saved.meter.steps()
    }
}

impl Vm<'_> {
    /// Saves this run.
    ///
    /// # Panics
    /// If a call is running or has failed.
    pub fn checkpoint(&self) -> Checkpoint {
        assert!(self.thread.stack.is_empty(), "a call has not returned");
        Checkpoint {
            saved: self.heap.clone(),
            working: Cell::new(None),
            globals: self.globals,
        }
    }

    /// The approximate memory that a [`Vm::checkpoint`] would keep.
    pub fn checkpoint_bytes(&self) -> usize {
        2 * self.heap.memory_bytes()
    }

    /// Runs `body` as if this run had done what led to `checkpoint`, and nothing else. Afterwards only
    /// [`Vm::steps`] has a meaning. Returns `None`, and has done nothing, if the limits of this run
    /// do not lead there.
    pub fn continue_from<T>(
        &mut self,
        checkpoint: &Checkpoint,
        body: impl FnOnce(&mut Self) -> T,
    ) -> Option<T> {
        let Checkpoint { saved, working, .. } = checkpoint;
        let meter = self.heap.meter.continuing(&saved.meter)?;
        let heap = working.take().unwrap_or_else(|| saved.working_copy());
        let own = mem::replace(&mut self.heap, heap);
        let replaced = mem::take(&mut self.replaced);
        (self.heap.meter, self.globals) = (meter, checkpoint.globals);
        let result = body(self);
        let mut heap = mem::replace(&mut self.heap, own);
        (self.heap.meter, self.replaced) = (mem::take(&mut heap.meter), replaced);
        heap.restore(saved);
        working.set(Some(heap));
        Some(result)
    }
}
