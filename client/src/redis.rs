//! The replies of Redis commands, as Rust values.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, Hash};

use bytes::{Buf, Bytes};
use kelp_wire::Executed;

use crate::ClientError;

/// Deeper than a script can return.
const DEPTH_MAX: usize = 256;

/// A reply as in RESP2: a map is an array of keys and values, and a score is text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RedisValue {
    /// A missing value.
    Null,
    /// A number.
    Integer(i64),
    /// A string, or a status such as `OK`.
    Bytes(Bytes),
    /// Values in order.
    Array(Vec<RedisValue>),
    /// The error of one command of a transaction, or one that a script has put in its result.
    Error(String),
}

/// Why a Redis command has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RedisError {
    /// The call has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The command has returned an error.
    #[error("{code} {message}")]
    Command {
        /// The first word of the error, such as `WRONGTYPE`.
        code: String,
        /// The rest.
        message: String,
    },
    /// The command was executed, but its reply is not of the type that was asked for.
    #[error("the reply is {found:.80}, not {expected}")]
    Type {
        /// A description of that type.
        expected: &'static str,
        /// The reply, in its debug form.
        found: String,
    },
}

impl RedisError {
    /// Whether the command may have changed anything. A script can write before its error.
    pub fn executed(&self) -> Executed {
        match self {
            Self::Client(error) => error.executed(),
            Self::Command { .. } => Executed::Unknown,
            Self::Type { .. } => Executed::Yes,
        }
    }
}

/// A type that a reply can be read as.
pub trait FromRedis: Sized {
    /// Converts a reply.
    ///
    /// # Errors
    /// The reply is an error, or has another type.
    fn from_redis(value: RedisValue) -> Result<Self, RedisError>;
}

impl RedisValue {
    /// Converts it to another type.
    ///
    /// # Errors
    /// It is an error, or has another type.
    pub fn into_typed<T: FromRedis>(self) -> Result<T, RedisError> {
        T::from_redis(self)
    }

    /// Reads a reply that is all of `input`.
    pub(crate) fn decode(mut input: Bytes) -> Option<Self> {
        let value = Self::take(&mut input, DEPTH_MAX)?;
        input.is_empty().then_some(value)
    }

    fn take(input: &mut Bytes, depth: usize) -> Option<Self> {
        let mut line = input.split_to(input.windows(2).position(|pair| pair == b"\r\n")?);
        input.advance(2);
        let mark = line.try_get_u8().ok()?;
        Some(match mark {
            b'+' => Self::Bytes(line),
            b'-' => Self::Error(String::from_utf8_lossy(&line).into_owned()),
            b':' => Self::Integer(parse(&line)?),
            b'$' | b'*' if line == "-1" => Self::Null,
            b'$' => {
                let length = parse(&line)?;
                input.get(length..)?.starts_with(b"\r\n").then_some(())?;
                let bytes = input.split_to(length);
                input.advance(2);
                Self::Bytes(bytes)
            }
            b'*' => {
                let (count, depth): (usize, _) = (parse(&line)?, depth.checked_sub(1)?);
                Self::Array(
                    (0..count)
                        .map(|_| Self::take(input, depth))
                        .collect::<Option<_>>()?,
                )
            }
            _ => return None,
        })
    }

    /// The error for a reply that is not `expected`.
    pub(crate) fn mismatch(self, expected: &'static str) -> RedisError {
        let Self::Error(text) = self else {
            let found = format!("{self:?}");
            return RedisError::Type { expected, found };
        };
        let (code, message) = text.split_once(' ').unwrap_or((&text, ""));
        RedisError::Command {
            code: code.to_owned(),
            message: message.to_owned(),
        }
    }

    /// An integer, or text that parses.
    fn number<T: std::str::FromStr>(self, expected: &'static str) -> Result<T, RedisError> {
        let number = match &self {
            Self::Integer(number) => number.to_string().parse().ok(),
            Self::Bytes(text) => parse(text),
            _ => None,
        };
        number.ok_or_else(|| self.mismatch(expected))
    }

    fn items<T: FromRedis, All: FromIterator<T>>(self) -> Result<All, RedisError> {
        match self {
            Self::Array(items) => items.into_iter().map(T::from_redis).collect(),
            other => Err(other.mismatch("an array")),
        }
    }

    fn pairs<K: FromRedis, V: FromRedis, All: FromIterator<(K, V)>>(
        self,
    ) -> Result<All, RedisError> {
        let mut items = match self {
            Self::Array(items) if items.len() % 2 == 0 => items.into_iter(),
            other => return Err(other.mismatch("an array of keys and values")),
        };
        let pairs = std::iter::from_fn(|| items.next().zip(items.next()));
        pairs
            .map(|(key, value)| Ok((key.into_typed()?, value.into_typed()?)))
            .collect()
    }
}

