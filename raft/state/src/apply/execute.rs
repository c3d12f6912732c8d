//! Executes the commands of a sub-batch, each seeing the effects of those before it.
//!
//! A plain put needs no read. Reads check the batch first, then the view. Written data is copied
//! once, into one buffer per entry that keys and records share. Work beyond a command's own size
//! counts towards the entry's work limit.

pub(super) mod access;
mod adoption;
mod change;
mod expiry;
mod group;
mod live_keys;
mod numbered;
mod once;
mod pending;
mod pop_journal;
mod prefetch;
mod put_back;
mod range;
pub(super) mod redis;
pub(super) mod removals;
mod segments;
mod shard;
mod transaction;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::{Kind, Rules, ScanCache, Settings};
use kelp_seams::mutant;
use kelp_storage::{Cached, IndexedBatch, ReadView};

use super::sessions::Sessions;
use super::{ApplyError, HashRange};
use crate::access::is_allowed;
use crate::changes::Change;
use crate::features::is_known;
use crate::model::{
    CommandHead, CommandRef, CommandReply, Commands, DecodeError, ENTRY_WORK_MAX, Expiry, NodeId,
    OperationError, OperationRef, ReplicatedTime, ReplyStatus, Revision, SubBatch, SubBatchId,
    SubBatchOutcome, decode_replies, deferred_from,
};
use crate::shard::{AppliedRule, ShardState};
use crate::state::{
    AppliedRecord, Form, Limits, RECORD_HEAD_BYTES, Record, StateError, StateKey, put_record_head,
    put_record_key,
};

/// The execution of one entry.
pub(super) struct Execution<'a> {
    /// The state before the batch.
    pub(super) view: &'a ReadView,
    /// What the commands of the entry have scanned of `view`.
    pub(super) scans: &'a ScanCache,
    /// The pending writes on top of `view`.
    pub(super) batch: &'a mut IndexedBatch,
    /// The buffer in which keys and values are built before being split off.
    pub(super) arena: BytesMut,
    /// The entry's position and the replicated time.
    pub(super) applied: AppliedRecord,
    /// The replicated limits.
    pub(super) limits: Limits,
    pub(super) sessions: Sessions,
    /// Set while a command of a relay runs.
    pub(super) numbered: Option<numbered::Numbered>,
    /// The revision of the next command.
    pub(super) next_revision: Revision,
    /// The revision of the command that is executed.
    pub(super) revision: Revision,
    /// The changes to user keys so far.
    pub(super) changes: Vec<Change>,
    /// Work of the entry so far, at most about [`ENTRY_WORK_MAX`].
    pub(super) work: usize,
    /// Those of the feature version, including raises by earlier commands of this entry.
    pub(super) rules: Rules,
    /// The range that is to be hashed once the entry is executed.
    pub(super) hash_range: Option<HashRange>,
    /// The random bytes of the epoch that begins with the entry.
    pub(super) new_epoch: Option<[u8; 16]>,
    /// The revision base of the later entries, if this one raises it.
    pub(super) raised_base: Option<Revision>,
    /// The length of the batch before this entry's commands.
    pub(super) batch_start: usize,
    pub(super) redis: redis::RedisExecution,
    pub(super) access: access::AccessExecution,
    pub(super) slots: AppliedRule,
    pub(super) shards: Option<Arc<ShardState>>,
}

