//! Generates the instructions of expressions and conditions.

use super::generator::{Generator, Place};
use super::tree::{
    Binary, Expression, Field, Function, Name, Operation, Suffix, Unary, VariableId,
};
use super::{Failure, LEVELS_MAX, Result, TOO_DEEP};
use crate::Value;
use crate::code::{Arithmetic, Count, Instruction, Operand, Register};

/// The elements of a table constructor that wait in registers before they are stored.
const PENDING_ELEMENTS_MAX: u8 = 32;

impl Generator<'_> {
    /// Evaluates to a constant, a local variable, or the first free register, which it takes.
    pub(super) fn operand(&mut self, expression: &Expression) -> Result<Operand> {
        self.descend()?;
        let top = self.top();
        let operand = match expression {
            Expression::Literal(value) => Ok(self.literal(*value)),
            Expression::String(text) => Ok(self.string(text)),
            Expression::Varargs => self.produce(top, Instruction::Varargs(top, Some(1))),
            Expression::Variable(id) => self.read_variable(*id),
            Expression::Global(name, line) => self.read_global(name, *line),
            Expression::Function(function) => self.closure(function),
            Expression::Table(fields) => self.table(fields),
            Expression::Parenthesized(inner) => self.operand(inner),
            Expression::Suffixed(primary, suffixes) => self.suffixed(primary, suffixes),
            Expression::Unary(operator, inner, line) => self.unary(*operator, inner, *line),
            Expression::Binary(first, operations) => self.binary(first, operations),
            Expression::Concat(operands, line) => self.concat(operands, *line),
            Expression::Logical(stop, operands) => self.logical(*stop, operands),
        };
        self.level -= 1;
        operand
    }

    /// Evaluates into the first free register, and takes it.
    pub(super) fn push(&mut self, expression: &Expression) -> Result<Register> {
        let top = self.top();
        let operand = self.operand(expression)?;
        if operand != top.into() {
            self.produce(top, Instruction::Move(top, operand))?;
            if let Expression::Variable(id) = expression.without_parentheses() {
                self.describe_variable(top, *id);
            }
        }
        Ok(top)
    }

    /// Like [`Self::operand`], or with `copy` like [`Self::push`], but the register of a captured
    /// local variable is only filled by [`Self::read_late`].
    ///
    /// Lua 5.1 reads a local variable when it uses it, so `n + f()` sees what `f` assigns to `n`.
    pub(super) fn late_operand(&mut self, expression: &Expression, copy: bool) -> Result<Operand> {
        if let Expression::Variable(id) = expression.without_parentheses()
            && let Place::Cell(cell) = self.variable(*id)
        {
            let target = self.reserve(1)?;
            self.describe_variable(target, *id);
            self.current.late_reads.push((target, cell));
            Ok(target.into())
        } else if copy {
            self.push(expression).map(Operand::from)
        } else {
            self.operand(expression)
        }
    }

    /// Fills the registers from `first` on that [`Self::late_operand`] took.
    pub(super) fn read_late(&mut self, first: Register) {
        while let Some((target, cell)) = self.current.late_reads.pop_if(|read| read.0 >= first) {
            self.emit(Instruction::GetCell(target, cell));
        }
    }

    /// Like [`Self::read_late`], but only for the variable in `cell`.
    pub(super) fn read_early(&mut self, first: Register, cell: Register) {
        let reads = &mut self.current.late_reads;
        let reads: Vec<_> = reads
            .extract_if(.., |read| read.0 >= first && read.1 == cell)
            .collect();
        for (target, _) in reads {
            self.emit(Instruction::GetCell(target, cell));
        }
    }

    /// Evaluates a call or `...` to `count` values.
    pub(super) fn push_many(&mut self, expression: &Expression, count: Count) -> Result {
        let first = self.push(expression)?;
        match self.current.prototype.code.last_mut() {
            Some(Instruction::Call(.., wanted) | Instruction::Varargs(_, wanted)) => {
                *wanted = count;
            }
            _ => unreachable!("only calls and varargs have many values"),
        }
        self.release(first);
        self.reserve(count.unwrap_or(0).into()).map(drop)
    }

    pub(super) fn push_all(&mut self, values: &[Expression]) -> Result<Count> {
        for (index, value) in values.iter().enumerate() {
            if index + 1 == values.len() && value.has_many_values() {
                return self.push_many(value, None).map(|()| None);
            }
            self.push(value)?;
        }
        Ok(Some(values.len() as u8))
    }

    /// Drops extra values, and fills up with `nil`.
    pub(super) fn push_exactly(&mut self, values: &[Expression], count: usize) -> Result {
        // Reserving first refuses too many values, and gives `end`. They are then pushed one by one.
        let first = self.reserve(count)?;
        let end = self.top();
        self.release(first);
        for (index, value) in values.iter().enumerate() {
            if index + 1 == values.len() && value.has_many_values() {
                self.push_many(value, Some(end.saturating_sub(self.top())))?;
            } else {
                self.push(value)?;
            }
        }
        while self.top() < end {
            self.push(&Expression::Literal(Value::Nil))?;
        }
        self.release(end);
        Ok(())
    }

    /// Returns the jumps that are taken if the truth value of `condition` is `when`.
    pub(super) fn branch(&mut self, condition: &Expression, when: bool) -> Result<Vec<usize>> {
        self.descend()?;
        let jumps = match condition {
            Expression::Parenthesized(inner) => self.branch(inner, when),
            Expression::Unary(Unary::Not, inner, _) => self.branch(inner, !when),
            Expression::Logical(stop, operands) => self.branch_logical(*stop, operands, when),
            _ => self.branch_value(condition, when),
        };
        self.level -= 1;
        jumps
    }

    fn branch_logical(
        &mut self,
        stop: bool,
        operands: &[Expression],
        when: bool,
    ) -> Result<Vec<usize>> {
        let (last, others) = operands.split_last().expect("an operator has operands");
        let mut early = Vec::new();
        for operand in others {
            early.extend(self.branch(operand, stop)?);
        }
        let mut jumps = self.branch(last, when)?;
        // An operand that stops the evaluation is the result. Otherwise the code continues after
        // the last test.
        if stop == when {
            jumps.extend(early);
        } else {
            self.patch_to_here(&early);
        }
        Ok(jumps)
    }

    fn branch_value(&mut self, condition: &Expression, when: bool) -> Result<Vec<usize>> {
        let top = self.top();
        let operand = self.operand(condition)?;
        self.release(top);
        let code = &mut self.current.prototype.code;
        if let Expression::Binary(..) = condition
            && let Some(last) = code.last_mut()
            && let Instruction::Compare(_, comparison, left, right) = *last
        {
            *last = Instruction::JumpCompare(when, comparison, left, right, 0);
            return Ok(vec![code.len() - 1]);
        }
        Ok(vec![self.emit(Instruction::JumpIf(when, operand, 0))])
    }

    /// One level of the parser can make several levels of the tree, so they are counted again.
    fn descend(&mut self) -> Result {
        self.level += 1;
        if self.level > LEVELS_MAX {
            return Err(Failure::new(self.line, TOO_DEEP));
        }
        Ok(())
    }

    /// Emits an instruction that writes `target`, which becomes the last register in use.
    fn produce(&mut self, target: Register, instruction: Instruction) -> Result<Operand> {
        self.emit(instruction);
        self.release(target);
        self.reserve(1).map(Operand::from)
    }

    fn read(&mut self, target: Register, place: Place) -> Result<Operand> {
        let instruction = match place {
            Place::Register(register) => return Ok(register.into()),
            Place::Cell(register) => Instruction::GetCell(target, register),
            Place::Upvalue(index) => Instruction::GetUpvalue(target, index),
            Place::Global(name) => Instruction::GetGlobal(target, name),
            Place::Index(table, key) => {
                self.record_origin(table);
                Instruction::GetIndex(target, table, key)
            }
        };
        self.produce(target, instruction)
    }

    fn read_variable(&mut self, id: VariableId) -> Result<Operand> {
        let operand = self.read(self.top(), self.variable(id))?;
        self.describe_variable(operand as Register, id);
        Ok(operand)
    }

    fn read_global(&mut self, name: &Name, line: u32) -> Result<Operand> {
        self.line = line;
        let (target, key) = (self.top(), self.string(name));
        self.read(target, Place::Global(key))?;
        self.describe(target, "global", name);
        Ok(target.into())
    }

    fn closure(&mut self, function: &Function) -> Result<Operand> {
        // The child is generated in a state of its own, and takes none of these registers.
        let child = self.function(function)?;
        let index = self.current.prototype.children.len() as u32;
        self.current.prototype.children.push(child);
        self.produce(self.top(), Instruction::Closure(self.top(), index))
    }

    pub(super) fn suffixed(
        &mut self,
        primary: &Expression,
        suffixes: &[Suffix],
    ) -> Result<Operand> {
        let target = self.top();
        let mut value = match suffixes.first() {
            Some(Suffix::Call(..)) => self.push(primary).map(Operand::from),
            _ => self.late_operand(primary, false),
        }?;
        for suffix in suffixes {
            value = match suffix {
                Suffix::Index(key, line) => self.index(target, value, key, *line),
                Suffix::Call(method, arguments, line) => {
                    self.call(target, method.as_ref(), arguments, *line)
                }
            }?;
        }
        Ok(value)
    }

    fn index(
        &mut self,
        target: Register,
        table: Operand,
        key: &Expression,
        line: u32,
    ) -> Result<Operand> {
        let place = Place::Index(table, self.operand(key)?);
        self.read_late(target);
        self.line = line;
        self.read(target, place)?;
        match key {
            Expression::String(name) => self.describe(target, "field", name),
            _ => self.describe(target, "field", &Name::from(*b"?")),
        }
        Ok(target.into())
    }

    fn call(
        &mut self,
        target: Register,
        method: Option<&Name>,
        arguments: &[Expression],
        line: u32,
    ) -> Result<Operand> {
        if let Some(name) = method {
            self.line = line;
            // The object is copied to the first argument before the method overwrites it.
            self.emit(Instruction::Move(target + 1, target.into()));
            let key = self.string(name);
            self.read(target, Place::Index(target.into(), key))?;
            self.describe(target, "method", name);
            self.reserve(1)?;
        }
        let count = self
            .push_all(arguments)?
            .map(|count| count + u8::from(method.is_some()));
        // The arguments may have moved the line, and an error must name that of the call.
        self.line = line;
        self.record_origin(target.into());
        self.produce(target, Instruction::Call(target, count, Some(1)))
    }

    fn unary(&mut self, operator: Unary, inner: &Expression, line: u32) -> Result<Operand> {
        let target = self.top();
        let value = self.operand(inner)?;
        self.line = line;
        self.record_origin(value);
        let instruction = match operator {
            Unary::Negate => Instruction::Arithmetic(target, Arithmetic::Negate, value, value),
            Unary::Not => Instruction::Not(target, value),
            Unary::Length => Instruction::Length(target, value),
        };
        self.produce(target, instruction)
    }

    fn binary(&mut self, first: &Expression, operations: &[Operation]) -> Result<Operand> {
        let target = self.top();
        let mut left = self.late_operand(first, false)?;
        for Operation(operator, right, line) in operations {
            // The right operand may assign to a captured variable on the left, which is read after it.
            let right = self.operand(right)?;
            self.read_late(target);
            self.line = *line;
            let instruction = match *operator {
                Binary::Compare(comparison) => {
                    Instruction::Compare(target, comparison, left, right)
                }
                Binary::Arithmetic(operator) => {
                    self.record_origin(left);
                    self.record_origin(right);
                    Instruction::Arithmetic(target, operator, left, right)
                }
            };
            left = self.produce(target, instruction)?;
        }
        Ok(left)
    }

    fn concat(&mut self, operands: &[Expression], line: u32) -> Result<Operand> {
        let target = self.top();
        for operand in operands {
            self.push(operand)?;
        }
        self.line = line;
        for register in target..self.top() {
            self.record_origin(register.into());
        }
        self.produce(target, Instruction::Concat(target, self.top() - 1))
    }

    fn logical(&mut self, stop: bool, operands: &[Expression]) -> Result<Operand> {
        let target = self.top();
        let mut exits = Vec::new();
        for (index, operand) in operands.iter().enumerate() {
            if index > 0 {
                exits.push(self.emit(Instruction::JumpIf(stop, target.into(), 0)));
            }
            // Each operand uses the same register, which holds the result wherever the jump is taken.
            self.push(operand)?;
            self.release(target);
        }
        self.patch_to_here(&exits);
        self.reserve(1).map(Operand::from)
    }

    fn table(&mut self, fields: &[Field]) -> Result<Operand> {
        let table = self.top();
        self.produce(table, Instruction::NewTable(table))?;
        let mut stored = 0;
        for (index, field) in fields.iter().enumerate() {
            let is_last = index + 1 == fields.len();
            match field {
                Field::Keyed(key, value, line) => {
                    let top = self.top();
                    let place = Place::Index(table.into(), self.late_operand(key, false)?);
                    let value = self.operand(value)?;
                    self.read_late(top);
                    self.store(place, value, *line);
                    self.release(top);
                }
                Field::Positional(value) if is_last && value.has_many_values() => {
                    self.push_many(value, None)?;
                    return self.produce(table, Instruction::SetList(table, None, stored));
                }
                Field::Positional(value) => {
                    self.push(value)?;
                }
            }
            let pending = self.top() - table - 1;
            if pending == PENDING_ELEMENTS_MAX || (is_last && pending > 0) {
                self.produce(table, Instruction::SetList(table, Some(pending), stored))?;
                stored += u32::from(pending);
            }
        }
        Ok(table.into())
    }
}
