//! The JSON line of a function library (`docs/formats/records.md`).

use kelp_command::json_bytes::JsonBytes;
use serde::{Deserialize, Serialize};

use super::collection::{PartCommands, command};
use super::{JsonSlice, Record, put_json_line};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<T> {
    function: T,
}

pub(crate) fn encode(source: &[u8], out: &mut Vec<u8>) {
    let function = JsonSlice(source);
    put_json_line(&Line { function }, out);
}

/// `None` if the object is something else.
pub(super) fn decode(text: &[u8]) -> Option<Record> {
    let line: Line<JsonBytes> = serde_json::from_slice(text).ok()?;
    let source = line.function.decode().ok()?;
    Some(Record {
        database: 0,
        key: Vec::new(),
        value: Vec::new(),
        expires_ms: None,
        part: Some(PartCommands {
            number: 0,
            has_more: false,
            commands: vec![command(&[b"FUNCTION", b"LOAD", b"REPLACE", &source])],
        }),
    })
}
