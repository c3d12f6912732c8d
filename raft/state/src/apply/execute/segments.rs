//! The opcodes on strings in segments, whose rows `kelp-redis` reads and writes.
//!
//! The callers charge this work to the entry, as they do for a whole string.

use kelp_redis::segments::{self, SEGMENT_BYTES, SHORT_KEY_BYTES_MAX, whole_bytes_max};
use kelp_redis::{Context, Reply};

use super::Execution;
use crate::model::{Deadline, DecodeError};
use crate::state::{Form, Record, StateError};

/// The most bytes that the keys of the rows of one append may have. With the longest value, that is
/// well within the budget of `kelp-redis`. Only a string that was renamed to a long key can exceed it.
const APPENDED_KEYS_BYTES_MAX: usize = 32 << 20;

impl Execution<'_> {
    /// Whether a change that leaves `length` bytes in a user key of this form uses segments.
    pub(super) fn needs_segments(&self, user_key: &[u8], form: Form, length: usize) -> bool {
        match form {
            Form::Plain => {
                length > whole_bytes_max(self.rules)
                    && user_key.len() <= SHORT_KEY_BYTES_MAX
                    && self.rules.has_segments()
            }
            Form::Segments => true,
            Form::Collection(_) => false,
        }
    }

    /// Puts the string into the live record of [`Form::Segments`] at the engine's `key`.
    pub(super) fn assemble(&mut self, key: &[u8], record: &Record) -> Result<Record, StateError> {
        let bytes = record.segments(key)?.length;
        let bytes_max = self.limits.value_bytes_max_at(self.rules);
        if bytes > bytes_max {
            return Err(StateError::TooLarge { bytes, bytes_max });
        }
        let mut value = None;
        self.run_on_string(key, |context| {
            value = context.lookup(&key[2..])?.map(|found| found.body);
            Ok(())
        })?;
        let value = value.ok_or_else(|| corrupt(key))?;
        Ok(Record { value, ..*record })
    }

    pub(super) fn append_in_segments(
        &mut self,
        key: &[u8],
        bytes: &[u8],
    ) -> Result<(), StateError> {
        self.run_on_string(key, |context| segments::append(context, &key[2..], bytes))
    }

    pub(super) fn expire_in_segments(
        &mut self,
        key: &[u8],
        expire_at: Option<Deadline>,
    ) -> Result<(), StateError> {
        let deadline = expire_at.map(|at| match at {
            Deadline::Clock(clock) => kelp_redis::Deadline::Clock(clock.get()),
            Deadline::Date(date) => kelp_redis::Deadline::Date(date),
        });
        self.run_on_string(key, |context| {
            segments::set_deadline(context, &key[2..], deadline)
        })
    }

    /// The limits were checked, so only a damaged row can make `step` fail.
    fn run_on_string(
        &mut self,
        key: &[u8],
        step: impl FnOnce(&mut Context<'_>) -> kelp_redis::Result<()>,
    ) -> Result<(), StateError> {
        let work = self.redis.effects.work;
        let outcome = self.run_redis(key[1], |context| {
            context.run(|context| step(context).map(|()| Reply::Null))
        })?;
        self.redis.effects.work = work;
        self.store_overlay();
        (outcome.reply == Reply::Null)
            .then_some(())
            .ok_or_else(|| corrupt(key))
    }
}

/// The length of the string at the engine's `key`, and how many of its bytes an append copies.
pub(super) fn sizes(key: &[u8], form: Form, record: &Record) -> Result<(usize, usize), StateError> {
    Ok(match form {
        Form::Segments => (record.segments(key)?.length, SEGMENT_BYTES),
        _ => (record.value.len(), record.value.len()),
    })
}

/// The work for a long key in the rows that an append of `bytes` writes; `None` if it is too much.
pub(super) fn long_key_work(user_key: &[u8], bytes: usize) -> Option<usize> {
    // A zero in a key takes two bytes.
    let work = 2 * user_key.len() * (bytes / SEGMENT_BYTES + 2);
    match user_key.len() {
        ..=SHORT_KEY_BYTES_MAX => Some(0),
        _ => (work <= APPENDED_KEYS_BYTES_MAX).then_some(work),
    }
}

fn corrupt(key: &[u8]) -> StateError {
    StateError::corrupt(key, DecodeError::malformed("segments"))
}
