//! How a request breaks the slot rule, and the error that says so.

use std::fmt;

use crate::cluster::slot_of;

/// Enough of a key to find it in an application's code.
const SHOWN_BYTES_MAX: usize = 64;

/// A request that breaks the slot rule. It displays as its error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The kind of request, such as `mset` or `get in a transaction`.
    pub request: String,
    pub cause: Cause,
}

/// Why keys do not belong together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The first key of the request, and the first one in another slot.
    Slots(ShownKey, ShownKey),
    /// It uses database 0 and this one.
    Databases(u8),
    /// A prefix, pattern or range that begins so has no tag for all its keys.
    Range(ShownKey),
    /// It covers all keys of database 0.
    AllKeys,
}

/// The start of a key, and the slot of all of it. It displays as printable ASCII in quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShownKey {
    start: Box<[u8]>,
    is_whole: bool,
    slot: usize,
}

impl Cause {
    /// The violation by a request of this kind.
    pub fn of(self, request: impl Into<String>) -> Violation {
        Violation {
            request: request.into(),
            cause: self,
        }
    }
}

impl ShownKey {
    pub(super) fn of(key: &[u8]) -> Self {
        Self {
            start: key[..key.len().min(SHOWN_BYTES_MAX)].into(),
            is_whole: key.len() <= SHOWN_BYTES_MAX,
            slot: slot_of(key),
        }
    }

    pub(super) fn shares_slot_with(&self, key: &[u8]) -> bool {
        self.slot == slot_of(key)
    }
}

impl fmt::Display for Violation {
    /// It begins as in Redis, because some clients compare that text.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { request, cause } = self;
        write!(
            out,
            "CROSSSLOT Keys in request don't hash to the same slot ({request}): {cause}; nothing was changed"
        )
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slots(one, other) => {
                write!(
                    out,
                    "{one} is in slot {}, {other} in slot {}",
                    one.slot, other.slot
                )
            }
            Self::Databases(other) => write!(out, "it uses databases 0 and {other}"),
            Self::Range(start) => write!(out, "the keys from {start} on do not share a {{tag}}"),
            Self::AllKeys => write!(out, "it covers all slots of database 0"),
        }
    }
}

impl fmt::Display for ShownKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rest = if self.is_whole { "" } else { "..." };
        write!(out, "'{}'{rest}", self.start.escape_ascii())
    }
}
