//! Bytes in JSON, as the command line and the HTTP API write and read them.

use std::fmt;

use base64::engine::general_purpose::STANDARD as BASE64;
use base64::{DecodeError, Engine};
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// Bytes in JSON: a string if UTF-8, else `{"b64": ".."}`. An integer is read as its digits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum JsonBytes {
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
    pub fn of(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::binary(bytes),
        }
    }

    /// Base64, also for UTF-8.
    pub fn binary(bytes: &[u8]) -> Self {
        Self::Binary {
            b64: BASE64.encode(bytes),
        }
    }

    pub fn decode(self) -> Result<Vec<u8>, DecodeError> {
        match self {
            Self::Text(text) => Ok(text.into_bytes()),
            Self::Binary { b64 } => BASE64.decode(b64),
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
