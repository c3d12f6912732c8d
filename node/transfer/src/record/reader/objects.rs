//! Reads JSON objects, in sequence or in an array. The array may be the `kvs` of etcd's export.

use std::io::BufRead;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::counted::Counted;
use super::{Columns, LINE_BYTES_MAX, ReadError, Record, RecordError};
use crate::record::json;

pub(super) struct Objects {
    columns: Columns,
    state: ArrayState,
    object: Vec<u8>,
    /// The text of etcd's export up to its array, with the opening bracket.
    envelope: Option<Vec<u8>>,
}

/// What `etcdctl get -w json` writes, without its records.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    #[serde(rename = "header")]
    _header: IgnoredAny,
    #[serde(rename = "kvs")]
    _records: [(); 0],
    #[serde(rename = "count")]
    _count: Option<IgnoredAny>,
    /// Whether a limit has left keys out.
    #[serde(default)]
    more: bool,
}

impl Envelope {
    fn of(before: &[u8], after: &[u8]) -> Option<Self> {
        serde_json::from_slice(&[before, b"]", after].concat()).ok()
    }
}

/// Far more than etcd writes before or after its records.
const ENVELOPE_BYTES_MAX: usize = 4 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ArrayState {
    /// There is no array.
    Outside,
    /// After the opening bracket.
    First,
    /// After a record in the array.
    AfterRecord,
}

impl Objects {
    pub(super) fn open<R: BufRead>(
        text: &mut Counted<R>,
        columns: Columns,
    ) -> Result<Self, ReadError> {
        text.skip_blanks()?;
        let mut state = ArrayState::Outside;
        let head = text.available()?;
        let bracket = head
            .iter()
            .take(ENVELOPE_BYTES_MAX)
            .position(|byte| *byte == b'[');
        let before = bracket.map(|index| head[..=index].to_vec());
        let envelope = before.filter(|before| Envelope::of(before, b"}").is_some());
        if envelope.is_some() || bracket == Some(0) {
            text.consume(envelope.as_ref().map_or(1, Vec::len))?;
            state = ArrayState::First;
        }
        Ok(Self {
            columns,
            state,
            object: Vec::new(),
            envelope,
        })
    }

    /// Text up to the end of a record was skipped.
    pub(super) fn skipped(&mut self) {
        if self.state == ArrayState::First {
            self.state = ArrayState::AfterRecord;
        }
    }

    pub(super) fn next<R: BufRead>(
        &mut self,
        text: &mut Counted<R>,
    ) -> Result<Option<Record>, ReadError> {
        text.skip_blanks()?;
        let fault = |text: &Counted<R>, problem: &str| ReadError::Line {
            line: text.line(),
            error: RecordError::Json(problem.to_owned()),
        };
        match (self.state, text.peek()?) {
            (ArrayState::Outside, None) => return Ok(None),
            (ArrayState::First | ArrayState::AfterRecord, None) => {
                return Err(fault(text, "the array has no end: is the file cut short?"));
            }
            (ArrayState::First | ArrayState::AfterRecord, Some(b']')) => {
                text.consume(1)?;
                text.skip_blanks()?;
                self.state = ArrayState::Outside;
                if let Some(problem) = self.close_envelope(text)? {
                    return Err(fault(text, problem));
                }
                return match text.peek()? {
                    None => Ok(None),
                    Some(_) => Err(fault(text, "something stands behind the end of the array")),
                };
            }
            (ArrayState::AfterRecord, Some(b',')) => {
                text.consume(1)?;
                text.skip_blanks()?;
            }
            (ArrayState::AfterRecord, Some(_)) => {
                return Err(fault(text, "no comma between two records"));
            }
            (ArrayState::Outside | ArrayState::First, Some(_)) => {}
        }
        let line = text.line();
        self.read_object(text)?;
        let record = json::decode(&self.object, &self.columns);
        let record = record.map_err(|error| ReadError::Line { line, error })?;
        if self.state == ArrayState::First {
            self.state = ArrayState::AfterRecord;
        }
        text.end_line()?;
        Ok(Some(record))
    }

    /// Reads what follows the array of etcd's export. Returns what is wrong with it.
    fn close_envelope<R: BufRead>(
        &self,
        text: &mut Counted<R>,
    ) -> Result<Option<&'static str>, ReadError> {
        let Some(before) = &self.envelope else {
            return Ok(None);
        };
        let mut after = Vec::new();
        while let Some(byte) = text.peek()?.filter(|_| after.len() < ENVELOPE_BYTES_MAX) {
            after.push(byte);
            text.consume(1)?;
        }
        Ok(match Envelope::of(before, &after) {
            None => Some("etcd's export does not end after its records"),
            Some(Envelope { more: true, .. }) => {
                Some("etcd has more keys: export them without --limit")
            }
            Some(_) => None,
        })
    }

    /// Reads up to the object's closing brace. For other input, reads one line for the error.
    fn read_object<R: BufRead>(&mut self, text: &mut Counted<R>) -> Result<(), ReadError> {
        if text.peek()? != Some(b'{') {
            text.read_line(&mut self.object)?;
            return Ok(());
        }
        self.object.clear();
        let line = text.line();
        let mut depth = Depth::default();
        loop {
            let available = text.available()?;
            let end = available.iter().position(|byte| depth.ends_with(*byte));
            let count = end.map_or(available.len(), |index| index + 1);
            self.object
                .extend_from_slice(available.get(..count).unwrap_or_default());
            text.consume(count)?;
            if end.is_some() || count == 0 {
                return Ok(());
            }
            if self.object.len() > LINE_BYTES_MAX {
                return Err(ReadError::TooLong { line });
            }
        }
    }
}

/// How many braces are open, outside of strings.
#[derive(Default)]
struct Depth {
    open: usize,
    is_string: bool,
    is_escaped: bool,
}

impl Depth {
    /// Whether this byte closes the outermost brace.
    fn ends_with(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' if self.is_string => self.is_escaped = true,
            b'"' => self.is_string = !self.is_string,
            b'{' if !self.is_string => self.open += 1,
            b'}' if !self.is_string => {
                self.open -= 1;
                return self.open == 0;
            }
            _ => {}
        }
        false
    }
}
