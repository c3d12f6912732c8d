//! `cjson.decode`, with the extensions and messages of the library in Redis.

use super::format::take_while;
use super::json::{ESCAPES, OFF};
use crate::{Error, Id, Result, Value, Vm, number};

const TOKEN_STEPS: usize = 3;

pub(super) fn decode(vm: &mut Vm<'_>) -> Result {
    vm.has_used_json = true;
    vm.require(vm.arguments().len() == 1, 1, "expected 1 argument")?;
    let text = vm.text_argument(1)?;
    if let [0, _, ..] | [_, 0, ..] = *text {
        return Err(vm.error("JSON parser does not support UTF-16 or UTF-32"));
    }
    vm.charge(text.len() / 4)?;
    let mut decoder = Decoder {
        vm,
        length: text.len(),
        rest: &text,
        start: 0,
        token: Token::End,
        levels: Vec::new(),
    };
    decoder.advance()?;
    let root = decoder.value()?;
    while let Some(level) = decoder.levels.pop() {
        decoder.member(level)?;
    }
    decoder.expect(Token::End, "the end")?;
    vm.push(root)
}

#[derive(Clone, Copy, PartialEq)]
enum Token {
    Scalar(Value),
    Punctuation(u8),
    End,
    Invalid(&'static str),
}

/// An array or object that is not yet closed.
#[derive(Clone, Copy)]
struct Level {
    table: Id,
    is_object: bool,
    count: usize,
}

struct Decoder<'a, 'h> {
    vm: &'a mut Vm<'h>,
    length: usize,
    rest: &'a [u8],
    /// The offset of the token, or of the mistake in it.
    start: usize,
    token: Token,
    levels: Vec<Level>,
}

impl Decoder<'_, '_> {
    /// Reads a scalar, or opens a table that [`Self::member`] then fills.
    fn value(&mut self) -> Result<Value> {
        let value = match self.token {
            Token::Scalar(value) => value,
            Token::Punctuation(bracket @ (b'[' | b'{')) => {
                let (depth, at) = (self.levels.len() + 1, self.start + 1);
                if depth > self.vm.json.decode_depth_max {
                    return Err(self.vm.error(format!(
                        "Found too many nested data structures ({depth}) at character {at}"
                    )));
                }
                let table = self.vm.table(Vec::new())?;
                if let (b'[', Some(metatable)) = (bracket, self.vm.json.array_metatable) {
                    self.vm.set_metatable(table, Some(metatable))?;
                }
                self.levels.push(Level {
                    table,
                    is_object: bracket == b'{',
                    count: 0,
                });
                Value::Table(table)
            }
            _ => return Err(self.unexpected("value")),
        };
        self.advance()?;
        Ok(value)
    }

    fn member(&mut self, mut level: Level) -> Result {
        let (bracket, expected) = if level.is_object {
            (b'}', "comma or object end")
        } else {
            (b']', "comma or array end")
        };
        if self.token == Token::Punctuation(bracket) {
            return self.advance();
        }
        if level.count > 0 {
            self.expect(Token::Punctuation(b','), expected)?;
        }
        level.count += 1;
        self.levels.push(level);
        let mut key = Value::from(level.count);
        if level.is_object {
            if !matches!(self.token, Token::Scalar(Value::String(_))) {
                return Err(self.unexpected("object key string"));
            }
            key = self.value()?;
            self.expect(Token::Punctuation(b':'), "colon")?;
        }
        let value = self.value()?;
        self.vm.set(level.table, key, value)
    }

    fn expect(&mut self, token: Token, expected: &str) -> Result {
        if self.token == token {
            self.advance()
        } else {
            Err(self.unexpected(expected))
        }
    }

