//! The objects of a run, in one arena per type. Sizes are counted by constants of the log format,
//! never by `size_of` or the capacity of an allocation.

mod collector;
mod constants;
mod meter;
mod restore;
mod table;

use std::cell::Cell;
use std::ops::{Index, IndexMut};
use std::rc::Rc;

pub(crate) use constants::Strings;
pub(crate) use meter::Meter;
pub(crate) use table::Table;

use crate::code::Prototype;
use crate::vm::{Native, Thread};
use crate::{Id, Result, Text, Value};

pub(crate) const VALUE_BYTES: usize = 16;
/// The counted size of a string or a function without its contents.
const HEADER_BYTES: usize = 48;
/// The slots that an arena keeps allocated between runs. Ordinary scripts need fewer.
pub(crate) const SPARE_SLOTS_MAX: usize = 2048;

#[derive(Clone, Default)]
pub(crate) struct Heap {
    pub(crate) strings: Arena<HashedText>,
    pub(crate) tables: Arena<Table>,
    pub(crate) functions: Arena<Function>,
    pub(crate) cells: Arena<Value>,
    pub(crate) coroutines: Arena<Coroutine>,
    /// The constants of loaded chunks and what the host keeps. They live until the run ends.
    pub(crate) roots: Vec<Value>,
    pub(crate) meter: Meter,
    /// Whether the collector has run since this heap was copied. It does not note its changes.
    has_collected: bool,
}

impl Heap {
    /// Makes all objects permanent, and all tables read-only.
    pub(crate) fn freeze(&mut self) {
        for table in &mut self.tables.slots {
            table.is_read_only = true;
        }
        self.strings.permanent = self.strings.slots.len();
        self.tables.permanent = self.tables.slots.len();
        self.functions.permanent = self.functions.slots.len();
    }

    /// Marks all objects that exist now.
    pub(crate) fn seal(&mut self) {
        self.tables.seal();
        self.functions.seal();
        self.cells.seal();
    }

    /// Whether a value is a table or function of the libraries.
    pub(crate) fn is_library(&self, value: Value) -> bool {
        match value {
            Value::Table(id) => id.0 < self.tables.permanent,
            Value::Function(id) => id.0 < self.functions.permanent,
            _ => false,
        }
    }

    /// Frees all objects that are not permanent.
    pub(crate) fn reset(&mut self) {
        self.strings.reset();
        self.tables.reset();
        self.functions.reset();
        self.cells.reset();
        self.coroutines.reset();
        self.roots.clear();
        self.roots.shrink_to(SPARE_SLOTS_MAX);
    }

    /// Equality without metamethods.
    #[inline]
    pub(crate) fn equal(&self, left: Value, right: Value) -> bool {
        match (left, right) {
            (Value::String(left), Value::String(right)) => {
                left == right || self.has_text(left, &self.strings[right].text)
            }
            _ => left == right,
        }
    }

    fn has_text(&self, string: Id, expected: &[u8]) -> bool {
        let text = &*self.strings[string].text;
        text.len() == expected.len() && {
            self.meter.count_copy(text.len());
            text == expected
        }
    }
}

pub(crate) trait Object: Clone + Default {
    /// The steps for creating and freeing one.
    const STEPS: usize;

    fn bytes(&self) -> usize;
}

#[derive(Clone, Default)]
pub(crate) struct Arena<T> {
    slots: Vec<T>,
    free: Vec<usize>,
    /// The number of leading slots that belong to the libraries.
    permanent: usize,
    /// In a copy of a saved heap, which slots still equal the saved ones. Otherwise it is empty.
    is_unchanged: Vec<bool>,
    /// The other slots of the saved heap.
    changed: Vec<usize>,
    /// Which slots have an object from before [`Heap::seal`].
    is_sealed: Vec<bool>,
}

impl<T: Object> Arena<T> {
    #[inline]
    pub(crate) fn insert(&mut self, object: T, meter: &mut Meter) -> Result<Id> {
        meter.count(T::STEPS);
        meter.allocate(object.bytes())?;
        if let Some(index) = self.free.pop() {
            self[Id(index)] = object;
            return Ok(Id(index));
        }
        self.slots.push(object);
        Ok(Id(self.slots.len() - 1))
    }

    pub(crate) fn is_sealed(&self, id: Id) -> bool {
        self.is_sealed.get(id.0) == Some(&true)
    }

    fn seal(&mut self) {
        self.is_sealed = vec![true; self.slots.len()];
        for index in &self.free {
            self.is_sealed[*index] = false;
        }
    }

    fn reset(&mut self) {
        self.is_sealed = Vec::new();
        self.slots.truncate(self.permanent);
        self.slots.shrink_to(self.permanent + SPARE_SLOTS_MAX);
        self.free = Vec::new();
    }
}

impl<T> Index<Id> for Arena<T> {
    type Output = T;

    fn index(&self, id: Id) -> &T {
        &self.slots[id.0]
    }
}

impl<T> IndexMut<Id> for Arena<T> {
    fn index_mut(&mut self, id: Id) -> &mut T {
        if self.is_unchanged.get(id.0) == Some(&true) {
            self.note_change(id);
        }
        &mut self.slots[id.0]
    }
}

/// A string that remembers its hash. The steps for creating it pay for the hash.
#[derive(Clone, Debug, Default)]
pub(crate) struct HashedText {
    pub(crate) text: Text,
    hash: Cell<Option<u32>>,
}

impl HashedText {
    pub(crate) fn new(text: Text) -> Self {
        Self {
            text,
            hash: Cell::new(None),
        }
    }

    #[inline]
    pub(crate) fn hash(&self) -> u32 {
        let hash = self.hash.get().unwrap_or_else(|| hash_bytes(&self.text));
        self.hash.set(Some(hash));
        hash
    }
}

fn hash_bytes(bytes: &[u8]) -> u32 {
    xxhash_rust::xxh3::xxh3_64(bytes) as u32
}

#[derive(Clone, Default)]
pub(crate) struct Function {
    pub(crate) body: Body,
    /// The cells of a Lua function, or the state of a native one.
    pub(crate) upvalues: Box<[Value]>,
}

#[derive(Clone, Default)]
pub(crate) enum Body {
    /// The code, and the position of its chunk's constants in [`Heap::roots`].
    Lua(Rc<Prototype>, usize),
    Native(Native),
    Host(usize),
    #[default]
    Freed,
}

#[derive(Clone, Default)]
pub(crate) struct Coroutine {
    /// Its own thread while it is suspended, and that of its resumer while it is active.
    pub(crate) thread: Thread,
    pub(crate) status: Status,
    /// The size of its own thread when that last stopped.
    pub(crate) thread_bytes: usize,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Status {
    #[default]
    Suspended,
    Active,
    Dead,
}

impl Object for HashedText {
    const STEPS: usize = 2;

    fn bytes(&self) -> usize {
        HEADER_BYTES + self.text.len()
    }
}

impl Object for Function {
    const STEPS: usize = 4;

    fn bytes(&self) -> usize {
        HEADER_BYTES + self.upvalues.len() * VALUE_BYTES
    }
}

impl Object for Value {
    const STEPS: usize = 1;

    fn bytes(&self) -> usize {
        VALUE_BYTES
    }
}

impl Object for Coroutine {
    const STEPS: usize = 16;

    fn bytes(&self) -> usize {
        8 * HEADER_BYTES + self.thread_bytes
    }
}
