//! Runs `kelp-redis` within an entry.
//!
//! Consecutive Redis requests of a sub-batch share an overlay, so each row is written once.
//!
//! Invariants:
//! - The overlay is empty whenever another command starts.
//!   Test: `another_opcode_sees_the_requests_before_it_in_its_sub_batch`.
//! - It is empty when a sub-batch ends. Asserted in `assert_stored`.

mod buffers;

use std::cell::{OnceCell, RefCell};

use bytes::Bytes;
use kelp_redis::acl::ScriptRefusal;
use kelp_redis::command::Command;
use kelp_redis::eviction::usual_result_bytes;
use kelp_redis::shard::{SharedTable, SlotCheck, Violation};
use kelp_redis::{
    Class, Context, Environment, Event, HELD_BYTES_MAX, Kind, Outcome, Overlay, Reply, Request,
    Settings, Value, WORK_MAX, Write,
};
use kelp_seams::mutant;
use kelp_storage::ConsecutiveKeys;
use xxhash_rust::xxh3::xxh3_64;

use super::Execution;
use super::numbered::Numbered;
use super::pending::{BatchPrefixes, PendingStore, SortedBatch};
use super::pop_journal::PopJournal;
use super::put_back::{may_be_put_back, take_pop_revision};
use crate::access::AuditKind;
use crate::changes::{Change, TypedChange, in_segments};
use crate::model::{CommandReply, Expiry, NodeId, OperationRef, ReplyStatus, Revision};
use crate::shard::{PublishCount, moved};
use crate::state::{EntryStore, Form, RECORD_HEAD_BYTES, Record, StateError, run_or_roll_back};
use buffers::Buffers;

/// No request starts once an entry has done this much work. With one more request, its new rows stay
/// below the engine's batch limit of 1 GiB.
const ENTRY_REDIS_WORK_MAX: u64 = 2 * WORK_MAX;

/// From feature version 10, none starts once the entry's other budget, which counts bytes, is used
/// up to this. With one more request, the entry then holds 160 MiB.
const ENTRY_HELD_BYTES_MAX: usize = 32 << 20;

/// A node's writes are deferred once a sub-batch has unusual results of this fraction of `maxmemory`.
const UNUSUAL_RESULTS_DIVISOR: u64 = 256;

/// The memory of a row or an event besides its bytes, until it is in the memtable.
const ROW_MEMORY_BYTES: usize = 256;

/// A longer reply is neither stored nor sent by the leader; its node takes it from its own apply.
const REPLY_BYTES_MAX: usize = 64 << 10;
/// The same holds for all but short replies once an entry has this many bytes of them, so that the
/// outcome of a sub-batch fits a peer frame.
const ENTRY_REPLY_BYTES_MAX: usize = 4 << 20;
const SHORT_REPLY_BYTES: usize = 64;

/// The command in the audit record of a script.
const SCRIPT_FLUSH: &str = "flush or swap of databases in a script";

/// Starts a digest. No RESP value starts with it.
const DIGEST: u8 = 0;

/// Whether the reply to a Redis request is only a digest; see `Raft::whole_reply`.
pub fn is_digest(reply: &CommandReply) -> bool {
    reply.value.first() == Some(&DIGEST)
}

/// The results of an entry that only the Redis port uses.
#[derive(Debug, Default)]
pub struct RedisEffects {
    /// All events except changes of keys.
    pub events: Vec<Event>,
    /// The positions of the changes that leave a collection or a string in segments. Their `value` is
    /// `None`.
    pub collections: Vec<(usize, Kind)>,
    /// The positions and lengths of those strings.
    string_lengths: Vec<(usize, usize)>,
    /// The replies whose outcome has only a digest, with the node that sent the request.
    pub large_replies: Vec<(NodeId, Revision, Bytes)>,
    /// The scripts that broke the slot rule during a check, with the node that sent each.
    pub violations: Vec<(NodeId, Violation)>,
    /// The commands that scripts have called without the right, with the node that sent each.
    pub script_refusals: Vec<(NodeId, ScriptRefusal)>,
    /// The work that the requests were charged.
    pub work: u64,
    /// Under `maxmemory`, the most bytes that one request has stored beyond its own size.
    pub surplus_bytes: u64,
    /// The count with this entry, if it has messages that other shards must not miss.
    pub published: Option<PublishCount>,
}

