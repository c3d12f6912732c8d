//! One Raft group on this node: leader tracking, the write path and disk checks.

pub(crate) mod apply_lag;
pub(crate) mod backups;
pub(crate) mod certificates;
pub(crate) mod counts;
pub(crate) mod discovery;
pub(crate) mod disk_space;
pub(crate) mod envelope;
pub(crate) mod epochs;
pub(crate) mod eviction;
pub mod features;
pub(crate) mod integrity;
pub(crate) mod leadership;
mod maintenance;
pub(crate) mod proposer;
pub(crate) mod quarantine;
mod read_views;
pub(crate) mod reclaim;
pub mod restored;
pub(crate) mod rollback;
pub(crate) mod shard;
pub(crate) mod subscribers;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_raft::{Raft, Timing};
use kelp_seams::{Clock, Monotonic};
use kelp_state::access::Credential;
use kelp_state::{Command, GroupId, Operation};
use kelp_storage::Seams;

use apply_lag::ApplyLag;
use features::UpgradeHold;
use leadership::{LeaderLocation, Leadership};
use proposer::Proposer;
use proposer::outbox::{WriteOutcome, WriteRefusal};
use proposer::own_write::QueuedWrite;
use proposer::packer::Packer;
use read_views::ClockWait;

/// One Raft group on this node, without node-wide parts such as ports, links and the disk.
pub struct Replica {
    pub(crate) group: GroupId,
    /// The log and the state.
    pub raft: Raft,
    /// Takes the writes of this node.
    pub(crate) proposer: Arc<Proposer>,
    /// Makes log entries of the writes of all nodes while this one leads.
    pub(crate) packer: Packer,
    pub(crate) leadership: Leadership,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) shards: Arc<shard::Shards>,
    pub(crate) hold: UpgradeHold,
    apply_lag: Mutex<ApplyLag>,
    clock_wait: ClockWait,
}

impl Replica {
    pub(crate) fn new(
        shards: Arc<shard::Shards>,
        proposer: Arc<Proposer>,
        packer: Packer,
        seams: &Seams,
        timing: Timing,
    ) -> Self {
        let (raft, clock) = (shards.raft.clone(), Arc::clone(&seams.clock));
        Self {
            group: raft.group(),
            shards,
            leadership: Leadership::new(raft.clone(), Arc::clone(&clock), timing),
            raft,
            proposer,
            packer,
            clock,
            hold: UpgradeHold::default(),
            apply_lag: Mutex::default(),
            clock_wait: ClockWait::default(),
        }
    }

    pub(crate) fn with_hold(self, hold: UpgradeHold) -> Self {
        Self { hold, ..self }
    }

    /// Whether this node leads the group.
    pub(crate) fn leads(&self) -> bool {
        self.leadership.route() == Some(LeaderLocation::Here)
    }

    /// Proposes an internal write and waits for its outcome.
    pub(crate) async fn execute(&self, operation: &Operation, deadline: Duration) -> WriteOutcome {
        let command = operation.command(0);
        self.execute_as(Credential::Anonymous, &command, deadline)
            .await
    }

    /// Like `execute`, for a command that needs a user.
    pub(crate) async fn execute_as(
        &self,
        credential: Credential,
        command: &Command,
        deadline: Duration,
    ) -> WriteOutcome {
        let until = self.clock.monotonic() + deadline;
        match self.queue_as(credential, command, until, false) {
            Some(write) => write.into_outcome().await,
            None => WriteOutcome::NotExecuted(WriteRefusal::Overloaded),
        }
    }

    /// Like `execute_as`, for a caller that decides how long it waits.
    pub(crate) fn queue_as(
        &self,
        credential: Credential,
        command: &Command,
        deadline: Monotonic,
        awaits_outcome: bool,
    ) -> Option<QueuedWrite> {
        QueuedWrite::new(
            &self.proposer,
            credential,
            command,
            deadline,
            awaits_outcome,
        )
    }
}
