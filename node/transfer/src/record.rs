//! The text formats of `kelp import` and `kelp export`, with one record per line.
//!
//! `tsv` is key, tab, value; inside both, tab, line feed, carriage return and backslash are written
//! `\t`, `\n`, `\r` and `\\`, and other control bytes and bytes that are not UTF-8 as `\xHH`.
//! `jsonl` is an object with `key` and `value`, each a string, or `{"b64": "..."}` for bytes that
//! are not UTF-8. Encoding is canonical: equal records give equal lines, so two exports can be
//! compared byte by byte. Both may end with `expires_ms`, when the key ceases to exist.
//!
//! Only `jsonl` holds collections, functions and other databases than 0.
//! `reader` also accepts tables with a header and JSON arrays.

use std::fmt::Write as _;
use std::str;

use kelp_command::json_bytes::JsonBytes;
use serde::{Serialize, Serializer};

pub(crate) mod collection;
mod foreign;
pub(crate) mod function;
mod json;
mod reader;

pub use json::bytes_of;
pub use reader::Columns;
pub(crate) use reader::{Layout, ReadError, RecordReader};

/// How records are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Tsv,
    Jsonl,
}

impl Format {
    /// The format that a file's name suggests.
    pub(crate) fn of_name(name: &str) -> Self {
        let json = [".jsonl", ".ndjson", ".json"];
        if json.iter().any(|ending| name.ends_with(ending)) {
            Self::Jsonl
        } else {
            Self::Tsv
        }
    }
}

/// A key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) database: u8,
    /// Empty for a function.
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
    /// The key's expiry time, in Unix milliseconds.
    pub(crate) expires_ms: Option<u64>,
    /// Set for a part of a collection and for a function, instead of the value and the expiry time.
    pub(crate) part: Option<collection::PartCommands>,
}

impl Record {
    /// Whether another part of the same collection follows.
    pub(crate) fn has_more(&self) -> bool {
        self.part.as_ref().is_some_and(|part| part.has_more)
    }

    /// Whether it is the last line of a key.
    pub(crate) fn ends_key(&self) -> bool {
        !self.has_more() && !self.key.is_empty()
    }

    /// Its database and key together.
    pub(crate) fn name(&self) -> Vec<u8> {
        [&[self.database], &self.key[..]].concat()
    }
}

/// Why a line is not a valid record.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("no tab between key and value")]
    NoTab,
    /// A tab or carriage return inside a value.
    #[error("a bare {0}: write it as an escape")]
    Bare(&'static str),
    /// An unknown escape sequence.
    #[error("unknown escape '{0}': \\t, \\n, \\r, \\\\ and \\xHH are known")]
    Escape(String),
    /// Invalid JSON, or JSON of the wrong shape.
    #[error("not a record: {0}")]
    Json(String),
    /// Base64 that does not decode.
    #[error("not base64: {0}")]
    Base64(String),
    /// An invalid table row or header.
    #[error("{0}")]
    Table(String),
    /// A field of another store's dump, which the import cannot keep.
    #[error("{0}")]
    Foreign(String),
    /// An invalid expiry time.
    #[error("'{0}' is no time in milliseconds since 1970")]
    Time(String),
    /// A collection lacks one of its lines.
    #[error("part {1} of the collection '{0}' is missing")]
    MissingPart(String, u64),
}

/// The prefix of the expiry field in tsv.
const TSV_EXPIRES: &[u8] = b"expires_ms=";

/// Appends the line of a record, with its line feed.
pub fn encode(
    format: Format,
    key: &[u8],
    value: &[u8],
    expires_ms: Option<u64>,
    out: &mut Vec<u8>,
) {
    if format == Format::Jsonl {
        return encode_json(0, key, value, expires_ms, out);
    }
    // A first line is taken for a header only if another one follows.
    if out.strip_suffix(b"\n").is_some_and(reader::is_header) {
        let first = format!("\\x{:02x}", out[0]);
        out.splice(..1, first.into_bytes());
    }
    let start = out.len();
    // At the start of a file, a reader would take U+FEFF for a byte order mark.
    let rest = key.strip_prefix("\u{feff}".as_bytes());
    if rest.is_some() {
        out.extend_from_slice(br"\xef\xbb\xbf");
    }
    put_escaped(rest.unwrap_or(key), out);
    out.push(b'\t');
    put_escaped(value, out);
    // An escape at the start of a line shows a reader that no spreadsheet wrote it.
    if reader::is_like_spreadsheet(&out[start..])
        && rest.is_none()
        && let Some((first, others)) = key.split_first()
    {
        out.truncate(start);
        let (others, value) = (escape(others), escape(value));
        out.extend_from_slice(format!("\\x{first:02x}{others}\t{value}").as_bytes());
    }
    if let Some(time) = expires_ms {
        out.push(b'\t');
        out.extend_from_slice(TSV_EXPIRES);
        out.extend_from_slice(time.to_string().as_bytes());
    }
    out.push(b'\n');
}

