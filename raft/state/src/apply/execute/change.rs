//! Read-modify-write commands on one key.

use std::fmt::Write;

use super::Execution;
use super::segments::{long_key_work, sizes};
use crate::model::{CommandReply, ConditionRef, Expiry, ReplyStatus, Revision};
use crate::state::{Form, RECORD_HEAD_BYTES, StateError, put_record_head};

impl Execution<'_> {
    /// Writes or deletes if the condition holds; otherwise answers with the revision of the key.
    pub(super) fn compare_and_swap(
        &mut self,
        database: u8,
        key: &[u8],
        condition: ConditionRef<'_>,
        value: Option<&[u8]>,
        expiry: Expiry,
    ) -> Result<CommandReply, StateError> {
        let engine_key = self.record_key(database, key);
        let (holds, revision) = self.compare(&engine_key, condition)?;
        if !holds {
            return Ok(CommandReply {
                revision,
                ..CommandReply::of(ReplyStatus::ConditionFalse)
            });
        }
        let Some(value) = value else {
            return self.delete(database, key);
        };
        self.put(database, key, value, expiry)
    }

    /// Whether the condition holds for the engine's `key`, and the revision of that key.
    pub(super) fn compare(
        &mut self,
        key: &[u8],
        condition: ConditionRef<'_>,
    ) -> Result<(bool, Revision), StateError> {
        let found = match condition {
            ConditionRef::Value(expected) => match self.read_string(key)? {
                Some((Form::Segments, record)) => {
                    let length = record.segments(key)?.length;
                    if length != expected.len() || self.check_record(&key[2..], length).is_some() {
                        return Ok((false, record.revision));
                    }
                    Some(self.assemble(key, &record)?)
                }
                found => found.map(|(_, record)| record),
            },
            _ => self.read_live(key)?.map(|(_, record)| record),
        };
        let found = found
            .as_ref()
            .map(|record| (record.revision, &record.value[..]));
        let revision = found.map_or(Revision::ABSENT, |(revision, _)| revision);
        Ok((condition.holds(found), revision))
    }

    /// Adds to a decimal integer and answers with the sum. The deadline of a key that exists stays.
    pub(super) fn increment(
        &mut self,
        database: u8,
        key: &[u8],
        delta: i64,
        expiry: Expiry,
    ) -> Result<CommandReply, StateError> {
        let key = self.record_key(database, key);
        let found = match self.read_string(&key)? {
            Some((Form::Segments, _)) => return Ok(CommandReply::of(ReplyStatus::NotANumber)),
            found => found.map(|(_, record)| record),
        };
        let number = found
            .as_ref()
            .map_or(Some(0), |record| decimal(&record.value));
        let Some(number) = number else {
            return Ok(CommandReply::of(ReplyStatus::NotANumber));
        };
        let Some(sum) = number.checked_add(delta) else {
            return Ok(CommandReply::of(ReplyStatus::OutOfRange));
        };
        let kept = found.as_ref().and_then(|record| record.expire_at);
        let expire_at = match found {
            Some(_) => kept,
            None => self.deadline(expiry, None),
        };
        put_record_head(self.revision, expire_at, &mut self.arena);
        write!(self.arena, "{sum}").expect("a buffer takes all writes");
        let record = self.split_arena();
        let value = record.slice(RECORD_HEAD_BYTES..);
        self.write(key, record, expire_at, kept);
        Ok(CommandReply {
            value,
            ..CommandReply::done(self.revision)
        })
    }

    /// Appends to a value, keeping its deadline. Replies with the new length in decimal.
    pub(super) fn append(
        &mut self,
        database: u8,
        key: &[u8],
        value: &[u8],
    ) -> Result<CommandReply, StateError> {
        let engine_key = self.record_key(database, key);
        let found = self.read_string(&engine_key)?;
        let (length, copied) = match &found {
            Some((form, record)) => sizes(&engine_key, *form, record)?,
            None => (0, 0),
        };
        let bytes = length + value.len();
        if let Some(status) = self.check_record(key, bytes) {
            return Ok(CommandReply::of(status));
        }
        let key_work = match &found {
            Some((Form::Segments, _)) => long_key_work(key, value.len()),
            _ => Some(0),
        };
        let Some(key_work) = key_work else {
            return Ok(CommandReply::of(ReplyStatus::ValueTooLarge));
        };
        if !self.try_charge(copied + key_work) {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        if found
            .as_ref()
            .is_some_and(|(form, _)| self.needs_segments(key, *form, bytes))
        {
            self.append_in_segments(&engine_key, value)?;
        } else {
            let (before, expire_at) = found.as_ref().map_or((&[][..], None), |(_, record)| {
                (&record.value[..], record.expire_at)
            });
            put_record_head(self.revision, expire_at, &mut self.arena);
            self.arena.extend_from_slice(before);
            self.arena.extend_from_slice(value);
            let record = self.split_arena();
            self.store(engine_key, record);
        }
        write!(self.arena, "{bytes}").expect("a buffer takes all writes");
        Ok(CommandReply {
            value: self.split_arena(),
            ..CommandReply::done(self.revision)
        })
    }
}

/// Parses an integer as Redis does: no plus sign, leading zero or surrounding text.
fn decimal(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let plain = match digits {
        [b'0'] => digits.len() == text.len(),
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    let text = std::str::from_utf8(text).ok()?;
    plain.then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_decimal_integers_are_numbers() {
        for (text, expected) in [
            ("0", Some(0)),
            ("-1", Some(-1)),
            ("9223372036854775807", Some(i64::MAX)),
            ("-9223372036854775808", Some(i64::MIN)),
            ("9223372036854775808", None),
            ("", None),
            ("-", None),
            ("-0", None),
            ("+1", None),
            ("01", None),
            (" 1", None),
            ("1.0", None),
        ] {
            assert_eq!(decimal(text.as_bytes()), expected, "{text:?}");
        }
        assert_eq!(decimal(b"1\xFF"), None);
    }
}
