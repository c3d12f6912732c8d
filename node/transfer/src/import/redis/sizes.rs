//! What is too large for Kelp, and how a long string is divided into commands that are not.

use bytes::Bytes;
use kelp_redis::arguments::is;
use kelp_redis::rdb::Element;
use kelp_redis::segments::{LENGTH_MAX, SHORT_KEY_BYTES_MAX};
use kelp_wire::{LARGE_VALUE_BYTES_MAX, VALUE_BYTES_MAX};

use super::server::{BATCH_BYTES, Command, command, number};
use crate::record::collection::ELEMENT_BYTES_MAX;

/// Why Kelp cannot hold this element of a collection.
pub(super) fn element_excess(element: &Element) -> Option<String> {
    match element {
        Element::Plain(name)
        | Element::Scored(name, _)
        | Element::Group { name, .. }
        | Element::Consumer { name, .. } => excess([name]),
        Element::Field(name, value, _) => excess([name, value]),
        Element::Entry(_, fields) => excess(fields),
        Element::Message(message) => excess([&message.producer, &message.id]),
        Element::Counters { .. } | Element::Pending(_) | Element::Idempotence { .. } => None,
    }
}

/// Why Kelp cannot execute this command, which is not divided further.
pub(super) fn command_excess(command: &[Bytes]) -> Option<String> {
    let writes_string = ["set", "setnx", "getset", "setrange", "append"]
        .iter()
        .any(|name| is(&command[0], name));
    if writes_string
        && command
            .iter()
            .any(|word| word.len() > LARGE_VALUE_BYTES_MAX)
    {
        return Some(format!(
            "a string has more than {LARGE_VALUE_BYTES_MAX} bytes"
        ));
    }
    excess(&command[1..])
}

/// Divides a SET, SETNX, GETSET or SETRANGE with a long string. Any other command is returned as it
/// is, and so is one whose string Kelp cannot keep in segments. The arity was checked.
pub(super) fn string_pieces(name: &str, mut command: Command) -> Vec<Command> {
    let (at, start) = match name {
        "set" | "setnx" | "getset" => (2, Some(0)),
        "setrange" => (3, number::<usize>(&command[2])),
        _ => return vec![command],
    };
    let (key, text) = (command[1].clone(), command[at].clone());
    let is_divided = text.len() > VALUE_BYTES_MAX && key.len() <= SHORT_KEY_BYTES_MAX;
    let fits = |start: &usize| start.saturating_add(text.len()) <= LENGTH_MAX;
    let Some(start) = start.filter(|start| is_divided && fits(start)) else {
        return vec![command];
    };
    // With an empty string, SET still applies its options, and SETRANGE does nothing.
    command[at] = Bytes::new();
    let mut pieces = vec![command];
    for offset in (0..text.len()).step_by(BATCH_BYTES) {
        let end = text.len().min(offset + BATCH_BYTES);
        let piece = text.slice(offset..end);
        // A new string has zeros in its gaps. The last piece gives it its length.
        if name == "setrange" || end == text.len() || piece.iter().any(|byte| *byte != 0) {
            let offset = (start + offset).to_string();
            pieces.push(command!["SETRANGE", key.clone(), offset, piece]);
        }
    }
    pieces
}

fn excess<'a>(strings: impl IntoIterator<Item = &'a Bytes>) -> Option<String> {
    let bytes: usize = strings.into_iter().map(Bytes::len).sum();
    (bytes > ELEMENT_BYTES_MAX)
        .then(|| format!("an element or command has more than {ELEMENT_BYTES_MAX} bytes"))
}
