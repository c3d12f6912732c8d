//! Sets key deadlines and sweeps expired keys.
//!
//! Each record with a deadline has an entry in the expiry index, ordered by deadline. The index
//! entry is not updated when the deadline changes or is cleared. The sweep compares it with the
//! record, which is authoritative. From feature version 11, an entry can be earlier than its
//! deadline, and the sweep then files the key again; see [`kelp_redis::expiry_index`]. That module
//! also deletes distant entries that no deadline needs.
//!
//! Invariant: index entries are written only with future deadlines, so none appears below the time
//! that a sweep has reached. For dates, this holds until the wall clocks are set back.
//! Test: `a_deadline_that_has_passed_removes_the_key`.
//! Test: `no_index_entry_is_written_behind_the_sweep`.

use bytes::{BufMut, Bytes};
use kelp_redis::expiry_index::{filing_time, row_value};
use kelp_redis::{Class, Kind};
use kelp_seams::mutant;

use super::Execution;
use super::live_keys::LiveKeys;
use crate::model::{
    CommandReply, DELETE_RANGE_BYTES_MAX, Deadline, DecodeError, Expiry, ReplyStatus,
    SWEEP_KEYS_MAX,
};
use crate::state::{
    EntryStore, Form, MetaKey, StateError, StateKey, expiry_start, put_expiry_key, put_record_head,
};

/// The sweep returns to a key of a suspended slot after this time, about the length of a suspension.
const PAUSED_MILLIS: u64 = 500;

