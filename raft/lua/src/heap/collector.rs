//! A mark-and-sweep collector. Counted bytes alone decide when it runs, and its work costs steps.

use super::{Arena, Heap, Meter, Object};
use crate::{Result, Value};

/// The fixed cost of a collection.
const COLLECTION_STEPS: usize = 50;

impl Heap {
    /// Frees what neither `roots` nor [`Heap::roots`] reach, and checks the memory limit.
    /// `buffer_bytes` are in use outside the heap.
    pub(crate) fn collect(
        &mut self,
        roots: impl Iterator<Item = Value>,
        buffer_bytes: usize,
    ) -> Result {
        self.has_collected = true;
        let mut marks = Marks {
            strings: self.strings.marks(),
            tables: self.tables.marks(),
            functions: self.functions.marks(),
            cells: self.cells.marks(),
            coroutines: self.coroutines.marks(),
            pending: Vec::new(),
            visit_count: 0,
        };
        marks.visit(roots.chain(self.roots.iter().copied()));
        while let Some(value) = marks.pending.pop() {
            match value {
                Value::Table(id) => marks.visit(self.tables[id].references()),
                Value::Function(id) => marks.visit(self.functions[id].upvalues.iter().copied()),
                Value::Cell(id) => marks.visit([self.cells[id]]),
                Value::Coroutine(id) => {
                    marks.visit(self.coroutines[id].thread.stack.iter().copied());
                }
                _ => {}
            }
        }
        self.meter.count(COLLECTION_STEPS + marks.visit_count / 2);
        let live_bytes = self.strings.sweep(&marks.strings, &self.meter)
            + self.tables.sweep(&marks.tables, &self.meter)
            + self.functions.sweep(&marks.functions, &self.meter)
            + self.cells.sweep(&marks.cells, &self.meter)
            + self.coroutines.sweep(&marks.coroutines, &self.meter);
        self.meter.finish_collection(live_bytes + buffer_bytes)
    }
}

struct Marks {
    strings: Vec<bool>,
    tables: Vec<bool>,
    functions: Vec<bool>,
    cells: Vec<bool>,
    coroutines: Vec<bool>,
    /// Marked objects whose references are not yet visited.
    pending: Vec<Value>,
    visit_count: usize,
}

impl Marks {
    fn visit(&mut self, values: impl IntoIterator<Item = Value>) {
        for value in values {
            self.visit_count += 1;
            let mark = match value {
                Value::String(id) => &mut self.strings[id.0],
                Value::Table(id) => &mut self.tables[id.0],
                Value::Function(id) => &mut self.functions[id.0],
                Value::Cell(id) => &mut self.cells[id.0],
                Value::Coroutine(id) => &mut self.coroutines[id.0],
                _ => continue,
            };
            if !std::mem::replace(mark, true) {
                self.pending.push(value);
            }
        }
    }
}

impl<T: Object> Arena<T> {
    fn marks(&self) -> Vec<bool> {
        let mut marks = vec![false; self.slots.len()];
        marks[..self.permanent].fill(true);
        marks
    }

    /// Frees the unmarked objects, and returns the size of the others.
    fn sweep(&mut self, marks: &[bool], meter: &Meter) -> usize {
        meter.count(self.slots.len() - self.permanent);
        for (is_sealed, is_live) in self.is_sealed.iter_mut().zip(marks) {
            *is_sealed &= *is_live;
        }
        let last_live = marks.iter().rposition(|mark| *mark);
        self.slots.truncate(last_live.map_or(0, |last| last + 1));
        self.free.clear();
        let mut live_bytes = 0;
        for index in (self.permanent..self.slots.len()).rev() {
            if marks[index] {
                live_bytes += self.slots[index].bytes();
            } else {
                self.slots[index] = T::default();
                self.free.push(index);
            }
        }
        live_bytes
    }
}
