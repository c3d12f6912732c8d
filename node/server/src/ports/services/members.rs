//! Membership changes and leadership transfers that operators request.
//!
//! Any node accepts a request and forwards it to the leader, whose Raft validates and executes it.
//! The reply distinguishes "not executed" from "outcome unknown".
//!
//! ```text
//! kelp member, kelp leader --client port--> MemberService --peer link--> the leader's MemberService --> Raft
//! ```

mod message;
mod request;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use kelp_raft::{BusError, MemberChange, MemberError, PeerBus, PeerClass, Raft, RaftError, Role};
use kelp_state::{Boot, DatabaseId, GroupId, LogIndex, Member, NodeId, StampMillis};
use kelp_wire::Status;
use tokio::time::{Instant, sleep};

use crate::observe::history::RecentRequest;
use crate::observe::reports::{ReportRequest, Reports};
use crate::replica::shard::Shards;

pub(crate) use message::{MEMBERS, encode_reply};
pub use request::{ChangeDone, ChangeRequest, RequestedChange, RequestedMember};

/// The public path of this module, which the log filters of operators name.
const LOG_TARGET: &str = "kelp_server::ports::members";

/// Pause before a change is tried again that found no leader.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A request is a handful of names and numbers.
const REQUEST_BYTES_MAX: usize = 4 << 10;

/// The outcome of a request, with a JSON object or an error message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: Status,
    pub text: String,
}

impl Answer {
    pub(crate) fn new(status: Status, text: impl Into<String>) -> Self {
        Self {
            status,
            text: text.into(),
        }
    }
}

/// Serves membership changes and relays report requests.
#[derive(Clone)]
pub struct MemberService {
    raft: Raft,
    bus: Arc<dyn PeerBus>,
    group: GroupId,
    pub(crate) shards: Arc<Shards>,
    /// Set when the ports open. Weak, because the client port owns it and its shutdown must not
    /// wait for the peer sessions that hold this service.
    reports: Arc<OnceLock<Weak<dyn Reports>>>,
}

impl MemberService {
    pub(crate) fn new(shards: Arc<Shards>) -> Self {
        Self {
            raft: shards.raft.clone(),
            bus: Arc::clone(&shards.bus),
            group: shards.raft.group(),
            shards,
            reports: Arc::default(),
        }
    }

    /// Sets the source of this node's reports.
    pub(crate) fn set_reports(&self, reports: &Arc<dyn Reports>) {
        // Only the first is kept: a node opens its ports once.
        self.reports.get_or_init(|| Arc::downgrade(reports));
    }

