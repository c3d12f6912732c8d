//! How far a new or rebuilt node has caught up, as a progress bar: by its own replica inside
//! `kelp start`, and by the members' reports for the commands that wait for it.

use std::time::Duration;

use kelp_admin::cluster_view::Answer;
use kelp_admin::status_report::{ReportedRole, StatusReport};
use kelp_command::progress::{Measure, Progress};
use kelp_raft::Raft;
use kelp_state::LogIndex;
use tokio::time::sleep;

/// The pause between two checks: often enough for a bar, and no load for the nodes.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long a check waits for the leader's commit index.
const READ_INDEX_TIME_MAX: Duration = Duration::from_secs(1);

/// What a joining node waits for.
const OWN_NAME: &str = "the cluster";

/// What a joining node is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The node or the leader does not answer.
    Waiting,
    Copying {
        done: u64,
        total: u64,
    },
    Applying {
        done: u64,
        total: u64,
    },
    Voter,
    NoMember,
}

/// Shows a bar until this process's node has applied all that the leader has committed. The task
/// only reads, and ends with the runtime at the latest.
pub(super) fn show_own(raft: &Raft) {
    let progress = Progress::start(&format!("waiting for {OWN_NAME}"), Measure::Time);
    if !progress.is_hidden() {
        tokio::spawn(follow_own(raft.clone(), progress));
    }
}

async fn follow_own(raft: Raft, progress: Progress) {
    let mut committed = None;
    loop {
        // Under load a node is always a little behind the newest commit.
        let committed_before = committed;
        if let Ok(point) = raft.read_index(READ_INDEX_TIME_MAX).await {
            committed = Some(point.index.get());
        }
        let applied = raft.status().applied.map(LogIndex::get);
        let stage = match (raft.incoming_snapshot(), committed) {
            (Some((done, total)), _) if done < total || applied.is_none() => {
                Stage::Copying { done, total }
            }
            (_, Some(total)) => Stage::applying(applied, total),
            (_, None) => Stage::Waiting,
        };
        stage.show(&progress, OWN_NAME);
        if committed_before.is_some() && applied >= committed_before {
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

impl Stage {
    /// Only the leader's report counts: another member may not know of the node yet.
    pub fn of(node: u16, answers: &[Answer]) -> Self {
        let reports = || answers.iter().filter_map(|answer| answer.report.as_ref());
        let leaders = reports().filter(|report| report.role == ReportedRole::Leader);
        let Some(leader) = leaders.max_by_key(|report| report.term) else {
            return Self::Waiting;
        };
        Self::by_leader(node, leader, reports().find(|report| report.node == node))
    }

    fn by_leader(node: u16, leader: &StatusReport, own: Option<&StatusReport>) -> Self {
        let Some(member) = leader.members.iter().find(|member| member.id == node) else {
            return Self::NoMember;
        };
        let transfer = leader.sending.iter().find(|transfer| transfer.to == node);
        match (transfer, own.zip(leader.committed)) {
            _ if member.voter && !leader.members_changing => Self::Voter,
            (Some(transfer), Some(_)) => Self::Copying {
                done: transfer.sent_bytes,
                total: transfer.bytes,
            },
            (None, Some((own, total))) => Self::applying(own.applied, total),
            (_, None) => Self::Waiting,
        }
    }

    fn applying(applied: Option<u64>, total: u64) -> Self {
        let done = applied.unwrap_or_default().min(total);
        Self::Applying { done, total }
    }

    pub fn show(self, progress: &Progress, awaited: &str) {
        match self {
            Self::Waiting => progress.stage(&format!("waiting for {awaited}"), Measure::Time, 0),
            Self::Copying { done, total } => {
                progress.stage("copying the data", Measure::Bytes(Some(total)), done);
            }
            Self::Applying { done, total } => {
                progress.stage("applying the log", Measure::Count(total), done);
            }
            Self::Voter | Self::NoMember => {}
        }
    }
}
