//! Executes log entries, producing writes to the `state` keyspace and replies.
//!
//! The result is a pure function of the state and the entry: no clock, randomness, local
//! configuration or hash map order. Replicas that apply the same entries hold the same bytes and
//! give the same replies, which the chain hash verifies. All effects of an entry (data, applied
//! position, clock, membership, results, hash) go into one atomic batch.
//!
//! ```text
//! applied record -> for each sub-batch: admit (deduplicate) -> execute -> store the replies
//!                -> chain hash over payload and answers
//! ```
//!
//! A command that cannot be executed gets the same refusal on every replica. An error is fatal to
//! this replica: its disk failed, its state is corrupt or a newer version wrote the log.

mod applied;
mod chain;
mod deduplicate;
mod deferral;
mod epochs;
mod execute;
mod quick;
pub mod reference;
mod sessions;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::{Rules, ScanCache};
use kelp_seams::mutant;
use kelp_storage::raft::LogPosition;
use kelp_storage::{IndexedBatch, ReadView};

use crate::access::{AccessTable, AuditCounts};
use crate::model::{
    ChainHash, DecodeError, ENTRY_VERSION, Entry, EntryOutcome, LogIndex, NodeId, ReplicatedTime,
    Revision, StampMillis, SubBatch, SubBatchOutcome, Term,
};
use crate::payload::{self, MembershipPayload};
use crate::shard::{AppliedRule, ShardState, SlotRule};
use crate::state::{
    AppliedRecord, ChainRecord, EpochRow, Limits, MembershipRecord, MetaKey, NodeProgress,
    RECORD_HEAD_BYTES, StateError, StateView, decode_revision_base, encode_newest_node,
    encode_revision_base, load_settings,
};
pub use applied::{AppliedEntry, AppliedSubBatch, HashRange};
use chain::ChainHasher;
use deduplicate::Admission;
use deferral::Deferrals;
use execute::Execution;
use execute::access::AccessExecution;
pub use execute::redis::RedisEffects;
use execute::redis::RedisExecution;
pub use execute::redis::is_digest;
use sessions::Sessions;

/// A fatal apply error. The batch must not be written, and the node must stop.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The state cannot be read.
    #[error("the state cannot be read")]
    State(#[from] StateError),
    /// The entry is corrupt, or of a newer version.
    #[error("entry {index} cannot be read")]
    Payload {
        /// The entry's index.
        index: LogIndex,
        /// The decoding error.
        source: DecodeError,
    },
    /// The entry is not the next one.
    #[error("entry {found} was to be applied where {expected} is due")]
    OutOfOrder {
        /// The expected index.
        expected: LogIndex,
        /// The actual index.
        found: LogIndex,
    },
    /// Revisions have only 48 bits for the position in the log.
    #[error("entry {index} has no revisions left")]
    RevisionsExhausted {
        /// The entry's index.
        index: LogIndex,
    },
}

/// Applies entries one after the other.
///
/// Caches the few records that every entry needs.
///
/// Invariant: the cache equals the state once all batches are written, so a reloaded applier
/// behaves identically. Test: `replicas_agree_however_the_log_is_cut`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryApplier {
    applied: Option<AppliedRecord>,
    chain: ChainHash,
    limits: Limits,
    rules: Rules,
    revision_base: Revision,
    /// The highest node id ever assigned.
    newest_node: NodeId,
    nodes: BTreeMap<NodeId, NodeProgress>,
    deferrals: Deferrals,
    sessions: Sessions,
    redis_settings: kelp_redis::Settings,
    removals_since: Option<Revision>,
    access: Arc<AccessTable>,
    audit: AuditCounts,
    slot_rule: SlotRule,
    shards: Option<Arc<ShardState>>,
    /// The newest one.
    epoch: Option<EpochRow>,
}

