//! Records as JSON objects with configurable field names.

use std::fmt;

use kelp_command::json_bytes::JsonBytes;
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::{Columns, Record, RecordError, collection, foreign, function};

/// The bytes that a key, a value or an element stands for.
pub fn bytes_of(json: JsonBytes) -> Result<Vec<u8>, RecordError> {
    json.decode()
        .map_err(|error| RecordError::Base64(error.to_string()))
}

/// Reads one object.
pub(super) fn decode(text: &[u8], columns: &Columns) -> Result<Record, RecordError> {
    let mut deserializer = serde_json::Deserializer::from_slice(text);
    let fields = FieldsVisitor(columns).deserialize(&mut deserializer);
    let fields = fields.and_then(|fields| deserializer.end().map(|()| fields));
    if fields.is_err() && !columns.are_named && collection::is_part(text) {
        return collection::decode(text);
    }
    if fields.is_err()
        && !columns.are_named
        && let Some(record) = function::decode(text)
    {
        return Ok(record);
    }
    if (fields.is_err() || columns.are_named)
        && let Some(record) = foreign::decode(text, columns)?
    {
        return Ok(record);
    }
    let fields = fields.map_err(|error| RecordError::Json(described(&error)))?;
    Ok(Record {
        database: fields.database,
        key: bytes_of(fields.key)?,
        value: bytes_of(fields.value)?,
        expires_ms: fields.expires_ms,
        part: None,
    })
}

/// The error text, with a position relative to the start of the object.
pub(super) fn described(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    let Some(problem) = text.strip_suffix(&position) else {
        return text;
    };
    match error.line() {
        1 => format!("{problem} at column {}", error.column()),
        line => format!("{problem} at column {} of its line {line}", error.column()),
    }
}

struct Fields {
    database: u8,
    key: JsonBytes,
    value: JsonBytes,
    expires_ms: Option<u64>,
}

/// A value. What is neither a string nor `{"b64":".."}` is its own JSON text, digit for digit.
struct FieldValue(JsonBytes);

impl<'de> Deserialize<'de> for FieldValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <&RawValue>::deserialize(deserializer)?.get();
        let literal = || JsonBytes::Text(text.to_owned());
        let bytes = match text.as_bytes().first() {
            Some(b'"') => serde_json::from_str(text)
                .map_err(|_| D::Error::custom("a \\u escape is half of a surrogate pair"))?,
            Some(b'{') => serde_json::from_str(text).unwrap_or_else(|_| literal()),
            Some(b'n') => {
                let problem = "the value is null: leave the record out, or give it a value";
                return Err(D::Error::custom(problem));
            }
            _ => literal(),
        };
        Ok(Self(bytes))
    }
}

struct FieldsVisitor<'a>(&'a Columns);

impl<'de> DeserializeSeed<'de> for FieldsVisitor<'_> {
    type Value = Fields;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Fields, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for FieldsVisitor<'_> {
    type Value = Fields;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Columns { key, value, .. } = self.0;
        write!(formatter, "an object with the fields '{key}' and '{value}'")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields, A::Error> {
        let columns = self.0;
        let (mut key, mut value, mut expires_ms) = (None, None, None);
        let mut database = None;
        while let Some(name) = map.next_key::<String>()? {
            let is_twice = if name == columns.key {
                key.replace(map.next_value()?).is_some()
            } else if name == columns.value {
                value.replace(map.next_value::<FieldValue>()?.0).is_some()
            } else if name == Columns::EXPIRES {
                expires_ms.replace(map.next_value()?).is_some()
            } else if columns.are_named {
                map.next_value::<IgnoredAny>()?;
                false
            } else if name == "database" {
                database.replace(map.next_value()?).is_some()
            } else {
                return Err(A::Error::custom(format_args!(
                    "unknown field '{name}': --key and --value say which fields to take"
                )));
            };
            if is_twice {
                return Err(A::Error::custom(format_args!("two fields '{name}'")));
            }
        }
        let missing = |name: &str| A::Error::custom(format_args!("no field '{name}'"));
        Ok(Fields {
            database: database.unwrap_or(0),
            key: key.ok_or_else(|| missing(&columns.key))?,
            value: value.ok_or_else(|| missing(&columns.value))?,
            expires_ms,
        })
    }
}