    /// Sends a change to the leader, retrying until the deadline, or a report request to its node.
    pub(crate) async fn serve(&self, request: Bytes, deadline: Duration) -> Answer {
        if let Some(question) = ReportRequest::decode(&request) {
            return self.report(question, &request, deadline).await;
        }
        let until = Instant::now() + deadline;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let status = self.raft.status();
            let answer = match status.leader {
                Some(leader) if leader == status.node => self.execute(&request, left).await,
                Some(leader) => self.forward(leader, &request, left).await,
                None => Answer::new(Status::NoLeader, "no leader is known"),
            };
            if answer.status != Status::NoLeader || Instant::now() + RETRY_PAUSE >= until {
                return answer;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns this node's report, or relays the request to its target.
    async fn report(&self, question: ReportRequest, request: &Bytes, deadline: Duration) -> Answer {
        let node = NodeId::new(question.node);
        if node == self.raft.status().node {
            return self.own_report(|reports| reports.report(question.report));
        }
        let message = message::encode_request(self.shards.group_of(node), deadline, request);
        // Metrics are large, and nothing urgent may wait behind them.
        let reply = self.bus.call(node, PeerClass::Forward, message, deadline);
        match reply.await.map(message::decode_reply) {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => Answer::new(
                Status::Refused,
                format!("node {node} answered what is not understood: {error}"),
            ),
            Err(error) => Answer::new(
                Status::Refused,
                format!("node {node} is not reached from here either: {error}"),
            ),
        }
    }

    /// Sends a request for a report to a node of any shard. The error says why there is no answer.
    pub async fn ask_peer(
        &self,
        node: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> Result<Answer, String> {
        let message = message::encode_request(self.shards.group_of(node), deadline, &request);
        let reply = self.bus.call(node, PeerClass::Forward, message, deadline);
        match reply.await {
            Ok(reply) => message::decode_reply(reply).map_err(|error| error.to_string()),
            Err(BusError::Unreachable(reason)) => Err(reason),
            Err(error) => Err(error.to_string()),
        }
    }

    fn own_report(&self, report: impl FnOnce(&dyn Reports) -> String) -> Answer {
        let reports = self.reports.get().and_then(Weak::upgrade);
        match reports {
            Some(reports) => Answer::new(Status::Ok, report(&*reports)),
            None => Answer::new(Status::Refused, "the node starts or stops"),
        }
    }

    /// Makes a change if this node leads.
    pub(crate) async fn execute(&self, request: &[u8], deadline: Duration) -> Answer {
        let request = match ChangeRequest::decode(request) {
            Ok(request) if self.raft.status().role == Role::Leader => request,
            Ok(_) => return Answer::new(Status::NoLeader, "this node does not lead"),
            Err(error) => return Answer::new(Status::BadRequest, error),
        };
        let (expected, json) = (request.expected.map(LogIndex::new), request.encode());
        let change = match request.change {
            RequestedChange::Lead { id } => return self.lead(id.map(NodeId::new)).await,
            RequestedChange::Add {
                id,
                member,
                stays_learner,
                join_within_ms,
            } => MemberChange::Add {
                node: id.map(NodeId::new),
                member: Member {
                    stays_learner,
                    join_by: join_within_ms.map(|within| self.stamp_after(within)),
                    ..member.into()
                },
            },
            RequestedChange::Promote { id } => MemberChange::Promote {
                node: NodeId::new(id),
            },
            RequestedChange::Remove { id, force } => MemberChange::Remove {
                node: NodeId::new(id),
                force,
            },
            RequestedChange::Renew {
                id,
                directory,
                boot,
                member,
            } => MemberChange::Renew {
                node: NodeId::new(id),
                directory: DatabaseId::from_bytes(directory),
                boot: Boot::new(boot),
                member: member.into(),
            },
            RequestedChange::Describe { id, member } => self.describe(NodeId::new(id), member),
        };
        tracing::info!(target: LOG_TARGET, change = %json, "a change of the members is asked for");
        match super::shards::change_members(&self.shards, change, expected, deadline).await {
            Ok(changed) => done(changed.node, Some(changed.since)),
            Err(error) => refusal(&error),
        }
    }

    /// Changes a member's name and addresses and keeps its other fields.
    fn describe(&self, node: NodeId, member: RequestedMember) -> MemberChange {
        let known = self.raft.status().members.remove(&node).unwrap_or_default();
        let Member {
            name,
            peer,
            client,
            http,
            ..
        } = member.into();
        let member = Member {
            name,
            peer,
            client,
            http,
            ..known
        };
        MemberChange::Describe { node, member }
    }

    fn stamp_after(&self, millis: u64) -> StampMillis {
        StampMillis::new(self.raft.now_stamp().get().saturating_add(millis))
    }

    async fn lead(&self, to: Option<NodeId>) -> Answer {
        let moved = match to {
            Some(to) => self.raft.transfer_leader(to).await.map(|()| to),
            None => self.raft.hand_over().await,
        };
        match moved {
            Ok(leader) => done(leader, None),
            Err(RaftError::NotLeader { .. }) => {
                Answer::new(Status::NoLeader, "this node does not lead")
            }
            Err(error @ RaftError::Invalid(_)) => Answer::new(Status::Refused, error.to_string()),
            Err(error @ RaftError::Lagging { .. }) => {
                Answer::new(Status::Unavailable, error.to_string())
            }
            Err(error) => Answer::new(
                Status::OutcomeUnknown,
                format!("the leadership may have moved: {error}"),
            ),
        }
    }

    /// Asks the leader to make a change.
    async fn forward(&self, leader: NodeId, request: &Bytes, deadline: Duration) -> Answer {
        let message = message::encode_request(self.group, deadline, request);
        let reply = self
            .bus
            .call(leader, PeerClass::Control, message, deadline)
            .await;
        match reply {
            Ok(reply) => message::decode_reply(reply).unwrap_or_else(|error| {
                let text = format!("node {leader} answered what is not understood: {error}");
                Answer::new(Status::OutcomeUnknown, text)
            }),
            Err(BusError::Unreachable(reason)) => {
                Answer::new(Status::NoLeader, format!("the leader is away: {reason}"))
            }
            Err(error) => Answer::new(
                Status::OutcomeUnknown,
                format!("the leader did not answer, the change may still happen: {error}"),
            ),
        }
    }

    /// Handles a request that a peer forwarded.
    pub(crate) async fn answer_peer(self, body: Bytes) -> Answer {
        let Some((deadline, request)) = message::decode_request(body) else {
            return Answer::new(Status::BadRequest, "malformed request between nodes");
        };
        if let Some(question) = ReportRequest::decode(&request) {
            // Not relayed again: the sender chose this node.
            self.own_report(|reports| reports.report(question.report))
        } else if let Some(question) = RecentRequest::decode(&request) {
            self.own_report(|reports| reports.recent(question))
        } else if let Some(answer) = super::shards::answer_peer(&self.shards, &request).await {
            answer
        } else {
            self.execute(&request, deadline).await
        }
    }
}

fn done(node: NodeId, since: Option<LogIndex>) -> Answer {
    let done = ChangeDone {
        id: node.get(),
        since: since.map(LogIndex::get),
    };
    Answer::new(Status::Ok, done.encode())
}

/// The error message for a failed change, with the remedy.
fn refusal(error: &MemberError) -> Answer {
    let (status, help) = match error {
        MemberError::NotLeader { .. } => (Status::NoLeader, ""),
        MemberError::NoQuorum => (
            Status::Unavailable,
            ": nothing was changed, start the nodes that are down",
        ),
        MemberError::Busy => (Status::Unavailable, ": nothing was changed, try again"),
        MemberError::Unfinished(_) | MemberError::Stopped => (
            Status::OutcomeUnknown,
            ": `kelp member list` shows what holds",
        ),
        MemberError::NotMember(_) => (Status::Refused, ": `kelp member list` shows all"),
        MemberError::Changed { .. } => (
            Status::Refused,
            ": another change came first, check `kelp member list` and decide again",
        ),
        MemberError::IdUsed { .. } => (
            Status::Refused,
            ": ids are never used twice, because the cluster may still count on what the old node \
             promised",
        ),
        MemberError::AddressTaken { .. } => (
            Status::Refused,
            ": if that node is dead, run `kelp member remove` with its id first; otherwise choose \
             another address",
        ),
        MemberError::Unheard { .. } => (
            Status::Unavailable,
            ": start it, or wait until it has caught up, and try again",
        ),
        MemberError::OldCopy(_) => (Status::Refused, ": take the directory that it ran on last"),
        MemberError::OtherDirectory(_) => (
            Status::Refused,
            ": it must be replaced by a new node, `kelp member add`",
        ),
        MemberError::Lagging { .. } => (
            Status::Refused,
            ": it gets its vote by itself once it has caught up",
        ),
        MemberError::LosesQuorum { .. } => (
            Status::Refused,
            ": start the others first; --force removes it all the same, and the cluster then takes \
             no writes until enough of them are back",
        ),
        MemberError::OnlyVoter(_) => (
            Status::Refused,
            ": without it there is no cluster; add another node first, or just stop this one",
        ),
        _ => (Status::Refused, ""),
    };
    Answer::new(status, format!("{error}{help}"))
}

#[cfg(test)]
mod tests;