impl RedisEffects {
    /// Completes the changes of the entry for [`Changes::push`](crate::Changes::push).
    pub fn add_types(&self, changes: &mut [TypedChange]) {
        for (at, kind) in &self.collections {
            changes[*at].1 = Some(*kind);
        }
        for (at, length) in &self.string_lengths {
            changes[*at].0.value = Some(in_segments::encode_length(*length));
        }
    }

    pub(super) fn is_removal(&self, position: usize, change: &Change) -> bool {
        change.value.is_none()
            && self
                .collections
                .binary_search_by_key(&position, |(at, _)| *at)
                .is_err()
    }
}

/// The Redis part of an entry's execution.
#[derive(Default)]
pub(in crate::apply) struct RedisExecution {
    pub(in crate::apply) settings: Settings,
    pub(in crate::apply) effects: RedisEffects,
    pub(in crate::apply) removals_since: Option<Revision>,
    pub(super) journal: PopJournal,
    overlay: Overlay,
    sorted: OnceCell<SortedBatch>,
    consecutive: RefCell<ConsecutiveKeys>,
    prefixes: BatchPrefixes,
    buffers: Buffers,
    reply_bytes: usize,
    /// What the requests of the running sub-batch have stored beyond their usual results.
    pub(super) unusual_bytes: u64,
}

impl RedisExecution {
    pub(in crate::apply) fn new(settings: Settings, removals_since: Option<Revision>) -> Self {
        Self {
            settings,
            removals_since,
            ..Self::default()
        }
    }

    /// Whether the node of the running sub-batch must see its results before it adds more (ADR 78).
    pub(super) fn has_large_results(&self) -> bool {
        self.unusual_bytes > self.settings.maxmemory / UNUSUAL_RESULTS_DIVISOR
    }

    /// Call it when a sub-batch ends: its view has only what is in the batch.
    pub(in crate::apply) fn assert_stored(&self) {
        assert!(
            self.overlay.is_empty(),
            "the overlay outlasts its sub-batch"
        );
    }

    /// Follows a rollback of the batch, which leaves `change_count` changes.
    pub(super) fn truncate(&mut self, change_count: usize) {
        self.journal.endings.clear();
        self.sorted.take();
        self.prefixes = BatchPrefixes::default();
        self.effects
            .collections
            .retain(|(at, _)| *at < change_count);
        self.effects
            .string_lengths
            .retain(|(at, _)| *at < change_count);
    }
}

