//! State shared by both sides of the peer links: identity, limits and admission checks.

use std::sync::Arc;

use kelp_client::Transport;
use kelp_raft::Ticks;
use kelp_seams::Rng;
use kelp_state::{Boot, DatabaseId, NodeId};
use tokio::sync::watch;

use super::PeerLimits;
use super::directory::{DirectoryBook, emptied_text};
use super::frame::{Refusal, RefusalCode};
use crate::security::tls::PeerTls;

pub(super) struct LinkContext {
    pub(super) boot: Boot,
    pub(super) directory: DatabaseId,
    pub(super) directories: Arc<dyn DirectoryBook>,
    /// Whether a peer rejected this node because its data directory changed.
    pub(super) disowned: watch::Sender<bool>,
    pub(super) limits: PeerLimits,
    /// All links send their pings together.
    pub(super) ticks: Ticks,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) tls: PeerTls,
    pub(super) rng: Arc<dyn Rng>,
}

impl LinkContext {
    /// Compares the directory that `peer` names with the one that it announced.
    pub(super) fn check_directory(
        &self,
        peer: NodeId,
        directory: DatabaseId,
    ) -> Result<(), Refusal> {
        let (code, text) = match self.directories.directory_of(peer) {
            Ok(known) if known.is_none_or(|known| known == directory) => return Ok(()),
            Ok(_) => (RefusalCode::Emptied, emptied_text(peer)),
            Err(error) => (
                RefusalCode::Other,
                format!("the state is unreadable: {error}"),
            ),
        };
        Err(Refusal { code, text })
    }

    /// Records a refusal by `peer`, unless it contradicts the replicated state.
    pub(super) fn refused_by(&self, peer: NodeId, refusal: &Refusal) {
        if refusal.code != RefusalCode::Emptied {
            return;
        }
        let own = self.tls.node();
        let known = self.directories.directory_of(own).ok().flatten();
        if known == Some(self.directory) {
            tracing::warn!(%peer, "peer does not know this node's directory, the state does");
            return;
        }
        let first = |disowned: &mut bool| !std::mem::replace(disowned, true);
        if self.disowned.send_if_modified(first) {
            tracing::error!(%peer, "refused by a peer: {}", emptied_text(own));
        }
    }
}
