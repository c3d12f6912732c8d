//! Brings a recovered or restored shard back into its cluster (docs/adr/0068).
//!
//! ```text
//! shard 0    takes the newest map and tables of all shards and pending children -> logs its rejoin
//! another    has shard 0 log its rejoin -> takes the map and tables of shard 0 -> logs resume
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use kelp_admin::lock::lock;
use kelp_raft::PeerClass;
use kelp_state::shard::{FIRST_SHARD, ShardCommand, ShardState, SharedTable};
use kelp_state::{GroupId, NodeId};
use tokio::time::sleep;

use super::calls::COMMAND_TIME_MAX;
use super::message::{self, Newer, Request, Versions};
use super::upkeep::PERIOD;
use super::{ShardError, Shards};

/// The nodes through which a shard rejoins. Its own map may name none that still exists.
#[derive(Default)]
pub(super) struct Contacts {
    /// Those that have answered the last round of discovery.
    answering: BTreeSet<NodeId>,
    /// Those that have also answered the round before. So all nodes that they know were asked, and
    /// if this shard still had a majority elsewhere, that has refused this node.
    pub(super) known: BTreeSet<NodeId>,
}

impl Shards {
    /// Takes the nodes that have answered a round of discovery.
    pub(crate) fn note_discovered(&self, answering: BTreeSet<NodeId>) {
        let mut contacts = lock(&self.contacts);
        let known = &contacts.answering & &answering;
        *contacts = Contacts { answering, known };
    }

    /// Whether this shard serves no slot, because it was recovered or restored.
    pub(crate) fn is_rejoining(&self) -> bool {
        self.raft
            .shard_state()
            .is_some_and(|state| state.is_rejoining)
    }

    /// What it waits for, as long as it rejoins.
    pub(crate) fn rejoin_progress(&self) -> Option<String> {
        let progress = self.is_rejoining().then(|| lock(&self.progress).clone())?;
        Some(if progress.is_empty() {
            "it asks the other shards".to_owned()
        } else {
            progress
        })
    }

    /// Refuses a change of the map or of a shared table, which may be outdated here.
    pub(super) fn check_rejoined(&self) -> Result<(), ShardError> {
        self.rejoin_progress().map_or(Ok(()), |progress| {
            let own = self.raft.group();
            Err(ShardError::Unavailable(format!(
                "shard {own} has not rejoined its cluster: {progress}"
            )))
        })
    }

    /// Returns once this shard serves.
    pub(super) async fn rejoin(&self) {
        while self.is_rejoining() {
            match self.try_rejoin(false).await {
                Ok(()) => tracing::info!("this shard has rejoined its cluster"),
                Err(
                    ShardError::Refused(cause)
                    | ShardError::Unavailable(cause)
                    | ShardError::Unknown(cause)
                    | ShardError::Unconfirmed(cause),
                ) => {
                    if std::mem::replace(&mut *lock(&self.progress), cause.clone()) != cause {
                        tracing::warn!(cause, "this shard serves no slot until it has rejoined");
                    }
                }
            }
            sleep(PERIOD).await;
        }
    }

    /// With `skips_silent`, shard 0 does without the shards that do not answer.
    pub(crate) async fn try_rejoin(&self, skips_silent: bool) -> Result<(), ShardError> {
        let (own, members) = (self.raft.group(), self.raft.status().members);
        // A restored node records its addresses only after its start, and the map must have them.
        if members.values().any(|member| member.peer.is_empty()) {
            let text = "this node has recorded no address: --peer must be one of its host";
            return Err(ShardError::Unavailable(text.to_owned()));
        } else if own == FIRST_SHARD {
            self.take_from_all(skips_silent).await?;
        } else if self.find(FIRST_SHARD, &|_| true).await.is_none() {
            let text = "no node of shard 0 answers: check --join, and that no higher node id has joined first";
            return Err(ShardError::Unavailable(text.to_owned()));
        }
        self.change_map(self.state().rejoin(&members)).await?;
        if own != FIRST_SHARD {
            self.take_from(FIRST_SHARD).await?;
            self.log_in(own, &ShardCommand::Resume).await?;
        }
        Ok(())
    }

