//! The reference model of apply: a second implementation on plain maps, for tests.
//!
//! The property tests of apply and the history checker of the simulator both compare with it. It
//! shares only the log decoders and `filing_time` with the product. Of the work of an entry it counts only that of
//! appends. It omits the limits on the size of replies and on the number of sessions. It does not
//! execute Redis requests, so it does not describe a database that they write to. For rights it uses
//! the product's table and check.

mod records;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelp_redis::Rules;

use super::execute::access::needs_user;
use crate::access::{AccessCommand, AccessTable, Credential, UserId, is_allowed};
use crate::model::{
    BatchNumber, Boot, CommandRef, CommandReply, DatabaseId, Deadline, KEY_BYTES_MAX, NodeId,
    OperationRef, ReplyStatus, Revision, SessionId, StampMillis, SubBatch, SubBatchOutcome,
};
use crate::shard::AppliedRule;

/// The state of a group.
#[derive(Default)]
pub struct ReferenceModel {
    /// May include expired records.
    records: BTreeMap<(u8, Bytes), Record>,
    /// Every TTL that was set and has not ended.
    deadlines: BTreeSet<(Deadline, u8, Bytes)>,
    /// When the sweep visits a key, and the later time to which it then moves the visit.
    visits: BTreeMap<(Deadline, u8, Bytes), Deadline>,
    /// The changes of the current command.
    changes: Vec<KeyChange>,
    clock: u64,
    /// By how much dates are ahead of the clock.
    unix_offset: i64,
    /// Whether deadlines can be dates.
    has_dates: bool,
    /// Whether a command without budget defers those of its node behind it.
    has_deferrals: bool,
    /// The feature version; 0 before the first raise.
    features: u32,
    /// The bytes that the appends of the current entry have copied.
    work: usize,
    nodes: BTreeMap<NodeId, Progress>,
    directories: BTreeMap<NodeId, DatabaseId>,
    sessions: BTreeMap<SessionId, Session>,
    access: AccessTable,
    slots: AppliedRule,
    /// The highest revision base that a command has set.
    raised_base: u64,
}

/// Database, key and new value; `None` if the key was removed.
pub type KeyChange = (u8, Bytes, Option<Bytes>);

/// A command that was executed, and not answered from its session.
pub struct Executed<'a> {
    /// The command.
    pub command: CommandRef<'a>,
    /// Its position in the log.
    pub revision: Revision,
    /// Its reply.
    pub reply: CommandReply,
    /// Its changes, in order.
    pub changes: Vec<KeyChange>,
}

#[derive(Clone)]
struct Record {
    revision: Revision,
    value: Bytes,
    deadline: Option<Deadline>,
    /// It decides only the work of an append.
    is_in_segments: bool,
}

/// The executed sub-batches of a node's newest boot.
struct Progress {
    boot: Boot,
    last: BatchNumber,
    /// From the node's floor on.
    replies: BTreeMap<BatchNumber, Vec<CommandReply>>,
}

/// The owner of a session, and its answers from its floor on.
#[derive(Clone, Default)]
struct Session {
    owner: UserId,
    floor: u64,
    replies: BTreeMap<u64, CommandReply>,
}

impl ReferenceModel {
    /// Begins an entry with this stamp. Returns the keys whose relative TTL ends with that.
    pub fn tick(&mut self, clock: u64) -> Vec<KeyChange> {
        (self.work, self.slots) = (0, AppliedRule::new(self.slots.rule, None));
        let after = |clock| {
            (
                Deadline::Clock(StampMillis::new(clock + 1)),
                0,
                Bytes::new(),
            )
        };
        let before = self.clock;
        self.clock = before.max(clock);
        let due = self
            .deadlines
            .extract_if(after(before)..after(self.clock), |_| true);
        let expired = due.filter(|(at, database, key)| {
            let record = self.records.get(&(*database, key.clone()));
            record.is_some_and(|record| record.deadline == Some(*at))
        });
        expired
            .map(|(_, database, key)| (database, key, None))
            .collect()
    }

