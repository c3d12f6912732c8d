//! Generates the instructions of functions and statements.
//!
//! Registers form a stack: first the local variables in scope, then temporary values. The register
//! of a captured variable holds a cell, so leaving a scope needs no instruction.

use std::collections::BTreeMap;
use std::mem;
use std::rc::Rc;

use super::tree::{
    Block, Expression, Function, Loop, Name, Statement, Suffix, Variable, VariableId,
};
use super::{Failure, Result};
use crate::code::{
    Capture, Chunk, FIRST_CONSTANT, Instruction, Operand, Origin, Prototype, Register,
};
use crate::heap::{HashedText, Strings};
use crate::{Text, Value};

/// Registers of one function, as in Lua 5.1.
const REGISTERS_MAX: usize = 250;
const TOO_COMPLEX: &str = "function or expression too complex";
/// The counted size of an instruction with its line and origins, or of a constant.
const ITEM_BYTES: usize = 64;
/// The counted size of a function without its instructions.
const PROTOTYPE_BYTES: usize = 256;

pub(super) fn generate(main: &Function, variables: &[Variable], name: &[u8]) -> Result<Chunk> {
    let mut generator = Generator {
        variables,
        registers: vec![0; variables.len()],
        chunk_name: name.into(),
        bytes: name.len(),
        line: 1,
        ..Generator::default()
    };
    let main = generator.function(main)?;
    let name_bytes: usize = variables.iter().map(|variable| variable.name.len()).sum();
    Ok(Chunk {
        main,
        constants: generator.constants,
        strings: generator.texts,
        bytes: generator.bytes + name_bytes,
    })
}

#[derive(Default)]
pub(super) struct Generator<'a> {
    variables: &'a [Variable],
    /// The register of each variable in the function that declares it.
    registers: Vec<Register>,
    constants: Vec<Value>,
    texts: Strings,
    strings: BTreeMap<Name, Operand>,
    literals: BTreeMap<(&'static str, u64), Operand>,
    chunk_name: Text,
    bytes: usize,
    pub(super) line: u32,
    pub(super) level: usize,
    pub(super) current: Box<FunctionState>,
}

#[derive(Default)]
pub(super) struct FunctionState {
    pub(super) prototype: Prototype,
    upvalues: Vec<VariableId>,
    /// The registers in use, each with the origin of its value.
    used: Vec<Option<Origin>>,
    /// The jumps out of the innermost loop.
    breaks: Vec<usize>,
    /// Registers that are not yet filled, each with the register of its cell.
    pub(super) late_reads: Vec<(Register, Register)>,
}

/// Something that can be read and assigned.
#[derive(Clone, Copy)]
pub(super) enum Place {
    Register(Register),
    Cell(Register),
    Upvalue(u8),
    Global(Operand),
    Index(Operand, Operand),
}