    /// Repeats until a round brings no new map, which may name further shards.
    async fn take_from_all(&self, skips_silent: bool) -> Result<(), ShardError> {
        loop {
            let state = self.state();
            let outcome = self.take_round(&state).await;
            if self.state().map.version == state.map.version {
                return if skips_silent { Ok(()) } else { outcome };
            }
        }
    }

    /// All shards of `state` must answer. Only one that was not lost knows of every split.
    async fn take_round(&self, state: &ShardState) -> Result<(), ShardError> {
        let children = state.map.splits().map(|(_, split)| split.child);
        let others: Vec<_> = state
            .map
            .shards
            .keys()
            .copied()
            .skip(1)
            .chain(children)
            .collect();
        let (mut outcome, mut is_sure) = (Ok(()), others.is_empty());
        for shard in others {
            match self.take_from(shard).await {
                Ok(is_intact) => is_sure |= is_intact,
                Err(_) if self.is_unformed(state, shard).await => {
                    is_sure |= state.map.shards.len() == 1;
                }
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        let contacts = lock(&self.contacts).known.clone();
        for node in contacts
            .into_iter()
            .filter(|node| state.map.shard_of(*node).is_none())
        {
            is_sure = is_sure || self.take_from_node(node).await == Ok(true);
        }
        let text = "all shards that answer were lost too: give --join a node of one that was not";
        outcome.and(
            is_sure
                .then_some(())
                .ok_or(ShardError::Unavailable(text.to_owned())),
        )
    }

    /// Whether a node of `child` is still a learner of the parent, which rules out a commit.
    async fn is_unformed(&self, state: &ShardState, child: GroupId) -> bool {
        let Some((parent, split)) = state.map.splits().find(|(_, split)| split.child == child)
        else {
            return false;
        };
        for node in split.members.keys() {
            let report = self.report_of(parent, *node).await;
            // An empty node runs in group 0, whatever its shard.
            if report.is_some_and(|report| report.applied.is_some()) {
                return true;
            }
        }
        false
    }

    /// Copies the map and the tables of which `shard` has a newer version. Returns false if that
    /// rejoins too.
    async fn take_from(&self, shard: GroupId) -> Result<bool, ShardError> {
        let found = self.find(shard, &|report| report.leader.is_some()).await;
        let silent = || ShardError::Unavailable(format!("no leader of shard {shard} answers"));
        self.take_from_node(NodeId::new(found.ok_or_else(silent)?.node))
            .await
    }

    async fn take_from_node(&self, node: NodeId) -> Result<bool, ShardError> {
        loop {
            match self.ask_for_newer(node).await {
                Some(Newer::Copy(command)) => drop(self.log_in(self.raft.group(), &command).await?),
                Some(answer) => return Ok(answer == Newer::Nothing),
                None => {
                    return Err(ShardError::Unavailable(format!(
                        "node {node} reaches no majority of its shard"
                    )));
                }
            }
        }
    }

    async fn ask_for_newer(&self, node: NodeId) -> Option<Newer> {
        let state = self.current_state().await?;
        let (map, tables) = (state.map.version, state.tables);
        let request = Request::Newer(Versions { map, tables }).encode(state.own);
        let reply = self
            .bus
            .call(node, PeerClass::Forward, request, 3 * COMMAND_TIME_MAX);
        message::decode_newer(reply.await.ok()?)
    }

    /// Answers a shard that has these versions; `None` without a majority.
    pub(super) async fn newer_than(&self, known: Versions) -> Option<Newer> {
        let state = self.current_state().await?;
        if state.map.version > known.map {
            return Some(Newer::Copy(ShardCommand::CopyMap(state.map.clone())));
        }
        let is_newer =
            |table: &SharedTable| state.tables[*table as usize] > known.tables[*table as usize];
        match SharedTable::ALL.into_iter().find(is_newer) {
            Some(table) => self.copy_of(table, &state).await.map(Newer::Copy),
            None if state.is_rejoining => Some(Newer::Unsure),
            None => Some(Newer::Nothing),
        }
    }

    /// The state with all that this group has committed.
    async fn current_state(&self) -> Option<Arc<ShardState>> {
        self.raft.applied_read_index(COMMAND_TIME_MAX).await.ok()?;
        self.raft.shard_state()
    }
}
