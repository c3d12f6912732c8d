//! Indexing, arithmetic, comparison and concatenation, with coercions and metamethods.
//!
//! A `source` is the operand that a value came from. An error message names its variable.

use super::Vm;
use super::execute::Activation;
use crate::code::{Arithmetic, Comparison, Operand, Register};
use crate::{Id, Result, Value};

/// The length of a chain of `__index` or `__newindex` tables, as in Lua 5.1.
const CHAIN_MAX: usize = 100;
const POWER_STEPS: usize = 6;

impl Vm<'_> {
    /// Converts like `tostring`. The result of a `__tostring` metamethod may have any type.
    pub fn display(&mut self, value: Value) -> Result<Value> {
        let handler = self.metamethod(value, "__tostring");
        if !handler.is_nil() {
            return self.call(handler, &[value]);
        }
        match value {
            Value::String(_) => Ok(value),
            Value::Number(_) => self.string(self.to_text(value).unwrap_or_default()),
            Value::Nil => self.string("nil"),
            Value::Boolean(value) => self.string(if value { "true" } else { "false" }),
            Value::Null => self.string("userdata: (nil)"),
            Value::Table(id) | Value::Function(id) | Value::Coroutine(id) | Value::Cell(id) => {
                self.charge(10)?;
                self.string(format!("{}: 0x{:012x}", value.type_name(), id.0))
            }
        }
    }

    pub(crate) fn metatable(&self, value: Value) -> Option<Id> {
        match value {
            Value::Table(table) => self.heap.tables[table].metatable,
            Value::String(_) => Some(self.string_metatable),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn metamethod(&self, value: Value, event: &str) -> Value {
        self.metatable(value)
            .map_or(Value::Nil, |metatable| self.field(metatable, event))
    }

    #[inline]
    pub(crate) fn index(
        &mut self,
        mut object: Value,
        key: Value,
        mut source: Option<Operand>,
    ) -> Result<Value> {
        for _ in 0..CHAIN_MAX {
            if let Value::Table(table) = object {
                let value = self.heap.get(table, key);
                if !value.is_nil() {
                    return Ok(value);
                }
            }
            match self.metamethod(object, "__index") {
                Value::Nil if matches!(object, Value::Table(_)) => return Ok(Value::Nil),
                Value::Nil => return Err(self.type_error("index", object, source)),
                handler @ Value::Function(_) => return self.call(handler, &[object, key]),
                next => (object, source) = (next, None),
            }
        }
        Err(self.error_at(0, b"loop in gettable"))
    }

    pub(super) fn assign(
        &mut self,
        mut object: Value,
        key: Value,
        value: Value,
        mut source: Option<Operand>,
    ) -> Result {
        for _ in 0..CHAIN_MAX {
            let handler = self.metamethod(object, "__newindex");
            if let Value::Table(table) = object
                && (handler.is_nil() || key.is_nil() || !self.get(table, key).is_nil())
            {
                return self.set(table, key, value);
            }
            match handler {
                Value::Nil => return Err(self.type_error("index", object, source)),
                Value::Function(_) => return self.call(handler, &[object, key, value]).map(drop),
                next => (object, source) = (next, None),
            }
        }
        Err(self.error_at(0, b"loop in settable"))
    }

    pub(super) fn length(&mut self, value: Value, source: Operand) -> Result<Value> {
        match value {
            Value::String(string) => Ok(self.text(string).len().into()),
            Value::Table(table) => Ok(self.heap.tables[table].length().into()),
            _ => Err(self.type_error("get length of", value, Some(source))),
        }
    }

    #[inline]
    pub(super) fn arithmetic(
        &mut self,
        active: &Activation,
        operator: Arithmetic,
        left: Operand,
        right: Operand,
    ) -> Result<Value> {
        match (self.read(active, left), self.read(active, right)) {
            (Value::Number(left), Value::Number(right)) => {
                Ok(self.calculate(operator, left, right).into())
            }
            _ => self.coerced_arithmetic(active, operator, [left, right]),
        }
    }

    #[inline]
    fn calculate(&self, operator: Arithmetic, left: f64, right: f64) -> f64 {
        match operator {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            Arithmetic::Divide => left / right,
            Arithmetic::Modulo => left - libm::floor(left / right) * right,
            Arithmetic::Negate => -left,
            Arithmetic::Power => {
                self.heap.meter.count(POWER_STEPS);
                libm::pow(left, right)
            }
        }
    }

    #[cold]
    fn coerced_arithmetic(
        &mut self,
        active: &Activation,
        operator: Arithmetic,
        sources: [Operand; 2],
    ) -> Result<Value> {
        let values = sources.map(|source| self.read(active, source));
        let invalid = match values.map(|value| self.to_number(value)) {
            [Some(left), Some(right)] => return Ok(self.calculate(operator, left, right).into()),
            [left, _] => usize::from(left.is_some()),
        };
        let event = match operator {
            Arithmetic::Add => "__add",
            Arithmetic::Subtract => "__sub",
            Arithmetic::Multiply => "__mul",
            Arithmetic::Divide => "__div",
            Arithmetic::Modulo => "__mod",
            Arithmetic::Power => "__pow",
            Arithmetic::Negate => "__unm",
        };
        match self.either_metamethod(values, event) {
            Some(handler) => self.call(handler, &values),
            None => Err(self.type_error(
                "perform arithmetic on",
                values[invalid],
                Some(sources[invalid]),
            )),
        }
    }

    fn either_metamethod(&self, values: [Value; 2], event: &str) -> Option<Value> {
        values
            .into_iter()
            .map(|value| self.metamethod(value, event))
            .find(|handler| !handler.is_nil())
    }

    #[inline]
    pub(super) fn compare(
        &mut self,
        comparison: Comparison,
        left: Value,
        right: Value,
    ) -> Result<bool> {
        match comparison {
            Comparison::Equal => self.equal(left, right),
            Comparison::NotEqual => self.equal(left, right).map(|equal| !equal),
            Comparison::Less => self.less(left, right, false),
            Comparison::LessOrEqual => self.less(left, right, true),
            Comparison::Greater => self.less(right, left, false),
            Comparison::GreaterOrEqual => self.less(right, left, true),
        }
    }

    #[inline]
    fn equal(&mut self, left: Value, right: Value) -> Result<bool> {
        if matches!((left, right), (Value::Table(left), Value::Table(right)) if left != right) {
            return Ok(self.call_shared(left, right, "__eq")? == Some(true));
        }
        Ok(self.heap.equal(left, right))
    }

    #[inline]
    pub(crate) fn less(&mut self, left: Value, right: Value, or_equal: bool) -> Result<bool> {
        match (left, right) {
            (Value::Number(left), Value::Number(right)) => Ok(if or_equal {
                left <= right
            } else {
                left < right
            }),
            _ => self.less_objects(left, right, or_equal),
        }
    }

    fn less_objects(&mut self, left: Value, right: Value, or_equal: bool) -> Result<bool> {
        if let (Value::String(left), Value::String(right)) = (left, right) {
            let (left, right) = (&**self.text(left), &**self.text(right));
            self.heap.meter.count_copy(left.len().min(right.len()));
            return Ok(if or_equal {
                left <= right
            } else {
                left < right
            });
        }
        if let Some(result) =
            self.call_shared(left, right, if or_equal { "__le" } else { "__lt" })?
        {
            return Ok(result);
        }
        if or_equal && let Some(greater) = self.call_shared(right, left, "__lt")? {
            return Ok(!greater);
        }
        let message = match (left.type_name(), right.type_name()) {
            (left, right) if left == right => format!("attempt to compare two {left} values"),
            (left, right) => format!("attempt to compare {left} with {right}"),
        };
        Err(self.error_at(0, message.as_bytes()))
    }

    /// Calls a metamethod of comparison, if both values have the same one.
    fn call_shared(&mut self, left: Value, right: Value, event: &str) -> Result<Option<bool>> {
        let handler = self.metamethod(left, event);
        if handler.is_nil() || handler != self.metamethod(right, event) {
            return Ok(None);
        }
        Ok(Some(self.call(handler, &[left, right])?.is_true()))
    }

    /// Joins from the right: each run of strings and numbers at once, other values in pairs.
    pub(super) fn concat(
        &mut self,
        active: &Activation,
        first: Register,
        mut last: Register,
    ) -> Result {
        let is_text = |value: &&Value| matches!(value, Value::String(_) | Value::Number(_));
        while last > first {
            let values = &self.thread.stack[active.slot(first)..=active.slot(last)];
            let run = values.iter().rev().take_while(is_text).count();
            let values = &values[values.len() - run.max(2)..];
            last -= values.len() as u8 - 1;
            self.thread.stack[active.slot(last)] = if run >= 2 {
                self.string(self.join(values)?)?
            } else {
                let pair = [values[0], values[1]];
                let Some(handler) = self.either_metamethod(pair, "__concat") else {
                    let source = Operand::from(last) + Operand::from(is_text(&&pair[0]));
                    let value = self.read(active, source);
                    return Err(self.type_error("concatenate", value, Some(source)));
                };
                self.call(handler, &pair)?
            };
        }
        Ok(())
    }

    fn join(&self, values: &[Value]) -> Result<Vec<u8>> {
        let sizes = values.iter().map(|value| match value {
            Value::String(string) => self.text(*string).len(),
            _ => crate::number::DIGITS,
        });
        let bytes = sizes.fold(0, usize::saturating_add);
        self.heap.meter.admit(bytes)?;
        self.charge(2 * values.len())?;
        let mut joined = Vec::with_capacity(bytes);
        for value in values {
            match value {
                Value::String(string) => joined.extend_from_slice(self.text(*string)),
                _ => joined.extend_from_slice(&self.to_text(*value).unwrap_or_default()),
            }
        }
        Ok(joined)
    }
}
