//! Keeps a backup that was restored on several nodes from becoming several clusters under one id.
//!
//! A restored node is the only member, so any other node of its shard that has data serves another
//! history. While the file `RESTORED` exists, the node asks the others that its options name:
//!
//! ```text
//! Waiting --all have answered, or 10 s--> Serving --a second member--> Established: no file
//! ```
//!
//! Of two such nodes the one in the earlier stage exits, or else the one with the higher id. It keeps
//! its data. Empty files beside `RESTORED` keep the stage and a loss across a restart, so that the
//! node with the acknowledged writes stays. Format: docs/formats/peer.md, part 3.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_raft::{NODE_KIND_FIRST, PeerBus, PeerClass, PeerRequest, Raft, SendPermit};
use kelp_seams::mutant;
use kelp_state::{GroupId, NodeId};
use kelp_storage::Seams;
use kelp_storage::seams::Vfs;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::envelope::{Envelope, MessageError};
use crate::base::events::wait_until_set;
use crate::peer::PeerLinks;

/// Kind of the message.
pub(crate) const RESTORED: u8 = NODE_KIND_FIRST + 15;

const ENVELOPE: Envelope = Envelope::new(RESTORED, "message about a restore");

const MARKER: &str = "RESTORED";
const SERVED_MARKER: &str = "RESTORED.SERVED";
/// The winner's id follows.
const LOST_MARKER: &str = "RESTORED.LOST.";

/// The others may be started later, or be empty and wait for this node.
const SILENCE_MAX: Duration = Duration::from_secs(10);

const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
const WAITING_PAUSE: Duration = Duration::from_millis(200);
const SERVING_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Empty = 0,
    Waiting = 1,
    Serving = 2,
    Established = 3,
}

impl Stage {
    fn is_restored(self) -> bool {
        matches!(self, Self::Waiting | Self::Serving)
    }
}

/// A node that the options name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Named {
    Member(NodeId),
    Address(String),
}

/// A node's side of these questions. Every node answers them.
pub(crate) struct RestoreCheck {
    raft: Raft,
    seams: Seams,
    directory: PathBuf,
    /// `Established` stands for `Empty` too.
    stage: Mutex<Stage>,
    /// The nodes that have asked or answered.
    heard: Mutex<BTreeSet<NodeId>>,
    /// The node whose history stays.
    winner: watch::Sender<Option<NodeId>>,
}

/// Marks a directory that a restore has made.
pub fn mark(vfs: &dyn Vfs, directory: &Path) -> io::Result<()> {
    create(vfs, directory, MARKER)
}

fn create(vfs: &dyn Vfs, directory: &Path, name: &str) -> io::Result<()> {
    let path = directory.join(name);
    if !vfs.exists(&path)? {
        vfs.create(&path)?.sync_all()?;
    }
    vfs.sync_dir(directory)
}

/// Why a restored node exits, and the way out.
pub(crate) fn other_history_text(winner: NodeId) -> String {
    format!(
        "node {winner} of this cluster has data of its own, and this node was restored apart from it: restore a backup on \
         one node only; to join that one, move this directory away, run `kelp member add` there, and start with --join; \
         if that one is gone for good, remove the file {LOST_MARKER}{winner} here"
    )
}

impl RestoreCheck {
    pub(crate) fn open(raft: Raft, seams: Seams, directory: &Path) -> io::Result<Arc<Self>> {
        let names = seams.vfs.list(directory)?;
        let has = |marker| names.iter().any(|name| name == marker);
        let stage = match (has(MARKER), has(SERVED_MARKER)) {
            (false, _) => Stage::Established,
            (true, false) => Stage::Waiting,
            (true, true) => Stage::Serving,
        };
        let winner_of = |name: &String| {
            name.strip_prefix(LOST_MARKER)?
                .parse()
                .ok()
                .map(NodeId::new)
        };
        let winner = names.iter().find_map(winner_of);
        Ok(Arc::new(Self {
            raft,
            seams,
            directory: directory.to_owned(),
            stage: Mutex::new(stage),
            heard: Mutex::default(),
            winner: watch::Sender::new(winner),
        }))
    }

    /// Returns when the node may serve, or with the node that keeps it from that.
    pub(crate) async fn wait(&self, links: &PeerLinks, named: &[Named]) -> Result<(), NodeId> {
        let mut silent = named.to_vec();
        let asking = async {
            while self.stage().is_restored() && !mutant!("serve_before_asking") {
                silent = self.ask_all(links, &silent).await;
                if silent.is_empty() || self.winner.borrow().is_some() {
                    break;
                }
                sleep(WAITING_PAUSE).await;
            }
        };
        if timeout_at(Instant::now() + SILENCE_MAX, asking)
            .await
            .is_err()
        {
            tracing::warn!(
                ?silent,
                "this restored node serves, although others do not say whether they were restored too"
            );
        }
        {
            let mut stage = lock(&self.stage);
            *stage = Stage::Serving.max(*stage);
        }
        if self.stage() == Stage::Serving {
            self.record(SERVED_MARKER.to_owned()).await;
        }
        if self.winner.borrow().is_some() {
            return Err(self.lost().await);
        }
        Ok(())
    }

