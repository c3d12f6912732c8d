//! The effect of a call on one key, and whether its reply is possible.

use bytes::Bytes;

use crate::operation::Condition;

/// A call projected onto one key. A reply field that is `None` matches any reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Read(Option<Bytes>),
    Put(Bytes),
    Delete {
        existed: Option<bool>,
    },
    CompareAndSwap {
        condition: Condition,
        value: Option<Bytes>,
        applied: Option<bool>,
    },
    Increment {
        delta: i64,
        sum: Option<i64>,
    },
    Append {
        value: Bytes,
        length: Option<i64>,
    },
}

/// The answer is not possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Impossible;

impl Step {
    /// Returns the key's value after the call, given its value `before`.
    pub(super) fn run(&self, before: Option<&Bytes>) -> Result<Option<Bytes>, Impossible> {
        let unchanged = || before.cloned();
        let (is_possible, after) = match self {
            Self::Read(value) => (value.as_ref() == before, unchanged()),
            Self::Put(value) => (true, Some(value.clone())),
            Self::Delete { existed } => {
                let fits = existed.is_none_or(|existed| existed == before.is_some());
                (fits, None)
            }
            Self::CompareAndSwap {
                condition,
                value,
                applied,
            } => {
                let holds = match condition {
                    Condition::Exists => before.is_some(),
                    Condition::Absent => before.is_none(),
                    Condition::Value(wanted) => before == Some(wanted),
                    // Revisions are not modelled: trust the reply, or assume success if none.
                    Condition::Revision(_) => applied.unwrap_or(true),
                };
                let fits = applied.is_none_or(|applied| applied == holds);
                (fits, if holds { value.clone() } else { unchanged() })
            }
            Self::Increment { delta, sum } => {
                let text = before.map_or(&b"0"[..], |before| &before[..]);
                let text = std::str::from_utf8(text).ok();
                let number = text.and_then(|text| text.parse::<i64>().ok());
                match number.and_then(|number| number.checked_add(*delta)) {
                    Some(after) => {
                        let fits = sum.is_none_or(|reported| reported == after);
                        (fits, Some(after.to_string().into()))
                    }
                    // The increment is rejected, so the call cannot have a reply.
                    None => (sum.is_none(), unchanged()),
                }
            }
            Self::Append { value, length } => {
                let before = before.map_or(&[][..], |before| &before[..]);
                let after = [before, &value[..]].concat();
                let fits =
                    length.is_none_or(|reported| usize::try_from(reported) == Ok(after.len()));
                (fits, Some(after.into()))
            }
        };
        if is_possible {
            Ok(after)
        } else {
            Err(Impossible)
        }
    }

    /// Whether this is a write whose result depends on the previous value.
    pub(super) fn depends_on_value(&self) -> bool {
        match self {
            Self::Read(_) | Self::Put(_) => false,
            Self::Delete { existed } => existed.is_some(),
            Self::CompareAndSwap { .. } | Self::Increment { .. } | Self::Append { .. } => true,
        }
    }
}
