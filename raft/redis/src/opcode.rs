//! The writes of one key that have an operation of their own in the log, such as SET and INCR.
//!
//! Such an operation is cheaper than a Redis request: nothing is copied, and SET reads nothing. The
//! arguments are read by the same code as in the handlers. A call that is invalid, or that the
//! operation cannot express, is left to the handler, so only the handler has error texts.

use kelp_wire::RespArguments;

use crate::arguments::integer;
pub use crate::keys::expiry::TimeForm;
pub use crate::types::string::Sign;
use crate::types::string::replace::Options;

/// A later time may overflow when the current time is added, which only the handler can check.
const MILLIS_MAX: u64 = 1 << 62;

/// A command that may be a [`KeyWrite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOpcode {
    Set,
    SetIfAbsent,
    SetWithTtl(TimeForm),
    Append,
    Add(Sign),
    Expire(TimeForm),
    Persist,
}

/// A change of the key in argument 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyWrite<'a> {
    Put {
        value: &'a [u8],
        ttl: Ttl,
        /// Whether the key must exist or be absent, if that matters.
        must_exist: Option<bool>,
    },
    Append(&'a [u8]),
    Add(i64),
    Expire(Ttl),
    Delete,
}

/// When a key expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    Never,
    /// As before the write.
    Keep,
    AfterMillis(u64),
    AtUnixMillis(u64),
}

impl KeyOpcode {
    /// Reads a command of the right arity. Returns `None` if it needs its handler.
    #[inline]
    pub fn parse(self, arguments: RespArguments<'_>) -> Option<KeyWrite<'_>> {
        let second = arguments.get(2);
        match self {
            Self::Set => Options::of_set(arguments.from(3)).ok()?.as_write(second?),
            Self::SetIfAbsent => Some(KeyWrite::Put {
                value: second?,
                ttl: Ttl::Never,
                must_exist: Some(false),
            }),
            Self::SetWithTtl(form) => Options::timed(form, second?).as_write(arguments.get(3)?),
            Self::Append => second.map(KeyWrite::Append),
            Self::Add(sign) => sign.step(second).ok().map(KeyWrite::Add),
            // The operation has no conditions.
            Self::Expire(_) if arguments.len() > 3 => None,
            Self::Expire(form) => match integer(second?).ok()? {
                ..=0 => Some(KeyWrite::Delete),
                time => Ttl::of(form, time).map(KeyWrite::Expire),
            },
            Self::Persist => Some(KeyWrite::Expire(Ttl::Never)),
        }
    }
}

impl Ttl {
    /// Returns `None` unless the time is positive and cannot overflow.
    pub(crate) fn of(form: TimeForm, time: i64) -> Option<Self> {
        let millis = u64::try_from(form.millis(time)?).ok();
        let millis = millis.filter(|millis| (1..MILLIS_MAX).contains(millis))?;
        Some(match form {
            TimeForm::Seconds | TimeForm::Millis => Self::AfterMillis(millis),
            TimeForm::UnixSeconds | TimeForm::UnixMillis => Self::AtUnixMillis(millis),
        })
    }
}

#[cfg(test)]
mod tests {
    use kelp_wire::{RespLimits, RespParser, RespStep};

    use super::*;
    use crate::command::Command;
    use crate::route::{Opcode, Route};

    fn check(line: &str, expected: Option<KeyWrite<'_>>) {
        let (mut parser, input) = (RespParser::new(RespLimits::NODE), format!("{line}\r\n"));
        let Ok(RespStep::Command { arguments, .. }) = parser.parse(input.as_bytes()) else {
            panic!("{line} is no command");
        };
        let command = Command::find(arguments.get(0).unwrap()).unwrap();
        let Route::Opcode(Opcode::Key(opcode)) = command.route else {
            panic!("{line} has no opcode");
        };
        assert_eq!(opcode.parse(arguments), expected, "{line}");
    }

    fn put(ttl: Ttl, must_exist: Option<bool>) -> KeyWrite<'static> {
        KeyWrite::Put {
            value: b"v",
            ttl,
            must_exist,
        }
    }

    #[test]
    fn options_are_read_in_any_order_and_case() {
        for (line, expected) in [
            ("SET k v", put(Ttl::Never, None)),
            ("SET k v EX 5", put(Ttl::AfterMillis(5_000), None)),
            ("SET k v px 5", put(Ttl::AfterMillis(5), None)),
            ("SET k v keepttl", put(Ttl::Keep, None)),
            ("SET k v EXAT 7", put(Ttl::AtUnixMillis(7_000), None)),
            ("SET k v PXAT 7 XX", put(Ttl::AtUnixMillis(7), Some(true))),
            ("SET k v EX 1 NX", put(Ttl::AfterMillis(1_000), Some(false))),
            ("SET k v nx ex 1", put(Ttl::AfterMillis(1_000), Some(false))),
            ("SETNX k v", put(Ttl::Never, Some(false))),
            ("SETEX k 2 v", put(Ttl::AfterMillis(2_000), None)),
            ("PSETEX k 2 v", put(Ttl::AfterMillis(2), None)),
            ("APPEND k v", KeyWrite::Append(b"v")),
            ("INCR k", KeyWrite::Add(1)),
            ("DECR k", KeyWrite::Add(-1)),
            ("INCRBY k -3", KeyWrite::Add(-3)),
            ("DECRBY k -3", KeyWrite::Add(3)),
            ("EXPIRE k 2", KeyWrite::Expire(Ttl::AfterMillis(2_000))),
            ("PEXPIRE k 2", KeyWrite::Expire(Ttl::AfterMillis(2))),
            ("EXPIREAT k 2", KeyWrite::Expire(Ttl::AtUnixMillis(2_000))),
            ("PEXPIREAT k 2", KeyWrite::Expire(Ttl::AtUnixMillis(2))),
            ("EXPIRE k 0", KeyWrite::Delete),
            ("PERSIST k", KeyWrite::Expire(Ttl::Never)),
        ] {
            check(line, Some(expected));
        }
    }

    #[test]
    fn errors_and_other_options_are_left_to_the_handler() {
        for line in [
            "SET k v EX",
            "SET k v EX x",
            "SET k v EX 0",
            "SET k v PX -1",
            "SET k v PX 9223372036854775807",
            "SET k v EX 1 PX 1",
            "SET k v EX 1 KEEPTTL",
            "SET k v NX XX",
            "SET k v GET",
            "SET k v IFEQ w",
            "SETEX k 0 v",
            "INCRBY k x",
            "DECRBY k -9223372036854775808",
            "EXPIRE k x",
            "EXPIRE k 1 NX",
            "EXPIRE k 9223372036854775807",
        ] {
            check(line, None);
        }
    }
}
