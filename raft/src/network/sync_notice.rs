//! Tells a far follower what its leader has synced, so that it commits by itself (docs/adr/0112).
//!
//! ```text
//! leader    gets a write -> append -> sync -> notice       ...  acknowledgement -> commit
//! follower  write                 `-> sync       `-> commit, apply, reply
//! ```
//!
//! *An entry is committed once its leader and a follower have both synced it under that leader's vote,
//! if the two are a majority.* This is Raft's rule for a commit, which does not depend on who counts:
//!
//! - The entry is of the leader's own term, and each of the two had it before any later vote. A later
//!   leader needs the vote of one of them, and so has the entry.
//! - The voters are those of the leader's log at some time after the append, as for a commit by the
//!   core. A joint membership needs a majority of each set.
//! - Each node checks its own sync. The follower's part is in `reads::commits`.
//!
//! The follower may then answer a write before its leader knows of the commit. So the leader's position
//! for reads covers each notice, until the follower replies that it has declined it.
//!
//! Test: `a_far_follower_applies_before_its_leader_knows_of_the_commit`.
//! Test: `a_follower_gets_no_sync_notice_if_it_is_near_or_no_majority_with_the_leader`.

use std::sync::Arc;

use kelp_seams::mutant;
use kelp_state::NodeId;
use kelp_storage::raft::Log;
use openraft::raft::FlushPoint;
use tokio::sync::watch;

use super::demand::{Demand, Demands};
use crate::base::codec::Codec;
use crate::base::type_config::{LogId, TypeConfig, log_id_of};
use crate::reads::commits::vote_of;
use crate::reads::confirmation::are_majority;
use crate::reads::read_index::ReadIndex;
use crate::rpc::bus::PeerClass;
use crate::rpc::links::Links;
use crate::rpc::message::{self, RaftKind, SyncNoticeReply};
use crate::snapshot::state_machine::OpenRaft;

/// Sends the sync notices of one replica.
pub(crate) struct SyncNotices {
    pub(crate) raft: OpenRaft,
    pub(crate) links: Arc<Links>,
    pub(crate) reads: Arc<ReadIndex>,
    pub(crate) demands: Arc<Demands>,
    /// Only for a planted bug.
    pub(crate) log: Log,
}

impl SyncNotices {
    /// Runs until the core ends. No sync wakes it unless a follower needs notices.
    pub(crate) async fn run(self, mut status_changes: watch::Receiver<u64>) {
        let mut progress = self.raft.watch_log_progress();
        loop {
            let followers = self.demands.of_syncs();
            if let Some(synced) = progress.get().filter(|_| !followers.is_empty()) {
                self.announce(synced, &followers).await;
            }
            tokio::select! {
                biased;
                changed = status_changes.changed() => if changed.is_err() { return },
                () = self.demands.syncs_demanded.notified() => {}
                changed = progress.changed(), if !followers.is_empty() => if changed.is_err() { return },
            }
        }
    }

    async fn announce(
        &self,
        mut synced: FlushPoint<TypeConfig>,
        followers: &[(NodeId, Arc<Demand>)],
    ) {
        if mutant!("commit_before_leader_sync") {
            synced.last_log_id = self.log.last().map(log_id_of);
        }
        let Some(id) = synced.last_log_id.filter(|id| vote_of(*id) == synced.vote) else {
            return;
        };
        let Ok(leading) = self.reads.leading().await else {
            return;
        };
        if leading.vote != synced.vote || Some(id) <= self.reads.leader_cache.committed() {
            return;
        }
        for (follower, demand) in followers {
            let is_majority = are_majority([self.links.node, *follower], &leading.voters);
            if (is_majority || mutant!("learner_commits")) && *demand.announced.lock() < Some(id) {
                *demand.announced.lock() = Some(id);
                self.send(id, *follower);
            }
        }
    }

    /// On the control connection, so that no append delays the reply.
    fn send(&self, id: LogId, follower: NodeId) {
        let (links, cache) = (&self.links, Arc::clone(&self.reads.leader_cache));
        cache.note_announced(id, follower);
        let (kind, deadline) = (RaftKind::SyncNotice, links.election_deadline());
        let request = message::encode_request(kind, links.group, &id);
        let call = links.call(follower, PeerClass::Control, kind, request, deadline);
        tokio::spawn(async move {
            let reply = call
                .await
                .ok()
                .and_then(|body| SyncNoticeReply::decode(body).ok());
            // Without a reply, the follower may have committed the entry.
            if reply.map_or(mutant!("silence_declines"), |reply| !reply.has_committed) {
                cache.note_declined(id, follower);
            }
        });
    }
}
