//! Protects the objects of a library's top level. Each call starts with them as they were, so a change
//! would be lost without a sign.

use super::Vm;
use crate::{Error, Id, Result, Value};

const CHANGED: &[u8] = b"Attempt to modify a variable or table of the library's top level, which \
    would be lost after this call; use a local variable of the function, or a key";

impl Vm<'_> {
    /// Marks the tables and captured variables that exist now. A checkpoint keeps the marks.
    pub fn seal(&mut self) {
        self.heap.seal();
    }

    /// For the rest of the run, a change of a marked object raises an error.
    pub fn protect_sealed(&mut self) {
        self.protects_sealed = true;
    }

    /// Checks an assignment to a captured variable.
    #[inline]
    pub(super) fn check_cell(&mut self, cell: Value, new: Value) -> Result {
        match cell {
            Value::Cell(id) if self.protects_sealed && self.heap.cells.is_sealed(id) => {
                self.check_change(self.heap.cells[id], new)
            }
            _ => Ok(()),
        }
    }

    /// Checks an assignment to a field.
    #[inline]
    pub(super) fn check_field(&mut self, table: Id, key: Value, new: Value) -> Result {
        if self.is_protected(table) {
            return self.check_change(self.get(table, key), new);
        }
        Ok(())
    }

    /// Checks any other change of a table.
    pub(crate) fn check_unsealed(&mut self, table: Id) -> Result {
        if self.is_protected(table) {
            return Err(self.change_error());
        }
        Ok(())
    }

    /// Checks a change of the state of the running library function.
    pub(crate) fn check_state(&mut self) -> Result {
        let function = self.frame().function;
        if self.protects_sealed && self.heap.functions.is_sealed(function) {
            return Err(self.change_error());
        }
        Ok(())
    }

    #[inline]
    fn is_protected(&self, table: Id) -> bool {
        self.protects_sealed && self.heap.tables.is_sealed(table)
    }

    /// A top level cannot reach the libraries, so its functions may fill its variables with them.
    #[cold]
    fn check_change(&mut self, old: Value, new: Value) -> Result {
        if self.heap.equal(old, new) || (old.is_nil() && self.heap.is_library(new)) {
            return Ok(());
        }
        Err(self.change_error())
    }

    fn change_error(&mut self) -> Error {
        self.error_at(0, CHANGED)
    }
}
