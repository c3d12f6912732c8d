//! The state of a run, and what the host can do with it.

mod arguments;
mod calls;
mod checkpoint;
mod execute;
mod messages;
mod operators;
mod sealed;

use std::mem;

pub(crate) use calls::Thread;
pub use checkpoint::Checkpoint;

use crate::heap::{Body, Function, HashedText, Heap, Meter, SPARE_SLOTS_MAX, Table};
use crate::library::{self, JsonOptions};
use crate::{Chunk, Id, Result, Text, Value, number};

/// A library function. It reads [`Vm::arguments`] and pushes its results.
pub(crate) type Native = fn(&mut Vm<'_>) -> Result;

/// The program that runs a script and offers functions to it.
pub trait Host {
    /// Runs the function that [`Vm::host_function`] made with this `index`. It reads
    /// [`Vm::arguments`] and passes its results to [`Vm::push`].
    fn call(&self, vm: &mut Vm<'_>, index: usize) -> Result;
}

/// A host without functions.
impl Host for () {
    fn call(&self, _: &mut Vm<'_>, _: usize) -> Result {
        Err(crate::Error::Host)
    }
}

/// The limits and the seed of one run.
#[derive(Clone, Copy, Debug)]
pub struct RunOptions {
    /// Steps. The default of 100 million takes about a second in an optimised build.
    pub steps_max: u64,
    /// Counted bytes of live objects. The default of 64 MiB holds several of the largest replies.
    pub bytes_max: usize,
    /// The initial state of `math.random`. The lowest 48 bits count.
    pub seed: u64,
}

impl Default for RunOptions {
    fn default() -> Self {
        Self {
            steps_max: 100_000_000,
            bytes_max: 64 << 20,
            seed: 0,
        }
    }
}

/// The read-only libraries, and memory that runs reuse. Drop it if a run panics.
pub struct Lua {
    heap: Heap,
    thread: Thread,
    globals: Id,
    string_metatable: Id,
}

impl Lua {
    /// Builds the libraries. `extend` may add to them, but may not load code. All tables are
    /// read-only afterwards, and all values that `extend` made stay valid.
    pub fn new<T>(extend: impl FnOnce(&mut Vm<'_>) -> Result<T>) -> Result<(Self, T)> {
        let mut lua = Self {
            heap: Heap::default(),
            thread: Thread::default(),
            globals: Id(0),
            string_metatable: Id(0),
        };
        let extension;
        (extension, lua.globals, lua.string_metatable) =
            lua.run(&(), &RunOptions::default(), |vm| {
                let extension = library::install(vm).and_then(|()| extend(vm));
                vm.heap.freeze();
                (extension, vm.globals, vm.string_metatable)
            });
        Ok((lua, extension?))
    }

    /// Runs `body` in a state that shows nothing of earlier runs, then frees all that it made.
    pub fn run<T>(
        &mut self,
        host: &dyn Host,
        options: &RunOptions,
        body: impl FnOnce(&mut Vm<'_>) -> T,
    ) -> T {
        self.heap.meter = Meter::new(options);
        let mut vm = Vm {
            heap: mem::take(&mut self.heap),
            thread: mem::take(&mut self.thread),
            host,
            globals: self.globals,
            string_metatable: self.string_metatable,
            replaced: Vec::new(),
            nesting: 0,
            buffer_bytes: 0,
            resumed: Vec::new(),
            random: options.seed,
            json: JsonOptions::default(),
            has_used_json: false,
            protects_sealed: false,
        };
        let result = body(&mut vm);
        while let Some((table, key, value)) = vm.replaced.pop() {
            vm.heap
                .set(table, key, value)
                .expect("replacing a value allocates nothing");
        }
        vm.heap.reset();
        vm.thread.reset(SPARE_SLOTS_MAX);
        (self.heap, self.thread) = (vm.heap, vm.thread);
        result
    }
}

/// One run. Its methods on tables ignore metamethods.
pub struct Vm<'h> {
    pub(crate) heap: Heap,
    pub(crate) thread: Thread,
    host: &'h dyn Host,
    globals: Id,
    pub(crate) string_metatable: Id,
    /// The fields of read-only tables to restore after the run.
    replaced: Vec<(Id, Value, Value)>,
    /// The number of interpreter loops on the Rust stack.
    pub(crate) nesting: usize,
    /// The size of unfinished results and of resumers' threads, while they wait for a call.
    buffer_bytes: usize,
    /// The active coroutines, each with the `nesting` at which it may yield.
    pub(crate) resumed: Vec<(Id, usize)>,
    pub(crate) random: u64,
    pub(crate) json: JsonOptions,
    /// Whether `cjson` has encoded or decoded anything.
    pub(crate) has_used_json: bool,
    protects_sealed: bool,
}

impl Vm<'_> {
    /// Makes the main function of `chunk`.
    pub fn load(&mut self, chunk: &Chunk) -> Result<Value> {
        let heap = &mut self.heap;
        heap.meter.allocate_code(chunk.bytes)?;
        let first = heap.roots.len();
        heap.add_constants(&chunk.constants, &chunk.strings)?;
        self.function(Body::Lua(chunk.main.clone(), first), Box::default())
    }

    /// The table of global variables.
    pub fn globals(&self) -> Id {
        self.globals
    }

    /// Makes `table` the global variables of all functions for the rest of the run.
    pub fn use_globals(&mut self, table: Id) {
        self.keep(Value::Table(table));
        self.globals = table;
    }

    /// Replaces a field of a read-only table until the run ends.
    ///
    /// # Panics
    /// If the field does not exist.
    pub fn replace_field(&mut self, table: Id, name: &str, value: Value) -> Result {
        let key = self.string(name)?;
        let old = self.get(table, key);
        assert!(!old.is_nil(), "the field {name} does not exist");
        self.heap.roots.extend([key, value]);
        self.replaced.push((table, key, old));
        self.heap.set(table, key, value)
    }

    /// Protects `value` from the collector until the run ends.
    pub fn keep(&mut self, value: Value) {
        self.heap.roots.push(value);
    }

    /// Counts work, and fails beyond the step limit.
    #[inline]
    pub fn charge(&self, steps: usize) -> Result {
        self.heap.meter.charge(steps)
    }

    /// Counts memory that the host builds from values of the script, until the next collection.
    pub fn allocate(&mut self, bytes: usize) -> Result {
        self.heap.meter.allocate(bytes)
    }

    /// Runs `read` without counting its steps. It must only repeat work that was counted.
    pub fn uncounted<T>(&mut self, read: impl FnOnce(&Self) -> T) -> T {
        let before = self.heap.meter.clone();
        let result = read(self);
        self.heap.meter = before;
        result
    }

    /// The steps so far.
    pub fn steps(&self) -> u64 {
        self.heap.meter.steps()
    }

    /// Whether the run has changed options of `cjson`, and has neither encoded nor decoded.
    pub fn has_unused_json_options(&self) -> bool {
        !self.has_used_json && self.json != JsonOptions::default()
    }

    /// Makes a string.
    pub fn string(&mut self, text: impl Into<Text>) -> Result<Value> {
        self.heap
            .strings
            .insert(HashedText::new(text.into()), &mut self.heap.meter)
            .map(Value::String)
    }

    /// Makes a table with `elements` under the keys from 1 on.
    pub fn table(&mut self, elements: Vec<Value>) -> Result<Id> {
        self.heap
            .tables
            .insert(Table::from_array(elements), &mut self.heap.meter)
    }

    /// Makes a function that calls [`Host::call`] with `index`.
    pub fn host_function(&mut self, index: usize) -> Result<Value> {
        self.function(Body::Host(index), Box::default())
    }

    /// The bytes of a string.
    #[inline]
    pub fn text(&self, string: Id) -> &Text {
        &self.heap.strings[string].text
    }

    /// The bytes of a string, or a number as text.
    pub fn to_text(&self, value: Value) -> Option<Text> {
        match value {
            Value::String(id) => Some(self.text(id).clone()),
            Value::Number(number) => {
                self.heap.meter.count(number::text_steps(number));
                Some(number::to_text(number))
            }
            _ => None,
        }
    }

    /// A number, or the number that a string spells.
    #[inline]
    pub fn to_number(&self, value: Value) -> Option<f64> {
        match value {
            Value::Number(number) => Some(number),
            Value::String(id) => {
                let parsed = number::parse(self.text(id));
                self.heap
                    .meter
                    .count(4 + number::parse_steps(self.text(id).len(), parsed));
                parsed
            }
            _ => None,
        }
    }

    /// Reads `table[key]`.
    pub fn get(&self, table: Id, key: impl Into<Value>) -> Value {
        self.heap.get(table, key.into())
    }

    /// Reads `table.name`.
    pub fn field(&self, table: Id, name: &str) -> Value {
        self.heap.field(table, name.as_bytes())
    }

    /// Writes `table[key]`. It raises an error for a read-only table or an invalid key.
    pub fn set(&mut self, table: Id, key: impl Into<Value>, value: Value) -> Result {
        self.check_writable(table)?;
        match key.into() {
            Value::Nil => Err(self.error_at(0, b"table index is nil")),
            Value::Number(number) if number.is_nan() => {
                Err(self.error_at(0, b"table index is NaN"))
            }
            key => {
                self.check_field(table, key, value)?;
                self.heap.set(table, key, value)
            }
        }
    }

    /// Writes `table.name`.
    pub fn set_field(&mut self, table: Id, name: &str, value: Value) -> Result {
        let key = self.string(name)?;
        self.set(table, key, value)
    }

    /// Sets or removes the metatable. It raises an error for a read-only table.
    pub fn set_metatable(&mut self, table: Id, metatable: Option<Id>) -> Result {
        self.check_writable(table)?;
        self.check_unsealed(table)?;
        self.heap.tables[table].metatable = metatable;
        Ok(())
    }

    /// The next key and value of a traversal. `cursor` starts at 0.
    pub fn next(&self, table: Id, cursor: &mut usize) -> Option<(Value, Value)> {
        self.heap.next(table, cursor)
    }

    pub(crate) fn function(&mut self, body: Body, upvalues: Box<[Value]>) -> Result<Value> {
        self.heap
            .functions
            .insert(Function { body, upvalues }, &mut self.heap.meter)
            .map(Value::Function)
    }

    pub(crate) fn native(&mut self, native: Native, state: &[Value]) -> Result<Value> {
        self.function(Body::Native(native), state.into())
    }

    #[inline]
    pub(crate) fn check_writable(&mut self, table: Id) -> Result {
        if self.heap.tables[table].is_read_only {
            return Err(self.error_at(0, b"Attempt to modify a readonly table"));
        }
        Ok(())
    }

    /// Extends a string under construction, within the limits.
    pub(crate) fn append(&self, buffer: &mut Vec<u8>, bytes: &[u8]) -> Result {
        self.charge_append(buffer.len(), bytes)?;
        buffer.extend_from_slice(bytes);
        Ok(())
    }

    /// Counts `bytes` that extend a string of `length`, and fails beyond the limits.
    pub(crate) fn charge_append(&self, length: usize, bytes: &[u8]) -> Result {
        self.heap.meter.admit(length + bytes.len())?;
        self.heap.meter.count_copy(bytes.len());
        self.charge(1)
    }

    /// Counts a buffer of `bytes` as live memory while `body` runs Lua code.
    pub(crate) fn holding<T>(
        &mut self,
        bytes: usize,
        body: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.heap.meter.admit(self.buffer_bytes + bytes)?;
        self.buffer_bytes += bytes;
        let result = body(self);
        self.buffer_bytes -= bytes;
        result
    }

    /// Every value that is still needed must be on a stack.
    #[cold]
    pub(crate) fn collect(&mut self) -> Result {
        let active = self.resumed.iter().map(|(id, _)| Value::Coroutine(*id));
        self.heap.collect(
            self.thread.stack.iter().copied().chain(active),
            self.buffer_bytes,
        )
    }
}
