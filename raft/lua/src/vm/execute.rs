//! The interpreter loop.
//!
//! The stack ends with the registers of the running function. The exception is a list of unknown
//! length: it ends at the top of the stack, and the next instruction consumes it.

use std::rc::Rc;

use super::Vm;
use crate::code::{Capture, Count, FIRST_CONSTANT, Instruction, Operand, Prototype, Register};
use crate::heap::Body;
use crate::{Id, Result, Value};

/// The running Lua function, and where its operands are.
pub(super) struct Activation {
    prototype: Rc<Prototype>,
    function: Id,
    base: usize,
    top: usize,
    constants: usize,
}

impl Activation {
    #[inline]
    pub(super) fn slot(&self, register: Register) -> usize {
        self.base + usize::from(register)
    }
}

impl Vm<'_> {
    /// Runs until only `floor` calls are left.
    pub(super) fn execute(&mut self, floor: usize) -> Result {
        while self.thread.frames.len() > floor {
            let (function, base) = (self.frame().function, self.frame().base);
            let Body::Lua(prototype, constants) = &self.heap.functions[function].body else {
                unreachable!("a native function returns before the loop continues");
            };
            let active = Activation {
                prototype: prototype.clone(),
                function,
                base,
                top: base + prototype.register_count,
                constants: *constants,
            };
            self.run_function(&active)?;
        }
        Ok(())
    }

    /// Runs until the function returns or calls a Lua function.
    fn run_function(&mut self, active: &Activation) -> Result {
        let code = active.prototype.code.as_slice();
        let mut next = self.frame().next;
        loop {
            let instruction = &code[next];
            next += 1;
            self.frame_mut().next = next;
            self.tick()?;
            let (taken, to) = match *instruction {
                Instruction::Jump(to) => (true, to),
                Instruction::JumpIf(when, value, to) => {
                    (self.read(active, value).is_true() == when, to)
                }
                Instruction::JumpCompare(when, comparison, left, right, to) => {
                    let (left, right) = (self.read(active, left), self.read(active, right));
                    (self.compare(comparison, left, right)? == when, to)
                }
                Instruction::ForNext(first, to) => (self.for_next(active.slot(first)), to),
                Instruction::IterateNext(first, to) => {
                    let control = self.thread.stack[active.slot(first) + 3];
                    self.thread.stack[active.slot(first) + 2] = control;
                    (!control.is_nil(), to)
                }
                Instruction::Call(function, count, wanted) => {
                    let slot = self.end_list(active, function, count);
                    if self.enter(slot, wanted, active.top)? {
                        return Ok(());
                    }
                    continue;
                }
                Instruction::TailCall(function, count) => {
                    let slot = self.end_list(active, function, count);
                    if self.enter_tail(slot)? {
                        return Ok(());
                    }
                    continue;
                }
                Instruction::Iterate(first, wanted) => {
                    let slot = self.end_list(active, first, Some(2));
                    self.thread.stack.extend_from_within(slot..);
                    if self.enter(slot + 3, Some(wanted), active.top)? {
                        return Ok(());
                    }
                    continue;
                }
                Instruction::Return(first, count) => {
                    self.leave(active.slot(first), count);
                    return Ok(());
                }
                _ => {
                    self.compute(active, instruction)?;
                    continue;
                }
            };
            if taken {
                next = to as usize;
            }
        }
    }

    /// Executes an instruction that does not change the flow of control.
    #[inline]
    fn compute(&mut self, active: &Activation, instruction: &Instruction) -> Result {
        let read = |operand| self.read(active, operand);
        let globals = Value::Table(self.globals);
        let (target, value) = match *instruction {
            Instruction::Move(target, value) => (target, read(value)),
            Instruction::NewCell(target) => {
                let value = read(target.into());
                (
                    target,
                    Value::Cell(self.heap.cells.insert(value, &mut self.heap.meter)?),
                )
            }
            Instruction::GetCell(target, cell) => (target, *self.cell(read(cell.into()))),
            Instruction::GetUpvalue(target, index) => {
                (target, *self.cell(self.upvalue(active, index)))
            }
            Instruction::GetGlobal(target, name) => {
                (target, self.index(globals, read(name), None)?)
            }
            Instruction::GetIndex(target, table, key) => {
                (target, self.index(read(table), read(key), Some(table))?)
            }
            Instruction::NewTable(target) => (target, Value::Table(self.table(Vec::new())?)),
            Instruction::Closure(target, index) => (target, self.closure(active, index)?),
            Instruction::Arithmetic(target, operator, left, right) => {
                (target, self.arithmetic(active, operator, left, right)?)
            }
            Instruction::Compare(target, comparison, left, right) => (
                target,
                self.compare(comparison, read(left), read(right))?.into(),
            ),
            Instruction::Not(target, value) => (target, Value::Boolean(!read(value).is_true())),
            Instruction::Length(target, value) => (target, self.length(read(value), value)?),
            Instruction::SetCell(cell, value) => {
                *self.cell(read(cell.into())) = read(value);
                return Ok(());
            }
            Instruction::SetUpvalue(index, value) => {
                let (cell, value) = (self.upvalue(active, index), read(value));
                self.check_cell(cell, value)?;
                *self.cell(cell) = value;
                return Ok(());
            }
            Instruction::SetGlobal(name, value) => {
                return self.assign(globals, read(name), read(value), None);
            }
            Instruction::SetIndex(table, key, value) => {
                return self.assign(read(table), read(key), read(value), Some(table));
            }
            Instruction::SetList(table, count, stored) => {
                return self.set_list(active, table, count, stored);
            }
            Instruction::CountVarargs(table) => return self.count_varargs(active, table),
            Instruction::Varargs(target, count) => return self.varargs(active, target, count),
            Instruction::Concat(first, last) => return self.concat(active, first, last),
            Instruction::ForPrepare(first) => return self.for_prepare(active.slot(first)),
            _ => unreachable!("the loop executes jumps and calls"),
        };
        self.thread.stack[active.slot(target)] = value;
        Ok(())
    }

    #[inline]
    pub(super) fn read(&self, active: &Activation, operand: Operand) -> Value {
        if operand < FIRST_CONSTANT {
            self.thread.stack[active.base + operand as usize]
        } else {
            self.heap.roots[active.constants + (operand - FIRST_CONSTANT) as usize]
        }
    }

    /// Ends the stack `count` values behind `head`, and returns the position of `head`.
    #[inline]
    fn end_list(&mut self, active: &Activation, head: Register, count: Count) -> usize {
        if let Some(count) = count {
            self.thread
                .stack
                .truncate(active.slot(head) + 1 + usize::from(count));
        }
        active.slot(head)
    }

    fn upvalue(&self, active: &Activation, index: u8) -> Value {
        self.heap.functions[active.function].upvalues[usize::from(index)]
    }

    fn cell(&mut self, cell: Value) -> &mut Value {
        let Value::Cell(id) = cell else {
            unreachable!("a captured variable has a cell")
        };
        &mut self.heap.cells[id]
    }

    fn closure(&mut self, active: &Activation, index: u32) -> Result<Value> {
        let child = &active.prototype.children[index as usize];
        let cells = child.captures.iter().map(|capture| match *capture {
            Capture::Register(register) => self.read(active, register.into()),
            Capture::Upvalue(index) => self.upvalue(active, index),
        });
        self.function(Body::Lua(child.clone(), active.constants), cells.collect())
    }

    fn set_list(
        &mut self,
        active: &Activation,
        table: Register,
        count: Count,
        stored: u32,
    ) -> Result {
        let slot = self.end_list(active, table, count);
        let Value::Table(table) = self.thread.stack[slot] else {
            unreachable!("a constructor made the table")
        };
        let values = &self.thread.stack[slot + 1..];
        self.heap.tables[table].array.reserve(values.len());
        for (index, value) in (stored as usize..).zip(values) {
            self.heap.set_element(table, index, *value)?;
        }
        self.thread.stack.resize(active.top, Value::Nil);
        Ok(())
    }

    fn first_vararg(&self, active: &Activation) -> usize {
        self.frame().slot + 1 + active.prototype.parameter_count
    }

    fn count_varargs(&mut self, active: &Activation, table: Register) -> Result {
        let (key, count) = (self.string("n")?, active.base - self.first_vararg(active));
        self.assign(self.read(active, table.into()), key, count.into(), None)
    }

    fn varargs(&mut self, active: &Activation, target: Register, count: Count) -> Result {
        let first = self.first_vararg(active);
        let end = count.map_or(active.base, |count| {
            active.base.min(first + usize::from(count))
        });
        let stack = &mut self.thread.stack;
        stack.truncate(active.slot(target));
        stack.extend_from_within(first..end);
        if count.is_some() {
            stack.resize(active.top, Value::Nil);
        }
        self.heap
            .meter
            .count((stack.len() - active.slot(target)) / 4);
        self.check_depth()
    }

    fn for_prepare(&mut self, slot: usize) -> Result {
        let mut numbers = [0.0; 3];
        for (offset, role) in ["initial value", "limit", "step"].into_iter().enumerate() {
            let Some(number) = self.to_number(self.thread.stack[slot + offset]) else {
                return Err(self.error_at(0, format!("'for' {role} must be a number").as_bytes()));
            };
            numbers[offset] = number;
        }
        numbers[0] -= numbers[2];
        self.thread.stack[slot..slot + 3].copy_from_slice(&numbers.map(Value::Number));
        Ok(())
    }

    #[inline]
    fn for_next(&mut self, slot: usize) -> bool {
        use Value::Number;
        let [Number(counter), Number(limit), Number(step), variable] =
            &mut self.thread.stack[slot..slot + 4]
        else {
            unreachable!("the loop was prepared");
        };
        *counter += *step;
        *variable = Number(*counter);
        if *step > 0.0 {
            counter <= limit
        } else {
            counter >= limit
        }
    }
}
