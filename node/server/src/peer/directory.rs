//! Whether a peer still runs on the data directory that it announced.
//!
//! A node with a wiped directory keeps its id but has lost its votes and entries, so a majority
//! could lose acknowledged writes. Both sides therefore send their directory id in the handshake
//! and check the other's against the replicated state. Any id is accepted until the node's
//! announcement is applied here, about a second after it joins.

use kelp_state::{DatabaseId, NodeId, StateError, StateReader};

/// Looks up the data directory ids that the cluster has recorded.
pub trait DirectoryBook: Send + Sync + 'static {
    /// The directory that `node` announced first, according to the local state.
    ///
    /// # Errors
    /// The state cannot be read; all peers are then refused.
    fn directory_of(&self, node: NodeId) -> Result<Option<DatabaseId>, StateError>;
}

impl DirectoryBook for StateReader {
    fn directory_of(&self, node: NodeId) -> Result<Option<DatabaseId>, StateError> {
        self.view().directory_of(node)
    }
}

/// The error message, with the remedy, for a node whose directory changed.
pub(crate) fn emptied_text(node: NodeId) -> String {
    format!(
        "the data directory of node {node} was emptied or replaced: this node forgot what it voted \
         for; put its directory back if it was only moved, or replace the node: `kelp member add` and `kelp member remove {node}`"
    )
}
