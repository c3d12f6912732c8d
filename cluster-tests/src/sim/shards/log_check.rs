//! Checks the history against the log of each shard.
//!
//! A shard's log begins with that of its ancestors, so it has all writes to the keys that the shard
//! has in the end. The reference model knows neither splits nor Redis requests. So each entry is
//! first reduced to the appends and increments that it must execute, without asking the product.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use kelp_history::{History, LogOrderReport, LoggedEntry, Refused, check_log_order_of_keys};
use kelp_redis::Request;
use kelp_state::access::Credential;
use kelp_state::reference::ReferenceModel;
use kelp_state::shard::{FIRST_SHARD, MapChange, ShardCommand, origin_of};
use kelp_state::{
    CommandIdentity, Entry, Expiry, GroupId, Operation, OperationRef, SessionId, SubBatch,
    SubBatchBuilder, SubBatchOutcome,
};

use super::board::slot;
use super::groups::Groups;
use super::traffic::PREFIXES;

/// Checks the calls on the keys in `slots`, which `shard` has in the end.
pub(super) fn check(
    history: &History,
    groups: &Groups,
    shard: GroupId,
    slots: &Range<u16>,
    mut log: Vec<LoggedEntry>,
) -> Result<LogOrderReport, Refused> {
    let mut model = ShardModel::default();
    for entry in &mut log {
        model.reduce(groups, groups.writer_of(shard, entry.index), entry);
    }
    let is_checked = |key: &Bytes| slots.contains(&slot(key)) && !model.unchecked.contains(key);
    check_log_order_of_keys(history, log, &is_checked)
}

/// What decides whether a logged write is executed.
#[derive(Default)]
struct ShardModel {
    /// Gets the sub-batches without their commands, and finds the duplicates.
    sub_batches: ReferenceModel,
    /// The children for which slots were suspended, and those whose split is known to be decided.
    suspended: BTreeSet<GroupId>,
    decided: BTreeSet<GroupId>,
    /// The floor of each session, and its executed commands. A closed one has the highest floor.
    sessions: BTreeMap<SessionId, (u64, BTreeSet<u64>)>,
    /// The revision and the value of each counter.
    counters: BTreeMap<Bytes, (u64, i64)>,
    /// The keys with a write whose outcome this model cannot tell.
    unchecked: BTreeSet<Bytes>,
}

impl ShardModel {
    /// Leaves only the writes that are executed. `shard` has logged the entry.
    fn reduce(&mut self, groups: &Groups, shard: GroupId, logged: &mut LoggedEntry) {
        // The checker reports an entry that is neither blank nor readable.
        let Ok(mut entry) = Entry::decode(&logged.payload) else {
            return;
        };
        let mut steps = ShardCommand::all_in(&logged.payload).into_iter();
        let mut revisions = (logged.index.get() << 16)..;
        for sub_batch in &mut entry.sub_batches {
            let (is_new, mut executed) = (self.admits(sub_batch), SubBatchBuilder::new());
            for (command, revision) in sub_batch.commands().zip(&mut revisions) {
                let command = command.ok().and_then(|own| Credential::detach(&own));
                let (_, command) = command.expect("nodes log well-formed commands");
                match OperationRef::decode(&command).expect("nodes log known operations") {
                    OperationRef::Shard { .. } => {
                        self.follow(shard, steps.next().filter(|_| is_new));
                    }
                    _ if !is_new => {}
                    OperationRef::CloseSession { session } if origin_of(session) == shard => {
                        self.sessions.entry(session).or_default().0 = u64::MAX;
                    }
                    OperationRef::Cancel { slot } => {
                        self.executes(groups, slot, command.head.identity);
                    }
                    operation => {
                        let id = command.head.identity;
                        let Some((key, write)) = self.write_of(&operation) else {
                            // The sessions of relaying nodes also carry the writes of other clients.
                            if let Some(id) = id {
                                self.raise_floor(id);
                            }
                            continue;
                        };
                        // Such a session is adopted only while another split keeps the cluster divided.
                        if id.is_some_and(|id| groups.aborted.contains(&origin_of(id.session))) {
                            self.unchecked.insert(key.clone());
                        }
                        if self.executes(groups, slot(&key), id) {
                            if let Operation::Increment { delta, .. } = write {
                                let counter = self.counters.entry(key).or_default();
                                *counter = (revision, counter.1 + delta);
                            }
                            executed.append(&write.command(0)).expect("it is small");
                        }
                    }
                }
            }
            *sub_batch = executed.take(sub_batch.id, sub_batch.floor);
        }
        logged.payload = entry.encode();
    }

