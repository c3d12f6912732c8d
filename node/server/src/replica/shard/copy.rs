//! The steps of a parent's leader before it suspends: the new nodes join, copy and flush.

use std::collections::BTreeSet;
use std::time::Duration;

use kelp_raft::shard::{FIRST_SHARD, ShardState, Split};
use kelp_raft::{GroupId, LogIndex, Member, MemberChange, MemberError, NodeId, RaftStatus};
use tokio::time::Instant;

use super::calls::COMMAND_TIME_MAX;
use super::message::Request;
use super::{ShardReport, Shards};
use crate::base::task;

/// Under load some memtable is always being flushed, so that is awaited only for this long.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(10);

/// Why a split does not go on.
pub(super) enum Obstacle {
    Wait(String),
    Abort(String),
}

/// What one leader has seen of a copy.
pub(super) struct Copying {
    pub(super) child: GroupId,
    /// A version of the map that has the plan.
    planned: u64,
    /// The nodes whose disks are large enough.
    measured: BTreeSet<NodeId>,
    /// What was committed one round earlier. Under load no node ever has the newest entry.
    committed: Option<LogIndex>,
    flushed_at: Option<Instant>,
}

impl Copying {
    pub(super) fn new(state: &ShardState, split: &Split, status: &RaftStatus) -> Self {
        Self {
            child: split.child,
            planned: state.map.version.get(),
            measured: BTreeSet::new(),
            committed: status.committed,
            flushed_at: None,
        }
    }

    /// Runs one round, and succeeds if the slots can be suspended now.
    pub(super) async fn advance(
        &mut self,
        shards: &Shards,
        state: &ShardState,
        split: &Split,
    ) -> Result<(), Obstacle> {
        // The flush is repeated if anything else makes the split wait.
        let flushed_at = self.flushed_at.take();
        add_learners(shards, split).await?;
        let status = shards.raft.status();
        let required = std::mem::replace(&mut self.committed, status.committed);
        let nodes: Vec<_> = split.members.keys().copied().collect();
        let ask_all = |request| {
            task::join_few(
                nodes
                    .clone()
                    .into_iter()
                    .map(move |node| shards.ask(state.own, node, request)),
            )
        };
        let reports = ask_all(&Request::Report).await;
        for report in reports.iter().flatten() {
            self.check_host(report, shards)?;
        }
        for (node, report) in nodes.iter().zip(&reports) {
            let lag = lag_of(*node, report.as_ref(), &status, required);
            lag.map_or(Ok(()), |lag| {
                Err(Obstacle::Wait(format!("node {node} {lag}")))
            })?;
        }
        self.check_plan_is_known(shards, state).await?;
        let is_flushing = reports.iter().flatten().any(|report| report.is_flushing);
        match flushed_at {
            Some(since) if !is_flushing || since.elapsed() > FLUSH_TIME_MAX => return Ok(()),
            Some(_) => {}
            None => drop(ask_all(&Request::Flush).await),
        }
        self.flushed_at = flushed_at.or(Some(Instant::now()));
        Err(Obstacle::Wait("the new nodes flush".to_owned()))
    }

    fn check_host(&mut self, report: &ShardReport, shards: &Shards) -> Result<(), Obstacle> {
        let bytes = shards.raft.state().keyspace().disk_bytes();
        let node = NodeId::new(report.node);
        // Later, its own compactions and log take space that this does not count.
        if let Some(capacity) = report.capacity
            && self.measured.insert(node)
            && capacity <= bytes
        {
            let (capacity, bytes) = (capacity >> 20, bytes.div_ceil(1 << 20).max(1));
            return Err(Obstacle::Abort(format!(
                "the disk of node {node} is too small: it has {capacity} MiB above disk_free, and the copy needs {bytes} MiB"
            )));
        }
        if shards.host.takes_backups && !report.takes_backups {
            return Err(Obstacle::Wait(format!(
                "node {node} lacks the option backup_to, which the shard has: restart it with that"
            )));
        }
        Ok(())
    }

    /// No member of the parent or of shard 0 may take the cluster for undivided, and every shard
    /// must know the new nodes.
    async fn check_plan_is_known(
        &self,
        shards: &Shards,
        state: &ShardState,
    ) -> Result<(), Obstacle> {
        let has_plan = &|report: &ShardReport| report.map >= self.planned;
        let mut checks = Vec::new();
        for (number, shard) in &state.map.shards {
            checks.push(async move {
                let waits =
                    |subject| Obstacle::Wait(format!("{subject} has not confirmed the plan"));
                if ![FIRST_SHARD, state.own].contains(number) {
                    let found = shards.find(*number, has_plan).await;
                    return found
                        .map(drop)
                        .ok_or_else(|| waits(format!("shard {number}")));
                }
                for node in shard.members.keys() {
                    let report = shards.report_of(*number, *node).await.filter(has_plan);
                    report.ok_or_else(|| waits(format!("node {node}")))?;
                }
                Ok(())
            });
        }
        task::join_few(checks).await.into_iter().collect()
    }
}

async fn add_learners(shards: &Shards, split: &Split) -> Result<(), Obstacle> {
    for (node, member) in &split.members {
        if let Some(known) = shards.raft.status().members.get(node) {
            if known.voter || !known.stays_learner {
                return Err(Obstacle::Abort(format!(
                    "node {node} was added as a member meanwhile"
                )));
            }
            continue;
        }
        let change = MemberChange::Add {
            node: Some(*node),
            member: Member {
                stays_learner: true,
                ..member.clone()
            },
        };
        if let Err(error) = shards
            .raft
            .change_members(change, None, COMMAND_TIME_MAX)
            .await
        {
            let text = format!("node {node} cannot be added: {error}");
            return Err(match error {
                MemberError::Full(_) => Obstacle::Abort(text),
                _ => Obstacle::Wait(text),
            });
        }
    }
    Ok(())
}

/// What a new node still lacks.
fn lag_of(
    node: NodeId,
    report: Option<&ShardReport>,
    status: &RaftStatus,
    required: Option<LogIndex>,
) -> Option<String> {
    let Some(report) = report else {
        return Some("does not answer".to_owned());
    };
    if let Some(transfer) = status.snapshots.sending.iter().find(|own| own.to == node) {
        Some(format!(
            "has copied {} %",
            100 * transfer.sent_bytes / transfer.bytes.max(1)
        ))
    } else if report.applied < required.map(LogIndex::get) {
        Some("applies the log".to_owned())
    } else {
        (!report.is_announced).then(|| "has not recorded its directory and clock".to_owned())
    }
}
