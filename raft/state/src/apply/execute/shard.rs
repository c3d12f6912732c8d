//! Executes the commands `slot_rule` and `shard`, and keeps the versions of the shared tables.
//!
//! A command that has no effect replies `ConditionFalse`, with the cause as its value.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::shard::SharedTable;
use kelp_redis::{Event, Row};
use kelp_seams::mutant;

use super::Execution;
use crate::access::AccessTable;
use crate::model::{CommandReply, GroupId, NodeId, ReplyStatus, Revision};
use crate::shard::{
    Codec, FIRST_SHARD, MapChange, Members, PublishCount, RuleChange, ShardCommand, ShardState,
    Suspension, is_foreign_row, members_of,
};
use crate::state::{MembershipRecord, MetaKey, StateError, decode_newest_node};

/// The value of the reply, or the cause of a refusal.
type Verdict = Result<Bytes, String>;

const OUTDATED: &str = "the shard is at another step";

impl Execution<'_> {
    pub(super) fn change_slot_rule(&mut self, change: RuleChange) -> CommandReply {
        if change == RuleChange::Disable && self.slots.served.is_some() {
            return refusal("the slot rule cannot be disabled once a split is planned".to_owned());
        }
        let rule = &mut self.slots.rule;
        rule.change(change, self.revision, self.applied.time.clock);
        self.batch.put(MetaKey::Shard.to_bytes(), rule.encode());
        CommandReply::done(self.revision)
    }

    pub(super) fn shard(&mut self, body: &[u8]) -> Result<CommandReply, StateError> {
        let Ok(command) = ShardCommand::decode(body) else {
            return Ok(CommandReply::of(ReplyStatus::Malformed));
        };
        let members = self.members()?;
        let mut state = match &self.shards {
            Some(state) => ShardState::clone(state),
            None => ShardState::undivided(&members),
        };
        let is_first = state.own == FIRST_SHARD;
        let copies = !is_first || state.is_rejoining;
        let is_newer = |version, own| copies && (version > own || mutant!("copy_older_table"));
        let verdict = match command {
            ShardCommand::ChangeMap(change) if is_first => {
                self.change_map(&mut state, change, &members)?
            }
            ShardCommand::CopyMap(map) if is_newer(map.version, state.map.version) => {
                state.take_map(map, &members);
                Ok(Bytes::new())
            }
            ShardCommand::CopyTable {
                table,
                version,
                rows,
            } if is_newer(version, state.tables[table as usize]) => {
                state.tables[table as usize] = version;
                self.copy_table(table, rows)?
            }
            ShardCommand::Suspend { child } => self.suspend(&mut state, child, &members),
            ShardCommand::Cleanup {
                slot_end,
                from,
                rows,
                next,
            } if state.cleanup.as_ref() == Some(&from) && state.served().paused_end == slot_end => {
                let served = state.served();
                for row in rows.into_iter().filter(|row| is_foreign_row(served, row)) {
                    self.batch.delete(row);
                }
                state.cleanup = next;
                Ok(Bytes::new())
            }
            ShardCommand::Resume if !is_first && !state.is_undecided() => {
                state.is_rejoining = false;
                Ok(Bytes::new())
            }
            _ => Err(OUTDATED.to_owned()),
        };
        Ok(match verdict {
            Ok(value) => {
                self.store_shards(state);
                CommandReply {
                    value,
                    ..CommandReply::done(self.revision)
                }
            }
            Err(cause) => refusal(cause),
        })
    }

    /// Gives a table the revision of the current command as its version. While shard 0 rejoins, a
    /// newer table of another shard must still win.
    pub(super) fn note_shared_change(&mut self, table: SharedTable) {
        let state = self.shards.as_deref().filter(|state| !state.is_rejoining);
        if let Some(mut state) = state.cloned() {
            state.tables[table as usize] = self.revision;
            self.store_shards(state);
        }
    }

    /// Counts the entry if it has published, and there are other shards. It charges no work.
    pub(in crate::apply) fn count_messages(&mut self, base: Revision) -> Result<(), StateError> {
        let is_message = |event: &Event| matches!(event, Event::Message { .. });
        if let Some(state) = &self.shards
            && self.slots.served.is_some()
            && self.rules.counts_publishing_entries()
            && self.redis.effects.events.iter().any(is_message)
        {
            let key = MetaKey::Published.to_bytes();
            let mut count = PublishCount::read(self.read(&key)?, state.own, base)?;
            count.entries = count.entries.saturating_add(1);
            self.batch.put(key, count.encode());
            self.redis.effects.published = Some(count);
        }
        Ok(())
    }

    fn change_map(
        &self,
        state: &mut ShardState,
        change: MapChange,
        members: &Members,
    ) -> Result<Verdict, StateError> {
        if matches!(change, MapChange::Plan { .. }) && !self.slots.rule.is_enforced {
            return Ok(Err(
                "a split needs the slot rule: run `kelp shard enable` first".to_owned(),
            ));
        }
        let was_rejoining = std::mem::take(&mut state.is_rejoining);
        let is_own_rejoin =
            matches!(change, MapChange::Rejoin { shard, .. } if shard == FIRST_SHARD);
        if was_rejoining != is_own_rejoin {
            return Ok(Err(OUTDATED.to_owned()));
        }
        let newest = state
            .tables
            .into_iter()
            .fold(state.map.version, Revision::max);
        if was_rejoining && newest >= self.revision {
            // The other shards would take its changes for old ones.
            return Ok(Err(format!(
                "shard 0 was recovered or restored since this backup: restore it again with --after-revision {newest}"
            )));
        }
        if !state.map.is_divided() || was_rejoining {
            // Every shard gets the tables as they are now.
            state.tables.fill(self.revision);
        }
        let mut map = state.map.clone();
        if !was_rejoining {
            // Before the first plan, the group assigns ids without the map.
            map.newest_node = map.newest_node.max(self.newest_node()?);
        }
        map.version = self.revision;
        Ok(map.changed(change).map(|map| {
            state.take_map(map, members);
            state.map.encode()
        }))
    }

    fn suspend(&self, state: &mut ShardState, child: GroupId, members: &Members) -> Verdict {
        let split = state.split().filter(|split| split.child == child);
        let split = split
            .filter(|_| state.suspension.is_none())
            .ok_or(OUTDATED)?;
        // A conversion would erase entries that a voter has acknowledged.
        let is_learner = |node| {
            members
                .get(node)
                .is_some_and(|own| own.stays_learner && !own.voter)
        };
        if !split.members.keys().all(is_learner) {
            return Err("not all new nodes are learners".to_owned());
        }
        let index = self.applied.position.index;
        state.suspension = Some(Suspension { child, index });
        if mutant!("cleanup_before_commit") {
            state.cleanup = Some(Bytes::new());
        }
        Ok(Bytes::new())
    }

    fn copy_table(&mut self, table: SharedTable, rows: Vec<Row>) -> Result<Verdict, StateError> {
        let mut access = (table == SharedTable::Access).then(AccessTable::default);
        if let Some(access) = &mut access
            && let Err(error) = rows
                .iter()
                .try_for_each(|(key, value)| access.read_row(key, value))
        {
            return Ok(Err(error.to_string()));
        }
        let mut is_replaced = false;
        self.run_redis_step(0, |context| {
            table
                .replace(context, rows)
                .inspect(|()| is_replaced = true)
        })?;
        if !is_replaced {
            return Ok(Err(format!("the {} cannot be stored", table.name())));
        }
        if let Some(access) = access {
            self.access.replace_table(access);
        }
        Ok(Ok(Bytes::new()))
    }

    fn store_shards(&mut self, state: ShardState) {
        self.batch
            .put(MetaKey::ShardState.to_bytes(), state.encode());
        self.slots.served = state.served_part();
        self.shards = Some(Arc::new(state));
    }

    fn members(&self) -> Result<Members, StateError> {
        let key = MetaKey::Membership.encode();
        let Some(value) = self.read(&key)? else {
            return Ok(Members::new());
        };
        let record = MembershipRecord::decode(&value);
        members_of(&record.map_err(|source| StateError::corrupt(&key, source))?)
    }

    fn newest_node(&self) -> Result<NodeId, StateError> {
        let key = MetaKey::NewestNode.encode();
        let newest = self.read(&key)?.map(|value| decode_newest_node(&value));
        let newest = newest.unwrap_or(Ok(NodeId::new(0)));
        newest.map_err(|source| StateError::corrupt(&key, source))
    }
}

fn refusal(cause: String) -> CommandReply {
    CommandReply {
        value: cause.into(),
        ..CommandReply::of(ReplyStatus::ConditionFalse)
    }
}
