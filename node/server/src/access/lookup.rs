//! Asks the other members about their tables: for the user of a credential, until this node has
//! confirmed its own table, and whether they have applied a change.

mod message;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use kelp_raft::{PeerBus, PeerClass};
use kelp_state::access::{Credential, User};
use kelp_state::{GroupId, NodeId};
use tokio::time::{sleep, timeout};

use super::{Access, CONFIRM_BRIEFLY, CONFIRM_FULLY};
use crate::replica::discovery::Addresses;
use crate::replica::leadership::LeaderLocation;
use message::Reply;

pub(crate) use message::{USER_LOOKUP, answer_lookup, read_any_lookup};

/// The time for an answer while there is a leader, which may be busy with this node's snapshot. A
/// node that cannot dial its leader delays its status by this.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);

/// The pause between looks for a leader that can confirm the table: a fraction of an election.
const LEADER_PAUSE: Duration = Duration::from_millis(100);

/// The pause before a member that lacks a change is asked again: about one commit.
const APPLIED_PAUSE: Duration = Duration::from_millis(20);

/// What the other members know about a credential.
pub(super) enum LookupResult {
    /// Its user in a table that is newer than this node's; `None` if it has none there.
    Newer(Option<Arc<User>>),
    /// A member has answered, and its table is not newer.
    NothingNewer,
    /// A member has shown a newer table that is not open, and none shows it now.
    Closed,
    /// This node's table decides, so that operators can see a node that reaches no member.
    NoAnswer,
}

/// Confirms the table as soon as there is a leader, which ends the lookups.
pub(crate) async fn confirm_at_start(access: Arc<Access>) {
    while !access.has_confirmed() {
        if !access.has_leader() || !access.confirm(CONFIRM_FULLY).await {
            sleep(LEADER_PAUSE).await;
        }
    }
}

impl Access {
    pub(super) async fn look_up(&self, credential: Credential) -> LookupResult {
        let newest = self.newest_reply(credential).await;
        let own = self.table().revision();
        match newest {
            Some(reply) if reply.revision > own => {
                if !reply.is_open {
                    self.closed_revision
                        .fetch_max(reply.revision, Ordering::Relaxed);
                }
                LookupResult::Newer(reply.user.map(Arc::new))
            }
            _ if self.closed_revision.load(Ordering::Relaxed) > own => LookupResult::Closed,
            Some(_) => LookupResult::NothingNewer,
            None => LookupResult::NoAnswer,
        }
    }

    /// Those of `nodes` that do not show in time that they have all acknowledged changes.
    pub(crate) async fn nodes_behind(&self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        let Ok(table) = self.confirmed_table().await else {
            return nodes;
        };
        let (own, revision) = (self.parts.replica.raft.status().node, table.revision());
        nodes.retain(|node| *node != own);
        let late = nodes.into_iter().map(|node| async move {
            let applied = timeout(CONFIRM_FULLY, self.wait_for_revision(node, revision));
            applied.await.is_err().then_some(node)
        });
        join_all(late).await.into_iter().flatten().collect()
    }

    async fn wait_for_revision(&self, node: NodeId, revision: u64) {
        let group = self.parts.replica.shards.group_of(node);
        let query = || self.query_member(group, node, Credential::Anonymous, ANSWER_TIME_MAX);
        while query().await.is_none_or(|reply| reply.revision < revision) {
            sleep(APPLIED_PAUSE).await;
        }
    }

    /// The reply with the highest revision. That of the leader ends the wait for further ones.
    async fn newest_reply(&self, credential: Credential) -> Option<Reply> {
        let (leader, time_max) = match self.parts.replica.leadership.route() {
            Some(LeaderLocation::Peer(leader)) => (Some(leader), ANSWER_TIME_MAX),
            _ => (None, CONFIRM_BRIEFLY),
        };
        if self.parts.links.known().is_empty() {
            self.identify_seeds(time_max).await;
        }
        let known = self.parts.links.known().into_iter().map(|(peer, _)| peer);
        let peers: BTreeSet<_> = known.chain(leader).collect();
        let group = self.parts.replica.group;
        let query = |peer| async move {
            let reply = self.query_member(group, peer, credential, time_max);
            (peer, reply.await)
        };
        let mut queries: FuturesUnordered<_> = peers.into_iter().map(query).collect();
        let mut replies = Vec::new();
        while let Some((peer, reply)) = queries.next().await {
            let is_last = reply.is_some() && Some(peer) == leader;
            replies.extend(reply);
            if is_last {
                break;
            }
        }
        replies.into_iter().max_by_key(|reply| reply.revision)
    }

    /// A joining node learns the members' addresses from the log, which it does not have yet.
    async fn identify_seeds(&self, time_max: Duration) {
        let links = &self.parts.links;
        let identified = self.parts.seeds.iter().map(|seed| async move {
            // Discovery reports the seeds that fail.
            if let Ok(Ok(node)) = timeout(time_max, links.identify(seed)).await {
                links.suggest(node, seed);
            }
        });
        join_all(identified).await;
    }

    async fn query_member(
        &self,
        group: GroupId,
        peer: NodeId,
        credential: Credential,
        time_max: Duration,
    ) -> Option<Reply> {
        let request = message::encode_request(group, credential);
        let reply = self
            .parts
            .links
            .call(peer, PeerClass::Forward, request, time_max);
        Reply::decode(reply.await.ok()?)
    }
}
