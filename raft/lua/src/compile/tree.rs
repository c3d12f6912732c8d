//! The syntax tree. Chains such as `a + b + c` and `a.b.c` are lists, so that only nesting makes
//! the tree deep. Each `u32` is a source line.

use std::rc::Rc;

use crate::Value;
use crate::code::{Arithmetic, Comparison};

pub(super) type Name = Rc<[u8]>;
/// An index into the local variables of the whole chunk.
pub(super) type VariableId = usize;
pub(super) type Block = Vec<Statement>;

pub(super) struct Variable {
    pub(super) name: Name,
    /// The nesting level of the function that declares it.
    pub(super) level: usize,
    pub(super) is_captured: bool,
    pub(super) is_used: bool,
}

#[derive(Default)]
pub(super) struct Function {
    pub(super) line: u32,
    pub(super) parameters: Vec<VariableId>,
    pub(super) is_variadic: bool,
    pub(super) uses_varargs: bool,
    /// The local `arg`, which holds the extra arguments unless the function uses `...`.
    pub(super) arg: Option<VariableId>,
    pub(super) upvalues: Vec<VariableId>,
    pub(super) body: Block,
}

pub(super) enum Statement {
    Call(Expression),
    Local(Vec<VariableId>, Vec<Expression>),
    LocalFunction(VariableId, Expression),
    Assign(Vec<Expression>, Vec<Expression>, u32),
    Do(Block),
    If(Vec<(Expression, Block)>, Block),
    While(Expression, Block),
    Repeat(Block, Expression),
    For(Box<Loop>),
    Return(Vec<Expression>),
    Break,
}

pub(super) struct Loop {
    pub(super) is_numeric: bool,
    pub(super) variables: Vec<VariableId>,
    pub(super) values: Vec<Expression>,
    pub(super) body: Block,
    pub(super) line: u32,
}

pub(super) enum Expression {
    Literal(Value),
    String(Name),
    Varargs,
    Variable(VariableId),
    Global(Name, u32),
    Function(Box<Function>),
    Table(Vec<Field>),
    Parenthesized(Box<Expression>),
    Suffixed(Box<Expression>, Vec<Suffix>),
    Unary(Unary, Box<Expression>, u32),
    Binary(Box<Expression>, Vec<Operation>),
    Concat(Vec<Expression>, u32),
    /// Stops at the first operand with this truth value: `true` is `or`, `false` is `and`.
    Logical(bool, Vec<Expression>),
}

impl Expression {
    pub(super) fn is_call(&self) -> bool {
        matches!(self, Self::Suffixed(_, suffixes) if matches!(suffixes.last(), Some(Suffix::Call(..))))
    }

    pub(super) fn without_parentheses(mut self: &Self) -> &Self {
        while let Self::Parenthesized(inner) = self {
            self = inner;
        }
        self
    }

    pub(super) fn has_many_values(&self) -> bool {
        self.is_call() || matches!(self, Self::Varargs)
    }
}

pub(super) enum Field {
    Positional(Expression),
    Keyed(Expression, Expression, u32),
}

pub(super) enum Suffix {
    Index(Expression, u32),
    /// The name of the method, if any, and the arguments.
    Call(Option<Name>, Vec<Expression>, u32),
}

pub(super) struct Operation(pub(super) Binary, pub(super) Expression, pub(super) u32);

#[derive(Clone, Copy)]
pub(super) enum Unary {
    Negate,
    Not,
    Length,
}

#[derive(Clone, Copy)]
pub(super) enum Binary {
    Arithmetic(Arithmetic),
    Compare(Comparison),
}
