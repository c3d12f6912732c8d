//! The precedence of binary operators, and the trees of operator and suffix chains.

use crate::code::{Arithmetic, Comparison};
use crate::compile::tree::{Binary, Expression, Operation, Suffix};

#[derive(Clone, Copy)]
pub(super) enum Infix {
    Logical(bool),
    Concat,
    Binary(Binary),
}

/// The operator that `symbol` stands for, and its precedence.
pub(super) fn infix(symbol: &str) -> Option<(Infix, u8)> {
    let compare = |comparison| (Infix::Binary(Binary::Compare(comparison)), 3);
    let arithmetic = |operator| Infix::Binary(Binary::Arithmetic(operator));
    Some(match symbol {
        "or" => (Infix::Logical(true), 1),
        "and" => (Infix::Logical(false), 2),
        "==" => compare(Comparison::Equal),
        "~=" => compare(Comparison::NotEqual),
        "<" => compare(Comparison::Less),
        "<=" => compare(Comparison::LessOrEqual),
        ">" => compare(Comparison::Greater),
        ">=" => compare(Comparison::GreaterOrEqual),
        ".." => (Infix::Concat, 4),
        "+" => (arithmetic(Arithmetic::Add), 5),
        "-" => (arithmetic(Arithmetic::Subtract), 5),
        "*" => (arithmetic(Arithmetic::Multiply), 6),
        "/" => (arithmetic(Arithmetic::Divide), 6),
        "%" => (arithmetic(Arithmetic::Modulo), 6),
        "^" => (arithmetic(Arithmetic::Power), 8),
        _ => return None,
    })
}

pub(super) fn combine(
    left: Expression,
    operator: Infix,
    right: Expression,
    line: u32,
) -> Expression {
    match (left, operator, right) {
        (Expression::Logical(kind, mut operands), Infix::Logical(stop), right) if kind == stop => {
            operands.push(right);
            Expression::Logical(stop, operands)
        }
        (left, Infix::Logical(stop), right) => Expression::Logical(stop, vec![left, right]),
        (left, Infix::Concat, Expression::Concat(mut operands, line)) => {
            operands.insert(0, left);
            Expression::Concat(operands, line)
        }
        (left, Infix::Concat, right) => Expression::Concat(vec![left, right], line),
        (Expression::Binary(first, mut operations), Infix::Binary(operator), right) => {
            operations.push(Operation(operator, right, line));
            Expression::Binary(first, operations)
        }
        (left, Infix::Binary(operator), right) => {
            Expression::Binary(Box::new(left), vec![Operation(operator, right, line)])
        }
    }
}

pub(super) fn with_suffixes(primary: Expression, suffixes: Vec<Suffix>) -> Expression {
    if suffixes.is_empty() {
        primary
    } else {
        Expression::Suffixed(Box::new(primary), suffixes)
    }
}