impl Execution<'_> {
    /// The value of the reply is RESP. The status is `NotFound` if the command would block, and
    /// `ConditionFalse` if the node must check its watched keys again.
    pub(super) fn redis(
        &mut self,
        node: NodeId,
        database: u8,
        request: &[u8],
    ) -> Result<CommandReply, StateError> {
        let Some(mut request) = self.redis.buffers.decode(request) else {
            return Ok(CommandReply::of(ReplyStatus::Malformed));
        };
        if (!self.rules.reports_script_calls() && request.reports_calls)
            || (!self.rules.lists_by_slots() && request.listed_slots.is_some())
        {
            return Ok(CommandReply::of(ReplyStatus::Malformed));
        }
        if !self.rules.has_pop_journal() {
            if request.reports_revision {
                return Ok(CommandReply::of(ReplyStatus::Malformed));
            }
        } else if let Some(popped) = take_pop_revision(&mut request) {
            return self.put_back(node, database, request, popped);
        }
        if let Some(numbered) = &mut self.numbered {
            *numbered = Numbered::of(&request);
        }
        let reply = self.run_decoded(node, database, &request);
        self.redis.buffers.recycle(request);
        reply
    }

    #[inline]
    pub(super) fn run_decoded(
        &mut self,
        node: NodeId,
        database: u8,
        request: &Request,
    ) -> Result<CommandReply, StateError> {
        match self.slots.rule.check_at(self.now().clock) {
            None => self.run_request(node, database, request, None),
            Some(slots) => self.run_within_slots(node, database, request, slots),
        }
    }

    /// Runs a request while the slot rule is enabled or is being checked.
    fn run_within_slots(
        &mut self,
        node: NodeId,
        database: u8,
        request: &Request,
        slots: SlotCheck,
    ) -> Result<CommandReply, StateError> {
        let slots = slots.in_shard(self.slots.served);
        let reply = self.run_request(node, database, request, Some(&slots))?;
        if let Some(target) = slots.unserved() {
            return Ok(moved(target));
        }
        if self.slots.served.is_some_and(|served| served.has_databases)
            && let Some(table) = SharedTable::changed_in(request)
        {
            self.note_shared_change(table);
        }
        if let Some(violation) = slots.into_violation_of_script()
            && self.slots.rule.is_checked_at(self.now().clock)
        {
            self.redis.effects.violations.push((node, violation));
        }
        Ok(reply)
    }

    fn run_request(
        &mut self,
        node: NodeId,
        database: u8,
        request: &Request,
        slots: Option<&SlotCheck>,
    ) -> Result<CommandReply, StateError> {
        let limits_bytes = self.rules.limits_held_bytes();
        if !self.may_start_request() {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        if !self.confirms_absence(request)? {
            let value = Reply::NullArray.encode(request.version).freeze();
            return Ok(CommandReply {
                status: ReplyStatus::ConditionFalse,
                revision: self.revision,
                value,
            });
        }
        let user = self.access.restricted_user().cloned();
        let rights = user.as_ref().map(|user| &*user.rights);
        let older = rights.and_then(|rights| rights.under(self.rules));
        let rights = older.as_ref().or(rights);
        let (first_change, first_event) = (self.changes.len(), self.redis.effects.events.len());
        let user_id = self.user_id().0;
        let mut outcome = self.run_redis(database, |mut context| {
            if limits_bytes {
                context = context.with_held_bytes_max(HELD_BYTES_MAX);
            }
            let context = context.of_user(user_id).with_slot_check(slots);
            context.execute_as(request, rights)
        })?;
        for refusal in outcome.script_refusals.drain(..) {
            self.redis.effects.script_refusals.push((node, refusal));
        }
        if self.rules.has_pop_journal() && may_be_put_back(request) {
            self.mark_popped(first_change)?;
            if request.reports_revision && first_change < self.changes.len() {
                let revision = Reply::Integer(self.revision.get().cast_signed());
                outcome.reply = Reply::Array(vec![revision, outcome.reply]);
            }
        }
        if self.redis.settings.maxmemory != 0 {
            self.note_surplus(request);
        }
        let value = self.redis.buffers.encode(&outcome.reply, request.version);
        if limits_bytes {
            self.work += self.bytes_held_since(first_change, first_event) + value.len();
        }
        if outcome.has_script_flushed && self.rules.has_access() {
            self.audit(
                AuditKind::Deletion,
                node,
                String::new(),
                SCRIPT_FLUSH.to_owned(),
            );
        } else {
            for event in first_event..self.redis.effects.events.len() {
                if matches!(self.redis.effects.events[event], Event::Flushed { .. }) {
                    self.note_flush(node)?;
                }
            }
        }
        let value = self.shorten_reply(node, value);
        let status = match outcome.blocked {
            Some(_) => ReplyStatus::NotFound,
            None if outcome.denial.is_some() => ReplyStatus::Forbidden,
            None if outcome.is_over_budget => ReplyStatus::TransactionTooLarge,
            None => ReplyStatus::Ok,
        };
        Ok(CommandReply {
            status,
            revision: self.revision,
            value,
        })
    }

    /// Whether `maxmemory` refuses an operation. Redis requests check that themselves.
    #[inline]
    pub(super) fn is_out_of_memory(&self, operation: &OperationRef<'_>) -> bool {
        self.redis.settings.is_full
            && self.rules.refuses_all_writes_when_full()
            && operation.may_store()
    }

    fn note_surplus(&mut self, request: &Request) {
        let sent_bytes = request.commands.iter().flatten().map(Bytes::len).sum();
        let bytes = self.redis.overlay.added_bytes(0).saturating_sub(sent_bytes);
        let largest = &mut self.redis.effects.surplus_bytes;
        *largest = (bytes as u64).max(*largest);
        let usual_bytes = usual_result_bytes(self.redis.settings.maxmemory);
        let is_unbounded = |words: &Vec<Bytes>| {
            Command::resolve(words).is_ok_and(|own| own.innermost(words).0.stores_any_amount())
        };
        if bytes as u64 > usual_bytes
            && self.rules.defers_behind_large_results()
            && request.commands.iter().any(is_unbounded)
        {
            self.redis.unusual_bytes += bytes as u64 - usual_bytes;
        }
    }

    pub(super) fn may_start_request(&self) -> bool {
        self.redis.effects.work < ENTRY_REDIS_WORK_MAX
            && (!self.rules.limits_held_bytes() || self.work < ENTRY_HELD_BYTES_MAX)
            && !self.redis.has_large_results()
    }

    /// Replaces a long reply by its digest.
    #[inline]
    pub(super) fn shorten_reply(&mut self, node: NodeId, mut value: Bytes) -> Bytes {
        self.redis.reply_bytes += value.len();
        let bytes_max = if self.redis.reply_bytes > ENTRY_REPLY_BYTES_MAX {
            SHORT_REPLY_BYTES
        } else {
            REPLY_BYTES_MAX
        };
        if value.len() > bytes_max {
            let digest = [&[DIGEST][..], &xxh3_64(&value).to_be_bytes()].concat();
            let whole = std::mem::replace(&mut value, digest.into());
            let effects = &mut self.redis.effects;
            effects.work += 4 * whole.len() as u64;
            effects.large_replies.push((node, self.revision, whole));
        }
        value
    }

    /// What the request that has just run holds until the end of the entry, besides its reply. Its
    /// changes share their values with its rows, but keep them when a later request replaces those.
    fn bytes_held_since(&self, first_change: usize, first_event: usize) -> usize {
        let changes = self.changes[first_change..].iter().map(|change| {
            ROW_MEMORY_BYTES + change.key.len() + change.value.as_ref().map_or(0, Bytes::len)
        });
        let events = self.redis.effects.events[first_event..].iter();
        let events = events.map(|event| ROW_MEMORY_BYTES + event.message_bytes());
        let rows = self.redis.overlay.added_bytes(ROW_MEMORY_BYTES);
        rows.max(changes.sum()) + events.sum::<usize>()
    }

    /// Moves the overlay into the batch.
    pub(super) fn store_overlay(&mut self) {
        if self.redis.overlay.is_empty() {
            return;
        }
        let writes = self.redis.overlay.drain();
        #[cfg(test)]
        let writes = crate::apply::tests::in_golden_order(writes);
        for write in writes {
            match write {
                Write::Put(key, value) => self.batch.put(key, value),
                Write::Delete(key) => self.batch.delete(key),
                Write::DeleteSpan(span) => self.batch.delete_range(span.start, span.end),
            }
        }
    }

    /// Removes the record of the engine's `key`, with its rows. Beyond the entry's
    /// work limit the rows stay, and the leader reclaims them later.
    pub(super) fn remove_typed(
        &mut self,
        key: Bytes,
        form: Form,
        record: Record,
    ) -> Result<(), StateError> {
        if form == Form::Segments && self.has_redis_budget() {
            let segments = record.segments(&key)?;
            self.run_redis_step(key[1], |context| segments.discard(context, &key[2..]))?;
        } else if let Form::Collection(kind) = form
            && self.has_redis_budget()
        {
            let value = Value {
                kind,
                revision: record.revision.get(),
                deadline: None,
                body: record.value,
            };
            self.run_redis_step(key[1], |context| {
                context.discard_elements(&key[2..], &value)
            })?;
        }
        self.remove(key);
        Ok(())
    }

    pub(super) fn has_redis_budget(&self) -> bool {
        self.redis.effects.work < WORK_MAX / 8
    }

    /// Runs a step of `kelp-redis` for a command of another opcode.
    pub(super) fn run_redis_step(
        &mut self,
        database: u8,
        step: impl FnOnce(&mut Context<'_>) -> kelp_redis::Result<()>,
    ) -> Result<(), StateError> {
        self.run_redis(database, |context| {
            context.run(|context| step(context).map(|()| Reply::Null))
        })?;
        self.store_overlay();
        Ok(())
    }

    /// Adds the keyspace notifications of an operation whose changes start at `first`.
    pub(super) fn notify_keyspace(&mut self, operation: &OperationRef<'_>, first: usize) {
        let RedisExecution {
            settings, effects, ..
        } = &mut self.redis;
        for (at, change) in (first..).zip(&self.changes[first..]) {
            let is_gone = effects.is_removal(at, change);
            let (class, name) = match operation {
                OperationRef::Redis { .. } | OperationRef::Sweep { .. } => return,
                _ if is_gone => (Class::Generic, "del"),
                OperationRef::Increment { .. } => (Class::String, "incrby"),
                OperationRef::Append { .. } => (Class::String, "append"),
                OperationRef::Expire {
                    expiry: Expiry::Never,
                    ..
                } => (Class::Generic, "persist"),
                OperationRef::Expire { .. } => (Class::Generic, "expire"),
                _ => (Class::String, "set"),
            };
            settings.notify(
                class,
                name,
                change.database,
                &change.key,
                &mut effects.events,
            );
        }
    }

    pub(super) fn run_redis(
        &mut self,
        database: u8,
        run: impl FnOnce(Context<'_>) -> kelp_redis::Result<Outcome>,
    ) -> Result<Outcome, StateError> {
        let mut environment = Environment {
            unix_offset: self.now().unix_offset,
            key_bytes_max: self.limits.key_bytes_max as usize,
            value_bytes_max: self.limits.value_bytes_max as usize,
            settings: self.redis.settings,
            ..Environment::new(self.revision.get(), self.now().clock.get())
        };
        if mutant!("seed_by_batch") {
            environment.seed ^= self.batch.len() as u64;
        }
        let RedisExecution {
            settings,
            effects,
            overlay,
            sorted,
            consecutive,
            prefixes,
            journal,
            ..
        } = &mut self.redis;
        prefixes.catch_up(self.batch);
        if let Some(sorted) = sorted.get_mut() {
            // Ranges are deleted only by storing the overlay, which empties it.
            sorted.catch_up(self.batch, |key| overlay.note_stored(key));
        }
        let store = PendingStore {
            engine: EntryStore::with_scans(self.view, self.scans),
            batch: self.batch,
            prefixes: *prefixes,
            sorted,
            consecutive,
        };
        let outcome = run_or_roll_back(&store, overlay, environment, database, |context| {
            run(context.with_rules(self.rules).without_change_events())
        });
        let mut outcome = outcome.map_err(|error| store.engine.cause_of(&error))?;
        store.engine.check()?;
        effects.work += outcome.work;
        if !outcome.endings.is_empty() {
            journal.endings.append(&mut outcome.endings);
        }
        for event in std::mem::take(&mut outcome.events) {
            match event {
                Event::Configured(new) => *settings = new,
                other => effects.events.push(other),
            }
        }
        self.record_redis_changes()?;
        Ok(outcome)
    }

    /// Adds a change for each record that the request has written.
    fn record_redis_changes(&mut self) -> Result<(), StateError> {
        let RedisExecution {
            overlay, effects, ..
        } = &mut self.redis;
        for (key, record) in overlay.written_records() {
            let at = self.changes.len();
            let value = match record.map(|record| (record, Kind::from_number(record[0]))) {
                None => None,
                Some((record, Some(Kind::String))) => Some(record.slice(RECORD_HEAD_BYTES..)),
                Some((_, Some(kind))) => {
                    effects.collections.push((at, kind));
                    None
                }
                // Any other kind than that of a string in segments is an error.
                Some((record, None)) => {
                    let (_, record) = Record::decode_at(key, record.clone())?;
                    effects.collections.push((at, Kind::String));
                    effects
                        .string_lengths
                        .push((at, record.segments(key)?.length));
                    None
                }
            };
            self.changes.push(Change {
                revision: self.revision,
                database: key[1],
                key: key.slice(2..),
                value,
            });
        }
        Ok(())
    }
}