impl EntryApplier {
    /// Resumes from the state in `view`.
    pub fn load(view: &ReadView) -> Result<Self, StateError> {
        let state = StateView::new(view.clone());
        let nodes = if mutant!("lose_dedupe_in_snapshot") {
            BTreeMap::new()
        } else {
            deduplicate::load_nodes(view)?
        };
        Ok(Self {
            applied: state.applied_record()?,
            chain: state.chain_hash()?,
            limits: state.limits()?,
            rules: if mutant!("replay_by_newest_rules") && state.applied()?.is_some() {
                Rules::NEWEST
            } else {
                state.rules()?
            },
            revision_base: state
                .meta(MetaKey::RevisionBase, |value| decode_revision_base(value))?
                .unwrap_or_default(),
            newest_node: state.newest_node()?,
            deferrals: Deferrals::load(view, &nodes)?,
            nodes,
            sessions: Sessions::load(view)?,
            redis_settings: load_settings(view)?,
            removals_since: execute::removals::load_since(view)?,
            access: Arc::new(AccessTable::load(view)?),
            audit: AuditCounts::load(view)?,
            slot_rule: SlotRule::load(&state)?,
            shards: state.shard_state()?.map(Arc::new),
            epoch: EpochRow::all(view).next().transpose()?,
        })
    }

    /// The last applied entry, `None` before the first.
    #[inline]
    pub fn applied(&self) -> Option<LogPosition> {
        self.applied.map(|record| record.position)
    }

    /// The largest stamp so far.
    pub fn clock(&self) -> StampMillis {
        self.time().clock
    }

    /// The replicated clock and its relation to Unix time.
    #[inline]
    pub fn time(&self) -> ReplicatedTime {
        self.applied
            .map_or(ReplicatedTime::default(), |record| record.time)
    }

    /// The hash over everything so far.
    #[inline]
    pub fn chain_hash(&self) -> ChainHash {
        self.chain
    }

    /// The group's feature version.
    #[inline]
    pub fn features(&self) -> u32 {
        self.rules.version()
    }

    /// The users and trust decisions.
    #[inline]
    pub fn access(&self) -> &Arc<AccessTable> {
        &self.access
    }

    /// The replicated Redis settings.
    #[inline]
    pub fn redis_settings(&self) -> kelp_redis::Settings {
        self.redis_settings
    }

    /// The slot rule.
    #[inline]
    pub fn slot_rule(&self) -> &SlotRule {
        &self.slot_rule
    }

    /// The group's shard. The pointer changes only when the record does.
    #[inline]
    pub fn shards(&self) -> Option<&Arc<ShardState>> {
        self.shards.as_ref()
    }

    /// The number of the next audit record.
    #[inline]
    pub fn audit_end(&self) -> u64 {
        self.audit.end()
    }

    /// How far the sub-batches of `node` are executed.
    pub fn progress_of(&self, node: NodeId) -> Option<NodeProgress> {
        self.nodes.get(&node).copied()
    }

    /// Appends the writes of the entry at `position` to `batch`, and returns its replies.
    ///
    /// `view` is the state before `batch`, which may already hold earlier entries. `payload` is a
    /// log payload: an entry, a membership or a blank, identified by its first byte.
    ///
    /// # Errors
    /// After an error the applier and the batch are invalid; the caller must stop.
    pub fn apply(
        &mut self,
        position: LogPosition,
        payload: &Bytes,
        view: &ReadView,
        batch: &mut IndexedBatch,
    ) -> Result<AppliedEntry, ApplyError> {
        self.apply_with_effects(position, payload, view, batch, &mut RedisEffects::default())
    }

