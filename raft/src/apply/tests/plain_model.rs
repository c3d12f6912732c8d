//! A reference model of apply: plain maps and a second implementation of deduplication.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::*;

/// The state of a group as a handful of maps.
#[derive(Clone, Default)]
pub(super) struct PlainModel {
    /// May include expired records.
    records: BTreeMap<(u8, Bytes), PlainRecord>,
    /// Every deadline that was set and not yet swept.
    deadlines: BTreeSet<(Deadline, u8, Bytes)>,
    clock: u64,
    /// By how much dates are ahead of the clock.
    unix_offset: i64,
    /// Whether deadlines can be dates.
    has_dates: bool,
    pub(super) executed: BTreeSet<SubBatchId>,
    results: BTreeMap<SubBatchId, Vec<CommandReply>>,
    boots: BTreeMap<NodeId, Boot>,
    floors: BTreeMap<NodeId, BatchNumber>,
    directories: BTreeMap<NodeId, DatabaseId>,
    sessions: BTreeMap<SessionId, PlainSession>,
}

#[derive(Clone)]
struct PlainRecord {
    revision: Revision,
    value: Bytes,
    deadline: Option<Deadline>,
}

/// The answers of a session from its floor on.
#[derive(Clone, Default)]
struct PlainSession {
    floor: u64,
    replies: BTreeMap<u64, CommandReply>,
}

impl PlainModel {
    /// Sets the replicated clock.
    pub(super) fn tick(&mut self, clock: u64) {
        self.clock = clock;
    }

    /// The key's record, unless it has expired.
    fn live(&self, database: u8, key: &[u8]) -> Option<&PlainRecord> {
        let found = self.records.get(&(database, Bytes::copy_from_slice(key)))?;
        self.is_live(found).then_some(found)
    }

    fn is_live(&self, record: &PlainRecord) -> bool {
        record
            .deadline
            .is_none_or(|deadline| !self.is_due(deadline))
    }

    fn is_due(&self, deadline: Deadline) -> bool {
        match deadline {
            Deadline::Clock(clock) => clock.get() <= self.clock,
            Deadline::Date(date) => date <= self.date(),
        }
    }

    fn date(&self) -> u64 {
        self.clock.saturating_add_signed(self.unix_offset)
    }

    fn write(&mut self, database: u8, key: &[u8], record: PlainRecord) {
        let key = Bytes::copy_from_slice(key);
        if !self.is_live(&record) {
            self.records.remove(&(database, key));
            return;
        }
        if let Some(deadline) = record.deadline {
            self.deadlines.insert((deadline, database, key.clone()));
        }
        self.records.insert((database, key), record);
    }

    fn deadline(&self, expiry: Expiry, kept: Option<Deadline>) -> Option<Deadline> {
        let clock = |clock| Some(Deadline::Clock(StampMillis::new(clock)));
        match expiry {
            Expiry::Never => None,
            Expiry::After(millis) => clock(self.clock + millis),
            Expiry::At(date) if self.has_dates => Some(Deadline::Date(date.get())),
            Expiry::At(date) => clock(date.get()),
            Expiry::Keep => kept,
        }
    }

    fn sweep(&mut self, from: Deadline, count_max: u32, revision: Revision) -> CommandReply {
        let is_date = |deadline| matches!(deadline, Deadline::Date(_));
        let due = |(at, _, _): &(Deadline, u8, Bytes)| {
            is_date(*at) == is_date(from) && *at >= from && self.is_due(*at)
        };
        let mut due: VecDeque<_> = self
            .deadlines
            .iter()
            .filter(|it| due(it))
            .cloned()
            .collect();
        let mut removed = 0_u32;
        for _ in 0..count_max.min(SWEEP_KEYS_MAX) {
            let Some(entry) = due.pop_front() else {
                break;
            };
            self.deadlines.remove(&entry);
            let (at, database, key) = entry;
            let is_dead = |record: &PlainRecord| record.deadline == Some(at);
            if self
                .records
                .get(&(database, key.clone()))
                .is_some_and(is_dead)
            {
                self.records.remove(&(database, key));
                removed += 1;
            }
        }
        let now = if is_date(from) {
            self.date()
        } else {
            self.clock
        };
        let left_from = due.front().map_or(now + 1, |(at, _, _)| at.millis());
        CommandReply {
            value: Bytes::from([&removed.to_be_bytes()[..], &left_from.to_be_bytes()].concat()),
            ..CommandReply::done(revision)
        }
    }