    /// Applies a sub-batch whose first command has the revision `first`.
    pub fn apply(
        &mut self,
        first: u64,
        sub_batch: &SubBatch,
        mut on_executed: impl FnMut(Executed<'_>),
    ) -> SubBatchOutcome {
        let id = sub_batch.id;
        let expected = match self.nodes.get(&id.node) {
            Some(node) if node.boot > id.boot => return SubBatchOutcome::StaleBoot,
            Some(node) if node.boot == id.boot && id.batch <= node.last => {
                return match node.replies.get(&id.batch) {
                    Some(replies) => SubBatchOutcome::ExecutedEarlier(replies.clone()),
                    None => SubBatchOutcome::ExecutedForgotten,
                };
            }
            Some(node) if node.boot == id.boot => node.last.next(),
            _ => BatchNumber::FIRST,
        };
        if id.batch != expected {
            return SubBatchOutcome::Gap { expected };
        }
        let commands = (first..).map(Revision::new).zip(sub_batch.commands());
        let deferred = CommandReply::of(ReplyStatus::Deferred);
        let mut is_deferred = self.nodes.get(&id.node).is_some_and(|node| {
            node.boot == id.boot
                && sub_batch.floor <= node.last
                && node.replies[&node.last].contains(&deferred)
        });
        let mut executed = Vec::new();
        for (revision, command) in commands {
            let command = command.expect("tests propose well-formed commands");
            let reply = if is_deferred {
                deferred.clone()
            } else {
                self.run_once(id.node, command, revision, &mut on_executed)
            };
            is_deferred = reply == deferred;
            executed.push(reply);
        }
        if is_deferred && executed.is_empty() {
            executed.push(deferred);
        }
        let mut replies = match self.nodes.remove(&id.node) {
            Some(mut node) if node.boot == id.boot => node.replies.split_off(&sub_batch.floor),
            _ => BTreeMap::new(),
        };
        replies.insert(id.batch, executed.clone());
        let progress = Progress {
            boot: id.boot,
            last: id.batch,
            replies,
        };
        self.nodes.insert(id.node, progress);
        SubBatchOutcome::Executed(executed)
    }

    /// What commands have added to the revisions of the next entry.
    #[cfg(test)]
    pub(crate) fn raised_base(&self) -> u64 {
        self.raised_base
    }

    /// The user keys, revisions and values of `database` in order.
    pub fn database(&self, database: u8) -> Vec<(Bytes, Revision, Bytes)> {
        self.records
            .iter()
            .filter(|((of, _), record)| *of == database && self.is_live(record))
            .map(|((_, key), record)| (key.clone(), record.revision, record.value.clone()))
            .collect()
    }

    fn run_once(
        &mut self,
        node: NodeId,
        command: CommandRef<'_>,
        revision: Revision,
        on_executed: &mut impl FnMut(Executed<'_>),
    ) -> CommandReply {
        let Some((credential, command)) = Credential::detach(&command) else {
            return CommandReply::of(ReplyStatus::Malformed);
        };
        let user = self.access.user_of(&credential).cloned();
        if user.is_none() && needs_user(command.head.opcode) {
            return CommandReply::of(ReplyStatus::Forbidden);
        }
        let id = user.as_ref().map_or(UserId::DEFAULT, |user| user.id);
        let is_forbidden = user.zip(OperationRef::decode(&command).ok());
        let is_forbidden = is_forbidden.is_some_and(|(user, operation)| {
            !is_allowed(&user.rights, command.head.database, &operation)
        });
        let mut run = |model: &mut Self| {
            if is_forbidden {
                return CommandReply::of(ReplyStatus::Forbidden);
            }
            let reply = model.run(node, id, &command, revision);
            if lacks_budget(&reply) {
                return reply;
            }
            on_executed(Executed {
                command,
                revision,
                reply: reply.clone(),
                changes: std::mem::take(&mut model.changes),
            });
            reply
        };
        let Some(identity) = command.head.identity else {
            return run(self);
        };
        let sequence = identity.sequence;
        let session = self.sessions.get_mut(&identity.session);
        let Some(session) = session.filter(|session| session.belongs_to(id)) else {
            return CommandReply::of(ReplyStatus::SessionExpired);
        };
        if sequence < session.floor {
            return CommandReply::of(ReplyStatus::ExecutedForgotten);
        }
        session.floor = session.floor.max(identity.floor.min(sequence));
        session.replies = session.replies.split_off(&session.floor);
        if sequence >= session.floor + 1_024 {
            return CommandReply::of(ReplyStatus::SequenceTooFar);
        }
        if let Some(reply) = session.replies.get(&sequence) {
            return reply.clone();
        }
        let reply = run(self);
        if !lacks_budget(&reply)
            && let Some(session) = self.sessions.get_mut(&identity.session)
        {
            session.replies.insert(sequence, reply.clone());
        }
        reply
    }

    fn run(
        &mut self,
        node: NodeId,
        user: UserId,
        command: &CommandRef<'_>,
        revision: Revision,
    ) -> CommandReply {
        let database = command.head.database;
        let Ok(operation) = OperationRef::decode(command) else {
            return CommandReply::of(ReplyStatus::UnknownOpcode);
        };
        if self.features < 13
            && matches!(operation, OperationRef::Transaction(steps) if steps.has_increment())
        {
            return CommandReply::of(ReplyStatus::Malformed);
        }
        let needs_dates = matches!(
            operation,
            OperationRef::SetUnixOffset { .. }
                | OperationRef::Sweep {
                    from: Deadline::Date(_),
                    ..
                }
        );
        let needs_slot_rule = matches!(operation, OperationRef::SlotRule { .. });
        if (needs_dates && !self.has_dates) || (needs_slot_rule && self.features < 15) {
            return CommandReply::of(ReplyStatus::UnknownOpcode);
        }
        if let Some(status) = refusal(&operation, self.value_bytes_max()) {
            return CommandReply::of(status);
        }
        if let Some(refusal) = self.slots.refusal(database, &operation) {
            return refusal;
        }
        match operation {
            OperationRef::SlotRule { change } => {
                self.slots
                    .rule
                    .change(change, revision, StampMillis::new(self.clock));
                CommandReply::done(revision)
            }
            OperationRef::Announce { directory } => {
                if *self.directories.entry(node).or_insert(directory) == directory {
                    CommandReply::done(revision)
                } else {
                    CommandReply::of(ReplyStatus::Forbidden)
                }
            }
            OperationRef::Batch(batch) => {
                let statuses: Vec<u8> = batch
                    .parts()
                    .map(|part| self.change(database, &part, revision).status.get())
                    .collect();
                let all_done = statuses.iter().all(|status| *status == 0);
                CommandReply {
                    value: Bytes::from(if all_done { Vec::new() } else { statuses }),
                    ..CommandReply::done(revision)
                }
            }
            OperationRef::DeleteRange {
                count_max,
                first,
                end,
            } => self.delete_range(database, count_max, first, end, revision),
            OperationRef::Sweep { from, count_max } => self.sweep(from, count_max, revision),
            OperationRef::RaiseFeatures { version } => {
                self.has_dates |= version >= 5;
                self.has_deferrals |= version >= 9;
                self.features = self.features.max(version);
                CommandReply::done(revision)
            }
            OperationRef::RaiseRevisionBase { base } => self.raise_base(base.get(), revision),
            OperationRef::SetUnixOffset { millis } => {
                self.unix_offset = millis;
                CommandReply::done(revision)
            }
            OperationRef::OpenSession => {
                let session = Session {
                    owner: user,
                    floor: 1,
                    ..Session::default()
                };
                self.sessions
                    .insert(SessionId::new(revision.get()), session);
                CommandReply::done(revision)
            }
            OperationRef::CloseSession { session } => self.close_session(session, user, revision),
            OperationRef::Access { command } => self.change_access(command, revision),
            OperationRef::Transaction(transaction) => {
                self.transaction(database, transaction, revision)
            }
            OperationRef::Redis { .. }
            | OperationRef::HashAt { .. }
            | OperationRef::BeginEpoch { .. }
            | OperationRef::Cancel { .. }
            | OperationRef::NoteMachine { .. } => CommandReply::done(revision),
            operation => self.change(database, &operation, revision),
        }
    }

    fn raise_base(&mut self, base: u64, revision: Revision) -> CommandReply {
        if self.features < 23 {
            return CommandReply::of(ReplyStatus::UnknownOpcode);
        }
        if base > revision.get().max(1 << 52) {
            return CommandReply::of(ReplyStatus::OutOfRange);
        }
        if base > revision.get() {
            self.raised_base = self.raised_base.max(base);
        }
        CommandReply::done(revision)
    }

    fn close_session(&mut self, id: SessionId, user: UserId, revision: Revision) -> CommandReply {
        let session = self.sessions.get(&id);
        if !session.is_some_and(|session| session.belongs_to(user)) {
            return CommandReply::of(ReplyStatus::NotFound);
        }
        self.sessions.remove(&id);
        CommandReply::done(revision)
    }

    fn change_access(&mut self, body: &[u8], revision: Revision) -> CommandReply {
        let Ok(command) = AccessCommand::decode(body) else {
            return CommandReply::of(ReplyStatus::Malformed);
        };
        let now = self.clock.saturating_add_signed(self.unix_offset);
        if command
            .expected
            .is_some_and(|expected| expected != self.access.revision())
        {
            return CommandReply::of(ReplyStatus::ConditionFalse);
        }
        if self
            .access
            .check(&command.change, now, Rules::at(self.features))
            .is_err()
        {
            return CommandReply::of(ReplyStatus::OutOfRange);
        }
        if !command.change.is_audit_only() {
            self.access
                .change(command.change, now, Rules::at(self.features));
        }
        CommandReply::done(revision)
    }
}

impl Session {
    fn belongs_to(&self, user: UserId) -> bool {
        self.owner == user || (self.owner == UserId::DEFAULT && user.is_built_in())
    }
}

fn lacks_budget(reply: &CommandReply) -> bool {
    matches!(reply.status, ReplyStatus::TryAgain | ReplyStatus::Deferred)
}

/// Why the keys or values of `operation` are refused, if they are.
fn refusal(operation: &OperationRef<'_>, value_bytes_max: usize) -> Option<ReplyStatus> {
    let (key, value) = match *operation {
        OperationRef::Put { key, value, .. } | OperationRef::Append { key, value } => (key, value),
        OperationRef::CompareAndSwap { key, value, .. } => (key, value.unwrap_or_default()),
        OperationRef::Delete { key }
        | OperationRef::Increment { key, .. }
        | OperationRef::Get { key }
        | OperationRef::Expire { key, .. } => (key, &[][..]),
        OperationRef::Transaction(transaction) => {
            let compared = transaction
                .comparisons()
                .map(|(key, _)| OperationRef::Get { key });
            let steps = transaction
                .operations(true)
                .chain(transaction.operations(false));
            return compared
                .chain(steps)
                .find_map(|step| refusal(&step, value_bytes_max));
        }
        OperationRef::Batch(batch) => {
            return batch
                .parts()
                .find_map(|part| refusal(&part, value_bytes_max));
        }
        _ => return None,
    };
    match key.len() {
        0 => Some(ReplyStatus::KeyEmpty),
        1..=KEY_BYTES_MAX => (value.len() > value_bytes_max).then_some(ReplyStatus::ValueTooLarge),
        _ => Some(ReplyStatus::KeyTooLong),
    }
}