    async fn record(&self, marker: String) {
        let (vfs, directory) = (Arc::clone(&self.seams.vfs), self.directory.clone());
        let created = move || create(&*vfs, &directory, &marker);
        if let Ok(Err(error)) = kelp_seams::blocking(&*self.seams.executor, created).await {
            tracing::warn!(%error, "a restart will forget which restored node stays");
        }
    }

    /// Asks until the node has a second member, and then removes the file.
    pub(crate) async fn keep_asking(self: Arc<Self>, links: PeerLinks, named: Vec<Named>) {
        let markers = [MARKER, SERVED_MARKER].map(|name| self.directory.join(name));
        if *lock(&self.stage) == Stage::Established {
            return;
        }
        while self.stage() == Stage::Serving {
            self.ask_all(&links, &named).await;
            sleep(SERVING_PAUSE).await;
        }
        if self.winner.borrow().is_some() {
            return;
        }
        let vfs = Arc::clone(&self.seams.vfs);
        let removed = kelp_seams::blocking(&*self.seams.executor, move || {
            let mut present = markers.iter().filter(|own| vfs.exists(own).unwrap_or(true));
            present.try_for_each(|marker| vfs.remove(marker))
        });
        if let Ok(Err(error)) = removed.await {
            tracing::warn!(%error, "the file {MARKER} stays, without an effect");
        }
    }

    /// Resolves when the node must exit, with the node whose history stays.
    pub(crate) async fn lost(&self) -> NodeId {
        let winner = wait_until_set(&self.winner.subscribe()).await;
        self.record(format!("{LOST_MARKER}{winner}")).await;
        winner
    }

    pub(crate) fn answer_peer(
        &self,
        from: NodeId,
        request: &PeerRequest,
    ) -> Result<Bytes, MessageError> {
        let (stage, group) = decode(&request.body).ok_or(ENVELOPE.malformed())?;
        self.compare(from, stage, group);
        Ok(ENVELOPE.reply(self.seams.clock.wall(), self.body()))
    }

    /// Returns those that are silent.
    async fn ask_all(&self, links: &PeerLinks, named: &[Named]) -> Vec<Named> {
        let answers = join_all(named.iter().map(|own| self.ask(links, own))).await;
        let silent = named
            .iter()
            .zip(answers)
            .filter(|(_, has_answered)| !has_answered);
        silent.map(|(own, _)| own.clone()).collect()
    }

    async fn ask(&self, links: &PeerLinks, named: &Named) -> bool {
        let node = match named {
            Named::Member(node) => *node,
            Named::Address(address) => match links.identify(address).await {
                Ok(node) if node == links.node() => return true,
                Ok(node) => {
                    links.suggest_address(node, address);
                    node
                }
                Err(_) => return false,
            },
        };
        let (request, permit) = (
            ENVELOPE.request(self.raft.group(), self.body()),
            SendPermit::default(),
        );
        let reply = links
            .call_permitted(
                node,
                PeerClass::Control,
                request,
                ANSWER_TIME_MAX,
                permit.clone(),
            )
            .await;
        permit.withdraw();
        if let Some((stage, group)) = reply
            .ok()
            .and_then(|reply| decode(&ENVELOPE.reply_body(reply).ok()?))
        {
            self.compare(node, stage, group);
        }
        lock(&self.heard).contains(&node)
    }

    fn compare(&self, other: NodeId, stage: Stage, group: GroupId) {
        lock(&self.heard).insert(other);
        let (own, node) = (self.stage(), self.raft.status().node);
        if own.is_restored()
            && group == self.raft.group()
            && (stage, Reverse(other)) > (own, Reverse(node))
        {
            self.winner.send_replace(Some(other));
        }
    }

    fn stage(&self) -> Stage {
        let (stage, status) = (*lock(&self.stage), self.raft.status());
        // A restore leaves its own node as the newest. Another may have joined and left again.
        let has_grown = || {
            let newest = self.raft.state().view().newest_node();
            status.members.len() > 1 || newest.is_ok_and(|newest| newest > status.node)
        };
        match stage {
            _ if self.winner.borrow().is_some() => Stage::Empty,
            Stage::Established if status.last_log.or(status.applied).is_none() => Stage::Empty,
            Stage::Waiting | Stage::Serving if !has_grown() => stage,
            _ => Stage::Established,
        }
    }

    fn body(&self) -> Bytes {
        let group = self.raft.group().get().to_be_bytes();
        [&[self.stage() as u8][..], &group].concat().into()
    }
}

fn decode(body: &[u8]) -> Option<(Stage, GroupId)> {
    let (stage, group) = body.split_first()?;
    let stages = [
        Stage::Empty,
        Stage::Waiting,
        Stage::Serving,
        Stage::Established,
    ];
    let group = GroupId::new(u32::from_be_bytes(group.try_into().ok()?));
    Some((*stages.get(usize::from(*stage))?, group))
}
