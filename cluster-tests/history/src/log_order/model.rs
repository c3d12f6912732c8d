//! A simple reference model of the log's commands. It shares only the decoders with the product.
//!
//! The limit on the work per entry is not modelled, because no test comes near it. There is no
//! sweep either: a key is removed as soon as its deadline passes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use kelp_raft::{
    BatchNumber, Boot, CommandIdentity, CommandRef, KEY_BYTES_MAX, NodeId, OperationRef, Revision,
    SessionId, SubBatchId, VALUE_BYTES_MAX,
};

use super::key_versions::KeyVersions;
use super::plain::plain;
use crate::operation::{Change, Condition, Operation, Reply, Seen, Step};

/// How far the commands of a session may be ahead of the first one without an answer.
const SESSION_WINDOW: u64 = 1_024;

/// The most keys that one command removes from a range, by the format of the log.
const RANGE_KEYS_MAX: usize = 10_000;

/// A range delete stops after this many key bytes.
const RANGE_BYTES_MAX: usize = 1 << 20;

/// The prefix of a user key in the state, which counts towards its size.
const KEY_PREFIX_BYTES: usize = 2;

/// The reply that the model expects for a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    /// The command is rejected.
    Refused,
    /// The command is executed.
    Replied {
        reply: Reply,
        /// How many keys it deleted.
        deleted: u64,
        /// Whether it changed anything.
        changes: bool,
    },
}

impl Expected {
    fn reported(seen: Seen, revision: Option<Revision>, changes: bool) -> Self {
        Self::Replied {
            reply: Reply { seen, revision },
            deleted: 0,
            changes,
        }
    }

    /// Whether the reply that the client received matches.
    pub(super) fn fits(&self, reported: &Reply) -> bool {
        let Self::Replied { reply, deleted, .. } = self else {
            return false;
        };
        let seen_fits = match (&reply.seen, &reported.seen) {
            (Seen::Done, Seen::Deleted(count)) => count == deleted,
            (expected, seen) => expected == seen,
        };
        let revision_fits = reported.revision.is_none() || reported.revision == reply.revision;
        seen_fits && revision_fits
    }

    pub(super) fn is_executed(&self) -> bool {
        matches!(self, Self::Replied { .. })
    }

    pub(super) fn changes(&self) -> bool {
        matches!(self, Self::Replied { changes: true, .. })
    }
}

/// The state built by replaying the log.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) versions_by_key: BTreeMap<Bytes, KeyVersions>,
    /// The largest stamp so far.
    clock: u64,
    /// Deadlines by key; `due` holds the same in time order.
    deadlines: BTreeMap<Bytes, u64>,
    due: BTreeSet<(u64, Bytes)>,
    /// The newest boot of each node, and its last sub-batch.
    nodes: BTreeMap<NodeId, (Boot, BatchNumber)>,
    /// The commands that each client session has had executed.
    sessions: BTreeMap<SessionId, Executed>,
}

/// A session's sequence numbers: acknowledged below `floor`, executed and retryable in `above`.
#[derive(Debug)]
struct Executed {
    floor: u64,
    above: BTreeSet<u64>,
}

impl Model {
    /// Advances the clock to an entry's timestamp and removes expired keys at position `at`.
    pub(super) fn tick(&mut self, stamp: u64, at: Revision) {
        self.clock = self.clock.max(stamp);
        while let Some((deadline, key)) = self.due.first().cloned() {
            if deadline > self.clock {
                return;
            }
            self.set(&key, at, None);
        }
    }

    /// Whether a sub-batch is executed: the next of its node's newest boot, once.
    pub(super) fn admits(&mut self, id: SubBatchId) -> bool {
        let due = match self.nodes.get(&id.node) {
            Some((boot, _)) if *boot > id.boot => return false,
            Some((boot, last)) if *boot == id.boot => last.next(),
            _ => BatchNumber::FIRST,
        };
        let is_due = id.batch == due;
        if is_due {
            self.nodes.insert(id.node, (id.boot, id.batch));
        }
        is_due
    }

    /// Whether to execute a command. A session's command runs once, and only within the window.
    fn is_due(&mut self, identity: Option<CommandIdentity>) -> bool {
        let Some(identity) = identity else {
            return true;
        };
        let Some(executed) = self.sessions.get_mut(&identity.session) else {
            return false;
        };
        let sequence = identity.sequence;
        if sequence < executed.floor {
            return false;
        }
        executed.floor = executed.floor.max(identity.floor.min(sequence));
        executed.above = executed.above.split_off(&executed.floor);
        sequence < executed.floor + SESSION_WINDOW && executed.above.insert(sequence)
    }

