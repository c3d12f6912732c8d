//! The loops of each group: its part in a split, its members in the map, and its cleanup.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_raft::{MemberChange, Role};
use kelp_seams::mutant;
use kelp_state::shard::{FIRST_SHARD, MapChange, ShardCommand, ShardState};
use kelp_state::{GroupId, LogIndex, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::calls::COMMAND_TIME_MAX;
use super::copy::{Copying, Obstacle};
use super::{ShardError, Shards};
use crate::replica::maintenance;

/// The pause between rounds, and after a failure.
pub(super) const PERIOD: Duration = Duration::from_millis(200);

/// The same in a child, whose clients wait.
const CHILD_PERIOD: Duration = Duration::from_millis(10);

/// A child that has not committed by then is aborted. That is many restarts of an idle node.
const SUSPENSION_TIME_MAX: Duration = Duration::from_secs(10);

/// Followers repeat what the leader should have sent after this time. A shard with an old map may
/// take that leader for a removed node.
pub(super) const FOLLOWER_DELAY: Duration = Duration::from_secs(5);

impl Shards {
    pub(super) async fn drive_splits(&self) {
        let (mut copy, mut suspended) = (None, None);
        loop {
            let state = self.state();
            // Followers count too, so that elections do not prolong a suspension.
            suspended = state.suspension.map(|now| {
                let before = suspended.filter(|(before, _)| *before == now);
                before.unwrap_or((now, Instant::now()))
            });
            let progress = match suspended {
                _ if !self.leads() => {
                    copy = None;
                    String::new()
                }
                None => self.prepare(&state, &mut copy).await,
                Some((suspension, since)) => {
                    if state.is_undecided() {
                        self.commit_if_complete(suspension.index).await;
                    } else if since.elapsed() > SUSPENSION_TIME_MAX {
                        let cause = "the new nodes did not form their shard within 10 s";
                        self.abort(suspension.child, cause.to_owned()).await;
                    }
                    "the new nodes form their shard".to_owned()
                }
            };
            *lock(&self.progress) = progress;
            let period = if state.is_undecided() {
                CHILD_PERIOD
            } else {
                PERIOD
            };
            self.raft.ticks().next(period).await;
        }
    }

    /// Drops the learners of earlier splits, and advances a planned one. Returns its progress.
    async fn prepare(&self, state: &ShardState, copy: &mut Option<Copying>) -> String {
        let status = self.raft.status();
        for node in state.leaving.iter().copied() {
            let change = MemberChange::Remove { node, force: false };
            if status.members.contains_key(&node)
                && let Err(error) = self
                    .raft
                    .change_members(change, None, COMMAND_TIME_MAX)
                    .await
            {
                return format!("node {node} of an earlier split is still a learner: {error}");
            }
        }
        let Some(split) = state.split() else {
            return String::new();
        };
        let child = split.child;
        copy.take_if(|copy| copy.child != child);
        let copy = copy.get_or_insert_with(|| {
            tracing::info!(parent = %state.own, %child, split.first_slot, "split: planned");
            Copying::new(state, split, &status)
        });
        match copy.advance(self, state, split).await {
            Ok(()) => {
                if self
                    .log_in(state.own, &ShardCommand::Suspend { child })
                    .await
                    .is_ok()
                {
                    tracing::info!(%child, "split: suspended");
                }
            }
            Err(Obstacle::Abort(cause)) => self.abort(child, cause).await,
            Err(Obstacle::Wait(progress)) => return progress,
        }
        String::new()
    }

    /// A node that has no entry of the child may never have converted.
    async fn commit_if_complete(&self, suspend: LogIndex) {
        let (status, child) = (self.raft.status(), self.raft.group());
        let has_entry = |node: &NodeId| {
            // Its followers can commit an entry before the leader's own disk has it.
            let own = || self.raft.inspect().durable.map(|last| last.index);
            let matched = status.replication.get(node).copied().flatten();
            (if *node == status.node { own() } else { matched }) > Some(suspend)
        };
        let have_all = status.members.keys().all(has_entry) || mutant!("commit_without_all");
        if status.role != Role::Leader || status.committed <= Some(suspend) || !have_all {
            return;
        }
        let nodes = status.members.keys().copied().filter(has_entry).collect();
        match self.check_ports(child, nodes).await {
            Ok(()) => {}
            Err(Obstacle::Wait(_)) => return,
            Err(Obstacle::Abort(cause)) => {
                self.abort(child, cause).await;
                return sleep(PERIOD).await;
            }
        }
        match self.change_map(MapChange::Commit { child }).await {
            Ok(_) => tracing::info!(%child, "split: committed"),
            // Shard 0 sends the map of a commit, and discovery finds an abort.
            Err(ShardError::Refused(_)) => sleep(FOLLOWER_DELAY).await,
            Err(_) => sleep(PERIOD).await,
        }
    }

    /// A new node can have restarted with other options since the parent checked it.
    async fn check_ports(&self, child: GroupId, nodes: Vec<NodeId>) -> Result<(), Obstacle> {
        let parent = self.state().map.parent_of(child).unwrap_or(FIRST_SHARD);
        let of_parent = self.find(parent, &|_| true).await;
        let is_of_parent = of_parent.is_some();
        let member = match of_parent {
            // A commit needs only shard 0. That may have more ports, so it cannot cause an abort.
            None if parent != FIRST_SHARD => self.find(FIRST_SHARD, &|_| true).await,
            found => found,
        };
        let member = member.ok_or_else(|| Obstacle::Wait("shard 0 does not answer".to_owned()))?;
        let reports = join_all(nodes.into_iter().map(|node| self.report_of(child, node))).await;
        let lack = reports
            .iter()
            .flatten()
            .find_map(|new| new.lack_of_ports(&member));
        match lack {
            Some(lack) if is_of_parent => Err(Obstacle::Abort(lack)),
            Some(lack) => Err(Obstacle::Wait(lack)),
            None if reports.iter().any(Option::is_none) => {
                Err(Obstacle::Wait("a new node does not answer".to_owned()))
            }
            None => Ok(()),
        }
    }

    async fn abort(&self, child: GroupId, cause: String) {
        let change = MapChange::Abort {
            child,
            cause: cause.clone(),
        };
        if self.change_map(change).await.is_ok() {
            tracing::warn!(%child, cause, "split: aborted");
        }
    }

    pub(super) async fn follow_members(&self) {
        let mut statuses = self.raft.status_watch();
        loop {
            if matches!(
                timeout(FOLLOWER_DELAY, statuses.changed()).await,
                Ok(Err(_))
            ) {
                return;
            }
            // A membership is in effect before it is applied.
            sleep(if self.leads() { PERIOD } else { FOLLOWER_DELAY }).await;
            self.report_members().await;
        }
    }

    /// Gives the map this group's members, unless it has them.
    pub(crate) async fn report_members(&self) {
        let view = self.raft.state().view();
        let read = maintenance::read(&*self.seams.executor, move || view.unreported_members());
        if let Some(change) = read.await.flatten()
            && let Err(error) = self.change_map(change).await
        {
            tracing::debug!(?error, "the map lacks the members of this shard");
        }
    }

    pub(super) async fn clean_up(&self) {
        let mut states = self.raft.shard_watch();
        loop {
            drop(
                states
                    .wait_for(|own| own.as_ref().is_some_and(|own| own.cleanup.is_some()))
                    .await,
            );
            let started = Instant::now();
            let has_stepped = self.leads() && self.clean_once().await.is_some();
            // Clients get at least half of the time.
            sleep(if has_stepped {
                started.elapsed().min(PERIOD)
            } else {
                PERIOD
            })
            .await;
        }
    }

    async fn clean_once(&self) -> Option<()> {
        let view = self.raft.state().view();
        let step = maintenance::read(&*self.seams.executor, move || view.next_cleanup()).await??;
        self.log_in(self.raft.group(), &step).await.ok()?;
        if matches!(step, ShardCommand::Cleanup { next: None, .. }) {
            tracing::info!("split: cleaned up");
        }
        Some(())
    }
}