impl Generator<'_> {
    pub(super) fn function(&mut self, function: &Function) -> Result<Rc<Prototype>> {
        let outer = mem::take(&mut self.current);
        self.prologue(function)?;
        self.block(&function.body)?;
        Ok(self.finish(function, outer))
    }

    fn prologue(&mut self, function: &Function) -> Result {
        self.current.upvalues.clone_from(&function.upvalues);
        self.reserve(function.parameters.len())?;
        self.bind(&function.parameters);
        if let Some(arg) = function.arg
            && self.variables[arg].is_used
        {
            if function.uses_varargs {
                self.push_exactly(&[], 1)?;
            } else {
                let table = self.reserve(1)?;
                self.emit(Instruction::NewTable(table));
                self.emit(Instruction::Varargs(table + 1, None));
                self.emit(Instruction::SetList(table, None, 0));
                self.emit(Instruction::CountVarargs(table));
            }
            self.bind(&[arg]);
        }
        Ok(())
    }

    fn finish(&mut self, function: &Function, outer: Box<FunctionState>) -> Rc<Prototype> {
        self.emit(Instruction::Return(0, Some(0)));
        self.bytes += PROTOTYPE_BYTES;
        let prototype = mem::replace(&mut self.current, outer).prototype;
        // The outer function is current again, and the captures are its places.
        let captures = function.upvalues.iter().map(|id| match self.variable(*id) {
            Place::Upvalue(index) => Capture::Upvalue(index),
            _ => Capture::Register(self.registers[*id]),
        });
        Rc::new(Prototype {
            captures: captures.collect(),
            chunk_name: self.chunk_name.clone(),
            parameter_count: function.parameters.len(),
            is_variadic: function.is_variadic,
            ..prototype
        })
    }

    pub(super) fn emit(&mut self, instruction: Instruction) -> usize {
        let prototype = &mut self.current.prototype;
        prototype.code.push(instruction);
        prototype.lines.push(self.line);
        self.bytes += ITEM_BYTES;
        prototype.code.len() - 1
    }

    fn here(&self) -> u32 {
        self.current.prototype.code.len() as u32
    }

    /// Points `jumps` at the next instruction.
    pub(super) fn patch_to_here(&mut self, jumps: &[usize]) {
        self.patch(jumps, self.here());
    }

    fn patch(&mut self, jumps: &[usize], destination: u32) {
        for jump in jumps {
            match &mut self.current.prototype.code[*jump] {
                Instruction::Jump(to)
                | Instruction::JumpIf(.., to)
                | Instruction::JumpCompare(.., to) => *to = destination,
                other => unreachable!("{other:?} is not a jump"),
            }
        }
    }

    /// The first free register.
    pub(super) fn top(&self) -> Register {
        self.current.used.len() as Register
    }

    /// Takes `count` registers and returns the first.
    pub(super) fn reserve(&mut self, count: usize) -> Result<Register> {
        let first = self.top();
        let end = usize::from(first) + count;
        if end > REGISTERS_MAX {
            return Err(Failure::new(self.line, TOO_COMPLEX));
        }
        self.current.used.resize(end, None);
        let prototype = &mut self.current.prototype;
        prototype.register_count = prototype.register_count.max(end);
        Ok(first)
    }

    /// Frees the registers from `first` on.
    pub(super) fn release(&mut self, first: Register) {
        self.current.used.truncate(first.into());
    }

    pub(super) fn describe(&mut self, register: Register, kind: &'static str, name: &Name) {
        self.current.used[usize::from(register)] = Some(Origin {
            kind,
            name: name.clone(),
        });
    }

    pub(super) fn describe_variable(&mut self, register: Register, id: VariableId) {
        let kind = if let Place::Upvalue(_) = self.variable(id) {
            "upvalue"
        } else {
            "local"
        };
        self.describe(register, kind, &self.variables[id].name);
    }

    /// Records the origin of an operand of the next instruction. Call it before that is emitted, and
    /// before the register is released, which forgets the origin.
    pub(super) fn record_origin(&mut self, operand: Operand) {
        if let Some(Some(origin)) = self.current.used.get(operand as usize) {
            let prototype = &mut self.current.prototype;
            prototype
                .origins
                .push((prototype.code.len(), operand, origin.clone()));
        }
    }

    pub(super) fn string(&mut self, text: &Name) -> Operand {
        *self.strings.entry(text.clone()).or_insert_with(|| {
            let constant = HashedText::new(text[..].into());
            // Each run then copies the hash instead of computing it.
            constant.hash();
            self.bytes += ITEM_BYTES + text.len();
            self.constants
                .push(Value::String(self.texts.push(constant)));
            FIRST_CONSTANT + self.constants.len() as Operand - 1
        })
    }

    pub(super) fn literal(&mut self, value: Value) -> Operand {
        let bits = match value {
            Value::Number(number) => number.to_bits(),
            other => other.is_true().into(),
        };
        let key = (value.type_name(), bits);
        *self.literals.entry(key).or_insert_with(|| {
            self.bytes += ITEM_BYTES;
            self.constants.push(value);
            FIRST_CONSTANT + self.constants.len() as Operand - 1
        })
    }

    pub(super) fn variable(&self, id: VariableId) -> Place {
        let upvalues = &self.current.upvalues;
        match upvalues.iter().position(|upvalue| *upvalue == id) {
            Some(index) => Place::Upvalue(index as u8),
            None if self.variables[id].is_captured => Place::Cell(self.registers[id]),
            None => Place::Register(self.registers[id]),
        }
    }

    /// Turns the last registers into `variables`.
    fn bind(&mut self, variables: &[VariableId]) {
        for (register, &id) in (self.top() - variables.len() as u8..).zip(variables) {
            self.registers[id] = register;
            self.describe_variable(register, id);
            if self.variables[id].is_captured {
                self.emit(Instruction::NewCell(register));
            }
        }
    }

    fn block(&mut self, block: &Block) -> Result {
        let top = self.top();
        for statement in block {
            self.statement(statement)?;
        }
        self.release(top);
        Ok(())
    }

    fn statement(&mut self, statement: &Statement) -> Result {
        match statement {
            Statement::Call(call) => self.push_many(call, Some(0)),
            Statement::Local(variables, values) => self.local(variables, values),
            Statement::LocalFunction(id, function) => {
                // The variable is bound before the closure is made, so that a recursive function
                // captures its own cell.
                self.local(&[*id], &[])?;
                self.assign(
                    &[Expression::Variable(*id)],
                    std::slice::from_ref(function),
                    self.line,
                )
            }
            Statement::Assign(targets, values, line) => self.assign(targets, values, *line),
            Statement::Do(block) => self.block(block),
            Statement::If(arms, otherwise) => self.conditional(arms, otherwise),
            Statement::While(condition, body) => self.breakable(|this, start| {
                this.current.breaks = this.branch(condition, false)?;
                this.block(body)?;
                this.emit(Instruction::Jump(start));
                Ok(())
            }),
            Statement::Repeat(body, condition) => self.breakable(|this, start| {
                // Not `block`: the condition sees the variables of the body.
                for statement in body {
                    this.statement(statement)?;
                }
                let again = this.branch(condition, false)?;
                this.patch(&again, start);
                Ok(())
            }),
            Statement::For(header) => self.breakable(|this, _| this.for_loop(header)),
            Statement::Return(values) => self.return_values(values),
            Statement::Break => {
                let jump = self.emit(Instruction::Jump(0));
                self.current.breaks.push(jump);
                Ok(())
            }
        }
    }

    fn local(&mut self, variables: &[VariableId], values: &[Expression]) -> Result {
        // The values land in the registers that then become the variables.
        self.push_exactly(values, variables.len())?;
        self.bind(variables);
        Ok(())
    }

    fn breakable(&mut self, body: impl FnOnce(&mut Self, u32) -> Result) -> Result {
        let (top, start) = (self.top(), self.here());
        let outer = mem::take(&mut self.current.breaks);
        body(self, start)?;
        let breaks = mem::replace(&mut self.current.breaks, outer);
        self.patch_to_here(&breaks);
        self.release(top);
        Ok(())
    }

    fn conditional(&mut self, arms: &[(Expression, Block)], otherwise: &Block) -> Result {
        let mut exits = Vec::new();
        for (index, (condition, body)) in arms.iter().enumerate() {
            let skips = self.branch(condition, false)?;
            self.block(body)?;
            if index + 1 < arms.len() || !otherwise.is_empty() {
                exits.push(self.emit(Instruction::Jump(0)));
            }
            // After the exit jump, which only this arm may reach.
            self.patch_to_here(&skips);
        }
        self.block(otherwise)?;
        self.patch_to_here(&exits);
        Ok(())
    }

    fn for_loop(&mut self, header: &Loop) -> Result {
        let first = self.top();
        self.push_exactly(&header.values, 3)?;
        self.line = header.line;
        if header.is_numeric {
            self.emit(Instruction::ForPrepare(first));
        }
        // The test stands after the body, so that an iteration needs one jump.
        let entry = self.emit(Instruction::Jump(0));
        let body = self.here();
        // Binding is a part of the body, so a captured variable gets a new cell in each iteration.
        self.reserve(header.variables.len())?;
        self.bind(&header.variables);
        self.block(&header.body)?;
        self.patch_to_here(&[entry]);
        self.line = header.line;
        if header.is_numeric {
            self.emit(Instruction::ForNext(first, body));
        } else {
            self.emit(Instruction::Iterate(first, header.variables.len() as u8));
            self.emit(Instruction::IterateNext(first, body));
        }
        Ok(())
    }

    fn return_values(&mut self, values: &[Expression]) -> Result {
        let first = self.top();
        let count = self.push_all(values)?;
        if matches!(values, [only] if only.is_call())
            && let Some(last) = self.current.prototype.code.last_mut()
            && let Instruction::Call(function, arguments, _) = *last
        {
            *last = Instruction::TailCall(function, arguments);
        }
        self.emit(Instruction::Return(first, count));
        self.release(first);
        Ok(())
    }

    fn assign(&mut self, targets: &[Expression], values: &[Expression], line: u32) -> Result {
        let top = self.top();
        if let ([target], [value]) = (targets, values) {
            // The table and the key are evaluated before the value, as in Lua 5.1.
            let place = self.place(target, false)?;
            let value = self.operand(value)?;
            self.read_late(top);
            self.store(place, value, line);
        } else {
            let mut places = Vec::new();
            for target in targets {
                let place = self.place(target, true)?;
                // Lua 5.1 copies a variable that an earlier target uses before it evaluates the values.
                if let Place::Cell(cell) = place {
                    self.read_early(top, cell);
                }
                places.push(place);
            }
            let first = Operand::from(self.top());
            self.push_exactly(values, targets.len())?;
            self.read_late(top);
            // All values exist before the first store, so `a, b = b, a` swaps. Lua 5.1 stores from
            // right to left, which shows if two targets are the same.
            for (offset, place) in places.into_iter().enumerate().rev() {
                self.store(place, first + offset as Operand, line);
            }
        }
        self.release(top);
        Ok(())
    }

    /// With `copy`, the table and the key are safe from other assignments of the statement.
    fn place(&mut self, target: &Expression, copy: bool) -> Result<Place> {
        let (primary, suffixes) = match target {
            Expression::Variable(id) => return Ok(self.variable(*id)),
            Expression::Global(name, _) => return Ok(Place::Global(self.string(name))),
            Expression::Suffixed(primary, suffixes) => (primary, suffixes.as_slice()),
            _ => unreachable!("the parser checks the targets of an assignment"),
        };
        let [path @ .., Suffix::Index(key, _)] = suffixes else {
            unreachable!("the parser refuses to assign to a call")
        };
        let table = if path.is_empty() {
            self.late_operand(primary, copy)?
        } else {
            self.suffixed(primary, path)?
        };
        Ok(Place::Index(table, self.late_operand(key, copy)?))
    }

    pub(super) fn store(&mut self, place: Place, value: Operand, line: u32) {
        self.line = line;
        let instruction = match place {
            Place::Register(register) => Instruction::Move(register, value),
            Place::Cell(register) => Instruction::SetCell(register, value),
            Place::Upvalue(index) => Instruction::SetUpvalue(index, value),
            Place::Global(name) => Instruction::SetGlobal(name, value),
            Place::Index(table, key) => {
                self.record_origin(table);
                Instruction::SetIndex(table, key, value)
            }
        };
        self.emit(instruction);
    }
}