    /// Like `apply`, and sets `effects`.
    pub fn apply_with_effects(
        &mut self,
        position: LogPosition,
        payload: &Bytes,
        view: &ReadView,
        batch: &mut IndexedBatch,
        effects: &mut RedisEffects,
    ) -> Result<AppliedEntry, ApplyError> {
        let index = position.index;
        self.check_order(index)?;
        let entry =
            read_payload(payload).map_err(|source| ApplyError::Payload { index, source })?;
        let stamp = entry
            .as_ref()
            .map_or(StampMillis::default(), |entry| entry.stamp);
        let applied = AppliedRecord {
            position,
            time: ReplicatedTime {
                clock: self.time().clock.max(stamp),
                ..self.time()
            },
        };
        let before = self.last_revision();
        self.applied = Some(applied);
        // Written first, so that a view between two sub-batches has the time of this entry.
        batch.put(MetaKey::Applied.to_bytes(), applied.encode());
        if payload::is_membership(payload) {
            self.apply_membership(position, payload, batch)?;
        } else if entry.is_none() {
            self.end_epoch(before, batch);
        }

        let mut changes = Vec::new();
        let mut hasher = ChainHasher::new(self.chain, index, payload);
        let mut outcomes = Vec::new();
        let mut sub_batches = Vec::new();
        let mut hash_range = None;
        if let Some(entry) = entry {
            let first_revision = self.first_revision(index)?;
            let mut execution = Execution {
                batch_start: batch.len(),
                redis: RedisExecution::new(self.redis_settings, self.removals_since),
                access: AccessExecution::new(Arc::clone(&self.access), self.audit),
                slots: AppliedRule::new(self.slot_rule, self.shards.as_deref()),
                shards: self.shards.take(),
                view,
                scans: &ScanCache::default(),
                batch,
                arena: BytesMut::with_capacity(arena_bytes(payload, &entry)),
                applied,
                limits: self.limits,
                // Restored below; not needed after an error.
                sessions: std::mem::take(&mut self.sessions),
                numbered: None,
                next_revision: first_revision,
                revision: first_revision,
                changes,
                work: 0,
                rules: self.rules,
                hash_range: None,
                new_epoch: None,
                raised_base: None,
            };
            outcomes.reserve(entry.sub_batches.len());
            sub_batches.reserve(entry.sub_batches.len());
            for sub_batch in &entry.sub_batches {
                let outcome = self.apply_sub_batch(sub_batch, &mut execution, &mut hasher)?;
                execution.redis.assert_stored();
                outcomes.push(outcome);
                let operation_count = execution.batch.len();
                sub_batches.push(AppliedSubBatch {
                    id: sub_batch.id,
                    operation_count,
                    last_revision: Revision::new(execution.next_revision.get().saturating_sub(1)),
                });
            }
            execution.count_messages(self.revision_base)?;
            *effects = execution.redis.effects;
            self.redis_settings = execution.redis.settings;
            self.removals_since = execution.redis.removals_since;
            (self.access, self.audit) = (execution.access.table, execution.access.audit);
            (self.slot_rule, self.shards) = (execution.slots.rule, execution.shards);
            changes = execution.changes;
            hash_range = execution.hash_range;
            self.applied = Some(execution.applied);
            self.rules = execution.rules;
            self.sessions = execution.sessions;
            let raised_base = execution.raised_base;
            if let Some(random) = execution.new_epoch {
                self.begin_epoch(before, random, batch);
            }
            self.store_revision_base(raised_base, batch);
            self.sessions.store(batch);
        }
        // Written last, because the hash covers all replies.
        self.store_chain(index, hasher.finish(), batch);
        let term = Term::new(position.term.term);
        let outcome = EntryOutcome {
            index,
            term,
            sub_batches: outcomes,
        };
        Ok(AppliedEntry {
            outcome,
            sub_batches,
            changes,
            chain: self.chain,
            operation_count: batch.len(),
            hash_range,
        })
    }

    fn store_revision_base(&mut self, raised: Option<Revision>, batch: &mut IndexedBatch) {
        if let Some(base) = raised {
            self.revision_base = base;
            batch.put(MetaKey::RevisionBase.to_bytes(), encode_revision_base(base));
        }
    }

    fn store_chain(&mut self, index: LogIndex, hash: ChainHash, batch: &mut IndexedBatch) {
        self.chain = hash;
        let record = ChainRecord { index, hash };
        batch.put(MetaKey::Chain.to_bytes(), record.encode());
    }

    /// Stores the membership and the highest node id, so that ids are never reused.
    fn apply_membership(
        &mut self,
        position: LogPosition,
        payload: &Bytes,
        batch: &mut IndexedBatch,
    ) -> Result<(), ApplyError> {
        if !mutant!("snapshot_without_membership") {
            let record = MembershipRecord {
                position,
                payload: payload.clone(),
            };
            batch.put(MetaKey::Membership.to_bytes(), record.encode());
        }
        let membership = MembershipPayload::decode(payload).map_err(|_| ApplyError::Payload {
            index: position.index,
            source: DecodeError::malformed("membership"),
        })?;
        let newest = membership.newest_node();
        if newest > self.newest_node && !mutant!("reuse_node_id") {
            self.newest_node = newest;
            batch.put(MetaKey::NewestNode.to_bytes(), encode_newest_node(newest));
        }
        Ok(())
    }

