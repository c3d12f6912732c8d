//! Marks the data directory of a removed node, so that it is not started again.
//!
//! The marker is for operators and `kelp dev`. Without it, the node learns this from its peers.

use std::io;
use std::path::Path;

use kelp_command::{Exit, Failure, files};
use kelp_state::NodeId;

use crate::node::Refusal;

/// The marker's file name.
const MARKER: &str = "REMOVED";

/// Advice for a node that the cluster refuses.
pub(crate) fn help(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::NotMember(_) => {
            "let a new node in with `kelp member add`, and start it with its own certificate and an \
             empty directory; this one can be deleted; if it was started for a split, `kelp shard \
             list` shows why that was aborted"
        }
        Refusal::WrongCluster { .. } => {
            "give --join the peer addresses of the cluster whose CA issued the certificate"
        }
    }
}

/// Writes the marker.
pub fn mark(directory: &Path, node: NodeId) -> io::Result<()> {
    let text = format!("node {node} was removed from its cluster; this directory can be deleted\n");
    files::write_atomically(&directory.join(MARKER), text.as_bytes())
}

/// Whether the node of `directory` was removed.
pub fn is_removed(directory: &Path) -> bool {
    files::exists(&directory.join(MARKER))
}

/// Why a node must not be started on `directory`, if it was removed.
pub(crate) fn refuse(directory: &Path) -> Option<Failure> {
    is_removed(directory).then(|| {
        Failure::new(
            Exit::Refused,
            format!(
                "{}: the node of this directory was removed from its cluster",
                directory.display()
            ),
        )
        .hint(help(&Refusal::NotMember(NodeId::new(0))))
    })
}