    fn unexpected(&mut self, expected: &str) -> Error {
        let found = match self.token {
            Token::Scalar(Value::String(_)) => "T_STRING",
            Token::Scalar(Value::Number(_)) => "T_NUMBER",
            Token::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::Punctuation(b'{') => "T_OBJ_BEGIN",
            Token::Punctuation(b'}') => "T_OBJ_END",
            Token::Punctuation(b'[') => "T_ARR_BEGIN",
            Token::Punctuation(b']') => "T_ARR_END",
            Token::Punctuation(b':') => "T_COLON",
            Token::Punctuation(_) => "T_COMMA",
            Token::End => "T_END",
            Token::Invalid(problem) => problem,
        };
        self.vm.error(format!(
            "Expected {expected} but found {found} at character {}",
            self.start + 1
        ))
    }

    fn advance(&mut self) -> Result {
        self.vm.charge(TOKEN_STEPS)?;
        take_while(&mut self.rest, |byte| {
            matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
        });
        self.start = self.length - self.rest.len();
        let (token, length) = match self.rest {
            [] | [0, ..] => (Token::End, 0),
            [byte @ (b'{' | b'}' | b'[' | b']' | b':' | b','), ..] => {
                (Token::Punctuation(*byte), 1)
            }
            [b'"', ..] => (self.string()?, 0),
            rest if rest.starts_with(b"true") => (Token::Scalar(true.into()), 4),
            rest if rest.starts_with(b"false") => (Token::Scalar(false.into()), 5),
            rest if rest.starts_with(b"null") => (Token::Scalar(Value::Null), 4),
            _ => self.number(),
        };
        (self.token, self.rest) = (token, &self.rest[length..]);
        Ok(())
    }

    fn number(&self) -> (Token, usize) {
        let is_lenient = self.vm.json.decode_invalid != OFF;
        let is_allowed = match self.rest.strip_prefix(b"-").unwrap_or(self.rest) {
            [b'0', b'0'..=b'9' | b'x' | b'X', ..] | [b'+' | b'A'..=b'z', ..] => is_lenient,
            _ => !self.rest.starts_with(b"."),
        };
        match (number::parse_prefix(self.rest), self.rest) {
            (Some((number, length)), _) if is_allowed => {
                let steps = number::parse_steps(length, Some(number));
                self.vm.heap.meter.count(steps);
                (Token::Scalar(number.into()), length)
            }
            (_, [b'-' | b'0'..=b'9', ..]) => (Token::Invalid("invalid number"), 0),
            (_, [b'+', ..]) if is_lenient => (Token::Invalid("invalid number"), 0),
            _ => (Token::Invalid("invalid token"), 0),
        }
    }

    fn string(&mut self) -> Result<Token> {
        self.rest = &self.rest[1..];
        let mut text = Vec::new();
        let problem = loop {
            let plain = take_while(&mut self.rest, |byte| !matches!(byte, 0 | b'"' | b'\\'));
            self.vm.append(&mut text, plain)?;
            match self.rest {
                [b'"', rest @ ..] => {
                    self.rest = rest;
                    return self.vm.string(text).map(Token::Scalar);
                }
                [b'\\', b'u', ..] => {
                    let units = self.rest.chunks(6).map_while(code_unit);
                    let Some(Ok(character)) = char::decode_utf16(units).next() else {
                        break "invalid unicode escape code";
                    };
                    text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                    self.rest = &self.rest[6 * character.len_utf16()..];
                }
                [b'\\', rest @ ..] => {
                    let escape = ESCAPES
                        .iter()
                        .find(|(_, letter)| rest.first() == Some(letter));
                    let Some((byte, _)) = escape else {
                        break "invalid escape code";
                    };
                    text.push(*byte);
                    self.rest = &rest[1..];
                }
                _ => break "unexpected end of string",
            }
        };
        self.start = self.length - self.rest.len();
        Ok(Token::Invalid(problem))
    }
}

/// Parses `\uXXXX`.
fn code_unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.strip_prefix(b"\\u")?.get(..4)?;
    digits.iter().try_fold(0, |unit, digit| {
        Some(unit << 4 | char::from(*digit).to_digit(16)? as u16)
    })
}
