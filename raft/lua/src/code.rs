//! Compiled code: instructions for a register machine. It is never stored or sent.

use std::rc::Rc;

use crate::heap::Strings;
use crate::{Text, Value};

/// A slot of the current call, from 0.
pub(crate) type Register = u8;
/// A register, or from [`FIRST_CONSTANT`] on a constant of the chunk.
pub(crate) type Operand = u32;
/// A number of values. `None` stands for all values up to the top of the stack.
pub(crate) type Count = Option<u8>;

pub(crate) const FIRST_CONSTANT: Operand = 256;

/// A compiled script. It does not change, and any number of runs can load it.
#[derive(Debug)]
pub struct Chunk {
    pub(crate) main: Rc<Prototype>,
    /// The id of a string is its position in `strings`.
    pub(crate) constants: Vec<Value>,
    pub(crate) strings: Strings,
    pub(crate) bytes: usize,
}

impl Chunk {
    /// The approximate size in memory, which is the same on all platforms.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The code of one function.
#[derive(Debug, Default)]
pub(crate) struct Prototype {
    pub(crate) code: Vec<Instruction>,
    /// The source line of each instruction.
    pub(crate) lines: Vec<u32>,
    /// The variables that instructions read, sorted by instruction, for error messages.
    pub(crate) origins: Vec<(usize, Operand, Origin)>,
    pub(crate) children: Vec<Rc<Prototype>>,
    pub(crate) captures: Vec<Capture>,
    pub(crate) chunk_name: Text,
    pub(crate) parameter_count: usize,
    pub(crate) register_count: usize,
    pub(crate) is_variadic: bool,
}

/// Where the enclosing function holds a captured variable.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Capture {
    Register(Register),
    Upvalue(u8),
}

/// The variable that a value came from, such as `local 'x'`.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) kind: &'static str,
    pub(crate) name: Rc<[u8]>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
    Negate,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// The destination comes first. A last `u32` of a jump or loop is the index of an instruction.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Instruction {
    Move(Register, Operand),
    /// Moves the value of a register into a new cell, which the register then holds.
    NewCell(Register),
    GetCell(Register, Register),
    SetCell(Register, Operand),
    GetUpvalue(Register, u8),
    SetUpvalue(u8, Operand),
    GetGlobal(Register, Operand),
    SetGlobal(Operand, Operand),
    /// Destination, table, key.
    GetIndex(Register, Operand, Operand),
    /// Table, key, value.
    SetIndex(Operand, Operand, Operand),
    NewTable(Register),
    /// Stores the values that follow a table, behind the given number of elements.
    SetList(Register, Count, u32),
    /// Sets the field `n` of the implicit table `arg`.
    CountVarargs(Register),
    Closure(Register, u32),
    Varargs(Register, Count),
    Arithmetic(Register, Arithmetic, Operand, Operand),
    Compare(Register, Comparison, Operand, Operand),
    Not(Register, Operand),
    Length(Register, Operand),
    /// Joins the registers from the first to the second into the first.
    Concat(Register, Register),
    Jump(u32),
    JumpIf(bool, Operand, u32),
    JumpCompare(bool, Comparison, Operand, Operand, u32),
    /// Function, arguments, results. The results replace the function.
    Call(Register, Count, Count),
    TailCall(Register, Count),
    Return(Register, Count),
    /// The registers of a numeric loop are counter, limit, step and variable.
    ForPrepare(Register),
    ForNext(Register, u32),
    /// The registers of a generic loop are function, state, control and variables.
    Iterate(Register, u8),
    IterateNext(Register, u32),
}

/// The name of a chunk as messages show it, in at most `width` bytes.
pub(crate) fn display_name(name: &[u8], width: usize) -> String {
    if let [b'@' | b'=', rest @ ..] = name {
        return String::from_utf8_lossy(&rest[..rest.len().min(width - 1)]).into_owned();
    }
    let shown = name
        .iter()
        .take(width - 17)
        .take_while(|byte| !b"\r\n".contains(byte))
        .count();
    let more = if shown < name.len() { "..." } else { "" };
    let start = String::from_utf8_lossy(&name[..shown]);
    format!("[string \"{start}{more}\"]")
}
