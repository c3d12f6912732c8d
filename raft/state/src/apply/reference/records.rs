//! What the commands on keys do in the reference model.

use std::collections::VecDeque;

use bytes::Bytes;
use kelp_redis::expiry_index::filing_time;

use super::{Record, ReferenceModel};
use crate::model::{
    CommandReply, ConditionRef, Deadline, Expiry, OperationRef, ReplyStatus, Revision,
    SWEEP_KEYS_MAX, StampMillis, TransactionRef,
};

/// One command removes this many keys of a range at most (docs/formats/entry.md).
const RANGE_KEYS_MAX: u32 = 10_000;
/// It also stops after this many bytes of keys, each with its prefix in the state.
const RANGE_BYTES_MAX: usize = 1 << 20;
const KEY_PREFIX_BYTES: usize = 2;
/// No append starts once those of its entry have copied this many bytes.
const ENTRY_WORK_MAX: usize = 64 << 20;
/// A longer string goes into segments, and an append then copies one of those.
const WHOLE_BYTES_MAX: usize = 64 << 10;
const WHOLE_BYTES_MAX_FROM_19: usize = 8 << 10;
const SEGMENT_BYTES: usize = 4 << 10;

impl ReferenceModel {
    pub(super) fn value_bytes_max(&self) -> usize {
        if self.features < 12 {
            8 << 20
        } else {
            16 << 20
        }
    }

    /// The key's record, unless it has expired.
    fn live(&self, database: u8, key: &[u8]) -> Option<&Record> {
        let found = self.records.get(&(database, Bytes::copy_from_slice(key)))?;
        self.is_live(found).then_some(found)
    }

