//! Peer discovery, and detection of this node's removal.
//!
//! Addresses are in the log, but a node cannot receive it after it or its peers have moved, or
//! after its removal. So a node without a leader sends its address to its peers, and receives
//! theirs and its membership status. Addresses are only hints: every dialled node must
//! authenticate.
//!
//! ```text
//! no leader -> dial --join addresses: who is there? -> ask every peer -> addresses, member or not
//! ```

mod message;
mod search;

use kelp_state::NodeId;

use crate::peer::PeerLinks;

/// The peer addresses that a node knows.
pub(crate) trait Addresses: Send + Sync + 'static {
    /// Records that `node` may be at `address`.
    fn suggest(&self, node: NodeId, address: &str);
    /// Where the others are dialled.
    fn known(&self) -> Vec<(NodeId, String)>;
}

impl Addresses for PeerLinks {
    fn suggest(&self, node: NodeId, address: &str) {
        self.suggest_address(node, address);
    }

    fn known(&self) -> Vec<(NodeId, String)> {
        let health = self.health().into_iter();
        let known = health.filter_map(|peer| Some((peer.node, peer.address?)));
        known.collect()
    }
}

pub(crate) use message::{
    DISCOVER, DiscoveryReply, MemberStatus, decode_reply, decode_request, encode_reply,
    encode_request,
};
pub use search::Refusal;
pub(crate) use search::{SearchParts, search};