    /// Executes a command. Returns it with its expected reply if a history can contain it.
    pub(super) fn run(
        &mut self,
        command: &CommandRef<'_>,
        at: Revision,
    ) -> Option<(Operation, Expected)> {
        let operation = OperationRef::decode(command).ok()?;
        if !self.is_due(command.head.identity) {
            return None;
        }
        match operation {
            OperationRef::OpenSession => {
                let session = SessionId::new(at.get());
                let (floor, above) = (1, BTreeSet::new());
                self.sessions.insert(session, Executed { floor, above });
            }
            OperationRef::CloseSession { session } => {
                self.sessions.remove(&session);
            }
            _ => {}
        }
        if command.head.database != 0 {
            return None;
        }
        if let OperationRef::DeleteRange {
            count_max,
            first,
            end,
        } = operation
        {
            self.delete_range(count_max, first, end, at);
            return None;
        }
        let operation = plain(&operation)?;
        let expected = if is_within_limits(&operation) {
            self.execute(&operation, at)
        } else {
            Expected::Refused
        };
        Some((operation, expected))
    }

    fn execute(&mut self, operation: &Operation, at: Revision) -> Expected {
        match operation {
            Operation::Write { key, value } => {
                self.set(key, at, Some(value.clone()));
                Expected::reported(Seen::Done, Some(at), true)
            }
            Operation::Lease { key, value, millis } => {
                self.set(key, at, Some(value.clone()));
                self.expire(key, Some(*millis));
                Expected::reported(Seen::Done, Some(at), true)
            }
            Operation::Expire { key, millis } => {
                let Some((written, value)) = self.get(key) else {
                    return Expected::reported(Seen::Applied(false), None, false);
                };
                // An unchanged deadline does not rewrite the key.
                let deadline = millis.map(|millis| self.clock + millis);
                if deadline.as_ref() == self.deadlines.get(key) {
                    return Expected::reported(Seen::Applied(true), Some(written), false);
                }
                self.set(key, at, Some(value));
                self.expire(key, *millis);
                Expected::reported(Seen::Applied(true), Some(at), true)
            }
            Operation::Delete { key } => {
                let existed = self.delete(key, at);
                let seen = Seen::Deleted(u64::from(existed));
                Expected::reported(seen, existed.then_some(at), existed)
            }
            Operation::CompareAndSwap {
                key,
                condition,
                value,
            } => self.compare_and_swap(key, condition, value.as_ref(), at),
            Operation::Increment { key, delta } => {
                let number = match self.get(key) {
                    Some((_, text)) => decimal(&text),
                    None => Some(0),
                };
                let Some(sum) = number.and_then(|number| number.checked_add(*delta)) else {
                    return Expected::Refused;
                };
                self.change(key, at, sum.to_string().into());
                Expected::reported(Seen::Number(sum), Some(at), true)
            }
            Operation::Append { key, value } => {
                let before = self.get(key).map(|(_, value)| value).unwrap_or_default();
                let whole = [&before[..], &value[..]].concat();
                let Some(bytes) = i64::try_from(whole.len())
                    .ok()
                    .filter(|_| whole.len() <= VALUE_BYTES_MAX)
                else {
                    return Expected::Refused;
                };
                self.change(key, at, whole.into());
                Expected::reported(Seen::Number(bytes), Some(at), true)
            }
            Operation::Batch(changes) => self.batch(changes, at),
            Operation::Transact { conditions, steps } => self.transact(conditions, steps, at),
            Operation::Read { .. }
            | Operation::StaleRead { .. }
            | Operation::ReadMany { .. }
            | Operation::Scan(_) => Expected::Refused,
        }
    }

    fn compare_and_swap(
        &mut self,
        key: &Bytes,
        condition: &Condition,
        value: Option<&Bytes>,
        at: Revision,
    ) -> Expected {
        if !self.meets(key, condition) {
            let revision = self.get(key).map(|(revision, _)| revision);
            return Expected::reported(Seen::Applied(false), revision, false);
        }
        let changes = match value {
            Some(value) => {
                self.set(key, at, Some(value.clone()));
                true
            }
            None => self.delete(key, at),
        };
        Expected::reported(Seen::Applied(true), changes.then_some(at), changes)
    }

    fn meets(&self, key: &Bytes, condition: &Condition) -> bool {
        match (condition, &self.get(key)) {
            (Condition::Exists, found) => found.is_some(),
            (Condition::Absent, found) => found.is_none(),
            (Condition::Value(wanted), Some((_, value))) => wanted == value,
            (Condition::Value(_), None) => false,
            (Condition::Revision(wanted), Some((revision, _))) => wanted == revision,
            (Condition::Revision(wanted), None) => *wanted == Revision::ABSENT,
        }
    }

