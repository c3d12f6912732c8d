//! Finds the user of each command, changes the access table and writes audit records.

use std::sync::Arc;

use kelp_seams::mutant;

use super::Execution;
use crate::access::{
    AUDIT_RECORDS_MAX, AccessChange, AccessCommand, AccessTable, AuditCounts, AuditKind,
    AuditRecord, Credential, FLAG_CREDENTIAL, User,
};
use crate::model::{CommandOpcode, CommandRef, CommandReply, NodeId, ReplyStatus, Revision};
use crate::shard::{SharedTable, Target, moved};
use crate::state::StateError;

/// A flush finds its record among so many of the newest deletions, and of at most this age. An older
/// one is of a flush that was not executed. Both are part of the log format.
const FLUSH_RECORDS_MAX: u64 = 32;
const FLUSH_MILLIS_MAX: u64 = 60_000;

/// The access part of an entry's execution.
pub(in crate::apply) struct AccessExecution {
    pub(in crate::apply) table: Arc<AccessTable>,
    pub(in crate::apply) audit: AuditCounts,
    /// The credential of the current command, and its user if it has one.
    caller: Option<(Credential, Option<Arc<User>>)>,
}

impl AccessExecution {
    pub(in crate::apply) fn new(table: Arc<AccessTable>, audit: AuditCounts) -> Self {
        Self {
            table,
            audit,
            caller: None,
        }
    }

    pub(super) fn replace_table(&mut self, table: AccessTable) {
        (self.table, self.caller) = (Arc::new(table), None);
    }

    /// The user of the current command; `None` for the cluster's own commands in a closed cluster.
    pub(super) fn user(&self) -> Option<&Arc<User>> {
        self.caller.as_ref()?.1.as_ref()
    }

    /// The user whose rights must be checked; `None` while every user has all rights.
    pub(super) fn restricted_user(&self) -> Option<&Arc<User>> {
        self.user()
            .filter(|_| self.table.revision() > 0 && !mutant!("apply_without_rights"))
    }
}

impl Execution<'_> {
    /// Sets the user of a command, and returns the command without its credential.
    pub(super) fn authenticate<'c>(
        &mut self,
        command: &CommandRef<'c>,
    ) -> Result<CommandRef<'c>, ReplyStatus> {
        if command.head.flags & FLAG_CREDENTIAL != 0 && !self.rules.has_access() {
            return Err(ReplyStatus::UnknownFlags);
        }
        let (credential, command) = Credential::detach(command).ok_or(ReplyStatus::Malformed)?;
        let AccessExecution { table, caller, .. } = &mut self.access;
        if caller.as_ref().is_none_or(|(last, _)| *last != credential) {
            *caller = Some((credential, table.user_of(&credential).cloned()));
        }
        if self.access.user().is_none()
            && needs_user(command.head.opcode)
            && !mutant!("apply_without_rights")
        {
            return Err(ReplyStatus::Forbidden);
        }
        Ok(command)
    }

    /// Executes an `AccessCommand`. The status is `ConditionFalse` if the table has changed.
    pub(super) fn change_access(&mut self, node: NodeId, body: &[u8]) -> CommandReply {
        // An older binary cannot decode what a later feature version adds.
        let command = AccessCommand::decode(body).ok();
        let Some(command) = command.filter(|own| own.change.is_known(self.rules)) else {
            return CommandReply::of(ReplyStatus::Malformed);
        };
        if !command.change.is_audit_only()
            && self
                .slots
                .served
                .is_some_and(|served| !served.has_databases)
        {
            return moved(Target::FirstShard);
        }
        let (table, now) = (&self.access.table, self.now().unix_millis());
        if command
            .expected
            .is_some_and(|expected| expected != table.revision())
        {
            return CommandReply::of(ReplyStatus::ConditionFalse);
        }
        if table.check(&command.change, now, self.rules).is_err() {
            return CommandReply::of(ReplyStatus::OutOfRange);
        }
        let kind = match command.change {
            AccessChange::NoteDeletion => AuditKind::Deletion,
            _ => AuditKind::Administration,
        };
        self.audit(kind, node, command.source, command.description);
        if !command.change.is_audit_only() {
            self.access.caller = None;
            self.note_shared_change(SharedTable::Access);
            let table = Arc::make_mut(&mut self.access.table);
            for (key, value) in table.change(command.change, now, self.rules) {
                match value {
                    Some(value) => self.batch.put(key, value),
                    None => self.batch.delete(key),
                }
            }
        }
        CommandReply::done(self.revision)
    }

    /// Writes an audit record for the current user, and deletes the one that it displaces.
    pub(super) fn audit(&mut self, kind: AuditKind, node: NodeId, source: String, command: String) {
        let user = self.access.user().map(|user| user.name().to_owned());
        let record = AuditRecord {
            number: self.access.audit.end(),
            time: self.now().unix_millis(),
            node,
            user: user.unwrap_or_default(),
            source,
            command,
        };
        let position = self.access.audit.add(kind);
        // Other writes may come between the record of a flush and the flush; see `note_flush`.
        let has_revision = kind == AuditKind::Deletion && !record.is_flush();
        let stored = if has_revision && self.rules.audits_revisions() {
            record.encode_after(self.revision_before())
        } else {
            record.encode()
        };
        self.batch.put(kind.key(position), stored);
        if let Some(oldest) = position.checked_sub(AUDIT_RECORDS_MAX) {
            self.batch.delete(kind.key(oldest));
        }
    }

    /// Gives the revision before the current command, a FLUSHALL or FLUSHDB that came through
    /// `node`, to the oldest record that still waits for one.
    pub(super) fn note_flush(&mut self, node: NodeId) -> Result<(), StateError> {
        if !self.rules.audits_revisions() {
            return Ok(());
        }
        let (kind, now) = (AuditKind::Deletion, self.now().unix_millis());
        let end = self.access.audit.of(kind);
        for position in end.saturating_sub(FLUSH_RECORDS_MAX)..end {
            let key = kind.key(position);
            let stored = self.read(&key)?.unwrap_or_default();
            let decoded = AuditRecord::decode_with_revision(&stored);
            let (record, revision) = decoded.map_err(|source| StateError::corrupt(&key, source))?;
            let is_recent = now.saturating_sub(record.time) <= FLUSH_MILLIS_MAX;
            if revision.is_none() && record.is_flush() && record.node == node && is_recent {
                self.batch
                    .put(key, record.encode_after(self.revision_before()));
                break;
            }
        }
        Ok(())
    }

    fn revision_before(&self) -> Revision {
        Revision::new(self.revision.get().saturating_sub(1))
    }
}

/// Whether clients can cause the command. The cluster's own commands carry no credential.
pub(in crate::apply) fn needs_user(opcode: CommandOpcode) -> bool {
    !matches!(
        opcode,
        CommandOpcode::SWEEP
            | CommandOpcode::SWEEP_DATES
            | CommandOpcode::HASH_AT
            | CommandOpcode::RAISE_FEATURES
            | CommandOpcode::ANNOUNCE
            | CommandOpcode::SET_UNIX_OFFSET
            | CommandOpcode::NOTE_MACHINE
            | CommandOpcode::RAISE_REVISION_BASE
            | CommandOpcode::BEGIN_EPOCH
            | CommandOpcode::SLOT_RULE
            | CommandOpcode::SHARD
    )
}