    /// Executes a sub-batch if it is its node's next; otherwise returns the reason for skipping it.
    fn apply_sub_batch(
        &mut self,
        sub_batch: &SubBatch,
        execution: &mut Execution<'_>,
        hasher: &mut ChainHasher,
    ) -> Result<SubBatchOutcome, ApplyError> {
        let id = sub_batch.id;
        let progress = self.nodes.get(&id.node).copied();
        let outcome = match deduplicate::admit(progress.as_ref(), id) {
            Admission::Execute => {
                let replies = if self.deferrals.must_defer(sub_batch) {
                    execution.defer(sub_batch)
                } else {
                    execution.run(sub_batch)?
                };
                self.deferrals.record(id.node, &replies);
                let outcome = SubBatchOutcome::Executed(replies);
                let encoded = execution.encode(&outcome);
                hasher.update(&encoded);
                // Skip the outcome's kind byte: the state stores only the reply list.
                let replies = encoded.slice(1..);
                let next = deduplicate::advance(progress.as_ref(), id, sub_batch.floor);
                deduplicate::record(progress.as_ref(), id, &next, replies, execution.batch);
                self.nodes.insert(id.node, next);
                return Ok(outcome);
            }
            Admission::Stored => {
                execution.skip(sub_batch);
                let mut replies = execution.stored_replies(id)?;
                if mutant!("moved_before_duplicates")
                    && let Some(own) = execution
                        .slots
                        .served
                        .filter(|own| own.end < own.paused_end)
                {
                    replies.fill(crate::shard::moved(crate::shard::Target::Slot(own.end)));
                }
                SubBatchOutcome::ExecutedEarlier(replies)
            }
            Admission::Refuse(outcome) => {
                execution.skip(sub_batch);
                outcome
            }
        };
        hasher.update(&execution.encode(&outcome));
        Ok(outcome)
    }

    fn check_order(&self, found: LogIndex) -> Result<(), ApplyError> {
        let expected = match self.applied {
            Some(record) => LogIndex::new(record.position.index.get().saturating_add(1)),
            None => LogIndex::new(0),
        };
        if found == expected {
            Ok(())
        } else {
            Err(ApplyError::OutOfOrder { expected, found })
        }
    }

    /// No revision up to the last applied entry is above this one.
    #[inline]
    pub fn last_revision(&self) -> Revision {
        let applied = self.applied.map(|record| record.position.index);
        applied.map_or(Revision::ABSENT, |applied| {
            last_revision(self.revision_base, applied)
        })
    }

    /// The revision of the first command of the entry at `index`.
    fn first_revision(&self, index: LogIndex) -> Result<Revision, ApplyError> {
        const POSITION_BITS: u32 = 16;
        let exhausted = ApplyError::RevisionsExhausted { index };
        let number = index.get();
        if number.leading_zeros() < POSITION_BITS {
            return Err(exhausted);
        }
        // The last position of the entry must have a revision, too.
        let last = (number << POSITION_BITS) | u64::from(u16::MAX);
        self.revision_base
            .get()
            .checked_add(last)
            .ok_or(exhausted)?;
        Ok(Revision::new(
            self.revision_base.get() + (number << POSITION_BITS),
        ))
    }
}

/// The last revision that a command of the entry at `index` can have.
pub(crate) fn last_revision(base: Revision, index: LogIndex) -> Revision {
    let in_log = (index.get() << 16) | u64::from(u16::MAX);
    Revision::new(base.get().saturating_add(in_log))
}

/// Reads the payload as an entry; `None` when it is blank or a membership.
fn read_payload(payload: &Bytes) -> Result<Option<Entry>, DecodeError> {
    match payload.first() {
        Some(&ENTRY_VERSION) => Entry::decode(payload).map(Some),
        _ if payload::is_membership(payload) => Ok(None),
        Some(&payload::BLANK) if payload.len() == 1 => Ok(None),
        Some(&version) => Err(DecodeError::Version {
            what: "log payload",
            version,
        }),
        None => Err(DecodeError::malformed("log payload")),
    }
}

/// Estimates the size of an entry's records, so that they can share one allocation.
fn arena_bytes(payload: &Bytes, entry: &Entry) -> usize {
    /// Prefix of the key, head of the record, and one reply, less the command's own head.
    const COMMAND_OVERHEAD_BYTES: usize = 2 + RECORD_HEAD_BYTES + 2;
    /// The first revision of a list of replies and its own head.
    const SUB_BATCH_OVERHEAD_BYTES: usize = 16;
    let commands = usize::try_from(entry.command_count()).unwrap_or(0);
    payload.len()
        + commands * COMMAND_OVERHEAD_BYTES
        + entry.sub_batches.len() * SUB_BATCH_OVERHEAD_BYTES
}
