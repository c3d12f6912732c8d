//! With `resp_order = "slot"`: which commands of a connection run beside those of other shards.
//!
//! ```text
//! a command with keys        in order within its shard, after the last ordered command
//! a list push, XADD          also after the earlier writes of other shards that are no pushes
//! any other is ordered       as with the default: after all earlier commands, before all later ones
//! ```

use std::sync::Arc;

use kelp_redis::command::{Command, Group, Property};
use kelp_redis::route::{DirectCommand, Route};
use kelp_redis::table::Keys;
use kelp_seams::{Monotonic, mutant};
use kelp_state::GroupId;
use kelp_state::shard::{ShardState, Target};

use super::is_batched;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::plan::{Place, Plan};
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::state::Pipeline;
use crate::ports::relay::Service;
use crate::ports::shard::Locality;

/// The order of a connection's commands for different shards: the option `resp_order`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RespOrder {
    /// A pipeline runs as if one command followed the other.
    #[default]
    Connection,
    /// That holds within a slot, and the shards work side by side.
    Slot,
}

pub(crate) struct ParallelShards {
    /// It stays while a batch is open, so that the commands of a slot go to only one shard.
    shards: Arc<ShardState>,
    /// The slot after the last ordered command.
    pub(super) ordered_until: u64,
    /// The slot after the last write that is no push.
    writes_until: u64,
    /// The shard of all such writes without a reply; `None` if they are in several.
    writes_shard: Option<GroupId>,
    /// With `resp_outage = "reconnect"`, the shards that a failure has stopped until its pipeline ends.
    stopped: Vec<GroupId>,
    failed: Pipeline,
}

impl ParallelShards {
    /// The commands before `slot` count as ordered.
    pub(super) fn new(shards: Arc<ShardState>, slot: u64) -> Self {
        Self {
            shards,
            ordered_until: slot,
            writes_until: 0,
            writes_shard: None,
            stopped: Vec::new(),
            failed: Pipeline::default(),
        }
    }

    /// Call it only while no batch is open.
    pub(super) fn follow(&mut self, shards: Arc<ShardState>) {
        self.shards = shards;
    }

    /// The shard of a command; `None` if it is ordered.
    pub(super) fn of(&self, plan: Plan, command: &Command) -> Option<GroupId> {
        let is_plain = !matches!(command.keys, Keys::NoKey)
            && command.group != Group::Scripting
            && !command.is(Property::WrapsCommand);
        match plan.place {
            Place::Shard(target) if is_plain && is_batched(command) => self.of_target(target),
            Place::View(_) | Place::Log(_) if is_plain && plan.locality == Locality::Here => {
                Some(self.shards.own)
            }
            Place::Immediate if command.route == Route::Direct(DirectCommand::Ping) => {
                Some(self.shards.own)
            }
            _ => None,
        }
    }

    /// The commands below this slot must be answered before that one starts.
    pub(super) fn awaited_by(&self, shard: GroupId, command: &Command) -> u64 {
        let waits =
            is_push(command) && self.writes_shard != Some(shard) && !mutant!("push_passes_data");
        if waits { self.writes_until } else { 0 }
    }

    /// Records a command that starts. All below `next_reply` are answered.
    pub(super) fn note(
        &mut self,
        shard: Option<GroupId>,
        command: &Command,
        slot: u64,
        next_reply: u64,
    ) {
        if shard.is_none() {
            self.ordered_until = slot + 1;
        } else if command.may_write() && !is_push(command) {
            let is_only_shard = self.writes_until <= next_reply || self.writes_shard == shard;
            (self.writes_until, self.writes_shard) = (slot + 1, shard.filter(|_| is_only_shard));
        }
    }

    /// Stops the shard in which the command in `slot` has failed.
    pub(super) fn stop(&mut self, replies: &Replies, now: Monotonic, shard: GroupId, slot: u64) {
        self.failed
            .fail(slot, now, |slot| replies.slots.is_last(slot));
        if !self.stopped.contains(&shard) {
            self.stopped.push(shard);
        }
    }

    /// Whether a command is for a stopped shard, or would wait for one.
    pub(super) fn is_stopped(&self, shard: Option<GroupId>, command: &Command) -> bool {
        !self.stopped.is_empty()
            && shard.is_none_or(|shard| self.stopped.contains(&shard) || is_push(command))
    }

    /// Records the refusal of such a command. A client that never pauses is closed once the shards are back.
    pub(super) fn note_refusal(&mut self, connection: &Connection, pass: &mut InputPass) {
        let has_no_pause = self.failed.note_refusal(pass.now(&connection.context));
        let relay = &connection.context.services.relay;
        let is_back = |shard: &GroupId| relay.down_since(*shard, Service::Redis).is_none();
        if has_no_pause && self.stopped.iter().any(is_back) {
            connection.client.quit();
        }
    }

    /// New input begins while all commands are answered.
    pub(super) fn resume(&mut self, now: Monotonic) {
        if self.failed.end(now) {
            self.stopped.clear();
        }
    }

    /// `None` while its slot is paused, or has left since this map.
    fn of_target(&self, target: Target) -> Option<GroupId> {
        self.shards
            .map
            .owner_of(target)
            .filter(|shard| *shard != self.shards.own)
    }
}

/// Whether it hands a job to a worker, who then reads what was written before.
fn is_push(command: &Command) -> bool {
    matches!(
        command.name,
        "lpush" | "rpush" | "lpushx" | "rpushx" | "xadd"
    )
}
