//! The expiry and conditions of SET and EXPIRE, as far as their own opcodes can express them.

use kelp_raft::{ConditionRef, Expiry, StampMillis};
use kelp_redis::arguments::{integer, keyword};

/// A later time may overflow when the current time is added, which only apply can check.
const MILLIS_MAX: u64 = 1 << 62;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SetOptions {
    pub(super) condition: Option<ConditionRef<'static>>,
    pub(super) expiry: Expiry,
}

impl SetOptions {
    /// Parses [NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]; `None` for anything else.
    pub(super) fn parse<'a>(mut options: impl Iterator<Item = &'a [u8]>) -> Option<Self> {
        let mut parsed = Self::default();
        while let Some(option) = options.next() {
            match (&keyword(option)[..], parsed.condition, parsed.expiry) {
                (b"nx", None, _) => parsed.condition = Some(ConditionRef::Absent),
                (b"xx", None, _) => parsed.condition = Some(ConditionRef::Exists),
                (b"keepttl", _, Expiry::Never) => parsed.expiry = Expiry::Keep,
                (name @ (b"ex" | b"px" | b"exat" | b"pxat"), _, Expiry::Never) => {
                    parsed.expiry = expiry_of(name, options.next()?)?;
                }
                _ => return None,
            }
        }
        Some(parsed)
    }
}

/// A positive time. The name of its command or option starts with `p` for milliseconds, and ends
/// with `at` for a date.
pub(super) fn expiry_of(name: &[u8], time: &[u8]) -> Option<Expiry> {
    let unit = if name.starts_with(b"p") { 1 } else { 1_000 };
    let millis = u64::try_from(integer(time).ok()?)
        .ok()?
        .checked_mul(unit)
        .filter(|millis| (1..MILLIS_MAX).contains(millis))?;
    Some(if name.ends_with(b"at") {
        Expiry::At(StampMillis::new(millis))
    } else {
        Expiry::After(millis)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &[&'static str]) -> Option<SetOptions> {
        SetOptions::parse(options.iter().map(|option| option.as_bytes()))
    }

    #[test]
    fn options_of_set_are_read_in_any_order_and_case() {
        let expiry = |options| parse(options).map(|options| options.expiry);
        assert_eq!(parse(&[]), Some(SetOptions::default()));
        assert_eq!(expiry(&["EX", "5"]), Some(Expiry::After(5_000)));
        assert_eq!(expiry(&["px", "5"]), Some(Expiry::After(5)));
        assert_eq!(expiry(&["keepttl"]), Some(Expiry::Keep));
        let at = |millis| Some(Expiry::At(StampMillis::new(millis)));
        assert_eq!(expiry(&["EXAT", "7"]), at(7_000));
        assert_eq!(expiry(&["PXAT", "7"]), at(7));
        let both = SetOptions {
            condition: Some(ConditionRef::Absent),
            expiry: Expiry::After(1_000),
        };
        assert_eq!(parse(&["EX", "1", "NX"]), Some(both));
        assert_eq!(parse(&["nx", "ex", "1"]), Some(both));
    }

    #[test]
    fn other_options_are_left_to_a_redis_request() {
        for line in [
            "EX",
            "EX x",
            "EX 0",
            "PX -1",
            "PX 9223372036854775807",
            "EX 1 PX 1",
            "EX 1 KEEPTTL",
            "NX XX",
            "GET",
        ] {
            assert_eq!(
                SetOptions::parse(line.split(' ').map(str::as_bytes)),
                None,
                "{line}"
            );
        }
    }
}
