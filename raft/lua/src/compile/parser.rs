//! A recursive descent parser for Lua 5.1.

mod operators;

use super::lexer::{END, Lexer, Token};
use super::scopes::Scopes;
use super::tree::{
    Block, Expression, Field, Function, Loop, Name, Statement, Suffix, Unary, Variable, VariableId,
};
use super::{Failure, LEVELS_MAX, Result, TOO_DEEP};
use crate::Value;
use operators::{combine, infix, with_suffixes};

const UNARY_PRECEDENCE: u8 = 7;

pub(super) fn parse(source: &[u8]) -> Result<(Box<Function>, Vec<Variable>)> {
    let mut parser = Parser {
        lexer: Lexer::new(source)?,
        scopes: Scopes::default(),
        level: 0,
    };
    parser.scopes.open_function(0);
    parser.scopes.current().tree.is_variadic = true;
    parser.scopes.current().tree.body = parser.statements()?;
    parser.lexer.require(END)?;
    Ok((parser.scopes.close_function(), parser.scopes.variables))
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    scopes: Scopes,
    level: usize,
}

impl Parser<'_> {
    fn descend(&mut self) -> Result {
        self.level += 1;
        if self.level > LEVELS_MAX {
            return Err(Failure::new(self.lexer.line, TOO_DEEP));
        }
        Ok(())
    }

    fn at_block_end(&self) -> bool {
        matches!(
            self.lexer.symbol(),
            "else" | "elseif" | "end" | "until" | END
        )
    }

    fn statements(&mut self) -> Result<Block> {
        self.descend()?;
        let mut block = Vec::new();
        while !self.at_block_end()
            && !matches!(block.last(), Some(Statement::Return(_) | Statement::Break))
        {
            block.push(self.statement()?);
            self.lexer.accept(";")?;
        }
        self.level -= 1;
        Ok(block)
    }

    fn scoped<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let local_count = self.scopes.current().locals.len();
        let result = parse(self);
        if result.is_ok() {
            self.scopes.close_block(local_count);
        }
        result
    }

    fn loop_body(&mut self) -> Result<Block> {
        self.scopes.current().loop_depth += 1;
        let body = self.statements()?;
        self.scopes.current().loop_depth -= 1;
        Ok(body)
    }

    fn statement(&mut self) -> Result<Statement> {
        let line = self.lexer.line;
        let parse: fn(&mut Self, u32) -> Result<Statement> = match self.lexer.symbol() {
            "if" => Self::conditional,
            "while" => Self::while_loop,
            "for" => |parser, line| parser.scoped(|parser| parser.for_loop(line)),
            "repeat" => |parser, line| parser.scoped(|parser| parser.repeat_loop(line)),
            "function" => Self::function_statement,
            "local" => Self::local,
            "do" => |parser, line| {
                let body = parser.scoped(Self::statements)?;
                parser.lexer.close("end", "do", line)?;
                Ok(Statement::Do(body))
            },
            "return" => |parser, _| {
                if parser.at_block_end() || parser.lexer.symbol() == ";" {
                    return Ok(Statement::Return(Vec::new()));
                }
                parser.expressions().map(Statement::Return)
            },
            "break" => |parser, _| match parser.scopes.current().loop_depth {
                0 => Err(parser.lexer.error("no loop to break")),
                _ => Ok(Statement::Break),
            },
            _ => return self.call_or_assignment(),
        };
        self.lexer.advance()?;
        parse(self, line)
    }

    fn conditional(&mut self, line: u32) -> Result<Statement> {
        let mut arms = Vec::new();
        while arms.is_empty() || self.lexer.accept("elseif")? {
            let condition = self.expression(0)?;
            self.lexer.require("then")?;
            arms.push((condition, self.scoped(Self::statements)?));
        }
        let otherwise = if self.lexer.accept("else")? {
            self.scoped(Self::statements)?
        } else {
            Vec::new()
        };
        self.lexer.close("end", "if", line)?;
        Ok(Statement::If(arms, otherwise))
    }

    fn while_loop(&mut self, line: u32) -> Result<Statement> {
        let condition = self.expression(0)?;
        self.lexer.require("do")?;
        let body = self.scoped(Self::loop_body)?;
        self.lexer.close("end", "while", line)?;
        Ok(Statement::While(condition, body))
    }

    fn repeat_loop(&mut self, line: u32) -> Result<Statement> {
        let body = self.loop_body()?;
        self.lexer.close("until", "repeat", line)?;
        Ok(Statement::Repeat(body, self.expression(0)?))
    }

    fn for_loop(&mut self, line: u32) -> Result<Statement> {
        let names = self.list(|parser| parser.lexer.name())?;
        let is_numeric = names.len() == 1 && self.lexer.symbol() != "in";
        let values = if is_numeric {
            self.range()?
        } else {
            self.lexer.require("in")?;
            self.expressions()?
        };
        self.lexer.require("do")?;
        // After the values of the loop, which do not see its variables.
        let variables = self.declare(names)?;
        let body = self.loop_body()?;
        self.lexer.close("end", "for", line)?;
        Ok(Statement::For(Box::new(Loop {
            is_numeric,
            variables,
            values,
            body,
            line,
        })))
    }

    fn range(&mut self) -> Result<Vec<Expression>> {
        if !self.lexer.accept("=")? {
            return Err(self.lexer.error("'=' or 'in' expected"));
        }
        let start = self.expression(0)?;
        self.lexer.require(",")?;
        let limit = self.expression(0)?;
        let step = if self.lexer.accept(",")? {
            self.expression(0)?
        } else {
            Expression::Literal(Value::Number(1.0))
        };
        Ok(vec![start, limit, step])
    }

    fn declare(&mut self, names: Vec<Name>) -> Result<Vec<VariableId>> {
        names
            .into_iter()
            .map(|name| self.scopes.declare(name, self.lexer.line))
            .collect()
    }

    fn local(&mut self, line: u32) -> Result<Statement> {
        if self.lexer.accept("function")? {
            // Before the body, which may call the function.
            let variable = self.scopes.declare(self.lexer.name()?, line)?;
            return Ok(Statement::LocalFunction(
                variable,
                self.function(false, line)?,
            ));
        }
        let names = self.list(|parser| parser.lexer.name())?;
        let values = if self.lexer.accept("=")? {
            self.expressions()?
        } else {
            Vec::new()
        };
        // After the values: `local x = x` reads the outer variable.
        Ok(Statement::Local(self.declare(names)?, values))
    }

    fn function_statement(&mut self, line: u32) -> Result<Statement> {
        let variable = self.scopes.resolve(self.lexer.name()?, line)?;
        let (mut path, mut is_method) = (Vec::new(), false);
        while !is_method && matches!(self.lexer.symbol(), "." | ":") {
            is_method = self.lexer.symbol() == ":";
            path.push(self.index()?);
        }
        let function = self.function(is_method, line)?;
        Ok(Statement::Assign(
            vec![with_suffixes(variable, path)],
            vec![function],
            line,
        ))
    }

    fn call_or_assignment(&mut self) -> Result<Statement> {
        let mut target = self.suffixed()?;
        if target.is_call() {
            return Ok(Statement::Call(target));
        }
        let mut targets = Vec::new();
        loop {
            if target.is_call() || matches!(target, Expression::Parenthesized(_)) {
                return Err(self.lexer.error("syntax error"));
            }
            targets.push(target);
            if !self.lexer.accept(",")? {
                break;
            }
            target = self.suffixed()?;
        }
        self.lexer.require("=")?;
        Ok(Statement::Assign(
            targets,
            self.expressions()?,
            self.lexer.previous_line,
        ))
    }

    fn function(&mut self, is_method: bool, line: u32) -> Result<Expression> {
        self.scopes.open_function(line);
        self.parameters(is_method)?;
        self.scopes.current().tree.body = self.statements()?;
        self.lexer.close("end", "function", line)?;
        Ok(Expression::Function(self.scopes.close_function()))
    }

    fn parameters(&mut self, is_method: bool) -> Result {
        let mut names = Vec::from_iter(is_method.then(|| Name::from(*b"self")));
        self.lexer.require("(")?;
        let mut more = self.lexer.symbol() != ")";
        while more && self.lexer.symbol() != "..." {
            if !matches!(self.lexer.token, Token::Name(_)) {
                return Err(self.lexer.error("<name> or '...' expected"));
            }
            names.push(self.lexer.name()?);
            more = self.lexer.accept(",")?;
        }
        self.scopes.current().tree.parameters = self.declare(names)?;
        if more {
            self.lexer.advance()?;
            let arg = self.scopes.declare(Name::from(*b"arg"), self.lexer.line)?;
            self.scopes.current().tree.arg = Some(arg);
            self.scopes.current().tree.is_variadic = true;
        }
        self.lexer.require(")")
    }

    fn list<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::with_capacity(1);
        while items.is_empty() || self.lexer.accept(",")? {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn expressions(&mut self) -> Result<Vec<Expression>> {
        self.list(|parser| parser.expression(0))
    }

    /// Parses an expression whose operators bind more tightly than `floor`.
    fn expression(&mut self, floor: u8) -> Result<Expression> {
        self.descend()?;
        let mut left = match self.lexer.symbol() {
            "-" => self.unary(Unary::Negate),
            "not" => self.unary(Unary::Not),
            "#" => self.unary(Unary::Length),
            _ => self.simple(),
        }?;
        while let Some((operator, precedence)) = infix(self.lexer.symbol())
            && precedence > floor
        {
            let groups_right = matches!(self.lexer.symbol(), ".." | "^");
            self.lexer.advance()?;
            let right = self.expression(precedence - u8::from(groups_right))?;
            left = combine(left, operator, right, self.lexer.previous_line);
        }
        self.level -= 1;
        Ok(left)
    }

    fn unary(&mut self, operator: Unary) -> Result<Expression> {
        self.lexer.advance()?;
        let operand = self.expression(UNARY_PRECEDENCE)?;
        Ok(Expression::Unary(
            operator,
            Box::new(operand),
            self.lexer.previous_line,
        ))
    }

    fn simple(&mut self) -> Result<Expression> {
        let expression = match &self.lexer.token {
            Token::Number(number) => Expression::Literal(Value::Number(*number)),
            Token::String(text) => Expression::String(text.clone()),
            Token::Symbol("nil") => Expression::Literal(Value::Nil),
            Token::Symbol(word @ ("true" | "false")) => {
                Expression::Literal((*word == "true").into())
            }
            Token::Symbol("...") => {
                let function = &mut self.scopes.current().tree;
                if !function.is_variadic {
                    return Err(self
                        .lexer
                        .error("cannot use '...' outside a vararg function"));
                }
                function.uses_varargs = true;
                Expression::Varargs
            }
            Token::Symbol("{") => return self.table(),
            Token::Symbol("function") => {
                self.lexer.advance()?;
                return self.function(false, self.lexer.line);
            }
            _ => return self.suffixed(),
        };
        self.lexer.advance()?;
        Ok(expression)
    }

    fn primary(&mut self) -> Result<Expression> {
        let line = self.lexer.line;
        if let Token::Name(_) = self.lexer.token {
            return self.scopes.resolve(self.lexer.name()?, line);
        }
        if !self.lexer.accept("(")? {
            return Err(self.lexer.error("unexpected symbol"));
        }
        let inner = self.expression(0)?;
        self.lexer.close(")", "(", line)?;
        Ok(Expression::Parenthesized(Box::new(inner)))
    }

    fn suffixed(&mut self) -> Result<Expression> {
        let primary = self.primary()?;
        let mut suffixes = Vec::new();
        loop {
            let suffix = match self.lexer.token {
                Token::Symbol("." | "[") => self.index(),
                Token::Symbol(":" | "(" | "{") | Token::String(_) => self.call(),
                _ => return Ok(with_suffixes(primary, suffixes)),
            };
            suffixes.push(suffix?);
        }
    }

    fn index(&mut self) -> Result<Suffix> {
        if self.lexer.symbol() != "[" {
            self.lexer.advance()?;
            return Ok(Suffix::Index(
                Expression::String(self.lexer.name()?),
                self.lexer.previous_line,
            ));
        }
        Ok(Suffix::Index(self.key()?, self.lexer.previous_line))
    }

    /// Parses `[expression]` or a name.
    fn key(&mut self) -> Result<Expression> {
        if !self.lexer.accept("[")? {
            return self.lexer.name().map(Expression::String);
        }
        let key = self.expression(0)?;
        self.lexer.require("]")?;
        Ok(key)
    }

    fn call(&mut self) -> Result<Suffix> {
        let method = if self.lexer.accept(":")? {
            Some(self.lexer.name()?)
        } else {
            None
        };
        let line = self.lexer.line;
        let arguments = match self.lexer.token {
            Token::Symbol("{") | Token::String(_) => vec![self.simple()?],
            Token::Symbol("(") if line != self.lexer.previous_line => {
                return Err(self
                    .lexer
                    .error("ambiguous syntax (function call x new statement)"));
            }
            Token::Symbol("(") => {
                self.lexer.advance()?;
                let arguments = if self.lexer.symbol() == ")" {
                    Vec::new()
                } else {
                    self.expressions()?
                };
                self.lexer.close(")", "(", line)?;
                arguments
            }
            _ => return Err(self.lexer.error("function arguments expected")),
        };
        Ok(Suffix::Call(method, arguments, line))
    }

    fn table(&mut self) -> Result<Expression> {
        let line = self.lexer.line;
        self.lexer.advance()?;
        let mut fields = Vec::new();
        while self.lexer.symbol() != "}" {
            fields.push(self.field()?);
            if !self.lexer.accept(",")? && !self.lexer.accept(";")? {
                break;
            }
        }
        self.lexer.close("}", "{", line)?;
        Ok(Expression::Table(fields))
    }

    fn field(&mut self) -> Result<Field> {
        let has_key = if let Token::Name(_) = self.lexer.token {
            let mut ahead = self.lexer.clone();
            ahead.advance()?;
            ahead.symbol() == "="
        } else {
            self.lexer.symbol() == "["
        };
        if !has_key {
            return self.expression(0).map(Field::Positional);
        }
        let key = self.key()?;
        self.lexer.require("=")?;
        Ok(Field::Keyed(
            key,
            self.expression(0)?,
            self.lexer.previous_line,
        ))
    }
}
