//! The records of user keys in the current database: lookup, expiry, replacement and removal.

use bytes::Bytes;
use kelp_wire::{LARGE_VALUE_BYTES_MAX, VALUE_BYTES_MAX};

use super::Context;
use crate::collection::Collection;
use crate::expiry_index::{filing_time, row_value};
use crate::layout::{Head, StackKey, encode_record, expiry_key, prefix_span};
use crate::overlay::Key;
use crate::segments::{RECORD_KIND, Segments, Text};
use crate::stored::{Body, Stored};
use crate::types::hash::{self, Purge};
use crate::{Class, Deadline, Ending, Error, KeyName, Kind, Result, Value};

impl Context<'_> {
    /// The record of a key. In apply, an expired one is removed. A hash loses expired fields,
    /// but may keep some if there are many. A string in segments is read whole, and is an error
    /// reply if it is longer than a value may be.
    pub fn lookup(&mut self, key: &[u8]) -> Result<Option<Value>> {
        let found = self.lookup_stored(key)?;
        found.map(|stored| self.value_of(key, stored)).transpose()
    }

    /// Like `lookup`, with an empty body.
    pub fn head(&mut self, key: &[u8]) -> Result<Option<Value>> {
        Ok(self.lookup_stored(key)?.map(|stored| stored.head()))
    }

    /// Like `lookup`, without reading segments. Use it to replace or remove a key of any type.
    pub(crate) fn lookup_stored(&mut self, key: &[u8]) -> Result<Option<Stored>> {
        let found = self.lookup_purging(key, Purge::Lookup);
        self.count_lookup(matches!(found, Ok(Some(_))));
        found
    }

    #[inline]
    pub(crate) fn count_lookup(&self, is_hit: bool) {
        if self.is_reading {
            crate::Lookups::count(is_hit);
        }
    }

    fn value_of(&self, key: &[u8], stored: Stored) -> Result<Value> {
        let head = stored.head();
        let body = match stored.body {
            Body::Whole(body) => body,
            Body::Segments(segments) => {
                Text::of(key, Some(stored))?.read(self, 0..segments.length)?
            }
        };
        Ok(Value { body, ..head })
    }

    fn lookup_purging(&mut self, key: &[u8], extent: Purge) -> Result<Option<Stored>> {
        let Some(record) = self.get(&StackKey::of_record(self.database, key))? else {
            return Ok(None);
        };
        let value = Stored::decode(record)?;
        if self.has_expired(value.deadline) {
            if self.environment.is_replicated {
                self.housekeeping(|context| context.remove(key, &value))?;
                self.notify(Class::Expired, "expired", key);
            }
            return Ok(None);
        }
        if value.kind == Kind::Hash {
            let hash = self.value_of(key, value)?;
            return Ok(hash::purge(self, key, hash, extent)?.map(Stored::from));
        }
        Ok(Some(value))
    }

    /// Handles a due entry of the expiry index whose key holds a live hash.
    pub fn sweep(&mut self, key: &[u8]) -> Result<()> {
        self.lookup_purging(key, Purge::Sweep).map(drop)
    }

    /// Deletes the rows that a collection has outside its record.
    pub fn discard_elements(&mut self, key: &[u8], value: &Value) -> Result<()> {
        match Collection::rows_of(self.database, key, value)? {
            Some((prefix, count)) => self.delete_span(prefix_span(prefix), count),
            None => Ok(()),
        }
    }

    /// Like `discard_elements`, also for segments.
    pub(crate) fn discard_rows(&mut self, key: &[u8], stored: &Stored) -> Result<()> {
        match stored.rows(self.database, key)? {
            Some((prefix, count)) => self.delete_span(prefix_span(prefix), count),
            None => Ok(()),
        }
    }

    /// Like `lookup`, but another type is an error.
    pub(crate) fn lookup_as(&mut self, key: &[u8], kind: Kind) -> Result<Option<Value>> {
        match self.lookup_stored(key)? {
            Some(value) if value.kind != kind => Err(Error::wrong_type()),
            found => found.map(|stored| self.value_of(key, stored)).transpose(),
        }
    }

    /// Replaces `old`, the result of a lookup, by a string.
    pub(crate) fn set_string(
        &mut self,
        key: &[u8],
        old: Option<&Stored>,
        text: &[u8],
        deadline: Option<Deadline>,
    ) -> Result<()> {
        self.check_string_length(text.len() as u64)?;
        if let Some(old) = old {
            self.discard_rows(key, old)?;
        }
        let old = old.map(Stored::head);
        self.write_record(key, old.as_ref(), Kind::String, text, deadline)
    }

    /// Like `write_record`, for a string in segments.
    pub(crate) fn write_segments(
        &mut self,
        key: &[u8],
        old: Option<&Stored>,
        segments: Segments,
        deadline: Option<Deadline>,
    ) -> Result<()> {
        let (revision, old) = (self.environment.revision, old.map(Stored::head));
        let mut record =
            encode_record(Kind::String, revision, deadline, &segments.encode()).to_vec();
        record[0] = RECORD_KIND;
        self.put_record(
            key,
            old.as_ref().map(Head::from),
            Kind::String,
            record.into(),
            deadline,
        )
    }

    /// Counts bytes that a command holds without having read them from a row.
    pub(crate) fn count_as_read(&self, bytes: usize) -> Result<()> {
        self.held.add_read(bytes)
    }

    /// Refuses a string of this length, or returns the length.
    pub(crate) fn check_string_length(&self, bytes: u64) -> Result<usize> {
        let bytes_max = match self.environment.value_bytes_max {
            VALUE_BYTES_MAX if self.rules.has_large_values() => LARGE_VALUE_BYTES_MAX,
            bytes_max => bytes_max,
        };
        let bytes = usize::try_from(bytes)
            .ok()
            .filter(|bytes| *bytes <= bytes_max);
        bytes.ok_or_else(|| {
            Error::new(format!(
                "ERR string exceeds maximum allowed size ({bytes_max} bytes)"
            ))
        })
    }

    /// Aborts the request if this key may not be written.
    pub(crate) fn check_key_length(&self, key: &[u8]) -> Result<()> {
        let bytes_max = self.environment.key_bytes_max;
        if key.is_empty() || key.len() > bytes_max {
            return Err(Error::Abort(
                format!("ERR a key has 1 to {bytes_max} bytes").into(),
            ));
        }
        Ok(())
    }

    /// Writes a record in place of `old`, whose rows stay. One that has already expired is removed
    /// with its rows instead, because the sweep never visits the past.
    pub(crate) fn write_record(
        &mut self,
        key: &[u8],
        old: Option<&Value>,
        kind: Kind,
        body: &[u8],
        deadline: Option<Deadline>,
    ) -> Result<()> {
        let record = encode_record(kind, self.environment.revision, deadline, body);
        self.put_record(key, old.map(Head::from), kind, record, deadline)
    }

    /// Like `write_record`, for a record that is encoded.
    pub(crate) fn put_record(
        &mut self,
        key: &[u8],
        old: Option<Head>,
        kind: Kind,
        record: Bytes,
        deadline: Option<Deadline>,
    ) -> Result<()> {
        self.check_key_length(key)?;
        if let Some(deadline) = deadline {
            if self.has_passed(deadline) {
                return self.remove(key, &Stored::decode(record)?);
            }
            if !self.is_filed(old.and_then(|old| old.deadline), deadline) {
                self.file_deadline(key, kind, deadline)?;
            }
        }
        if old.is_none() {
            self.notify(Class::New, "new", key);
        }
        self.set_record(key, Some(record))
    }

    /// See [`Overlay::keep`](crate::Overlay::keep).
    #[inline]
    pub(crate) fn keep(&mut self, collection: Box<Collection>) {
        self.overlay.keep(collection);
    }

    /// See [`Overlay::take_kept`](crate::Overlay::take_kept). The caller charges the lookup.
    #[inline]
    pub(crate) fn take_kept(&mut self, key: &[u8]) -> Option<(Box<Collection>, usize)> {
        self.overlay.take_kept(self.database, key)
    }

    /// Whether the row of `old` in the expiry index also serves `new`.
    pub(crate) fn is_filed(&self, old: Option<Deadline>, new: Deadline) -> bool {
        match (old, new) {
            _ if !self.rules.shares_expiry_rows() => old == Some(new),
            (Some(Deadline::Clock(old)), Deadline::Clock(new))
            | (Some(Deadline::Date(old)), Deadline::Date(new)) => old <= new,
            _ => false,
        }
    }

    /// Adds a future deadline of a key of this kind, or of one of its fields, to the expiry index.
    pub(crate) fn file_deadline(&mut self, key: &[u8], kind: Kind, at: Deadline) -> Result<()> {
        if !self.rules.shares_expiry_rows() {
            return self.put(expiry_key(at, self.database, key), Bytes::new());
        }
        let clock = self.environment.clock;
        let (time, value) = match at {
            Deadline::Clock(deadline) => {
                let time = filing_time(clock, deadline, key);
                (Deadline::Clock(time), row_value(time, deadline, false))
            }
            Deadline::Date(date) => {
                let time = filing_time(self.unix_of(Deadline::Clock(clock)), date, key);
                let value = row_value(time, date, kind == Kind::Hash);
                (Deadline::Date(time), value)
            }
        };
        self.put(expiry_key(time, self.database, key), value)
    }

    /// Removes a key with its rows, without a notification.
    pub(crate) fn remove(&mut self, key: &[u8], value: &Stored) -> Result<()> {
        self.note_deleted(key);
        self.discard_rows(key, value)?;
        self.remove_record(key)
    }

    /// Reports that a key is deleted or overwritten, also if it is absent.
    pub(crate) fn note_deleted(&mut self, key: &[u8]) {
        self.note_ending(Ending::Deleted(self.name_of(key)));
    }

    pub(crate) fn note_ending(&mut self, ending: Ending) {
        if self.environment.is_replicated {
            self.effects.endings.push(ending);
        }
    }

    pub(crate) fn name_of(&self, key: &[u8]) -> KeyName {
        KeyName {
            database: self.database,
            key: Bytes::copy_from_slice(key),
        }
    }

    /// Removes a key that has no rows.
    pub(crate) fn remove_record(&mut self, key: &[u8]) -> Result<()> {
        self.set_record(key, None)
    }

    fn set_record(&mut self, key: &[u8], record: Option<Bytes>) -> Result<()> {
        self.effects.has_changed_data = true;
        let key = StackKey::of_record(self.database, key);
        self.set(Key::Borrowed(&key), record)
    }
}