    /// Applies the sub-batch whose first command stands at `first` of entry `index`.
    pub(super) fn apply(
        &mut self,
        index: u64,
        first: u64,
        sub_batch: &SubBatch,
    ) -> SubBatchOutcome {
        let id = sub_batch.id;
        if self
            .boots
            .get(&id.node)
            .is_some_and(|newest| *newest > id.boot)
        {
            return SubBatchOutcome::StaleBoot;
        }
        if self.executed.contains(&id) {
            return match self.results.get(&id) {
                Some(replies) => SubBatchOutcome::ExecutedEarlier(replies.clone()),
                None => SubBatchOutcome::ExecutedForgotten,
            };
        }
        let of_boot = |other: &&SubBatchId| other.node == id.node && other.boot == id.boot;
        let last = self
            .executed
            .iter()
            .filter(of_boot)
            .map(|other| other.batch.get())
            .max();
        let expected = BatchNumber::new(last.unwrap_or(0) + 1);
        if id.batch != expected {
            return SubBatchOutcome::Gap { expected };
        }
        if self.boots.insert(id.node, id.boot) != Some(id.boot) {
            self.floors.remove(&id.node);
        }
        let floor = self.floors.entry(id.node).or_default();
        *floor = sub_batch.floor.min(id.batch).max(*floor);
        let floor = *floor;
        self.results.retain(|other, _| {
            other.node != id.node || (other.boot == id.boot && other.batch >= floor)
        });
        let replies: Vec<_> = (first..)
            .zip(sub_batch.commands())
            .map(|(position, command)| {
                self.run_once(id.node, &command.unwrap(), (index << 16) + position)
            })
            .collect();
        self.executed.insert(id);
        self.results.insert(id, replies.clone());
        SubBatchOutcome::Executed(replies)
    }

    fn run_once(&mut self, node: NodeId, command: &CommandRef<'_>, revision: u64) -> CommandReply {
        let Some(identity) = command.head.identity else {
            return self.run(node, command, revision);
        };
        let sequence = identity.sequence;
        let Some(session) = self.sessions.get_mut(&identity.session) else {
            return status(ReplyStatus::SessionExpired);
        };
        if sequence < session.floor {
            return status(ReplyStatus::ExecutedForgotten);
        }
        session.floor = session.floor.max(identity.floor.min(sequence));
        session.replies = session.replies.split_off(&session.floor);
        if sequence >= session.floor + 1_024 {
            return status(ReplyStatus::SequenceTooFar);
        }
        if let Some(reply) = session.replies.get(&sequence) {
            return reply.clone();
        }
        let reply = self.run(node, command, revision);
        if let Some(session) = self.sessions.get_mut(&identity.session) {
            session.replies.insert(sequence, reply.clone());
        }
        reply
    }