/// Like [`encode`] in jsonl, for a key of any database.
pub(crate) fn encode_json(
    database: u8,
    key: &[u8],
    value: &[u8],
    expires_ms: Option<u64>,
    out: &mut Vec<u8>,
) {
    let record = JsonRecord {
        key: JsonSlice(key),
        database: (database != 0).then_some(database),
        value: JsonSlice(value),
        expires_ms,
    };
    put_json_line(&record, out);
}

fn put_json_line(line: &impl Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(&mut *out, line)
        .expect("texts and numbers always encode, and a vector takes every byte");
    out.push(b'\n');
}

#[derive(Serialize)]
struct JsonRecord<'a> {
    key: JsonSlice<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    database: Option<u8>,
    value: JsonSlice<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
}

/// Is written as [`JsonBytes::of`], without a copy of a text.
struct JsonSlice<'a>(&'a [u8]);

impl Serialize for JsonSlice<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => JsonBytes::binary(self.0).serialize(serializer),
        }
    }
}

/// Reads one line, given without its line feed.
pub(crate) fn decode(format: Format, line: &[u8]) -> Result<Record, RecordError> {
    match format {
        Format::Tsv => decode_tsv(line),
        Format::Jsonl => json::decode(line, &Columns::default()),
    }
}

fn decode_tsv(line: &[u8]) -> Result<Record, RecordError> {
    let tab = line.iter().position(|byte| *byte == b'\t');
    let (key, rest) = line.split_at(tab.ok_or(RecordError::NoTab)?);
    let mut value = rest.get(1..).unwrap_or_default();
    let mut expires_ms = None;
    if let Some(tab) = value.iter().rposition(|byte| *byte == b'\t') {
        let (before, last) = value.split_at(tab);
        if let Some(time) = last
            .get(1..)
            .and_then(|text| text.strip_prefix(TSV_EXPIRES))
        {
            expires_ms = Some(parse_time(time)?);
            value = before;
        }
    }
    Ok(Record {
        database: 0,
        key: unescape(key)?,
        value: unescape(value)?,
        expires_ms,
        part: None,
    })
}

fn parse_time(text: &[u8]) -> Result<u64, RecordError> {
    let text = String::from_utf8_lossy(text);
    text.parse()
        .map_err(|_| RecordError::Time(text.into_owned()))
}

/// Like [`escape`], and faster for the usual text that needs none.
fn put_escaped(bytes: &[u8], out: &mut Vec<u8>) {
    if bytes
        .iter()
        .all(|byte| matches!(byte, b' '..=b'~') && *byte != b'\\')
    {
        out.extend_from_slice(bytes);
    } else {
        out.extend_from_slice(escape(bytes).as_bytes());
    }
}

/// Escapes bytes for tsv.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\t' => text.push_str("\\t"),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\\' => text.push_str("\\\\"),
                '\0'..'\u{20}' | '\u{7f}' => escape_byte(u32::from(letter), &mut text),
                other => text.push(other),
            }
        }
        for byte in chunk.invalid() {
            escape_byte(u32::from(*byte), &mut text);
        }
    }
    text
}

fn escape_byte(byte: u32, text: &mut String) {
    write!(text, "\\x{byte:02x}").expect("a string takes every text");
}

/// The inverse of `escape`.
pub fn unescape(text: &[u8]) -> Result<Vec<u8>, RecordError> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((first, behind)) = rest.split_first() {
        rest = behind;
        match first {
            b'\t' => return Err(RecordError::Bare("tab")),
            b'\r' => return Err(RecordError::Bare("carriage return")),
            b'\n' => return Err(RecordError::Bare("line feed")),
            b'\\' => {
                let (byte, length) = escaped(rest)?;
                bytes.push(byte);
                rest = rest.get(length..).unwrap_or_default();
            }
            byte => bytes.push(*byte),
        }
    }
    Ok(bytes)
}

/// Decodes the escape after a backslash. Returns the byte and the length consumed.
fn escaped(rest: &[u8]) -> Result<(u8, usize), RecordError> {
    match rest.first() {
        Some(b't') => Ok((b'\t', 1)),
        Some(b'n') => Ok((b'\n', 1)),
        Some(b'r') => Ok((b'\r', 1)),
        Some(b'\\') => Ok((b'\\', 1)),
        Some(b'x') => rest
            .get(1..3)
            .filter(|digits| digits.iter().all(u8::is_ascii_hexdigit))
            .and_then(|digits| str::from_utf8(digits).ok())
            .and_then(|digits| u8::from_str_radix(digits, 16).ok())
            .map(|byte| (byte, 3))
            .ok_or_else(|| unknown_escape(rest.get(..3).unwrap_or(rest))),
        Some(_) => Err(unknown_escape(rest.get(..1).unwrap_or(rest))),
        None => Err(unknown_escape(b"")),
    }
}

fn unknown_escape(name: &[u8]) -> RecordError {
    RecordError::Escape(format!("\\{}", String::from_utf8_lossy(name)))
}

#[cfg(test)]
mod tests;