impl Execution<'_> {
    pub(super) fn now(&self) -> ReplicatedTime {
        self.applied.time
    }

    /// Executes the commands, up to the first that is deferred. Returns `command_count` replies, and
    /// one more if only the next sub-batch is deferred.
    pub(super) fn run(&mut self, sub_batch: &SubBatch) -> Result<Vec<CommandReply>, ApplyError> {
        let count = sub_batch.command_count.try_into().unwrap_or(0);
        let mut replies = Vec::with_capacity(count);
        let first = self.next_revision.get();
        let mut commands = Commands::new(&sub_batch.commands);
        let mut prefetcher = prefetch::Prefetcher::new(count);
        for position in 0..count as u64 {
            let Some(command) = commands.next() else {
                break;
            };
            if let Ok(command) = &command {
                prefetcher.before(self.view, command, &commands);
            }
            // Positions have 16 bits of their own: the sum cannot overflow, see `first_revision`.
            self.revision = Revision::new(first + position);
            let command = command.map_err(|_| ReplyStatus::Malformed);
            let reply = match command.and_then(|command| self.authenticate(&command)) {
                Ok(command)
                    if command.head.flags & CommandHead::NUMBERED != 0
                        && self.rules.has_numbered_commands() =>
                {
                    self.run_for_relay(sub_batch.id.node, command)?
                }
                Ok(command) => match command.head.identity {
                    Some(identity) => self.run_once(sub_batch.id.node, &command, identity)?,
                    None => self.run_command(sub_batch.id.node, &command)?,
                },
                Err(status) => CommandReply::of(status),
            };
            if reply.status == ReplyStatus::TryAgain && self.rules.defers_commands() {
                replies.resize(count, CommandReply::of(ReplyStatus::Deferred));
                break;
            }
            replies.push(reply);
        }
        self.store_overlay();
        replies.resize(count, CommandReply::of(ReplyStatus::Malformed));
        if self.redis.has_large_results() && deferred_from(&replies).is_none() {
            replies.push(CommandReply::of(ReplyStatus::Deferred));
        }
        self.redis.unusual_bytes = 0;
        self.skip(sub_batch);
        Ok(replies)
    }

    /// Executes none of the commands. An empty sub-batch gets one reply too, so that its node and the
    /// next sub-batch see that it was deferred.
    pub(super) fn defer(&mut self, sub_batch: &SubBatch) -> Vec<CommandReply> {
        self.skip(sub_batch);
        vec![CommandReply::of(ReplyStatus::Deferred); sub_batch.command_count.max(1) as usize]
    }

    /// Advances past a sub-batch's revisions, which it consumes whether or not it is executed.
    pub(super) fn skip(&mut self, sub_batch: &SubBatch) {
        let count = u64::from(sub_batch.command_count);
        self.next_revision = Revision::new(self.next_revision.get() + count);
    }

    /// The replies of a sub-batch that was executed earlier, perhaps by this very batch.
    pub(super) fn stored_replies(&self, id: SubBatchId) -> Result<Vec<CommandReply>, StateError> {
        let key = StateKey::SubBatchResult(id).encode();
        let corrupt = |source| StateError::corrupt(&key, source);
        let value = self
            .read(&key)?
            .ok_or_else(|| corrupt(DecodeError::malformed("missing sub-batch result")))?;
        decode_replies(&value).map_err(corrupt)
    }

    pub(super) fn encode(&mut self, outcome: &SubBatchOutcome) -> Bytes {
        outcome.encode_into(&mut self.arena);
        self.split_arena()
    }

    fn run_command(
        &mut self,
        node: NodeId,
        command: &CommandRef<'_>,
    ) -> Result<CommandReply, StateError> {
        if !is_known(command.head.opcode, self.rules) {
            return Ok(CommandReply::of(ReplyStatus::UnknownOpcode));
        }
        let operation = match OperationRef::decode_bare(command) {
            Ok(operation) => operation,
            Err(error) => return Ok(CommandReply::of(refusal(error))),
        };
        if !self.rules.increments_in_transactions()
            && matches!(operation, OperationRef::Transaction(steps) if steps.has_increment())
        {
            return Ok(CommandReply::of(ReplyStatus::Malformed));
        }
        if let Some(user) = self.access.restricted_user()
            && !is_allowed(&user.rights, command.head.database, &operation)
        {
            return Ok(CommandReply::of(ReplyStatus::Forbidden));
        }
        if let Some(status) = self.check_limits(&operation) {
            return Ok(CommandReply::of(status));
        }
        if let Some(refusal) = self.slots.refusal(command.head.database, &operation) {
            return Ok(refusal);
        }
        if self.is_out_of_memory(&operation) {
            return Ok(CommandReply::of(ReplyStatus::OutOfMemory));
        }
        // Other commands read only the batch, so it must hold the writes of earlier Redis requests.
        if !matches!(operation, OperationRef::Redis { .. }) {
            self.store_overlay();
        }
        let (first_change, first_event) = (self.changes.len(), self.redis.effects.events.len());
        let reply = self.execute(node, command.head.database, operation)?;
        if !self.redis.journal.endings.is_empty() {
            self.record_endings()?;
        }
        self.record_removals(first_change, first_event);
        if self.redis.settings != Settings::default() {
            self.notify_keyspace(&operation, first_change);
        }
        Ok(reply)
    }

    /// Executes an operation whose limits have been checked.
    fn execute(
        &mut self,
        node: NodeId,
        database: u8,
        operation: OperationRef<'_>,
    ) -> Result<CommandReply, StateError> {
        let reply = match operation {
            OperationRef::Put { key, value, expiry } => self.put(database, key, value, expiry),
            OperationRef::Delete { key } => self.delete(database, key),
            OperationRef::CompareAndSwap {
                key,
                condition,
                value,
                expiry,
            } => self.compare_and_swap(database, key, condition, value, expiry),
            OperationRef::Batch(batch) => self.batch(database, batch),
            OperationRef::Increment { key, delta, expiry } => {
                self.increment(database, key, delta, expiry)
            }
            OperationRef::Expire { key, expiry } => self.expire(database, key, expiry),
            OperationRef::Sweep { from, count_max } => self.sweep(from, count_max),
            OperationRef::Append { key, value } => self.append(database, key, value),
            OperationRef::DeleteRange {
                count_max,
                first,
                end,
            } => self.delete_range(database, count_max, first, end),
            OperationRef::Redis { request } => self.redis(node, database, request),
            OperationRef::Access { command } => Ok(self.change_access(node, command)),
            OperationRef::Get { key } => self.get(database, key),
            OperationRef::Transaction(transaction) => self.transaction(node, database, transaction),
            OperationRef::HashAt { bytes_max, from } => Ok(self.hash_at(bytes_max, from)),
            OperationRef::RaiseFeatures { version } => Ok(self.raise_features(version)),
            OperationRef::OpenSession => self.open_session(),
            OperationRef::CloseSession { session }
                if self.owns(session)
                    && !self.is_foreign(session)
                    && self.close_session(session) =>
            {
                Ok(CommandReply::done(self.revision))
            }
            OperationRef::CloseSession { .. } => Ok(CommandReply::of(ReplyStatus::NotFound)),
            OperationRef::Cancel { slot } => Ok(self.cancel(database, slot)),
            OperationRef::Announce { directory } => self.announce(node, directory),
            OperationRef::SetUnixOffset { millis } => Ok(self.set_unix_offset(millis)),
            OperationRef::SlotRule { change } => Ok(self.change_slot_rule(change)),
            OperationRef::Shard { command } => self.shard(command),
            OperationRef::NoteMachine { clock } => Ok(self.note_machine(node, clock)),
            OperationRef::RaiseRevisionBase { base } => Ok(self.raise_revision_base(base)),
            OperationRef::BeginEpoch { random } => Ok(self.begin_epoch(random)),
        };
        match reply {
            Err(StateError::WrongType(kind)) => Ok(CommandReply {
                value: kind.name().into(),
                ..CommandReply::of(ReplyStatus::WrongType)
            }),
            Err(StateError::TooLarge { .. }) => Ok(CommandReply::of(ReplyStatus::ValueTooLarge)),
            reply => reply,
        }
    }

    fn put(
        &mut self,
        database: u8,
        key: &[u8],
        value: &[u8],
        expiry: Expiry,
    ) -> Result<CommandReply, StateError> {
        let engine_key = self.record_key(database, key);
        let kept = match expiry {
            Expiry::Keep => self
                .read_live(&engine_key)?
                .and_then(|(_, found)| found.expire_at),
            _ => None,
        };
        let expire_at = self.deadline(expiry, kept);
        put_record_head(self.revision, expire_at, &mut self.arena);
        self.arena.extend_from_slice(value);
        let record = self.split_arena();
        self.write(engine_key, record, expire_at, kept);
        Ok(CommandReply::done(self.revision))
    }

    fn delete(&mut self, database: u8, key: &[u8]) -> Result<CommandReply, StateError> {
        let key = self.record_key(database, key);
        let Some((form, record)) = self.read_stored(&key)? else {
            self.note_deleted(&key);
            return Ok(CommandReply::of(ReplyStatus::NotFound));
        };
        let dead = record.is_dead_at(self.now());
        self.remove_typed(key, form, record)?;
        if dead {
            return Ok(CommandReply::of(ReplyStatus::NotFound));
        }
        Ok(CommandReply::done(self.revision))
    }

    /// Reads the engine's `key`, including pending writes.
    fn read(&self, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        match self.batch.get(key) {
            Some(pending) => Ok(pending),
            None if mutant!("apply_nondeterministic") => Ok(self.read_from_cache(key)),
            None => Ok(self.view.get(key)?),
        }
    }

    /// Reads only from the cache, which differs between nodes. Used only by a planted bug.
    fn read_from_cache(&self, key: &[u8]) -> Option<Bytes> {
        match self.view.get_cached(key) {
            Cached::Hit(value) => value,
            Cached::NeedsDisk => None,
        }
    }

    /// Reads the record of the engine's `key`, even if it has expired.
    #[inline]
    fn read_stored(&self, key: &[u8]) -> Result<Option<(Form, Record)>, StateError> {
        let value = self.read(key)?;
        value.map(|value| Record::decode_at(key, value)).transpose()
    }

    /// Reads the record of the engine's `key`, unless it has expired.
    fn read_live(&self, key: &[u8]) -> Result<Option<(Form, Record)>, StateError> {
        let found = self.read_stored(key)?;
        Ok(found.filter(|(_, record)| !record.is_dead_at(self.now())))
    }

    /// Like `read_live`; a collection is `StateError::WrongType`, which `execute` turns into a reply.
    fn read_string(&self, key: &[u8]) -> Result<Option<(Form, Record)>, StateError> {
        match self.read_live(key)? {
            Some((Form::Collection(kind), _)) => Err(StateError::WrongType(kind)),
            found => Ok(found),
        }
    }

    /// Like `read_string`, with the whole value. That may be `StateError::TooLarge`.
    fn read_plain(&mut self, key: &[u8]) -> Result<Option<Record>, StateError> {
        match self.read_string(key)? {
            Some((Form::Segments, record)) => self.assemble(key, &record).map(Some),
            found => Ok(found.map(|(_, record)| record)),
        }
    }

    /// The work of a pass over the batch. Replicas differ in how many entries share a batch, so only
    /// this entry's operations may count. Older feature versions count all.
    fn batch_work(&self) -> usize {
        if self.rules.charges_own_writes_only() {
            self.batch.len() - self.batch_start
        } else {
            self.batch.len()
        }
    }

    /// Checks key and value sizes; returns the refusal, if any.
    fn check_limits(&self, operation: &OperationRef<'_>) -> Option<ReplyStatus> {
        match operation {
            OperationRef::Put { key, value, .. } | OperationRef::Append { key, value } => {
                self.check_record(key, value.len())
            }
            OperationRef::Delete { key }
            | OperationRef::Get { key }
            | OperationRef::Expire { key, .. }
            | OperationRef::Increment { key, .. } => self.check_record(key, 0),
            OperationRef::CompareAndSwap { key, value, .. } => {
                self.check_record(key, value.map_or(0, <[u8]>::len))
            }
            OperationRef::Batch(batch) => batch.parts().find_map(|part| self.check_limits(&part)),
            OperationRef::Transaction(transaction) => {
                let mut keys = transaction.comparisons().map(|(key, _)| key);
                let mut operations = [true, false]
                    .into_iter()
                    .flat_map(|holds| transaction.operations(holds));
                keys.find_map(|key| self.check_record(key, 0))
                    .or_else(|| operations.find_map(|part| self.check_limits(&part)))
            }
            OperationRef::DeleteRange { .. }
            | OperationRef::Redis { .. }
            | OperationRef::Access { .. }
            | OperationRef::Sweep { .. }
            | OperationRef::HashAt { .. }
            | OperationRef::RaiseFeatures { .. }
            | OperationRef::OpenSession
            | OperationRef::CloseSession { .. }
            | OperationRef::Announce { .. }
            | OperationRef::SetUnixOffset { .. }
            | OperationRef::SlotRule { .. }
            | OperationRef::Shard { .. }
            | OperationRef::RaiseRevisionBase { .. }
            | OperationRef::BeginEpoch { .. }
            | OperationRef::Cancel { .. }
            | OperationRef::NoteMachine { .. } => None,
        }
    }

    fn check_record(&self, key: &[u8], value_bytes: usize) -> Option<ReplyStatus> {
        let value_bytes_max = self.limits.value_bytes_max_at(self.rules);
        if key.is_empty() {
            Some(ReplyStatus::KeyEmpty)
        } else if key.len() > self.limits.key_bytes_max as usize {
            Some(ReplyStatus::KeyTooLong)
        } else if value_bytes > value_bytes_max {
            Some(ReplyStatus::ValueTooLarge)
        } else {
            None
        }
    }

    /// Writes the record of the engine's `key`.
    fn store(&mut self, key: Bytes, record: Bytes) {
        match Kind::from_number(record[0]) {
            Some(kind) if kind != Kind::String => {
                self.redis
                    .effects
                    .collections
                    .push((self.changes.len(), kind));
                self.record_change(&key, None);
            }
            _ => self.record_change(&key, Some(record.slice(RECORD_HEAD_BYTES..))),
        }
        self.batch.put(key, record);
    }

    /// Removes the record of the engine's `key`.
    fn remove(&mut self, key: Bytes) {
        self.note_deleted(&key);
        self.record_change(&key, None);
        self.batch.delete(key);
    }

    /// Records a change for watchers. The user key follows the kind and database bytes.
    fn record_change(&mut self, key: &Bytes, value: Option<Bytes>) {
        self.changes.push(Change {
            revision: self.revision,
            database: key[1],
            key: key.slice(2..),
            value,
        });
    }

    /// The engine's key of a user's key.
    fn record_key(&mut self, database: u8, key: &[u8]) -> Bytes {
        put_record_key(database, key, &mut self.arena);
        self.split_arena()
    }

    /// Charges `work` to the entry. Returns false if the work limit was already reached.
    fn try_charge(&mut self, work: usize) -> bool {
        let has_budget = self.work < ENTRY_WORK_MAX;
        if has_budget {
            self.work += work;
        }
        has_budget
    }

    /// Splits off the bytes added to the arena since the last call.
    fn split_arena(&mut self) -> Bytes {
        self.arena.split().freeze()
    }
}

/// The reply status for a command that this version cannot decode.
fn refusal(error: OperationError) -> ReplyStatus {
    match error {
        OperationError::Opcode(_) => ReplyStatus::UnknownOpcode,
        OperationError::Flags { .. } => ReplyStatus::UnknownFlags,
        OperationError::Body => ReplyStatus::Malformed,
    }
}
