//! Decides on a node's first start whether it initializes the cluster.
//!
//! An empty directory belongs to a new node or was wiped. Members that have a log reject a node
//! whose directory changed, and a cluster with a log is never initialized again. If no member
//! replies, the lowest id initializes. If that node was a member before, the others reject it when
//! they return, and nothing that it wrote alone was acknowledged.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_raft::{PeerBus, PeerClass, Raft, RaftError};
use kelp_state::NodeId;

use crate::node::{GROUP, NodeOptions, StartError};
use crate::peer::PeerLinks;
use crate::replica::discovery::{self, DiscoveryReply};

/// Timeout for the other members' replies. An unresponsive member delays only the first start.
const REPLY_TIME_MAX: Duration = Duration::from_secs(1);

/// Writes the initial membership if this node has the lowest id and no member reports a log.
///
/// # Errors
/// [`StartError::Emptied`]: this node had another directory before.
pub(crate) async fn run(
    options: &NodeOptions,
    raft: &Raft,
    links: &PeerLinks,
) -> Result<(), StartError> {
    if raft.status().last_log.is_some() || raft.group() != GROUP {
        return Ok(());
    }
    let own = options.node;
    let others = options.members.keys().copied().filter(|node| *node != own);
    let replies = join_all(others.map(|node| discover(links, node))).await;
    if links.is_disowned() {
        return Err(StartError::Emptied { node: own });
    }
    let mut replies = replies.into_iter().flatten();
    let has_log = replies.any(|reply| reply.has_log);
    let lowest = options.members.keys().next();
    if lowest != Some(&own) || has_log {
        return Ok(());
    }
    match raft.initialize(options.members.clone()).await {
        Ok(()) => {
            tracing::info!(
                members = options.members.len(),
                cluster = %options.cluster,
                "cluster initialized"
            );
            Ok(())
        }
        Err(RaftError::AlreadyInitialized) => Ok(()),
        Err(error) => Err(StartError::Bootstrap(error)),
    }
}

/// Sends a discovery request to `node`. Returns `None` without a valid reply.
async fn discover(links: &PeerLinks, node: NodeId) -> Option<DiscoveryReply> {
    let request = discovery::encode_request(GROUP, "");
    let reply = links
        .call(node, PeerClass::Control, request, REPLY_TIME_MAX)
        .await;
    match discovery::decode_reply(reply.ok()?) {
        Ok(reply) => Some(reply),
        Err(error) => {
            tracing::warn!(peer = %node, %error, "peer does not say whether it has a log");
            None
        }
    }
}
