//! Asks the voters for the replicated clock, on behalf of a leader whose machine has rebooted.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_state::NodeId;

use super::counted_clock::CountedClock;
use crate::base::codec::Codec;
use crate::base::lock::Lock;
use crate::rpc::bus::PeerClass;
use crate::rpc::links::Links;
use crate::rpc::message::{self, ClockReply, RaftKind};

/// Finds a voter that knows the time, or shows that a majority does not.
///
/// Any voter's clock is trusted, as it would be if that voter had won the election.
pub(super) struct VoterPoll {
    links: Arc<Links>,
    /// The voters that did not know the time, in the rounds that have ended.
    lacking: Lock<BTreeSet<NodeId>>,
}

impl VoterPoll {
    pub(super) fn new(links: Arc<Links>) -> Self {
        Self {
            links,
            lacking: Lock::default(),
        }
    }

    /// Whether a majority of each of `configs` lacks the time, this node included.
    pub(super) fn is_exhausted(&self, configs: &[BTreeSet<NodeId>]) -> bool {
        let lacking = self.lacking.lock();
        let lacks = |voter: &&NodeId| **voter == self.links.node || lacking.contains(voter);
        let mut configs = configs.iter().filter(|voters| !voters.is_empty());
        configs.all(|voters| voters.iter().filter(lacks).count() > voters.len() / 2)
    }

    /// Forgets the answers, which hold for one leadership.
    pub(super) fn reset(&self) {
        self.lacking.lock().clear();
    }

    /// Runs one round, and starts `counted` at the first time that a voter names.
    pub(super) async fn ask(&self, configs: &[BTreeSet<NodeId>], counted: &CountedClock) {
        let mut voters: BTreeSet<NodeId> = configs.iter().flatten().copied().collect();
        voters.remove(&self.links.node);
        let asked = counted.boottime_millis();
        let ask = |voter| async move { (voter, self.ask_voter(voter).await) };
        let mut replies: FuturesUnordered<_> = voters.into_iter().map(ask).collect();
        // Published at the end, because the slowest voter may be the only one that knows the time.
        let mut lacking = Vec::new();
        while let Some((voter, reply)) = replies.next().await {
            match reply {
                Some(ClockReply(Some(time))) => return counted.start_by_reply(time, asked),
                Some(ClockReply(None)) => lacking.push(voter),
                None => {}
            }
        }
        self.lacking.lock().extend(lacking);
    }

    /// No reply if the voter cannot be reached.
    async fn ask_voter(&self, voter: NodeId) -> Option<ClockReply> {
        let (kind, deadline) = (RaftKind::Clock, self.links.election_deadline());
        let request = message::request_header(kind as u8, self.links.group, 0).freeze();
        let call = self
            .links
            .call(voter, PeerClass::Control, kind, request, deadline);
        ClockReply::decode(call.await.ok()?)
            .inspect_err(|error| tracing::warn!(peer = %voter, %error, "malformed clock reply"))
            .ok()
    }
}
