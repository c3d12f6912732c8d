//! Builds a string from tables. A table or string that appears many times is written each time, so
//! a few bytes of values can describe a result far over the memory limit.

use crate::{Result, Vm};

/// A longer result is measured before it takes any more memory. Its function then runs twice.
const UNMEASURED_BYTES_MAX: usize = 4 << 20;

/// A string under construction.
pub(super) struct Output {
    /// All bytes, unless `length` is over `kept_max`.
    kept: Vec<u8>,
    kept_max: usize,
    length: usize,
}

impl Output {
    /// Pushes the string that `write` builds. That must change no value and call no Lua code.
    pub(super) fn push_result(
        vm: &mut Vm<'_>,
        write: impl Fn(&mut Vm<'_>, &mut Self) -> Result,
    ) -> Result {
        let before = vm.heap.meter.clone();
        let mut output = Self::new(128, UNMEASURED_BYTES_MAX);
        write(vm, &mut output)?;
        if output.length > output.kept_max {
            vm.heap.meter = before;
            output = Self::new(output.length, output.length);
            write(vm, &mut output)?;
        }
        vm.push_string(output.kept)
    }

    /// Adds bytes, within the limits.
    pub(super) fn append(&mut self, vm: &Vm<'_>, bytes: &[u8]) -> Result {
        vm.charge_append(self.length, bytes)?;
        self.append_uncounted(bytes);
        Ok(())
    }

    /// Adds a few bytes. The next `append` checks the limits.
    pub(super) fn append_uncounted(&mut self, bytes: &[u8]) {
        self.length += bytes.len();
        if self.length <= self.kept_max {
            self.kept.extend_from_slice(bytes);
        }
    }

    fn new(capacity: usize, kept_max: usize) -> Self {
        Self {
            kept: Vec::with_capacity(capacity),
            kept_max,
            length: 0,
        }
    }
}