    fn admits(&mut self, sub_batch: &SubBatch) -> bool {
        let empty = SubBatchBuilder::new().take(sub_batch.id, sub_batch.floor);
        let outcome = self.sub_batches.apply(0, &empty, |_| ());
        matches!(outcome, SubBatchOutcome::Executed(_))
    }

    fn follow(&mut self, shard: GroupId, step: Option<ShardCommand>) {
        match step {
            Some(ShardCommand::Suspend { child }) => self.suspended.extend([child]),
            Some(ShardCommand::ChangeMap(
                MapChange::Commit { child } | MapChange::Abort { child, .. },
            )) if shard == FIRST_SHARD => self.decided.extend([child]),
            Some(ShardCommand::CopyMap(map)) if shard != FIRST_SHARD => {
                let planned = (1..=map.newest_shard.get()).map(GroupId::new);
                let decided = planned.filter(|child| map.parent_of(*child).is_none());
                self.decided.extend(decided);
            }
            _ => {}
        }
    }

    /// Whether the slot is served, and the session has neither executed nor cancelled the number.
    fn executes(&mut self, groups: &Groups, slot: u16, id: Option<CommandIdentity>) -> bool {
        let mut pending = self.suspended.difference(&self.decided);
        let is_served = pending.all(|child| slot < groups.first_slots[child]);
        let Some(id) = id else {
            return is_served;
        };
        let (floor, executed) = self.raise_floor(id);
        is_served && id.sequence >= *floor && executed.insert(id.sequence)
    }

    fn raise_floor(&mut self, id: CommandIdentity) -> &mut (u64, BTreeSet<u64>) {
        let session = self.sessions.entry(id.session).or_default();
        session.0 = id.floor.min(id.sequence).max(session.0);
        session
    }

    /// The key and the write of a call of the history.
    fn write_of(&mut self, operation: &OperationRef<'_>) -> Option<(Bytes, Operation)> {
        let own = Bytes::copy_from_slice;
        let (key, write) = match *operation {
            OperationRef::Append { key, value } => append(&own(key), &own(value)),
            OperationRef::Increment { key, delta, .. } => increment(&own(key), delta),
            OperationRef::Redis { request } => {
                self.write_of_redis(&Request::decode(own(request)).ok()?)?
            }
            _ => return None,
        };
        let has = |prefix: &&str| key.starts_with(prefix.as_bytes());
        PREFIXES.iter().any(has).then_some((key, write))
    }

    fn write_of_redis(&mut self, request: &Request) -> Option<(Bytes, Operation)> {
        let number = |text: &Bytes| str::from_utf8(text).ok()?.parse::<i64>().ok();
        let (name, arguments) = request.commands.first()?.split_first()?;
        match (&name.to_ascii_uppercase()[..], arguments) {
            (b"EVAL", [_, _, declared, key, _]) if slot(declared) != slot(key) => None,
            (b"APPEND" | b"RPUSH" | b"EVAL", [.., key, element]) => Some(append(key, element)),
            (b"INCRBY", [key, delta]) => Some(increment(key, number(delta)?)),
            (b"SET", [key, sum]) => {
                let (revision, value) = self.counters.get(key).copied().unwrap_or_default();
                let mut watches = request.watches.iter();
                if !watches.all(|watch| watch.key == key && watch.revision == revision) {
                    return None;
                }
                // A WATCH of an absent key also depends on the removals of other keys.
                if revision == 0 {
                    self.unchecked.insert(key.clone());
                }
                Some(increment(key, number(sum)? - value))
            }
            _ => None,
        }
    }
}

fn append(key: &Bytes, value: &Bytes) -> (Bytes, Operation) {
    let (key, value) = (key.clone(), value.clone());
    (key.clone(), Operation::Append { key, value })
}

fn increment(key: &Bytes, delta: i64) -> (Bytes, Operation) {
    let (key, expiry) = (key.clone(), Expiry::Never);
    (key.clone(), Operation::Increment { key, delta, expiry })
}
