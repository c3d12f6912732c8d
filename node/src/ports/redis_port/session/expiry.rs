//! The commands that give keys a deadline, and the options of SET.
//!
//! Times use the replicated clock, so all nodes expire a key at the same entry (docs/adr/0010).

use bytes::Bytes;
use kelp_raft::{ConditionRef, Expiry, OperationRef, StampMillis};
use kelp_wire::RespArguments;

use super::keys::integer;
use super::{Mark, Session};
use crate::ports::redis_port::answer::{Answer, NOT_AN_INTEGER, SYNTAX};
use crate::ports::redis_port::commands::Kind;
use crate::ports::redis_port::read::Read;

const MILLIS_PER_SECOND: i64 = 1_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SetOptions {
    pub(super) condition: Option<ConditionRef<'static>>,
    pub(super) expiry: Expiry,
}

impl SetOptions {
    /// Parses the options: [NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL].
    ///
    /// # Errors
    /// The text to refuse the command with.
    pub(super) fn parse<'a>(mut options: impl Iterator<Item = &'a [u8]>) -> Result<Self, String> {
        let mut condition = None;
        let mut expiry = None;
        while let Some(option) = options.next() {
            let name = option.to_ascii_lowercase();
            let wanted = match &name[..] {
                b"nx" => Err(ConditionRef::Absent),
                b"xx" => Err(ConditionRef::Exists),
                b"keepttl" => Ok(Expiry::Keep),
                b"ex" | b"px" | b"exat" | b"pxat" => {
                    let number = integer(options.next().ok_or(SYNTAX)?).ok_or(NOT_AN_INTEGER)?;
                    let per_unit = if name[0] == b'e' {
                        MILLIS_PER_SECOND
                    } else {
                        1
                    };
                    let is_absolute = name.ends_with(b"at");
                    Ok(after_or_at(number, per_unit, is_absolute)
                        .ok_or_else(|| invalid_time("set"))?)
                }
                b"get" => return Err("ERR the option GET of SET is not supported".to_owned()),
                _ => return Err(SYNTAX.to_owned()),
            };
            let is_doubled = match wanted {
                Err(wanted) => condition
                    .replace(wanted)
                    .is_some_and(|other| other != wanted),
                Ok(wanted) => expiry.replace(wanted).is_some(),
            };
            if is_doubled {
                return Err(SYNTAX.to_owned());
            }
        }
        Ok(Self {
            condition,
            expiry: expiry.unwrap_or_default(),
        })
    }
}

impl Session {
    /// SETEX key seconds value, PSETEX key milliseconds value.
    pub(super) fn set_with_time(&mut self, mark: Mark, kind: Kind, arguments: RespArguments<'_>) {
        let argument = |index| arguments.get(index).unwrap_or_default();
        let (name, per_unit) = match kind {
            Kind::SetEx => ("setex", MILLIS_PER_SECOND),
            _ => ("psetex", 1),
        };
        let Some(number) = integer(argument(2)) else {
            return self.error(mark, NOT_AN_INTEGER);
        };
        let Some(expiry) = after_or_at(number, per_unit, false) else {
            return self.error(mark, &invalid_time(name));
        };
        let (key, value) = (argument(1), argument(3));
        self.write(mark, Answer::Ok, &OperationRef::Put { key, value, expiry });
    }

    /// EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT. A time in the past deletes the key.
    pub(super) fn expire(&mut self, mark: Mark, kind: Kind, arguments: RespArguments<'_>) {
        let key = arguments.get(1).unwrap_or_default();
        if arguments.len() > 3 {
            return self.error(mark, "ERR options of EXPIRE are not supported");
        }
        let Some(number) = arguments.get(2).and_then(integer) else {
            return self.error(mark, NOT_AN_INTEGER);
        };
        if number <= 0 {
            return self.write(
                mark,
                Answer::Deleted { keys: 1 },
                &OperationRef::Delete { key },
            );
        }
        let (name, per_unit, is_absolute) = match kind {
            Kind::Expire => ("expire", MILLIS_PER_SECOND, false),
            Kind::PExpire => ("pexpire", 1, false),
            Kind::ExpireAt => ("expireat", MILLIS_PER_SECOND, true),
            _ => ("pexpireat", 1, true),
        };
        match after_or_at(number, per_unit, is_absolute) {
            Some(expiry) => {
                self.write(
                    mark,
                    Answer::OneOrZero,
                    &OperationRef::Expire { key, expiry },
                );
            }
            None => self.error(mark, &invalid_time(name)),
        }
    }

    /// PERSIST key.
    pub(super) fn persist(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let key = arguments.get(1).unwrap_or_default();
        let expiry = Expiry::Never;
        self.write(
            mark,
            Answer::OneOrZero,
            &OperationRef::Expire { key, expiry },
        );
    }

    /// TTL key, PTTL key.
    pub(super) fn time_left(&mut self, mark: Mark, kind: Kind, arguments: RespArguments<'_>) {
        let key = Bytes::copy_from_slice(arguments.get(1).unwrap_or_default());
        let in_seconds = kind == Kind::Ttl;
        self.read(mark, Read::TimeLeft { key, in_seconds });
    }
}

/// Converts a time to an expiry. Returns `None` if it is not positive or overflows.
fn after_or_at(number: i64, millis_per_unit: i64, is_absolute: bool) -> Option<Expiry> {
    let millis = number.checked_mul(millis_per_unit)?;
    let millis = u64::try_from(millis).ok().filter(|millis| *millis > 0)?;
    Some(if is_absolute {
        Expiry::At(StampMillis::new(millis))
    } else {
        Expiry::After(millis)
    })
}

fn invalid_time(command: &str) -> String {
    format!("ERR invalid expire time in '{command}' command")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &[&'static str]) -> Result<SetOptions, String> {
        SetOptions::parse(options.iter().map(|option| option.as_bytes()))
    }

    #[test]
    fn options_of_set_are_read_in_any_order_and_case() {
        let expiry = |options| parse(options).map(|options| options.expiry);
        assert_eq!(parse(&[]), Ok(SetOptions::default()));
        assert_eq!(expiry(&["EX", "5"]), Ok(Expiry::After(5_000)));
        assert_eq!(expiry(&["px", "5"]), Ok(Expiry::After(5)));
        assert_eq!(expiry(&["keepttl"]), Ok(Expiry::Keep));
        let at = |millis| Ok(Expiry::At(StampMillis::new(millis)));
        assert_eq!(expiry(&["EXAT", "7"]), at(7_000));
        assert_eq!(expiry(&["PXAT", "7"]), at(7));
        let both = SetOptions {
            condition: Some(ConditionRef::Absent),
            expiry: Expiry::After(1_000),
        };
        assert_eq!(parse(&["EX", "1", "NX"]), Ok(both));
        assert_eq!(parse(&["nx", "ex", "1"]), Ok(both));
    }

    #[test]
    fn wrong_options_of_set_are_refused() {
        let invalid = invalid_time("set");
        for (options, text) in [
            (&["EX"][..], SYNTAX),
            (&["EX", "x"], NOT_AN_INTEGER),
            (&["EX", "0"], &invalid),
            (&["PX", "-1"], &invalid),
            (&["EX", "9223372036854775807"], &invalid),
            (&["EX", "1", "PX", "1"], SYNTAX),
            (&["EX", "1", "KEEPTTL"], SYNTAX),
            (&["NX", "XX"], SYNTAX),
            (&["WHAT"], SYNTAX),
        ] {
            assert_eq!(parse(options), Err(text.to_owned()), "{options:?}");
        }
    }
}
