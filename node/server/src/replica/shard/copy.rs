//! The steps of a parent's leader before it suspends: the new nodes are measured, join, copy and flush.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_raft::{MemberChange, MemberError, RaftStatus};
use kelp_state::shard::{FIRST_SHARD, ShardState, Split};
use kelp_state::{GroupId, LogIndex, Member, NodeId};
use tokio::time::Instant;

use super::calls::COMMAND_TIME_MAX;
use super::message::Request;
use super::{ShardReport, Shards};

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
    /// What was committed one round earlier. Under load no node ever has the newest entry.
    committed: Option<LogIndex>,
    flushed_at: Option<Instant>,
}

impl Copying {
    pub(super) fn new(state: &ShardState, split: &Split, status: &RaftStatus) -> Self {
        Self {
            child: split.child,
            planned: state.map.version.get(),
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
        add_learners(shards, state.own, split).await?;
        let status = shards.raft.status();
        let required = std::mem::replace(&mut self.committed, status.committed);
        let nodes: Vec<_> = split.members.keys().copied().collect();
        let ask_all = |request| {
            join_all(
                nodes
                    .clone()
                    .into_iter()
                    .map(move |node| shards.ask(state.own, node, request)),
            )
        };
        let reports = ask_all(&Request::Report).await;
        for ShardReport {
            node,
            takes_backups,
            ..
        } in reports.iter().flatten()
        {
            if shards.host.takes_backups && !takes_backups {
                return Err(Obstacle::Wait(format!(
                    "node {node} lacks the option backup_to, which the shard has: restart it with that"
                )));
            }
        }
        for (node, report) in nodes.iter().zip(&reports) {
            let lag = lag_of(*node, report.as_ref(), &status, required);
            lag.map_or(Ok(()), |lag| {
                Err(Obstacle::Wait(format!("node {node} {lag}")))
            })?;
        }
        self.check_members(shards, state, &reports).await?;
        let is_flushing = reports.iter().flatten().any(|report| report.is_flushing);
        match flushed_at {
            Some(since) if !is_flushing || since.elapsed() > FLUSH_TIME_MAX => return Ok(()),
            Some(_) => {}
            None => drop(ask_all(&Request::Flush).await),
        }
        self.flushed_at = flushed_at.or(Some(Instant::now()));
        Err(Obstacle::Wait("the new nodes flush".to_owned()))
    }

    /// No member of the parent or of shard 0 may take the cluster for undivided, and every shard
    /// must know the new nodes. These need each port of the parent's members.
    async fn check_members(
        &self,
        shards: &Shards,
        state: &ShardState,
        new: &[Option<ShardReport>],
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
                    let member = report.ok_or_else(|| waits(format!("node {node}")))?;
                    if *number == state.own
                        && let Some(lack) = new
                            .iter()
                            .flatten()
                            .find_map(|new| new.lack_of_ports(&member))
                    {
                        return Err(Obstacle::Wait(format!("{lack}: restart it with that")));
                    }
                }
                Ok(())
            });
        }
        join_all(checks).await.into_iter().collect()
    }
}

/// Adds each new node once it has reported its disk, so a disk that is too small gets no data.
async fn add_learners(shards: &Shards, parent: GroupId, split: &Split) -> Result<(), Obstacle> {
    let (members, mut questions) = (shards.raft.status().members, Vec::new());
    for (&node, member) in &split.members {
        match members.get(&node) {
            Some(known) if known.voter || !known.stays_learner => {
                return Err(Obstacle::Abort(format!(
                    "node {node} was added as a member meanwhile"
                )));
            }
            Some(_) => {}
            None => questions.push(async move {
                Some((node, member, first_report(shards, parent, node).await?))
            }),
        }
    }
    let answers = join_all(questions).await;
    for (.., report) in answers.iter().flatten() {
        check_disk(report, shards.raft.state().keyspace().disk_bytes())?;
    }
    for (node, member, _) in answers.into_iter().flatten() {
        add_learner(shards, node, member).await?;
    }
    Ok(())
}

/// An empty node runs in group 0. It is in the parent's group if an earlier leader added it with an
/// entry that was never committed.
async fn first_report(shards: &Shards, parent: GroupId, node: NodeId) -> Option<ShardReport> {
    match shards.report_of(FIRST_SHARD, node).await {
        None if parent != FIRST_SHARD => shards.report_of(parent, node).await,
        report => report,
    }
}

fn check_disk(report: &ShardReport, copy_bytes: u64) -> Result<(), Obstacle> {
    let Some(capacity) = report.capacity.filter(|capacity| *capacity <= copy_bytes) else {
        return Ok(());
    };
    let (node, has, needs) = (
        report.node,
        capacity >> 20,
        copy_bytes.div_ceil(1 << 20).max(1),
    );
    Err(Obstacle::Abort(format!(
        "the disk of node {node} is too small: it has {has} MiB above disk_free, and the copy needs {needs} MiB"
    )))
}

async fn add_learner(shards: &Shards, node: NodeId, member: &Member) -> Result<(), Obstacle> {
    let change = MemberChange::Add {
        node: Some(node),
        member: Member {
            stays_learner: true,
            ..member.clone()
        },
    };
    let added = shards.raft.change_members(change, None, COMMAND_TIME_MAX);
    added.await.map(drop).map_err(|error| {
        let text = format!("node {node} cannot be added: {error}");
        match error {
            MemberError::Full(_) => Obstacle::Abort(text),
            _ => Obstacle::Wait(text),
        }
    })
}

/// What a new node still lacks.
fn lag_of(
    node: NodeId,
    report: Option<&ShardReport>,
    status: &RaftStatus,
    required: Option<LogIndex>,
) -> Option<String> {
    let Some(report) = report.filter(|_| status.members.contains_key(&node)) else {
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
