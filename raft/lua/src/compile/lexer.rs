//! Splits source text into tokens, one at a time.

use super::tree::Name;
use super::{Failure, Result};
use crate::number;

const KEYWORDS: [&str; 21] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
    "nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
];
/// Longer symbols come before their prefixes.
const SYMBOLS: [&str; 26] = [
    "(", ")", ",", "...", "..", ".", "==", "=", "[", "]", "{", "}", "~=", "<=", ">=", "<", ">",
    "+", "-", "*", "/", "%", "^", "#", ";", ":",
];
pub(super) const END: &str = "<eof>";

#[derive(Clone)]
pub(super) enum Token {
    /// A keyword, an operator or [`END`].
    Symbol(&'static str),
    Name(Name),
    String(Name),
    Number(f64),
    Unknown(u8),
}

#[derive(Clone)]
pub(super) struct Lexer<'a> {
    source: &'a [u8],
    start: usize,
    position: usize,
    pub(super) token: Token,
    pub(super) line: u32,
    /// The line on which the previous token ended.
    pub(super) previous_line: u32,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(source: &'a [u8]) -> Result<Self> {
        let mut lexer = Self {
            source,
            start: 0,
            position: 0,
            token: Token::Symbol(END),
            line: 1,
            previous_line: 1,
        };
        lexer.advance()?;
        Ok(lexer)
    }

    pub(super) fn advance(&mut self) -> Result {
        self.previous_line = self.line;
        self.skip_space()?;
        self.start = self.position;
        self.token = self.read_token()?;
        Ok(())
    }