    fn run(&mut self, node: NodeId, command: &CommandRef<'_>, revision: u64) -> CommandReply {
        let database = command.head.database;
        let revision = Revision::new(revision);
        let Ok(operation) = OperationRef::decode(command) else {
            return status(ReplyStatus::UnknownOpcode);
        };
        let needs_dates = matches!(
            operation,
            OperationRef::SetUnixOffset { .. }
                | OperationRef::Sweep {
                    from: Deadline::Date(_),
                    ..
                }
        );
        if needs_dates && !self.has_dates {
            return status(ReplyStatus::UnknownOpcode);
        }
        if has_empty_key(&operation) {
            return status(ReplyStatus::KeyEmpty);
        }
        match operation {
            OperationRef::Announce { directory } => {
                if *self.directories.entry(node).or_insert(directory) == directory {
                    CommandReply::done(revision)
                } else {
                    status(ReplyStatus::Forbidden)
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
            } => self.delete_range(database, count_max, (first, end), revision),
            OperationRef::Sweep { from, count_max } => self.sweep(from, count_max, revision),
            OperationRef::RaiseFeatures { version } => {
                self.has_dates = version >= 5;
                CommandReply::done(revision)
            }
            OperationRef::SetUnixOffset { millis } => {
                self.unix_offset = millis;
                CommandReply::done(revision)
            }
            OperationRef::OpenSession => {
                let session = PlainSession {
                    floor: 1,
                    ..PlainSession::default()
                };
                self.sessions
                    .insert(SessionId::new(revision.get()), session);
                CommandReply::done(revision)
            }
            OperationRef::CloseSession { session } => match self.sessions.remove(&session) {
                Some(_) => CommandReply::done(revision),
                None => status(ReplyStatus::NotFound),
            },
            OperationRef::Transaction(transaction) => {
                let before = (self.records.clone(), self.deadlines.clone());
                let answer = self.transaction(database, transaction, revision);
                answer.unwrap_or_else(|fault| {
                    (self.records, self.deadlines) = before;
                    status(fault)
                })
            }
            operation => self.change(database, &operation, revision),
        }
    }

    fn transaction(
        &mut self,
        database: u8,
        transaction: TransactionRef<'_>,
        revision: Revision,
    ) -> Result<CommandReply, ReplyStatus> {
        let holds = transaction
            .comparisons()
            .all(|(key, condition)| self.meets(database, key, condition));
        let mut value = vec![u8::from(holds)];
        for operation in transaction.operations(holds) {
            let reply = match operation {
                OperationRef::DeleteRange { first, end, .. } => {
                    let reply = self.delete_range(database, 1_000, (first, end), revision);
                    if reply.value.len() > 4 {
                        return Err(ReplyStatus::TransactionTooLarge);
                    }
                    reply
                }
                operation => self.change(database, &operation, revision),
            };
            value.push(reply.status.get());
            value.extend(reply.revision.get().to_be_bytes());
            value.extend(u32::try_from(reply.value.len()).unwrap().to_be_bytes());
            value.extend(&reply.value);
        }
        Ok(CommandReply {
            value: Bytes::from(value),
            ..CommandReply::done(revision)
        })
    }

    fn meets(&self, database: u8, key: &[u8], condition: ConditionRef<'_>) -> bool {
        let found = self.live(database, key);
        match condition {
            ConditionRef::Revision(Revision::ABSENT) | ConditionRef::Absent => found.is_none(),
            ConditionRef::Revision(expected) => {
                found.is_some_and(|found| found.revision == expected)
            }
            ConditionRef::Value(expected) => found.is_some_and(|found| found.value == expected),
            ConditionRef::Exists => found.is_some(),
        }
    }

    /// Executes what changes one key.
    fn change(
        &mut self,
        database: u8,
        operation: &OperationRef<'_>,
        revision: Revision,
    ) -> CommandReply {
        let done = CommandReply::done(revision);
        match *operation {
            OperationRef::Put { key, value, expiry } => {
                let kept = self.live(database, key).and_then(|found| found.deadline);
                let record = PlainRecord {
                    revision,
                    value: Bytes::copy_from_slice(value),
                    deadline: self.deadline(expiry, kept),
                };
                self.write(database, key, record);
                done
            }
            OperationRef::Delete { key } => {
                let existed = self.live(database, key).is_some();
                self.records
                    .remove(&(database, Bytes::copy_from_slice(key)));
                if existed {
                    done
                } else {
                    status(ReplyStatus::NotFound)
                }
            }
            OperationRef::CompareAndSwap {
                key,
                condition,
                value,
                expiry,
            } => {
                let found = self.live(database, key).cloned();
                match (self.meets(database, key, condition), value) {
                    (false, _) => CommandReply {
                        revision: found.map_or(Revision::ABSENT, |found| found.revision),
                        ..status(ReplyStatus::ConditionFalse)
                    },
                    (true, Some(value)) => {
                        let put = OperationRef::Put { key, value, expiry };
                        self.change(database, &put, revision)
                    }
                    (true, None) => self.change(database, &OperationRef::Delete { key }, revision),
                }
            }
            OperationRef::Get { key } => match self.live(database, key) {
                Some(found) => CommandReply {
                    value: found.value.clone(),
                    ..CommandReply::done(found.revision)
                },
                None => status(ReplyStatus::NotFound),
            },
            OperationRef::Increment { key, delta, expiry } => {
                self.increment(database, key, delta, expiry, revision)
            }
            OperationRef::Expire { key, expiry } => {
                let Some(found) = self.live(database, key).cloned() else {
                    return status(ReplyStatus::NotFound);
                };
                let deadline = self.deadline(expiry, found.deadline);
                if deadline == found.deadline {
                    return CommandReply::done(found.revision);
                }
                let record = PlainRecord {
                    revision,
                    deadline,
                    ..found
                };
                self.write(database, key, record);
                done
            }
            OperationRef::Append { key, value } => {
                let found = self.live(database, key).cloned();
                let (before, deadline) =
                    found.map_or((Bytes::new(), None), |found| (found.value, found.deadline));
                let value = Bytes::from([&before[..], value].concat());
                let length = Bytes::from(value.len().to_string());
                let record = PlainRecord {
                    revision,
                    value,
                    deadline,
                };
                self.write(database, key, record);
                CommandReply {
                    value: length,
                    ..done
                }
            }
            _ => unreachable!("it changes more than one key"),
        }
    }

    fn increment(
        &mut self,
        database: u8,
        key: &[u8],
        delta: i64,
        expiry: Expiry,
        revision: Revision,
    ) -> CommandReply {
        let found = self.live(database, key).cloned();
        let text = found.as_ref().map_or(&b"0"[..], |found| &found.value);
        let number = std::str::from_utf8(text)
            .ok()
            .and_then(|text| text.parse::<i64>().ok().filter(|n| n.to_string() == text));
        let Some(number) = number else {
            return status(ReplyStatus::NotANumber);
        };
        let Some(sum) = number.checked_add(delta) else {
            return status(ReplyStatus::OutOfRange);
        };
        let value = Bytes::from(sum.to_string());
        let record = PlainRecord {
            revision,
            value: value.clone(),
            deadline: match found {
                Some(found) => found.deadline,
                None => self.deadline(expiry, None),
            },
        };
        self.write(database, key, record);
        CommandReply {
            value,
            ..CommandReply::done(revision)
        }
    }

    fn delete_range(
        &mut self,
        database: u8,
        count_max: u32,
        (first, end): (&[u8], &[u8]),
        revision: Revision,
    ) -> CommandReply {
        let mut keys = self
            .records
            .iter()
            .filter(|(_, record)| self.is_live(record))
            .map(|(key, _)| key)
            .filter(|(of, key)| *of == database && key >= first && (end.is_empty() || key < end))
            .map(|(_, key)| key.clone())
            .collect::<Vec<_>>()
            .into_iter();
        let removed: Vec<_> = keys.by_ref().take(count_max as usize).collect();
        for key in &removed {
            self.records.remove(&(database, key.clone()));
        }
        let count = u32::try_from(removed.len()).unwrap();
        let next = keys.next().unwrap_or_default();
        CommandReply {
            value: Bytes::from([&count.to_be_bytes()[..], &next].concat()),
            ..CommandReply::done(revision)
        }
    }

    /// The user keys, revisions and values of `database` in order.
    pub(super) fn database(&self, database: u8) -> Vec<(Bytes, Revision, Bytes)> {
        self.records
            .iter()
            .filter(|((of, _), record)| *of == database && self.is_live(record))
            .map(|((_, key), record)| (key.clone(), record.revision, record.value.clone()))
            .collect()
    }
}

fn has_empty_key(operation: &OperationRef<'_>) -> bool {
    match operation {
        OperationRef::Put { key, .. }
        | OperationRef::Delete { key }
        | OperationRef::CompareAndSwap { key, .. }
        | OperationRef::Increment { key, .. }
        | OperationRef::Get { key }
        | OperationRef::Expire { key, .. }
        | OperationRef::Append { key, .. } => key.is_empty(),
        OperationRef::Transaction(transaction) => {
            let operations = [true, false].map(|holds| transaction.operations(holds));
            transaction.comparisons().any(|(key, _)| key.is_empty())
                || operations
                    .into_iter()
                    .flatten()
                    .any(|it| has_empty_key(&it))
        }
        OperationRef::Batch(batch) => batch.parts().any(|part| has_empty_key(&part)),
        _ => false,
    }
}
