//! Parses the input of `kelp batch` and `kelp txn`: lines of words, or JSON.

use std::path::Path;

use kelp_client::{Condition, Expiry, Operation, Revision};
use kelp_command::Failure;
use kelp_transfer::record::{RecordError, unescape};
use kelp_transfer::text;

use crate::data::expire::{TtlError, parse_ttl};

mod json;
#[cfg(test)]
mod tests;

/// More than any script within the limits needs: each byte may be written as four.
const SCRIPT_BYTES_MAX: u64 = 64 << 20;

/// The command that a script is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Puts and deletes.
    Batch,
    /// Tests, and steps for both outcomes.
    Transaction,
}

/// A parsed script.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Script {
    pub(crate) tests: Vec<Test>,
    pub(crate) then: Vec<Step>,
    pub(crate) otherwise: Vec<Step>,
}

/// A condition on a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Test {
    pub(crate) key: Vec<u8>,
    pub(crate) expected: Expected,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    Value(Vec<u8>),
    Revision(u64),
    Exists,
    Absent,
}

impl Test {
    pub(crate) fn condition(&self) -> Condition<'_> {
        match &self.expected {
            Expected::Value(value) => Condition::Value(value),
            Expected::Revision(revision) => Condition::Revision(Revision::new(*revision)),
            Expected::Exists => Condition::Exists,
            Expected::Absent => Condition::Absent,
        }
    }
}

/// One operation with its own bytes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Put { key: Vec<u8>, value: Vec<u8> },
    Get { key: Vec<u8> },
    Delete { key: Vec<u8> },
    Expire { key: Vec<u8>, expiry: Expiry },
    DeleteRange { start: Vec<u8>, end: Vec<u8> },
}

impl Step {
    pub(crate) fn borrow(&self) -> Operation<'_> {
        match self {
            Self::Put { key, value } => Operation::Put { key, value },
            Self::Get { key } => Operation::Get { key },
            Self::Delete { key } => Operation::Delete { key },
            Self::Expire { key, expiry } => Operation::expire(key, *expiry),
            Self::DeleteRange { start, end } => Operation::DeleteRange { start, end },
        }
    }
}

/// A syntax error in one line.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum LineError {
    #[error("a word begins with a double quote and does not end with one")]
    Quote,
    #[error(transparent)]
    Word(#[from] RecordError),
    #[error("'{0}' is no revision")]
    Revision(String),
    #[error(transparent)]
    Ttl(#[from] TtlError),
    #[error("not one of: put KEY VALUE, del KEY")]
    NotOfBatch,
    #[error(
        "not one of: if KEY = VALUE, if KEY revision N, if KEY exists, if KEY absent, and after \
         then or else: put KEY VALUE, get KEY, del KEY, del-range START END, expire KEY DURATION, persist \
         KEY"
    )]
    NotOfTransaction,
}

/// Reads the script at `path`; `-` is standard input. `lines` take the place of the file.
pub(crate) fn read(path: &Path, lines: Option<Vec<u8>>, kind: Kind) -> Result<Script, Failure> {
    let text = lines.map_or_else(|| text::read(path, SCRIPT_BYTES_MAX), Ok)?;
    parse(&text, kind).map_err(Failure::usage)
}

fn parse(text: &[u8], kind: Kind) -> Result<Script, String> {
    if kind == Kind::Transaction && text.trim_ascii_start().starts_with(b"{") {
        return json::parse(text);
    }
    let mut script = Script::default();
    let line_end = if text.contains(&b'\n') { b'\n' } else { b'\r' };
    for (number, line) in (1..).zip(text.split(|byte| *byte == line_end)) {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let added = words(line).and_then(|words| add(&mut script, kind, words));
        added.map_err(|error| format!("line {number}: {error}"))?;
    }
    Ok(script)
}

fn add(script: &mut Script, kind: Kind, words: Vec<Vec<u8>>) -> Result<(), LineError> {
    let mut words = words.into_iter();
    let Some(first) = words.next() else {
        return Ok(());
    };
    let rest: Vec<_> = words.collect();
    if kind == Kind::Batch {
        let step = step(&first, rest)?
            .filter(|step| matches!(step, Step::Put { .. } | Step::Delete { .. }));
        script.then.push(step.ok_or(LineError::NotOfBatch)?);
        return Ok(());
    }
    let branch = match &first[..] {
        b"if" => {
            script.tests.push(test(rest)?);
            return Ok(());
        }
        b"then" => &mut script.then,
        b"else" => &mut script.otherwise,
        _ => return Err(LineError::NotOfTransaction),
    };
    let mut rest = rest.into_iter();
    let verb = rest.next().ok_or(LineError::NotOfTransaction)?;
    let step = step(&verb, rest.collect())?;
    branch.push(step.ok_or(LineError::NotOfTransaction)?);
    Ok(())
}

fn test(words: Vec<Vec<u8>>) -> Result<Test, LineError> {
    let mut words = words.into_iter();
    let (key, relation, operand) = (words.next(), words.next(), words.next());
    let expected = match (relation.as_deref(), operand, words.next()) {
        (Some(b"="), Some(value), None) => Expected::Value(value),
        (Some(b"revision"), Some(number), None) => {
            let number = String::from_utf8_lossy(&number).into_owned();
            let revision = number.parse();
            Expected::Revision(revision.map_err(|_| LineError::Revision(number))?)
        }
        (Some(b"exists"), None, None) => Expected::Exists,
        (Some(b"absent"), None, None) => Expected::Absent,
        _ => return Err(LineError::NotOfTransaction),
    };
    let key = key.ok_or(LineError::NotOfTransaction)?;
    Ok(Test { key, expected })
}

/// `None` if the words are not a valid step.
fn step(verb: &[u8], words: Vec<Vec<u8>>) -> Result<Option<Step>, TtlError> {
    let mut words = words.into_iter();
    let Some(first) = words.next() else {
        return Ok(None);
    };
    let second = words.next();
    let step = match (verb, second) {
        (b"put", Some(value)) => Step::Put { key: first, value },
        (b"get", None) => Step::Get { key: first },
        (b"del", None) => Step::Delete { key: first },
        (b"expire", Some(duration)) => Step::Expire {
            key: first,
            expiry: Expiry::After(parse_ttl(&String::from_utf8_lossy(&duration))?),
        },
        (b"persist", None) => Step::Expire {
            key: first,
            expiry: Expiry::Never,
        },
        (b"del-range", Some(end)) => Step::DeleteRange { start: first, end },
        _ => return Ok(None),
    };
    Ok(words.next().is_none().then_some(step))
}

/// The words of a line, without their quotes and escapes.
fn words(line: &[u8]) -> Result<Vec<Vec<u8>>, LineError> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while let Some(first) = rest.first() {
        let (word, behind) = if *first == b'"' {
            let quoted = &rest[1..];
            let end = quoted.iter().position(|byte| *byte == b'"');
            let (word, behind) = quoted.split_at(end.ok_or(LineError::Quote)?);
            (word, &behind[1..])
        } else {
            let end = rest.iter().position(u8::is_ascii_whitespace);
            rest.split_at(end.unwrap_or(rest.len()))
        };
        if !behind.first().is_none_or(u8::is_ascii_whitespace) {
            return Err(LineError::Quote);
        }
        words.push(unescape(word)?);
        rest = behind.trim_ascii_start();
    }
    Ok(words)
}
