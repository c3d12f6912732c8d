//! The task that polls free disk space and exchanges it with the leader.

use std::sync::Arc;
use std::time::Duration;

use kelp_raft::{PeerBus, PeerClass, Raft, RaftStatus, Role};
use kelp_seams::{Clock, Executor, Monotonic};
use kelp_state::{GroupId, NodeId};
use kelp_storage::Database;
use kelp_storage::raft::Reserve;

use super::message::{self, Answer};
use super::{DiskSpace, OWN_REFUSAL, REPORT_AGE_MAX};

/// Poll interval. At a gigabyte per second the reserve lasts for half of it.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Time for the leader to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// Interval at which a leader with a full disk tries to transfer leadership.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(10);

/// Hysteresis: a full disk clears once free space exceeds the limit by this fraction of it.
const CLEARS_ABOVE_DIVISOR: u64 = 4;

pub(crate) struct MonitorParts {
    pub(crate) group: GroupId,
    pub(crate) raft: Raft,
    pub(crate) bus: Arc<dyn PeerBus>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) database: Database,
    /// Released when the disk is almost completely full.
    pub(crate) reserve: Reserve,
    /// No data is added while less than this is free; 0 for never.
    pub(crate) free_bytes_min: u64,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) executor: Arc<dyn Executor>,
}

/// Polls until the node stops.
pub(crate) async fn watch(parts: MonitorParts) {
    let mut monitor = Monitor {
        parts,
        is_full: false,
        transferred_at: None,
        heard: None,
        poll_failed: false,
    };
    if monitor.parts.free_bytes_min == 0 {
        return;
    }
    loop {
        monitor.step().await;
        monitor.parts.raft.ticks().next(POLL_INTERVAL).await;
    }
}

struct Monitor {
    parts: MonitorParts,
    is_full: bool,
    /// The time of the last leadership transfer attempt.
    transferred_at: Option<Monotonic>,
    /// The leader's last decision and its time.
    heard: Option<(Monotonic, Option<Arc<str>>)>,
    /// Whether a failure to read the free space was already logged.
    poll_failed: bool,
}

impl Monitor {
    async fn step(&mut self) {
        let Some(free) = self.free_bytes().await else {
            return;
        };
        let min = self.parts.free_bytes_min;
        self.is_full = free < min || (self.is_full && free < min + min / CLEARS_ABOVE_DIVISOR);
        self.parts.disk_space.note_own_disk(self.is_full, free, min);
        let status = self.parts.raft.status();
        let now = self.parts.clock.monotonic();
        self.parts.disk_space.report(status.node, self.is_full, now);
        let decision = if status.role == Role::Leader {
            Some(self.lead(&status, now).await)
        } else {
            self.report_to(status.leader).await
        };
        if let Some(decision) = decision {
            self.heard = Some((now, decision));
        }
        // Keep the last decision for a while, or each election would end the refusal.
        let heard = self.heard.as_ref();
        let heard = heard.filter(|(at, _)| now.saturating_duration_since(*at) <= REPORT_AGE_MAX);
        let of_cluster = heard.and_then(|(_, decision)| decision.clone());
        let log_waits = self.parts.database.log_metrics().disk_full;
        let own = log_waits.then(|| OWN_REFUSAL.into());
        self.parts.disk_space.decide(of_cluster.or(own));
    }

    /// Reads the free space, and releases or restores the reserve. Returns `None` on failure. A
    /// file system that does not support the query counts as having space until a write fails.
    async fn free_bytes(&mut self) -> Option<u64> {
        let reserve = self.parts.reserve.clone();
        let min = self.parts.free_bytes_min;
        // A disk that hangs must not hang the task.
        let polled = kelp_seams::blocking(self.parts.executor.as_ref(), move || {
            let free = reserve.free_space()?;
            let kept = if free < reserve.bytes() / 2 {
                reserve.release()
            } else if free >= min.saturating_add(reserve.bytes()) {
                reserve.hold()
            } else {
                Ok(())
            };
            if let Err(error) = kept {
                // The node also works without the reserve.
                tracing::debug!(%error, "cannot hold or release the disk reserve");
            }
            Ok::<_, std::io::Error>(free)
        });
        match polled.await {
            Ok(Ok(free)) => {
                self.poll_failed = false;
                Some(free)
            }
            Ok(Err(error)) => {
                if !std::mem::replace(&mut self.poll_failed, true) {
                    tracing::warn!(%error, "the system does not say how much disk space is free");
                }
                (error.kind() == std::io::ErrorKind::Unsupported).then_some(u64::MAX)
            }
            Err(_) => None,
        }
    }

    /// Decides for the cluster. A leader with a full disk transfers leadership if it can.
    async fn lead(&mut self, status: &RaftStatus, now: Monotonic) -> Option<Arc<str>> {
        let refusal =
            self.parts
                .disk_space
                .refusal_for_all(status, &self.parts.raft.answering(), now);
        let has_tried = self
            .transferred_at
            .is_some_and(|at| now.saturating_duration_since(at) < TRANSFER_INTERVAL);
        if self.is_full && refusal.is_none() && !has_tried {
            self.transferred_at = Some(now);
            let others = status.members.iter().filter(|(node, member)| {
                member.voter && **node != status.node && !self.parts.disk_space.is_full(**node)
            });
            for (node, _) in others {
                match self.parts.raft.transfer_leader(*node).await {
                    Ok(()) => {
                        tracing::warn!(to = %node, "the disk is full, another node leads now");
                        break;
                    }
                    Err(error) => tracing::debug!(to = %node, %error, "leadership was not taken"),
                }
            }
        }
        refusal
    }

    /// Reports to the leader and returns its refusal, if any. `None` without a leader's reply.
    async fn report_to(&self, leader: Option<NodeId>) -> Option<Option<Arc<str>>> {
        let request = message::encode_request(self.parts.group, self.is_full);
        let reply = self
            .parts
            .bus
            .call(leader?, PeerClass::Control, request, ANSWER_TIME_MAX)
            .await;
        match message::decode_reply(reply.ok()?) {
            Ok(Answer::Refused(reason)) => Some(Some(reason)),
            Ok(Answer::DiskSpace) => Some(None),
            Ok(Answer::AskAnother) => None,
            Err(error) => {
                tracing::debug!(%error, "the leader does not say whether there is space");
                None
            }
        }
    }
}