impl Execution<'_> {
    /// The new deadline of a key whose current deadline is `kept`.
    pub(super) fn deadline(&self, expiry: Expiry, kept: Option<Deadline>) -> Option<Deadline> {
        match expiry {
            Expiry::At(date) if !self.rules.has_dates() => Some(Deadline::Clock(date)),
            expiry => expiry.deadline(self.now(), kept),
        }
    }

    /// Sets the offset that is added to the replicated clock for comparison with dates.
    pub(super) fn set_unix_offset(&mut self, millis: i64) -> CommandReply {
        self.applied.time.unix_offset = millis;
        let record = self.applied.encode();
        self.batch.put(MetaKey::Applied.to_bytes(), record);
        CommandReply::done(self.revision)
    }

    /// Writes the record of the engine's `key`, and indexes its deadline unless the entry for
    /// `indexed` serves it. A record that has already expired deletes the key instead.
    pub(super) fn write(
        &mut self,
        key: Bytes,
        record: Bytes,
        expire_at: Option<Deadline>,
        indexed: Option<Deadline>,
    ) {
        if let Some(at) = expire_at {
            if self.now().has_reached(at) {
                self.remove(key);
                return;
            }
            if !self.rules.shares_expiry_rows() {
                if indexed != expire_at {
                    self.put_index_entry(at, &key, Bytes::new());
                }
            } else if !indexed.is_some_and(|old| old.has_scale_of(at) && old <= at) {
                self.file_deadline(at, &key, record[0] == Kind::Hash as u8);
            }
        }
        self.store(key, record);
    }

    /// Indexes a future deadline of the engine's `key`, at a time that its renewals share.
    fn file_deadline(&mut self, at: Deadline, key: &[u8], is_hash: bool) {
        let now = self.now().on_scale_of(at).millis();
        let time = filing_time(now, at.millis(), &key[2..]);
        let is_date_of_hash = is_hash && matches!(at, Deadline::Date(_));
        let value = row_value(time, at.millis(), is_date_of_hash);
        self.put_index_entry(at.with_millis(time), key, value);
    }

    fn put_index_entry(&mut self, at: Deadline, key: &[u8], value: Bytes) {
        // Skip the kind byte; the database and the user key follow.
        put_expiry_key(at, &key[1..], &mut self.arena);
        let entry = self.split_arena();
        self.batch.put(entry, value);
    }

    /// Sets or clears the deadline of a key that exists.
    pub(super) fn expire(
        &mut self,
        database: u8,
        key: &[u8],
        expiry: Expiry,
    ) -> Result<CommandReply, StateError> {
        let key = self.record_key(database, key);
        let Some((form, found)) = self.read_live(&key)? else {
            return Ok(CommandReply::of(ReplyStatus::NotFound));
        };
        let expire_at = self.deadline(expiry, found.expire_at);
        if expire_at == found.expire_at {
            return Ok(CommandReply::done(found.revision));
        }
        if !self.try_charge(found.value.len()) {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        if expire_at.is_some_and(|at| self.now().has_reached(at)) {
            self.remove_typed(key, form, found)?;
            return Ok(CommandReply::done(self.revision));
        }
        // The first deadline leaves a whole string as it is, as in the command. So does one behind a
        // put of the same transaction, which may have left rows under the id that it would take.
        let is_renewal = found.expire_at.is_some() && found.revision != self.revision;
        let may_split = form == Form::Segments || is_renewal;
        if may_split && self.needs_segments(&key[2..], form, found.value.len()) {
            self.expire_in_segments(&key, expire_at)?;
            return Ok(CommandReply::done(self.revision));
        }
        put_record_head(self.revision, expire_at, &mut self.arena);
        self.arena[0] = form.kind() as u8;
        self.arena.extend_from_slice(&found.value);
        let record = self.split_arena();
        self.write(key, record, expire_at, found.expire_at);
        Ok(CommandReply::done(self.revision))
    }

    /// Removes expired keys with deadlines at or after `from`, on the same time scale. Replies with
    /// the count and the time at which the next sweep should start.
    pub(super) fn sweep(
        &mut self,
        from: Deadline,
        count_max: u32,
    ) -> Result<CommandReply, StateError> {
        // Scanning the batch counts as work too.
        if !self.try_charge(self.batch_work()) {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        let now = self.now().on_scale_of(from).millis();
        let after_now = from.with_millis(now.saturating_add(1));
        let engine = EntryStore::with_scans(self.view, self.scans);
        let span = expiry_start(from)..expiry_start(after_now);
        let mut entries = LiveKeys::new(self.batch, &engine, span);
        let (mut removed, mut seen, mut bytes) = (0_u32, 0, 0);
        let mut resume_at = after_now;
        while let Some((entry, value)) = entries.next()? {
            let corrupt = |source| StateError::corrupt(&entry, source);
            let StateKey::Expiry { at, database, key } =
                StateKey::decode(&entry).map_err(corrupt)?
            else {
                return Err(corrupt(DecodeError::malformed("expiry key")));
            };
            let is_full = seen >= count_max.min(SWEEP_KEYS_MAX) || bytes >= DELETE_RANGE_BYTES_MAX;
            let is_full = is_full || (seen > 0 && !self.has_redis_budget());
            if is_full || !self.try_charge(entry.len()) {
                resume_at = at;
                break;
            }
            seen += 1;
            bytes += entry.len();
            let named = value.first_chunk().copied().map(u64::from_be_bytes);
            if let Some(served) = self.slots.served
                && let Err(target) = served.check_key(database, &key)
            {
                // The key expires in the shard that gets it.
                if served.is_paused(target) {
                    let key = self.record_key(database, &key);
                    let later = named.unwrap_or(now).max(now.saturating_add(PAUSED_MILLIS));
                    self.put_index_entry(at.with_millis(later), &key, Bytes::new());
                }
            } else if let Some(deadline) = named.filter(|deadline| *deadline > now) {
                let key = self.record_key(database, &key);
                self.put_index_entry(at.with_millis(deadline), &key, Bytes::new());
            } else {
                removed += u32::from(self.sweep_key(at, database, &key)?);
            }
            self.batch.delete(entry);
        }
        self.arena.put_u32(removed);
        self.arena.put_u64(resume_at.millis());
        Ok(CommandReply {
            value: self.split_arena(),
            ..CommandReply::done(self.revision)
        })
    }

    /// Removes a key if the entry at `at` is for its deadline and that has passed, and returns whether
    /// it did. For a hash, the entry may be for a field.
    fn sweep_key(
        &mut self,
        at: Deadline,
        database: u8,
        user_key: &[u8],
    ) -> Result<bool, StateError> {
        let key = self.record_key(database, user_key);
        let Some((form, record)) = self.read_stored(&key)? else {
            return Ok(false);
        };
        let served = record.expire_at.filter(|deadline| {
            *deadline == at || (self.rules.shares_expiry_rows() && deadline.has_scale_of(at))
        });
        let is_due = served.is_some_and(|deadline| self.now().has_reached(deadline));
        if is_due || mutant!("sweep_without_looking") {
            self.remove_typed(key, form, record)?;
            let events = &mut self.redis.effects.events;
            self.redis
                .settings
                .notify(Class::Expired, "expired", database, user_key, events);
            return Ok(true);
        }
        let is_hash = form.kind() == Kind::Hash;
        if let Some(deadline) = served {
            self.file_deadline(deadline, &key, is_hash);
        }
        if is_hash {
            self.run_redis_step(database, |context| context.sweep(user_key))?;
        }
        Ok(false)
    }
}
