//! The call stack. A call from Lua to Lua uses no Rust stack.
//!
//! ```text
//! Lua function:      function | registers
//! with varargs:      function | parameters, extra arguments | registers
//! native function:   function | arguments | results
//!                    ^ slot
//! ```

use super::Vm;
use crate::code::{Count, Operand};
use crate::heap::{Body, VALUE_BYTES};
use crate::{Error, Id, Limit, Result, Value};

/// Nested calls, as in Lua 5.1.
const FRAMES_MAX: usize = 20_000;
/// Values on one stack: 16 MiB.
const STACK_SLOTS_MAX: usize = 1 << 20;
/// Nested calls through `pcall`, metamethods, callbacks and coroutines. Together with the deepest
/// compilation they fit into a thread stack of 2 MiB in a build without optimisation.
const NESTING_MAX: usize = 100;
const FRAME_BYTES: usize = 48;
const CALL_STEPS: usize = 3;

/// The stack of the main program or of a coroutine.
#[derive(Clone, Default)]
pub(crate) struct Thread {
    pub(crate) stack: Vec<Value>,
    pub(crate) frames: Vec<Frame>,
}

impl Thread {
    pub(crate) fn bytes(&self) -> usize {
        self.stack.len() * VALUE_BYTES + self.frames.len() * FRAME_BYTES
    }

    /// Gives back the memory of calls that have returned.
    pub(crate) fn shrink(&mut self) {
        if self.stack.capacity() > 4 * self.stack.len() + 32 {
            self.stack.shrink_to_fit();
            self.frames.shrink_to_fit();
        }
    }

