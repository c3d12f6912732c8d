//! The JSON lines of a collection, and the Redis commands that write them (`docs/formats/records.md`).

use bytes::Bytes;
use kelp_command::json_bytes::JsonBytes;
use kelp_redis::Kind;
use kelp_wire::LARGE_VALUE_BYTES_MAX;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::json::described;
use super::{JsonSlice, Record, RecordError, escape, put_json_line};

/// The strings of one element. For a stream, the first says what the others are.
pub(crate) type Element = Vec<Bytes>;

/// The most bytes of those strings together: the limit of a row in the cluster.
pub(crate) const ELEMENT_BYTES_MAX: usize = LARGE_VALUE_BYTES_MAX + (1 << 20);

/// One line of a collection, or of a string that is longer than a value may be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) kind: Kind,
    /// Counted from 0. Part 0 replaces the key.
    pub(crate) number: u64,
    pub(crate) has_more: bool,
    pub(crate) elements: Vec<Element>,
}

/// A part that was read, as the commands that write it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartCommands {
    pub(crate) number: u64,
    pub(crate) has_more: bool,
    pub(crate) commands: Vec<Vec<Bytes>>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<T> {
    key: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    database: Option<u8>,
    r#type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<u64>,
    elements: Vec<Vec<T>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    more: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
}

impl Part {
    /// Appends its line. Only the last part has the expiry, so the key cannot expire between parts.
    pub(crate) fn encode(
        &self,
        database: u8,
        key: &[u8],
        expires_ms: Option<u64>,
        out: &mut Vec<u8>,
    ) {
        let elements = self.elements.iter();
        let elements = elements.map(|element| element.iter().map(|text| JsonSlice(text)).collect());
        let line = Line {
            key: JsonSlice(key),
            database: (database != 0).then_some(database),
            r#type: self.kind.name().to_owned(),
            part: (self.number > 0).then_some(self.number),
            elements: elements.collect(),
            more: self.has_more,
            expires_ms: expires_ms.filter(|_| !self.has_more),
        };
        put_json_line(&line, out);
    }

    /// `None` if an element does not have the form of its type.
    fn commands(&self, key: &[u8]) -> Option<Vec<Vec<Bytes>>> {
        let mut commands = Vec::new();
        if self.number == 0 {
            commands.push(command(&[b"DEL", key]));
            if self.kind == Kind::Stream {
                // The only way to create a stream without using up an id.
                commands.push(command(&[
                    b"XGROUP",
                    b"CREATE",
                    key,
                    b"",
                    b"0",
                    b"MKSTREAM",
                ]));
                commands.push(command(&[b"XGROUP", b"DESTROY", key, b""]));
            }
        }
        let (mut add, mut later) = (Vec::new(), Vec::new());
        for element in &self.elements {
            let (name, arguments): (&[u8], &[&Bytes]) = match (self.kind, &element[..]) {
                (Kind::String, [offset, bytes]) => {
                    later.push(command(&[b"SETRANGE", key, offset, bytes]));
                    continue;
                }
                (Kind::List, [item]) => (b"RPUSH", &[item]),
                (Kind::Set, [member]) => (b"SADD", &[member]),
                (Kind::SortedSet, [member, score]) => (b"ZADD", &[score, member]),
                (Kind::Hash, [field, value] | [field, value, _]) => (b"HSET", &[field, value]),
                (Kind::Stream, [tag, rest @ ..]) => {
                    later.push(stream_command(key, tag, rest)?);
                    continue;
                }
                _ => return None,
            };
            if add.is_empty() {
                add = command(&[name, key]);
            }
            add.extend(arguments.iter().copied().cloned());
            if let [field, _, time] = &element[..] {
                later.push(command(&[b"HPEXPIREAT", key, time, b"FIELDS", b"1", field]));
            }
        }
        commands.extend((!add.is_empty()).then_some(add));
        commands.extend(later);
        Some(commands)
    }
}

fn stream_command(key: &[u8], tag: &[u8], rest: &[Bytes]) -> Option<Vec<Bytes>> {
    Some(match (tag, rest) {
        (b"entry", [id, _, _, ..]) if id.first()?.is_ascii_digit() => {
            [&command(&[b"XADD", key]), rest].concat()
        }
        (b"counters", [last, added, deleted]) => command(&[
            b"XSETID",
            key,
            last,
            b"ENTRIESADDED",
            added,
            b"MAXDELETEDID",
            deleted,
        ]),
        (b"group", [name, last, read]) => {
            command(&[b"XGROUP", b"CREATE", key, name, last, b"ENTRIESREAD", read])
        }
        (b"consumer", [group, name, seen, active]) => command(&[
            b"XCLAIM",
            key,
            group,
            name,
            b"0",
            b"CONSUMERTIMES",
            seen,
            active,
        ]),
        (b"consumer", [group, name]) => command(&[b"XGROUP", b"CREATECONSUMER", key, group, name]),
        (b"pending", [group, owner, id, count, time]) => {
            pending_command(key, group, id, count, Delivery::At { owner, time })
        }
        (b"pending", [group, owner, id, count]) => {
            pending_command(key, group, id, count, Delivery::Now { owner })
        }
        (b"idempotence", [seconds, size]) => limits_command(key, seconds, size),
        (b"message", [producer, id, entry]) => message_command(key, producer, id, entry),
        (b"released", [group, id, count]) => {
            pending_command(key, group, id, count, Delivery::Released)
        }
        _ => return None,
    })
}

