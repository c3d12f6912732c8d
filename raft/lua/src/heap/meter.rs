//! Counts the steps and bytes of a run. A step is the work of one instruction, about 10 ns.

use std::cell::Cell;

use crate::{Limit, Result, RunOptions};

/// The bytes that one step copies, compares or hashes.
pub(super) const COPY_BYTES_PER_STEP: usize = 32;
/// No collection runs below this size, so ordinary scripts never have one.
const COLLECTION_BYTES_MIN: usize = 1 << 20;

#[derive(Clone, Default)]
pub(crate) struct Meter {
    steps: Cell<u64>,
    steps_max: u64,
    /// The live bytes at the last collection, and all allocations since.
    bytes: usize,
    /// The part of `bytes` that is loaded code, which is never collected.
    code_bytes: usize,
    bytes_max: usize,
    collection_bytes: usize,
}

impl Meter {
    pub(crate) fn new(options: &RunOptions) -> Self {
        Self {
            steps_max: options.steps_max,
            bytes_max: options.bytes_max,
            collection_bytes: COLLECTION_BYTES_MIN.min(options.bytes_max),
            ..Self::default()
        }
    }

    /// The counts of `saved` under this step limit, unless these limits would have given others.
    pub(crate) fn continuing(&self, saved: &Self) -> Option<Self> {
        (saved.steps() <= self.steps_max && saved.bytes_max == self.bytes_max).then(|| Self {
            steps_max: self.steps_max,
            ..saved.clone()
        })
    }

    pub(crate) fn steps(&self) -> u64 {
        self.steps.get()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts work that is already done. The next [`Self::charge`] checks the limit.
    #[inline]
    pub(crate) fn count(&self, steps: usize) {
        self.steps
            .set(self.steps.get().saturating_add(steps as u64));
    }

    #[inline]
    pub(crate) fn count_copy(&self, bytes: usize) {
        self.count(bytes / COPY_BYTES_PER_STEP);
    }

    #[inline]
    pub(crate) fn charge(&self, steps: usize) -> Result {
        self.count(steps);
        if self.steps.get() > self.steps_max {
            return Err(Limit::Steps.into());
        }
        Ok(())
    }

    /// Checks that an object of this size may be built.
    ///
    /// Most library functions run without a collection. One starts with at most the limit in use,
    /// perhaps all garbage, so the total may reach twice the limit until it returns.
    #[inline]
    pub(crate) fn admit(&self, bytes: usize) -> Result {
        if bytes > self.bytes_max || self.bytes.midpoint(bytes) > self.bytes_max {
            return Err(Limit::Memory.into());
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn allocate(&mut self, bytes: usize) -> Result {
        self.admit(bytes)?;
        self.bytes += bytes;
        self.charge(bytes / COPY_BYTES_PER_STEP)
    }

    /// Counts many objects at once, if none of them can exceed a limit. Otherwise it counts nothing.
    pub(super) fn try_allocate_all(&mut self, bytes: usize, steps: usize) -> bool {
        let fits = self.admit(bytes).is_ok()
            && self.steps().saturating_add(steps as u64) <= self.steps_max;
        if fits {
            self.bytes += bytes;
            self.count(steps);
        }
        fits
    }

    pub(crate) fn allocate_code(&mut self, bytes: usize) -> Result {
        self.admit(bytes)?;
        self.bytes += bytes;
        self.code_bytes += bytes;
        Ok(())
    }

    #[inline]
    pub(crate) fn needs_collection(&self) -> bool {
        self.bytes > self.collection_bytes
    }

    pub(super) fn finish_collection(&mut self, live_bytes: usize) -> Result {
        self.bytes = live_bytes + self.code_bytes;
        self.collection_bytes = (2 * self.bytes)
            .max(COLLECTION_BYTES_MIN)
            .min(self.bytes_max);
        if self.bytes > self.bytes_max {
            return Err(Limit::Memory.into());
        }
        self.charge(0)
    }
}
