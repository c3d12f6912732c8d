//! The arguments and results of library and host functions. Positions count from 1.

use super::Vm;
use crate::{Error, Id, Result, Text, Value, truncate};

/// The arguments and results of one library call, as in Lua 5.1.
const VALUES_MAX: usize = 8000;

impl Vm<'_> {
    /// The arguments of the running host function.
    #[inline]
    pub fn arguments(&self) -> &[Value] {
        let frame = self.frame();
        &self.thread.stack[frame.slot + 1..frame.base]
    }

    /// The argument at `position`, from 1, or `nil`.
    #[inline]
    pub fn argument(&self, position: usize) -> Value {
        self.arguments()
            .get(position - 1)
            .copied()
            .unwrap_or_default()
    }

    /// Adds a result of the running host function.
    #[inline]
    pub fn push(&mut self, value: impl Into<Value>) -> Result {
        self.thread.stack.push(value.into());
        self.check_depth()?;
        self.charge(1)
    }

    /// Adds a string as a result of the running host function.
    pub fn push_string(&mut self, text: impl Into<Text>) -> Result {
        let string = self.string(text)?;
        self.push(string)
    }

    pub(crate) fn push_all(&mut self, values: &[Value]) -> Result {
        values.iter().try_for_each(|value| self.push(*value))
    }

    /// Pushes the arguments from `position` on.
    pub(crate) fn push_arguments(&mut self, position: usize) -> Result {
        (position..=self.arguments().len())
            .try_for_each(|position| self.push(self.argument(position)))
    }

    pub(crate) fn can_push(&self, count: usize) -> bool {
        self.thread.stack.len() - self.frame().slot - 1 + count <= VALUES_MAX
    }

    /// The values that the running native function was made with.
    pub(crate) fn state(&mut self) -> &mut [Value] {
        let function = self.frame().function;
        &mut self.heap.functions[function].upvalues
    }

    pub(crate) fn require(&mut self, holds: bool, position: usize, problem: &str) -> Result {
        if holds {
            Ok(())
        } else {
            Err(self.argument_error(position, problem))
        }
    }

    pub(crate) fn any_argument(&mut self, position: usize) -> Result<Value> {
        let is_given = position <= self.arguments().len();
        self.require(is_given, position, "value expected")?;
        Ok(self.argument(position))
    }

    pub(crate) fn number_argument(&mut self, position: usize) -> Result<f64> {
        self.to_number(self.argument(position))
            .ok_or_else(|| self.wrong_type(position, "number"))
    }

    /// An integer that wraps at 32 bits, so that sums of two cannot overflow.
    pub(crate) fn integer_argument(&mut self, position: usize) -> Result<i64> {
        Ok((truncate(self.number_argument(position)?) as i32).into())
    }

    pub(crate) fn text_argument(&mut self, position: usize) -> Result<Text> {
        self.to_text(self.argument(position))
            .ok_or_else(|| self.wrong_type(position, "string"))
    }

    pub(crate) fn table_argument(&mut self, position: usize) -> Result<Id> {
        match self.argument(position) {
            Value::Table(table) => Ok(table),
            _ => Err(self.wrong_type(position, "table")),
        }
    }

    pub(crate) fn function_argument(&mut self, position: usize) -> Result<Value> {
        match self.argument(position) {
            function @ Value::Function(_) => Ok(function),
            _ => Err(self.wrong_type(position, "function")),
        }
    }

    /// The index of the argument among `choices`.
    pub(crate) fn choice_argument(&mut self, position: usize, choices: &[&str]) -> Result<usize> {
        let text = self.text_argument(position)?;
        choices
            .iter()
            .position(|choice| choice.as_bytes() == &*text)
            .ok_or_else(|| {
                self.argument_error(position, [b"invalid option '", &*text, b"'"].concat())
            })
    }

    pub(crate) fn optional<T>(
        &mut self,
        position: usize,
        read: fn(&mut Self, usize) -> Result<T>,
    ) -> Result<Option<T>> {
        if self.argument(position).is_nil() {
            Ok(None)
        } else {
            read(self, position).map(Some)
        }
    }

    pub(crate) fn integer_or(&mut self, position: usize, default: i64) -> Result<i64> {
        Ok(self
            .optional(position, Self::integer_argument)?
            .unwrap_or(default))
    }

    #[cold]
    fn wrong_type(&mut self, position: usize, expected: &str) -> Error {
        let got = self
            .arguments()
            .get(position - 1)
            .map_or("no value", |value| value.type_name());
        self.argument_error(position, format!("{expected} expected, got {got}"))
    }
}