fn parse<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// Any reply but an error.
impl FromRedis for RedisValue {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        match value {
            Self::Error(_) => Err(value.mismatch("a value")),
            other => Ok(other),
        }
    }
}

/// Any reply but an error.
impl FromRedis for () {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        RedisValue::from_redis(value).map(drop)
    }
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl FromRedis for $number {
            fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
                value.number(concat!("a number of the type ", stringify!($number)))
            }
        }
    )*};
}

numbers!(i32, i64, u32, u64, usize, f64);

/// 1 and `OK` are true; 0 and null are false.
impl FromRedis for bool {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        match value {
            RedisValue::Integer(0) | RedisValue::Null => Ok(false),
            RedisValue::Integer(1) => Ok(true),
            RedisValue::Bytes(text) if text == "OK" => Ok(true),
            other => Err(other.mismatch("0, 1, null or OK")),
        }
    }
}

impl FromRedis for Bytes {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        match value {
            RedisValue::Bytes(bytes) => Ok(bytes),
            other => Err(other.mismatch("a string")),
        }
    }
}

impl FromRedis for String {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        let bytes = Bytes::from_redis(value)?;
        let text = str::from_utf8(&bytes).map(str::to_owned);
        text.map_err(|_| RedisValue::Bytes(bytes).mismatch("UTF-8"))
    }
}

impl<T: FromRedis> FromRedis for Option<T> {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        match value {
            RedisValue::Null => Ok(None),
            other => other.into_typed().map(Some),
        }
    }
}

impl<A: FromRedis, B: FromRedis> FromRedis for (A, B) {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        let pair = match value {
            RedisValue::Array(items) => <[_; 2]>::try_from(items).map_err(RedisValue::Array),
            other => Err(other),
        };
        let [first, second] = pair.map_err(|other| other.mismatch("an array of two"))?;
        Ok((first.into_typed()?, second.into_typed()?))
    }
}

impl<T: FromRedis> FromRedis for Vec<T> {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        value.items::<T, _>()
    }
}

impl<T: FromRedis + Ord> FromRedis for BTreeSet<T> {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        value.items::<T, _>()
    }
}

impl<K: FromRedis + Ord, V: FromRedis> FromRedis for BTreeMap<K, V> {
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        value.pairs::<K, V, _>()
    }
}

impl<K: FromRedis + Eq + Hash, V: FromRedis, S: BuildHasher + Default> FromRedis
    for HashMap<K, V, S>
{
    fn from_redis(value: RedisValue) -> Result<Self, RedisError> {
        value.pairs::<K, V, _>()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn typed<T: FromRedis>(reply: &str) -> Result<T, String> {
        let value = RedisValue::decode(reply.replace('|', "\r\n").into()).unwrap();
        value
            .into_typed()
            .map_err(|error: RedisError| error.to_string())
    }

    #[test]
    fn a_reply_converts_to_the_types_that_fit_it() {
        assert_eq!(typed(":5|"), Ok(5_u64));
        assert_eq!(typed("$3|1.5|"), Ok(1.5));
        assert_eq!(typed("+OK|"), Ok(true));
        assert_eq!(typed("*2|$-1|$1|a|"), Ok(vec![None, Some("a".to_owned())]));
        assert_eq!(
            typed("*2|$1|a|$1|7|"),
            Ok(BTreeMap::from([("a".to_owned(), 7)]))
        );
        assert_eq!(
            typed::<u64>(":-1|"),
            Err("the reply is Integer(-1), not a number of the type u64".to_owned())
        );
        assert_eq!(
            typed::<String>("$-1|"),
            Err("the reply is Null, not a string".to_owned())
        );
        assert_eq!(typed::<Option<()>>("-ERR no|"), Err("ERR no".to_owned()));
    }

    #[test]
    fn a_reply_that_is_cut_or_too_deep_is_refused() {
        let whole = Bytes::from("*2\r\n$2\r\nab\r\n:1\r\n");
        assert!((0..whole.len()).all(|end| RedisValue::decode(whole.slice(..end)).is_none()));
        assert_eq!(
            RedisValue::decode(("*1\r\n".repeat(100_000) + ":1\r\n").into()),
            None
        );
    }

    proptest! {
        #[test]
        fn a_decoded_reply_is_no_larger_than_its_input(parts in vec("[*$:+-](-1|[0-3]|9{19}|ab)\r\n", 0..8)) {
            let input = parts.concat();
            if let Some(RedisValue::Array(items)) = RedisValue::decode(input.clone().into()) {
                prop_assert!(items.len() < parts.len());
            }
        }
    }
}
