//! Records as JSON objects with configurable field names.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::Columns;
use super::Record;
use super::RecordError;
use super::collection;

/// Bytes in JSON: a string if UTF-8, else `{"b64": ".."}`. An integer is read as its digits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub(crate) enum JsonBytes {
    /// UTF-8.
    Text(String),
    /// Anything else.
    Binary {
        /// Standard base64 with padding.
        b64: String,
    },
}

impl JsonBytes {
    /// The canonical form of some bytes.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::Binary {
                b64: BASE64.encode(bytes),
            },
        }
    }

    pub(crate) fn into_bytes(self) -> Result<Vec<u8>, RecordError> {
        match self {
            Self::Text(text) => Ok(text.into_bytes()),
            Self::Binary { b64 } => BASE64
                .decode(b64)
                .map_err(|error| RecordError::Base64(error.to_string())),
        }
    }
}

impl<'de> Deserialize<'de> for JsonBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BytesVisitor)
    }
}

struct BytesVisitor;

impl<'de> Visitor<'de> for BytesVisitor {
    type Value = JsonBytes;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, a whole number or {\"b64\":\"..\"}")
    }

    fn visit_str<E>(self, text: &str) -> Result<JsonBytes, E> {
        Ok(JsonBytes::Text(text.to_owned()))
    }

    fn visit_string<E>(self, text: String) -> Result<JsonBytes, E> {
        Ok(JsonBytes::Text(text))
    }

    fn visit_u64<E>(self, number: u64) -> Result<JsonBytes, E> {
        Ok(JsonBytes::Text(number.to_string()))
    }

    fn visit_i64<E>(self, number: i64) -> Result<JsonBytes, E> {
        Ok(JsonBytes::Text(number.to_string()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JsonBytes, A::Error> {
        match map.next_entry::<String, String>()? {
            Some((name, b64)) if name == "b64" => match map.next_key::<String>()? {
                None => Ok(JsonBytes::Binary { b64 }),
                Some(name) => Err(A::Error::unknown_field(&name, &["b64"])),
            },
            Some((name, _)) => Err(A::Error::unknown_field(&name, &["b64"])),
            None => Err(A::Error::missing_field("b64")),
        }
    }
}

/// Reads one object.
pub(super) fn decode(text: &[u8], columns: &Columns) -> Result<Record, RecordError> {
    let mut deserializer = serde_json::Deserializer::from_slice(text);
    let fields = FieldsVisitor(columns).deserialize(&mut deserializer);
    let fields = fields.and_then(|fields| deserializer.end().map(|()| fields));
    if fields.is_err() && !columns.are_named && collection::is_part(text) {
        return collection::decode(text);
    }
    let fields = fields.map_err(|error| RecordError::Json(described(&error)))?;
    Ok(Record {
        key: fields.key.into_bytes()?,
        value: fields.value.into_bytes()?,
        expires_ms: fields.expires_ms,
        part: None,
    })
}

/// The error text, with a position relative to the start of the object.
pub(super) fn described(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let place = format!(" at line {} column {}", error.line(), error.column());
    let Some(problem) = text.strip_suffix(&place) else {
        return text;
    };
    match error.line() {
        1 => format!("{problem} at column {}", error.column()),
        line => format!("{problem} at column {} of its line {line}", error.column()),
    }
}

struct Fields {
    key: JsonBytes,
    value: JsonBytes,
    expires_ms: Option<u64>,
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
        while let Some(name) = map.next_key::<String>()? {
            let is_twice = if name == columns.key {
                key.replace(map.next_value()?).is_some()
            } else if name == columns.value {
                value.replace(map.next_value()?).is_some()
            } else if name == Columns::EXPIRES {
                expires_ms.replace(map.next_value()?).is_some()
            } else if columns.are_named {
                map.next_value::<IgnoredAny>()?;
                false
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
            key: key.ok_or_else(|| missing(&columns.key))?,
            value: value.ok_or_else(|| missing(&columns.value))?,
            expires_ms,
        })
    }
}