    fn transact(
        &mut self,
        conditions: &[(Bytes, Condition)],
        steps: &[Step],
        at: Revision,
    ) -> Expected {
        let mut conditions = conditions.iter();
        if !conditions.all(|(key, condition)| self.meets(key, condition)) {
            return Expected::reported(Seen::Transacted(None), Some(at), false);
        }
        let mut values = Vec::new();
        let mut changes = false;
        for step in steps {
            match step {
                Step::Read { key } => values.push(self.get(key).map(|(_, value)| value)),
                Step::Change(Change::Put { key, value }) => {
                    self.set(key, at, Some(value.clone()));
                    changes = true;
                }
                Step::Change(Change::Delete { key }) => changes |= self.delete(key, at),
            }
        }
        Expected::reported(Seen::Transacted(Some(values)), Some(at), changes)
    }

    fn batch(&mut self, changes: &[Change], at: Revision) -> Expected {
        let mut deleted = 0;
        let mut puts = 0;
        for change in changes {
            match change {
                Change::Put { key, value } => {
                    self.set(key, at, Some(value.clone()));
                    puts += 1;
                }
                Change::Delete { key } => deleted += u64::from(self.delete(key, at)),
            }
        }
        Expected::Replied {
            reply: Reply::new(Seen::Done).at(at),
            deleted,
            changes: deleted + puts > 0,
        }
    }

    fn delete_range(&mut self, count_max: u32, first: &[u8], end: &[u8], at: Revision) {
        let count_max =
            usize::try_from(count_max).map_or(RANGE_KEYS_MAX, |count| count.min(RANGE_KEYS_MAX));
        let upper = if end.is_empty() {
            Bound::Unbounded
        } else {
            Bound::Excluded(end)
        };
        if !end.is_empty() && first >= end {
            return;
        }
        let mut bytes = 0;
        let removed: Vec<Bytes> = self
            .versions_by_key
            .range::<[u8], _>((Bound::Included(first), upper))
            .filter(|(_, key_versions)| key_versions.last().value.is_some())
            .take(count_max)
            .take_while(|(key, _)| {
                let continues = bytes < RANGE_BYTES_MAX;
                bytes += key.len() + KEY_PREFIX_BYTES;
                continues
            })
            .map(|(key, _)| key.clone())
            .collect();
        for key in removed {
            self.set(&key, at, None);
        }
    }

    fn get(&self, key: &Bytes) -> Option<(Revision, Bytes)> {
        let version = self.versions_by_key.get(key)?.last();
        let value = version.value.clone()?;
        Some((version.at, value))
    }

    /// Changes a key's value and keeps its deadline.
    fn change(&mut self, key: &Bytes, at: Revision, value: Bytes) {
        let key_versions = self
            .versions_by_key
            .entry(key.clone())
            .or_insert_with(KeyVersions::new);
        key_versions.set(at, Some(value));
    }

    /// Sets the deadline of a key that has none.
    fn expire(&mut self, key: &Bytes, millis: Option<u64>) {
        if let Some(millis) = millis {
            let deadline = self.clock + millis;
            self.deadlines.insert(key.clone(), deadline);
            self.due.insert((deadline, key.clone()));
        }
    }

    /// Sets or deletes a key and clears its deadline.
    fn set(&mut self, key: &Bytes, at: Revision, value: Option<Bytes>) {
        if let Some((key, deadline)) = self.deadlines.remove_entry(key) {
            self.due.remove(&(deadline, key));
        }
        let key_versions = self
            .versions_by_key
            .entry(key.clone())
            .or_insert_with(KeyVersions::new);
        key_versions.set(at, value);
    }

    /// Deletes a key and returns whether it existed.
    fn delete(&mut self, key: &Bytes, at: Revision) -> bool {
        let existed = self.get(key).is_some();
        if existed {
            self.set(key, at, None);
        }
        existed
    }
}

fn is_within_limits(operation: &Operation) -> bool {
    let key_fits = |key: &Bytes| !key.is_empty() && key.len() <= KEY_BYTES_MAX;
    let value_fits = |value: &Bytes| value.len() <= VALUE_BYTES_MAX;
    match operation {
        Operation::Write { key, value }
        | Operation::Lease { key, value, .. }
        | Operation::Append { key, value } => key_fits(key) && value_fits(value),
        Operation::CompareAndSwap { key, value, .. } => {
            key_fits(key) && value.as_ref().is_none_or(value_fits)
        }
        Operation::Batch(changes) => changes.iter().all(|change| match change {
            Change::Put { key, value } => key_fits(key) && value_fits(value),
            Change::Delete { key } => key_fits(key),
        }),
        other => other.keys().into_iter().all(key_fits),
    }
}

/// Parses a number in canonical decimal form.
fn decimal(text: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(text).ok()?;
    let number: i64 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}