/// The last delivery of a pending entry.
#[derive(Clone, Copy)]
pub(crate) enum Delivery<'a> {
    /// At a Unix time in milliseconds. The entry may have been deleted since.
    At { owner: &'a [u8], time: &'a [u8] },
    /// At the time of the import, because the record has no time.
    Now { owner: &'a [u8] },
    /// XNACK has released the entry, so it has no owner.
    Released,
}

/// Makes the entry `id` pending in `group`, after `count` deliveries.
pub(crate) fn pending_command(
    key: &[u8],
    group: &[u8],
    id: &[u8],
    count: &[u8],
    delivery: Delivery<'_>,
) -> Vec<Bytes> {
    let (owner, options): (&[u8], &[&[u8]]) = match delivery {
        Delivery::At { owner, time } => (owner, &[b"TIME", time, b"FORCE", b"DELETED"]),
        Delivery::Now { owner } => (owner, &[b"FORCE", b"JUSTID"]),
        Delivery::Released => (b"", &[b"RELEASED"]),
    };
    let claim: [&[u8]; _] = [b"XCLAIM", key, group, owner, b"0", id, b"RETRYCOUNT", count];
    command(&[&claim[..], options].concat())
}

/// Sets the limits of IDMP.
pub(crate) fn limits_command(key: &[u8], seconds: &[u8], size: &[u8]) -> Vec<Bytes> {
    command(&[
        b"XCFGSET",
        key,
        b"IDMP-DURATION",
        seconds,
        b"IDMP-MAXSIZE",
        size,
    ])
}

/// Remembers a message of IDMP.
pub(crate) fn message_command(key: &[u8], producer: &[u8], id: &[u8], entry: &[u8]) -> Vec<Bytes> {
    command(&[b"XCFGSET", key, b"IDMP-RECORD", producer, id, entry])
}

pub(crate) fn command(words: &[&[u8]]) -> Vec<Bytes> {
    words.iter().copied().map(Bytes::copy_from_slice).collect()
}

/// Whether an object is meant as a part of a collection.
pub(super) fn is_part(text: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Probe {
        elements: Option<IgnoredAny>,
    }
    const FIELD: &[u8] = br#""elements""#;
    match serde_json::from_slice::<Probe>(text) {
        Ok(probe) => probe.elements.is_some(),
        // Its error is then the broken syntax, not a field that a plain record lacks.
        Err(_) => text.windows(FIELD.len()).any(|word| word == FIELD),
    }
}

pub(super) fn decode(text: &[u8]) -> Result<Record, RecordError> {
    let line: Line<JsonBytes> =
        serde_json::from_slice(text).map_err(|error| RecordError::Json(described(&error)))?;
    let (key, name) = (super::bytes_of(line.key)?, line.r#type);
    let element = |texts: Vec<JsonBytes>| {
        texts
            .into_iter()
            .map(|text| super::bytes_of(text).map(Bytes::from))
            .collect::<Result<Element, _>>()
    };
    let kind = (1..)
        .map_while(Kind::from_number)
        .find(|kind| kind.name() == name);
    let kind = kind.ok_or_else(|| RecordError::Json(format!("unknown type '{name}'")))?;
    let part = Part {
        kind,
        number: line.part.unwrap_or(0),
        has_more: line.more,
        elements: line
            .elements
            .into_iter()
            .map(element)
            .collect::<Result<_, RecordError>>()?,
    };
    let mut commands = part
        .commands(&key)
        .ok_or_else(|| RecordError::Json(format!("an element does not fit a {name}")))?;
    if let Some(time) = line.expires_ms {
        commands.push(command(&[b"PEXPIREAT", &key, time.to_string().as_bytes()]));
    }
    Ok(Record {
        database: line.database.unwrap_or(0),
        key,
        value: Vec::new(),
        expires_ms: None,
        part: Some(PartCommands {
            number: part.number,
            has_more: part.has_more,
            commands,
        }),
    })
}

/// Checks that the parts of each collection are complete and in order.
#[derive(Default)]
pub(super) struct PartOrder {
    /// The database, the key and the number of the part that must follow.
    expected: Option<(u8, Vec<u8>, u64)>,
}

impl PartOrder {
    /// Takes the next record, or `None` at the end. A key may start again, as after a resumed export.
    pub(super) fn check(&mut self, record: Option<&Record>) -> Result<(), RecordError> {
        let number = record
            .and_then(|record| record.part.as_ref())
            .map_or(0, |part| part.number);
        let missing = |key: &[u8], number| Err(RecordError::MissingPart(escape(key), number));
        match (self.expected.take(), record) {
            (Some((database, key, next)), Some(record))
                if (database, &key) == (record.database, &record.key)
                    && [0, next].contains(&number) => {}
            (Some((_, key, next)), _) => return missing(&key, next),
            (None, Some(record)) if number > 0 => return missing(&record.key, 0),
            (None, _) => {}
        }
        let unfinished = record.filter(|record| record.has_more());
        self.expected = unfinished.map(|record| (record.database, record.key.clone(), number + 1));
        Ok(())
    }
}
