//! Asks the nodes of any shard, and has one of them propose a command.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_admin::lock::lock;
use kelp_raft::{BusError, PeerClass};
use kelp_state::access::Credential;
use kelp_state::shard::{FIRST_SHARD, MapChange, ShardCommand, ShardMap};
use kelp_state::{Command, GroupId, NodeId, ReplyStatus};
use tokio::time::timeout;

use super::message::{self, Request};
use super::{ShardReport, Shards};
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};
use crate::replica::proposer::own_write::QueuedWrite;

/// The time for a report. A slower node is treated as down.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// The time for a commit: a few elections.
pub(super) const COMMAND_TIME_MAX: Duration = Duration::from_secs(3);

/// Why a change was not made, or may not have been. The text is for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ShardError {
    Refused(String),
    /// It was not executed, and may succeed later.
    Unavailable(String),
    Unknown(String),
    /// Shard 0 has made it, but another shard may not have it yet.
    Unconfirmed(String),
}

impl Shards {
    /// Has shard 0 change the map. Then waits a moment for this node to have the result.
    pub(crate) async fn change_map(&self, change: MapChange) -> Result<ShardMap, ShardError> {
        if !matches!(change, MapChange::Rejoin { .. }) {
            self.check_rejoined()?;
        }
        let value = self
            .log_in(FIRST_SHARD, &ShardCommand::ChangeMap(change))
            .await?;
        let map =
            ShardMap::of_reply(&value).map_err(|error| ShardError::Unknown(error.to_string()))?;
        if self.raft.group() != FIRST_SHARD {
            // If this fails, shard 0 sends it.
            drop(
                self.log_in(self.raft.group(), &ShardCommand::CopyMap(map.clone()))
                    .await,
            );
        }
        let mut states = self.raft.shard_watch();
        let applied = states.wait_for(|own| {
            own.as_ref()
                .is_some_and(|own| own.map.version >= map.version)
        });
        drop(timeout(ANSWER_TIME_MAX, applied).await);
        Ok(map)
    }

    /// Returns the value of the reply.
    pub(super) async fn log_in(
        &self,
        shard: GroupId,
        command: &ShardCommand,
    ) -> Result<bytes::Bytes, ShardError> {
        let command = command.operation().command(0);
        match self
            .execute_in(shard, Credential::Anonymous, &command, COMMAND_TIME_MAX)
            .await
        {
            WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::Ok => Ok(reply.value),
            WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::ConditionFalse => Err(
                ShardError::Refused(String::from_utf8_lossy(&reply.value).into_owned()),
            ),
            WriteOutcome::Done { .. } | WriteOutcome::NotExecuted(_) => Err(
                ShardError::Unavailable(format!("no leader of shard {shard} took the change")),
            ),
            WriteOutcome::Executed | WriteOutcome::Unknown => Err(ShardError::Unknown(format!(
                "shard {shard} has not answered; `kelp shard list` shows whether the change was made"
            ))),
        }
    }

    /// Sends a command at most once. `time_max` is for this node's own group.
    pub(crate) async fn execute_in(
        &self,
        shard: GroupId,
        credential: Credential,
        command: &Command,
        time_max: Duration,
    ) -> WriteOutcome {
        if shard == self.raft.group() {
            return self.execute_here(credential, command, time_max).await;
        }
        // A command for a node that is down would have an unknown outcome.
        let Some(found) = self.find(shard, &|report| report.leader.is_some()).await else {
            return WriteOutcome::NotExecuted(WriteRefusal::NoLeader);
        };
        let request = Request::Execute(credential, command.clone()).encode(shard);
        let (node, time_max) = (NodeId::new(found.node), COMMAND_TIME_MAX + ANSWER_TIME_MAX);
        match self
            .bus
            .call(node, PeerClass::Forward, request, time_max)
            .await
        {
            Ok(reply) => message::decode_outcome(reply).unwrap_or(WriteOutcome::Unknown),
            Err(BusError::Unreachable(_)) => WriteOutcome::NotExecuted(WriteRefusal::NoLeader),
            Err(_) => WriteOutcome::Unknown,
        }
    }

    pub(super) async fn execute_here(
        &self,
        credential: Credential,
        command: &Command,
        time_max: Duration,
    ) -> WriteOutcome {
        let deadline = self.seams.clock.monotonic() + time_max;
        match QueuedWrite::new(&self.proposer, credential, command, deadline, false) {
            Some(write) => write.into_outcome().await,
            None => WriteOutcome::NotExecuted(WriteRefusal::Overloaded),
        }
    }

    /// Asks all nodes of a shard, and returns the first report that is accepted.
    pub(crate) async fn find(
        &self,
        shard: GroupId,
        accepts: &(dyn Fn(&ShardReport) -> bool + Sync),
    ) -> Option<ShardReport> {
        let mut reports = FuturesUnordered::new();
        for node in self.candidates(shard) {
            reports.push(self.report_of(shard, node));
        }
        while let Some(report) = reports.next().await {
            if report.as_ref().is_some_and(accepts) {
                return report;
            }
        }
        None
    }

    /// The nodes that may be members of `shard`.
    fn candidates(&self, shard: GroupId) -> BTreeSet<NodeId> {
        let state = self.state();
        match (state.is_rejoining, shard == state.own) {
            (true, true) => [self.raft.status().node].into(),
            (true, false) => lock(&self.contacts).known.clone(),
            (false, _) => {
                let listed = state.map.shards.get(&shard).into_iter();
                listed.flat_map(|own| own.members.keys().copied()).collect()
            }
        }
    }

    /// `None` if the node does not answer, or is not in `group`.
    pub(crate) async fn report_of(&self, group: GroupId, node: NodeId) -> Option<ShardReport> {
        self.ask(group, node, &Request::Report).await
    }

    pub(super) async fn ask(
        &self,
        group: GroupId,
        node: NodeId,
        request: &Request,
    ) -> Option<ShardReport> {
        if node == self.raft.status().node {
            return Some(self.own_report());
        }
        let request = request.encode(group);
        let reply = self
            .bus
            .call(node, PeerClass::Control, request, ANSWER_TIME_MAX);
        message::decode_report(reply.await.ok()?)
    }
}
