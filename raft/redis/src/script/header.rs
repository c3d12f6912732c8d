//! The `#!` line of a script or library, and the flags of scripts and functions.

use bytes::Bytes;

use crate::arguments::{is, shown};
use crate::{Error, Result};

/// In the order of their bits. The last three have no effect, because every node serves every key.
const FLAG_NAMES: [&str; 5] = [
    "no-writes",
    "allow-oom",
    "allow-stale",
    "no-cluster",
    "allow-cross-slot-keys",
];

pub(super) const INVALID_NAME: &str = "Library names can only contain letters, numbers, or \
    underscores(_) and must be at least one character long";

#[derive(Clone, Copy, Default)]
pub(super) struct Flags(pub(super) u8);

impl Flags {
    /// Adds a flag; `None` if it is unknown.
    pub(super) fn with(self, name: &[u8]) -> Option<Self> {
        let bit = FLAG_NAMES
            .iter()
            .position(|known| known.as_bytes() == name)?;
        Some(Self(self.0 | 1 << bit))
    }

    pub(super) fn forbids_writes(self) -> bool {
        self.0 & 1 != 0
    }

    pub(super) fn allows_full_store(self) -> bool {
        self.0 & 2 != 0
    }

    pub(super) fn names(self) -> impl Iterator<Item = &'static str> {
        (0..)
            .zip(FLAG_NAMES)
            .filter_map(move |(bit, name)| (self.0 >> bit & 1 != 0).then_some(name))
    }
}

/// The source without its `#!` line. The line end stays, so that line numbers do not change.
pub(super) fn code(source: &[u8]) -> &[u8] {
    if !source.starts_with(b"#!") {
        return source;
    }
    &source[source.iter().take_while(|byte| **byte != b'\n').count()..]
}

pub(super) fn script_flags(source: &[u8]) -> Result<Option<Flags>> {
    if !source.starts_with(b"#!") {
        return Ok(None);
    }
    if code(source).is_empty() {
        return Err(Error::of("ERR Invalid script shebang"));
    }
    let words = words(source).ok_or(Error::of("ERR Invalid engine in script shebang"))?;
    if words[0] != b"#!lua" {
        return Err(error_about(
            "Unexpected engine in script shebang",
            &words[0],
        ));
    }
    let mut flags = Flags::default();
    for word in &words[1..] {
        let names = word
            .strip_prefix(b"flags=")
            .ok_or_else(|| error_about("Unknown lua shebang option", word))?;
        for name in names
            .split(|byte| *byte == b',')
            .filter(|_| !names.is_empty())
        {
            flags = flags
                .with(name)
                .ok_or_else(|| error_about("Unexpected flag in script shebang", name))?;
        }
    }
    Ok(Some(flags))
}

pub(super) fn library_name(source: &[u8]) -> Result<Bytes> {
    if !source.starts_with(b"#!") {
        return Err(Error::of("ERR Missing library metadata"));
    }
    let words = words(source)
        .filter(|_| !code(source).is_empty())
        .ok_or(Error::of("ERR Invalid library metadata"))?;
    let mut name = None;
    for word in &words[1..] {
        let option = word
            .split_at_checked(5)
            .filter(|(option, _)| is(option, "name="));
        let (_, value) = option.ok_or_else(|| error_about("Invalid metadata value given", word))?;
        if name.replace(value).is_some() {
            return Err(Error::of(
                "ERR Invalid metadata value, name argument was given multiple times",
            ));
        }
    }
    let name = name.ok_or(Error::of("ERR Library name was not given"))?;
    if !is_valid_name(name) {
        return Err(Error::new(format!("ERR {INVALID_NAME}")));
    }
    match &words[0][2..] {
        engine if is(engine, "lua") => Ok(Bytes::copy_from_slice(name)),
        engine => Err(Error::new(format!(
            "ERR Engine '{}' not found",
            shown(engine)
        ))),
    }
}

pub(super) fn is_valid_name(name: &[u8]) -> bool {
    !name.is_empty()
        && name
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

/// The words of the first line, without quotes; `None` for an open quote or too many words.
fn words(source: &[u8]) -> Option<Vec<Vec<u8>>> {
    /// A useful line has the engine and at most one word for each flag.
    const WORDS_MAX: usize = 64;
    let (mut words, mut word, mut quote) = (Vec::new(), Vec::new(), None);
    for &byte in source.iter().take_while(|byte| **byte != b'\n').chain(b" ") {
        match (quote, byte) {
            _ if words.len() > WORDS_MAX => return None,
            (Some(open), _) if open == byte => quote = None,
            (None, b'"' | b'\'') => quote = Some(byte),
            (None, b' ' | b'\t' | b'\r') if word.is_empty() => {}
            (None, b' ' | b'\t' | b'\r') => words.push(std::mem::take(&mut word)),
            _ => word.push(byte),
        }
    }
    quote.is_none().then_some(words)
}

fn error_about(problem: &str, word: &[u8]) -> Error {
    Error::new(format!("ERR {problem}: {}", shown(word)))
}