    pub(super) fn reset(&mut self, capacity_max: usize) {
        self.stack.clear();
        self.stack.shrink_to(capacity_max);
        self.frames.clear();
        self.frames.shrink_to(capacity_max);
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Frame {
    pub(crate) function: Id,
    /// The position of the function on the stack, and later of its results.
    pub(crate) slot: usize,
    /// The first register of a Lua function, or the first result of a native one.
    pub(crate) base: usize,
    /// The index of the next instruction.
    pub(super) next: usize,
    pub(super) wanted: Count,
    /// The size of the stack that the caller needs after a fixed number of results.
    pub(super) caller_top: usize,
    pub(super) is_tail_call: bool,
}

impl Vm<'_> {
    /// Calls `function` and returns its first result. After an error, [`Vm::position`] tells
    /// where it was raised.
    pub fn call(&mut self, function: Value, arguments: &[Value]) -> Result<Value> {
        let slot = self.thread.stack.len();
        self.thread.stack.push(function);
        self.thread.stack.extend_from_slice(arguments);
        self.call_slot(slot)?;
        let result = self.thread.stack.get(slot).copied().unwrap_or_default();
        self.thread.stack.truncate(slot);
        Ok(result)
    }

    /// Replaces the function at `slot` and the arguments above it with all its results.
    pub(crate) fn call_slot(&mut self, slot: usize) -> Result {
        let floor = self.thread.frames.len();
        self.nested(|vm| {
            vm.tick()?;
            if vm.enter(slot, None, 0)? {
                vm.execute(floor)?;
            }
            Ok(())
        })
    }

    /// Like [`Self::call_slot`], but removes a call that raises an error and returns its value.
    pub(crate) fn call_protected(&mut self, slot: usize) -> Result<Option<Value>> {
        let floor = self.thread.frames.len();
        match self.call_slot(slot) {
            Err(Error::Raised(value)) => {
                self.thread.frames.truncate(floor);
                self.thread.stack.truncate(slot);
                Ok(Some(value))
            }
            other => other.map(|()| None),
        }
    }

    /// Starts the current thread, or returns from its `yield` with the pushed values.
    pub(crate) fn continue_thread(&mut self) -> Result {
        if self.thread.frames.is_empty() {
            return self.call_slot(0);
        }
        self.leave(self.frame().base, None);
        self.nested(|vm| vm.execute(0))
    }

    fn nested(&mut self, body: impl FnOnce(&mut Self) -> Result) -> Result {
        if self.nesting == NESTING_MAX {
            return Err(Limit::Depth.into());
        }
        self.nesting += 1;
        let result = body(self);
        self.nesting -= 1;
        result
    }

    /// Counts one step at a point where the collector may run.
    #[inline]
    pub(super) fn tick(&mut self) -> Result {
        self.collect_if_due()?;
        self.charge(1)
    }

    /// Every value that is still needed must be on a stack.
    #[inline]
    pub(crate) fn collect_if_due(&mut self) -> Result {
        if self.heap.meter.needs_collection() {
            self.collect()?;
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn frame(&self) -> &Frame {
        self.thread.frames.last().expect("a function is running")
    }

    #[inline]
    pub(super) fn frame_mut(&mut self) -> &mut Frame {
        self.thread
            .frames
            .last_mut()
            .expect("a function is running")
    }

    #[inline]
    pub(super) fn check_depth(&self) -> Result {
        if self.thread.frames.len() > FRAMES_MAX || self.thread.stack.len() > STACK_SLOTS_MAX {
            return Err(Limit::Depth.into());
        }
        Ok(())
    }

    /// Starts a call. Returns `true` for a Lua function, which the caller must then execute.
    pub(super) fn enter(&mut self, slot: usize, wanted: Count, caller_top: usize) -> Result<bool> {
        self.check_depth()?;
        let function = self.callable(slot)?;
        let Thread { stack, frames } = &mut self.thread;
        let mut frame = Frame {
            function,
            slot,
            base: stack.len(),
            next: 0,
            wanted,
            caller_top,
            is_tail_call: false,
        };
        self.heap
            .meter
            .count(CALL_STEPS + (stack.len().max(caller_top) - slot) / 8);
        match self.heap.functions[function].body {
            Body::Lua(ref prototype, _) => {
                let parameters = slot + 1..slot + 1 + prototype.parameter_count;
                if prototype.is_variadic {
                    frame.base = stack.len().max(parameters.end);
                    stack.resize(frame.base, Value::Nil);
                    stack.extend_from_within(parameters);
                } else {
                    frame.base = parameters.start;
                }
                stack.resize(frame.base + prototype.register_count, Value::Nil);
                self.heap.meter.count(prototype.register_count / 8);
                frames.push(frame);
                return Ok(true);
            }
            Body::Native(native) => {
                frames.push(frame);
                native(self)?;
            }
            Body::Host(index) => {
                frames.push(frame);
                self.host.call(self, index)?;
            }
            Body::Freed => unreachable!("a function on the stack is live"),
        }
        self.leave(frame.base, None);
        Ok(false)
    }

    /// Like [`Self::enter`], but a Lua function replaces the current call.
    pub(super) fn enter_tail(&mut self, slot: usize) -> Result<bool> {
        let function = self.callable(slot)?;
        if !matches!(self.heap.functions[function].body, Body::Lua(..)) {
            return self.enter(slot, None, 0);
        }
        let frame = *self.frame();
        self.thread.frames.pop();
        self.thread.stack.drain(frame.slot..slot);
        self.enter(frame.slot, frame.wanted, frame.caller_top)?;
        self.frame_mut().is_tail_call = true;
        Ok(true)
    }

    /// Ends the current call with `count` results from the position `first` on.
    #[inline]
    pub(super) fn leave(&mut self, first: usize, count: Count) {
        let Frame {
            slot,
            wanted,
            caller_top,
            ..
        } = *self.frame();
        self.thread.frames.pop();
        let stack = &mut self.thread.stack;
        let count = count.map_or_else(|| stack.len() - first, usize::from);
        for offset in 0..count {
            stack[slot + offset] = stack[first + offset];
        }
        self.heap.meter.count(count / 4);
        stack.truncate(slot + count);
        if wanted.is_some() {
            stack.resize(caller_top, Value::Nil);
        }
    }

    #[inline]
    fn callable(&mut self, slot: usize) -> Result<Id> {
        match self.thread.stack[slot] {
            Value::Function(function) => Ok(function),
            other => self.insert_call_handler(slot, other),
        }
    }

    #[cold]
    fn insert_call_handler(&mut self, slot: usize, value: Value) -> Result<Id> {
        let handler @ Value::Function(function) = self.metamethod(value, "__call") else {
            let caller = self.thread.frames.last();
            let register = caller.map(|frame| (slot - frame.base) as Operand);
            return Err(self.type_error("call", value, register));
        };
        self.thread.stack.insert(slot, handler);
        Ok(function)
    }
}