    pub(super) fn is_live(&self, record: &Record) -> bool {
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

    /// Plans a visit of the sweep for a deadline.
    fn file(&mut self, deadline: Deadline, database: u8, key: Bytes) {
        let now = match deadline {
            _ if self.features < 11 => deadline.millis(),
            Deadline::Clock(_) => self.clock,
            Deadline::Date(_) => self.date(),
        };
        let time = deadline.with_millis(filing_time(now, deadline.millis(), &key));
        self.visits.insert((time, database, key), deadline);
    }

    /// `known` is the old deadline, if the command has read it.
    fn write(&mut self, database: u8, key: &[u8], record: Record, known: Option<Deadline>) {
        if !self.is_live(&record) {
            self.remove(database, key);
            return;
        }
        let key = Bytes::copy_from_slice(key);
        if let Some(deadline) = record.deadline {
            if !is_date(deadline) {
                self.deadlines.insert((deadline, database, key.clone()));
            }
            let is_later = |old| is_date(old) == is_date(deadline) && old <= deadline;
            if self.features < 11 || !known.is_some_and(is_later) {
                self.file(deadline, database, key.clone());
            }
        }
        self.changes
            .push((database, key.clone(), Some(record.value.clone())));
        self.records.insert((database, key), record);
    }

    /// Removes a key and returns whether it existed.
    fn remove(&mut self, database: u8, key: &[u8]) -> bool {
        let key = Bytes::copy_from_slice(key);
        let removed = self.records.remove(&(database, key.clone()));
        let existed = removed.is_some_and(|record| self.is_live(&record));
        if existed {
            self.changes.push((database, key, None));
        }
        existed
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

    pub(super) fn sweep(
        &mut self,
        from: Deadline,
        count_max: u32,
        revision: Revision,
    ) -> CommandReply {
        let due =
            |(at, _, _): &(Deadline, u8, Bytes)| is_date(*at) == is_date(from) && self.is_due(*at);
        let mut due: VecDeque<_> = self
            .visits
            .range((from, 0, Bytes::new())..)
            .map(|(visit, _)| visit)
            .take_while(|it| due(it))
            .cloned()
            .collect();
        let mut removed = 0_u32;
        for _ in 0..count_max.min(SWEEP_KEYS_MAX) {
            let Some(entry) = due.pop_front() else {
                break;
            };
            let planned = self.visits.remove(&entry).expect("it was listed");
            let (at, database, key) = entry;
            let record = self.records.get(&(database, key.clone()));
            match record.and_then(|record| record.deadline) {
                _ if !self.is_due(planned) => {
                    self.visits.insert((planned, database, key), planned);
                }
                Some(deadline) if deadline != at && self.features < 11 => {}
                Some(deadline) if is_date(deadline) != is_date(at) => {}
                Some(deadline) if self.is_due(deadline) => {
                    self.records.remove(&(database, key));
                    removed += 1;
                }
                Some(deadline) => self.file(deadline, database, key),
                None => {}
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

    pub(super) fn transaction(
        &mut self,
        database: u8,
        transaction: TransactionRef<'_>,
        revision: Revision,
    ) -> CommandReply {
        let holds = transaction
            .comparisons()
            .all(|(key, condition)| self.meets(database, key, condition));
        // Only these can fail midway. A copy for every transaction would be slow on long logs.
        let may_fail = |step| {
            matches!(
                step,
                OperationRef::DeleteRange { .. } | OperationRef::Increment { .. }
            )
        };
        let needs_copy = transaction.operations(holds).any(may_fail);
        let before = needs_copy.then(|| (self.records.clone(), self.visits.clone()));
        let mut value = vec![u8::from(holds)];
        for operation in transaction.operations(holds) {
            let reply = match operation {
                OperationRef::DeleteRange { first, end, .. } => {
                    let reply = self.delete_range(database, 1_000, first, end, revision);
                    if reply.value.len() > 4 {
                        CommandReply::of(ReplyStatus::TransactionTooLarge)
                    } else {
                        reply
                    }
                }
                operation => self.change(database, &operation, revision),
            };
            if !matches!(reply.status, ReplyStatus::Ok | ReplyStatus::NotFound) {
                (self.records, self.visits) = before.expect("this step may fail");
                self.changes.clear();
                return CommandReply::of(reply.status);
            }
            value.push(reply.status.get());
            value.extend(reply.revision.get().to_be_bytes());
            let length = u32::try_from(reply.value.len()).expect("a value is small");
            value.extend(length.to_be_bytes());
            value.extend(&reply.value);
        }
        CommandReply {
            value: Bytes::from(value),
            ..CommandReply::done(revision)
        }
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
    pub(super) fn change(
        &mut self,
        database: u8,
        operation: &OperationRef<'_>,
        revision: Revision,
    ) -> CommandReply {
        let done = CommandReply::done(revision);
        match *operation {
            OperationRef::Put { key, value, expiry } => {
                let kept = self.live(database, key).and_then(|found| found.deadline);
                let record = Record {
                    revision,
                    value: Bytes::copy_from_slice(value),
                    deadline: self.deadline(expiry, kept),
                    is_in_segments: false,
                };
                let known = kept.filter(|_| expiry == Expiry::Keep);
                self.write(database, key, record, known);
                done
            }
            OperationRef::Delete { key } => {
                if self.remove(database, key) {
                    done
                } else {
                    CommandReply::of(ReplyStatus::NotFound)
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
                        ..CommandReply::of(ReplyStatus::ConditionFalse)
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
                None => CommandReply::of(ReplyStatus::NotFound),
            },
            OperationRef::Increment { key, delta, expiry } => {
                self.increment(database, key, delta, expiry, revision)
            }
            OperationRef::Expire { key, expiry } => {
                let Some(found) = self.live(database, key).cloned() else {
                    return CommandReply::of(ReplyStatus::NotFound);
                };
                let deadline = self.deadline(expiry, found.deadline);
                if deadline == found.deadline {
                    return CommandReply::done(found.revision);
                }
                let known = found.deadline;
                let record = Record {
                    revision,
                    deadline,
                    is_in_segments: found.is_in_segments
                        || (known.is_some()
                            && found.revision != revision
                            && self.is_large(key, &found.value)),
                    ..found
                };
                self.write(database, key, record, known);
                done
            }
            OperationRef::Append { key, value } => self.append(database, key, value, revision),
            _ => unreachable!("it changes more than one key"),
        }
    }

    fn is_large(&self, key: &[u8], value: &[u8]) -> bool {
        let bytes_max = match self.features {
            ..19 => WHOLE_BYTES_MAX,
            _ => WHOLE_BYTES_MAX_FROM_19,
        };
        self.features >= 11 && value.len() > bytes_max && key.len() <= 1 << 10
    }

    fn append(
        &mut self,
        database: u8,
        key: &[u8],
        value: &[u8],
        revision: Revision,
    ) -> CommandReply {
        let found = self.live(database, key).cloned();
        let was_in_segments = found.as_ref().map(|found| found.is_in_segments);
        let (before, deadline) =
            found.map_or((Bytes::new(), None), |found| (found.value, found.deadline));
        let value = Bytes::from([&before[..], value].concat());
        if value.len() > self.value_bytes_max() {
            return CommandReply::of(ReplyStatus::ValueTooLarge);
        }
        if self.work >= ENTRY_WORK_MAX {
            return CommandReply::of(if self.has_deferrals {
                ReplyStatus::Deferred
            } else {
                ReplyStatus::TryAgain
            });
        }
        self.work += match was_in_segments {
            Some(true) => SEGMENT_BYTES,
            _ => before.len(),
        };
        let length = Bytes::from(value.len().to_string());
        let record = Record {
            revision,
            is_in_segments: was_in_segments.is_some() && self.is_large(key, &value),
            value,
            deadline,
        };
        self.write(database, key, record, deadline);
        CommandReply {
            value: length,
            ..CommandReply::done(revision)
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
            return CommandReply::of(ReplyStatus::NotANumber);
        };
        let Some(sum) = number.checked_add(delta) else {
            return CommandReply::of(ReplyStatus::OutOfRange);
        };
        let value = Bytes::from(sum.to_string());
        let known = found.as_ref().and_then(|found| found.deadline);
        let record = Record {
            revision,
            value: value.clone(),
            deadline: match found {
                Some(found) => found.deadline,
                None => self.deadline(expiry, None),
            },
            is_in_segments: false,
        };
        self.write(database, key, record, known);
        CommandReply {
            value,
            ..CommandReply::done(revision)
        }
    }

    pub(super) fn delete_range(
        &mut self,
        database: u8,
        count_max: u32,
        first: &[u8],
        end: &[u8],
        revision: Revision,
    ) -> CommandReply {
        let keys: Vec<_> = self
            .records
            .range((database, Bytes::copy_from_slice(first))..)
            .take_while(|((of, key), _)| *of == database && (end.is_empty() || key < end))
            .filter(|(_, record)| self.is_live(record))
            .map(|((_, key), _)| key.clone())
            .collect();
        let mut keys = keys.into_iter();
        let (mut count, mut bytes) = (0, 0);
        while count < count_max.min(RANGE_KEYS_MAX)
            && bytes < RANGE_BYTES_MAX
            && let Some(key) = keys.next()
        {
            self.remove(database, &key);
            count += 1;
            bytes += key.len() + KEY_PREFIX_BYTES;
        }
        let next = keys.next().unwrap_or_default();
        CommandReply {
            value: Bytes::from([&count.to_be_bytes()[..], &next].concat()),
            ..CommandReply::done(revision)
        }
    }
}

fn is_date(deadline: Deadline) -> bool {
    matches!(deadline, Deadline::Date(_))
}