    /// The current token if it is a symbol, or else the empty string.
    pub(super) fn symbol(&self) -> &'static str {
        if let Token::Symbol(symbol) = self.token {
            symbol
        } else {
            ""
        }
    }

    pub(super) fn accept(&mut self, symbol: &str) -> Result<bool> {
        let found = self.symbol() == symbol;
        if found {
            self.advance()?;
        }
        Ok(found)
    }

    pub(super) fn require(&mut self, symbol: &str) -> Result {
        self.close(symbol, "", self.line)
    }

    /// Requires the `symbol` that closes the `opener` on `line`.
    pub(super) fn close(&mut self, symbol: &str, opener: &str, line: u32) -> Result {
        if self.accept(symbol)? {
            Ok(())
        } else if line == self.line {
            Err(self.error(&format!("'{symbol}' expected")))
        } else {
            Err(self.error(&format!(
                "'{symbol}' expected (to close '{opener}' at line {line})"
            )))
        }
    }

    pub(super) fn name(&mut self) -> Result<Name> {
        let Token::Name(name) = self.token.clone() else {
            return Err(self.error("'<name>' expected"));
        };
        self.advance()?;
        Ok(name)
    }

    /// An error at the current token.
    pub(super) fn error(&self, message: &str) -> Failure {
        match self.token {
            Token::Symbol(symbol) => self.near(message, symbol.as_bytes()),
            Token::Unknown(byte) if byte.is_ascii_control() => {
                self.near(message, format!("char({byte})").as_bytes())
            }
            _ => self.near(message, self.lexeme()),
        }
    }

    fn near(&self, message: &str, text: &[u8]) -> Failure {
        let text = String::from_utf8_lossy(text);
        Failure::new(self.line, format!("{message} near '{text}'"))
    }

    fn lexeme(&self) -> &'a [u8] {
        &self.source[self.start..self.position]
    }

    fn rest(&self) -> &'a [u8] {
        &self.source[self.position..]
    }

    fn skip_while(&mut self, accept: impl Fn(u8) -> bool) {
        self.position += self.rest().iter().take_while(|byte| accept(**byte)).count();
    }

    fn skip_newline(&mut self) -> bool {
        self.position += match self.rest() {
            [b'\r', b'\n', ..] | [b'\n', b'\r', ..] => 2,
            [b'\r' | b'\n', ..] => 1,
            _ => return false,
        };
        self.line += 1;
        true
    }

    fn skip_space(&mut self) -> Result {
        loop {
            while self.skip_newline() {}
            match self.rest() {
                [b'-', b'-', ..] => {
                    self.position += 2;
                    match self.long_bracket(b'[') {
                        Some(length) => drop(self.long_text(length, "unfinished long comment")?),
                        None => self.skip_while(|byte| !matches!(byte, b'\r' | b'\n')),
                    }
                }
                [byte, ..] if number::is_space(*byte) => self.position += 1,
                _ => return Ok(()),
            }
        }
    }

    fn read_token(&mut self) -> Result<Token> {
        if let Some(length) = self.long_bracket(b'[') {
            return self
                .long_text(length, "unfinished long string")
                .map(Token::String);
        }
        let rest = self.rest();
        match rest {
            [] => Ok(Token::Symbol(END)),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number(),
            [quote @ (b'"' | b'\''), ..] => self.quoted(*quote),
            [b'[', b'=', ..] => {
                self.position += 1;
                self.skip_while(|byte| byte == b'=');
                Err(self.near("invalid long string delimiter", self.lexeme()))
            }
            [byte, ..] if is_word(*byte) => {
                self.skip_while(is_word);
                let word = self.lexeme();
                let keyword = KEYWORDS
                    .into_iter()
                    .find(|keyword| keyword.as_bytes() == word);
                Ok(keyword.map_or_else(|| Token::Name(word.into()), Token::Symbol))
            }
            [byte, ..] => {
                let symbol = SYMBOLS
                    .into_iter()
                    .find(|symbol| rest.starts_with(symbol.as_bytes()));
                self.position += symbol.map_or(1, str::len);
                Ok(symbol.map_or(Token::Unknown(*byte), Token::Symbol))
            }
        }
    }

    fn number(&mut self) -> Result<Token> {
        self.skip_while(|byte| byte.is_ascii_digit() || byte == b'.');
        if let [b'e' | b'E', b'+' | b'-', ..] = self.rest() {
            self.position += 2;
        }
        self.skip_while(is_word);
        number::parse(self.lexeme())
            .map(Token::Number)
            .ok_or_else(|| self.near("malformed number", self.lexeme()))
    }

    /// The length of the delimiter, such as `[==[`, that starts here.
    fn long_bracket(&self, bracket: u8) -> Option<usize> {
        let rest = self.rest().strip_prefix(&[bracket])?;
        let level = rest.iter().take_while(|byte| **byte == b'=').count();
        (rest.get(level) == Some(&bracket)).then_some(level + 2)
    }

    fn long_text(&mut self, delimiter_bytes: usize, unfinished: &str) -> Result<Name> {
        self.position += delimiter_bytes;
        self.skip_newline();
        let mut text = Vec::new();
        while self.long_bracket(b']') != Some(delimiter_bytes) {
            if self.skip_newline() {
                text.push(b'\n');
            } else if delimiter_bytes == 2 && self.rest().starts_with(b"[[") {
                return Err(self.near("nesting of [[...]] is deprecated", b"["));
            } else {
                text.push(self.next_byte(unfinished)?);
            }
        }
        self.position += delimiter_bytes;
        Ok(text.into())
    }

    fn next_byte(&mut self, unfinished: &str) -> Result<u8> {
        let byte = self
            .rest()
            .first()
            .ok_or_else(|| self.near(unfinished, END.as_bytes()))?;
        self.position += 1;
        Ok(*byte)
    }

    fn quoted(&mut self, quote: u8) -> Result<Token> {
        self.position += 1;
        let mut text = vec![quote];
        loop {
            match self.next_byte("unfinished string")? {
                b'\r' | b'\n' => return Err(self.near("unfinished string", &text)),
                b'\\' => text.push(self.escape(&text)?),
                byte if byte == quote => return Ok(Token::String(text[1..].into())),
                byte => text.push(byte),
            }
        }
    }

    fn escape(&mut self, before: &[u8]) -> Result<u8> {
        if self.skip_newline() {
            return Ok(b'\n');
        }
        Ok(match self.next_byte("unfinished string")? {
            b'a' => 7,
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 11,
            first @ b'0'..=b'9' => {
                let mut code = u32::from(first - b'0');
                let following = self.rest().iter().take(2);
                for digit in following.take_while(|byte| byte.is_ascii_digit()) {
                    code = code * 10 + u32::from(digit - b'0');
                    self.position += 1;
                }
                u8::try_from(code).map_err(|_| self.near("escape sequence too large", before))?
            }
            other => other,
        })
    }
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}
