//! Exchanges disk positions with the peers, and opens the gate once the rollback check passes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, join_all};
use kelp_admin::lock::lock;
use kelp_raft::{HandleError, PeerBus, PeerClass, Raft};
use kelp_seams::{Clock, Executor, mutant};
use kelp_state::{Boot, GroupId, NodeId};
use kelp_storage::raft::LogPosition;
use kelp_storage::{Damage, DamageKind, Database, StorageError};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::RaftGate;
use super::check::{PositionReport, StartCheck, Verdict};
use super::memory::PeerPositions;
use super::message::Positions;
use super::position::{DiskPosition, FoundDisk};
use crate::replica::envelope::MessageError;

/// Report interval. Entries acknowledged this shortly before a disconnect are not remembered.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// Pause before a node that starts asks the others again.
const QUERY_PAUSE: Duration = Duration::from_millis(100);

/// Reply timeout. The peer may have to sync its disk first.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// A leader that is silent for this many election timeouts does not count.
const SILENT_AFTER_ELECTIONS: u32 = 2;

pub(crate) struct ExchangeParts {
    pub(crate) node: NodeId,
    pub(crate) group: GroupId,
    pub(crate) raft: Raft,
    pub(crate) database: Database,
    /// Whether this start has created the database.
    pub(crate) is_new: bool,
    pub(crate) bus: Arc<dyn PeerBus>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) election_max: Duration,
    /// Nodes that the command line names.
    pub(crate) named: BTreeSet<NodeId>,
    pub(crate) memory: PeerPositions,
    pub(crate) gate: Arc<RaftGate>,
}

/// The exchange of positions between this node and all others.
pub(crate) struct Exchange {
    parts: ExchangeParts,
    /// The disk state at startup.
    disk: FoundDisk,
    /// The new boot number, once it is durable.
    new_boot: OnceLock<Boot>,
    /// The peers' reports since startup.
    heard: Mutex<BTreeMap<NodeId, PositionReport>>,
    /// A leader that reported a rollback after the gate opened, and the position it remembers.
    missed: Mutex<Option<(NodeId, DiskPosition)>>,
    /// Notified when `heard` or `missed` changes.
    changed: Notify,
}

impl Exchange {
    /// Must be called before a peer message can reach the replica.
    pub(crate) fn new(parts: ExchangeParts) -> Self {
        let disk = FoundDisk {
            boot: parts.database.boot(),
            end: parts.raft.disk_end(),
        };
        Self {
            parts,
            disk,
            new_boot: OnceLock::new(),
            heard: Mutex::default(),
            missed: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Opens the gate now if the node is new or the only voter, and so has no peer to ask. Blocks.
    ///
    /// # Errors
    /// The boot number cannot be persisted.
    pub(crate) fn begin(&self) -> Result<(), StorageError> {
        if self.verdict(false) == Verdict::Proceed {
            let new_boot = self.parts.database.raise_boot()?;
            self.new_boot.get_or_init(|| new_boot);
            self.parts.gate.open();
        }
        Ok(())
    }

    /// Whether this node takes part in Raft.
    pub(crate) fn gate(&self) -> &Arc<RaftGate> {
        &self.parts.gate
    }

    /// Runs until the replica stops.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.take_part() => {}
            () = self.parts.memory.save(&*self.parts.executor) => {}
            _ = self.parts.raft.stopped() => {}
        }
    }

    /// Handles a position request.
    pub(crate) fn answer(
        self: &Arc<Self>,
        from: NodeId,
        body: &Bytes,
    ) -> Result<BoxFuture<'static, Result<Bytes, HandleError>>, HandleError> {
        let reported = Positions::decode(body)?;
        let exchange = Arc::clone(self);
        let answer = async move {
            // Reply with the earlier knowledge: an unchecked boot must not overwrite it.
            let positions = exchange.positions(from);
            exchange.record(from, &reported).await;
            Ok(positions.encode_reply(exchange.parts.clock.wall()))
        };
        Ok(answer.boxed())
    }

    async fn take_part(&self) {
        let mut reported = BTreeMap::new();
        if !self.parts.gate.is_open() {
            self.join(&mut reported).await;
        }
        loop {
            tokio::select! {
                () = self.parts.raft.ticks().next(REPORT_INTERVAL) => {}
                () = self.changed.notified() => {}
            }
            let missed = *lock(&self.missed);
            if let Some((by, known)) = missed {
                self.quarantine(by, known).await;
                return std::future::pending().await;
            }
            let others = self.others();
            reported.retain(|node, _| others.contains(node));
            self.parts.memory.prune(|node| others.contains(&node));
            self.report(&others, &mut reported, REPORT_INTERVAL).await;
        }
    }

    /// Opens the gate once the check passes. Never returns after a rollback.
    async fn join(&self, reported: &mut BTreeMap<NodeId, DiskPosition>) {
        if let Some((by, known)) = self.check().await {
            self.quarantine(by, known).await;
            return std::future::pending().await;
        }
        let database = self.parts.database.clone();
        let new_boot = kelp_seams::blocking(&*self.parts.executor, move || database.raise_boot());
        let Ok(Ok(new_boot)) = new_boot.await else {
            // The database reports its own failure, and the process exits.
            return std::future::pending().await;
        };
        self.new_boot.get_or_init(|| new_boot);
        // Live peers must know this boot before they rely on any message from it.
        let present: BTreeSet<NodeId> = lock(&self.heard).keys().copied().collect();
        self.report(&present, reported, self.parts.election_max)
            .await;
        self.parts.gate.open();
    }

    /// Waits for the verdict. After a rollback, returns the peer and the position it remembers.
    async fn check(&self) -> Option<(NodeId, DiskPosition)> {
        // A slower peer could not follow a leader either.
        let mut grace = pin!(sleep(self.parts.election_max));
        let mut had_time = false;
        let mut has_logged = false;
        loop {
            let mut round = pin!(self.query_all());
            loop {
                match self.verdict(had_time) {
                    Verdict::Proceed => return None,
                    Verdict::RolledBack { .. } if mutant!("trust_old_disk") => return None,
                    Verdict::RolledBack { by, known } => {
                        // Others may know of a later boot.
                        round.await;
                        return Some(match self.verdict(had_time) {
                            Verdict::RolledBack { by, known } => (by, known),
                            Verdict::Proceed | Verdict::Wait => (by, known),
                        });
                    }
                    Verdict::Wait if !had_time || has_logged => {}
                    Verdict::Wait => {
                        has_logged = true;
                        let silent = self.silent(self.others());
                        tracing::info!(
                            ?silent,
                            "waits until a majority of the members or a leader answers"
                        );
                    }
                }
                tokio::select! {
                    () = &mut round => break,
                    () = self.changed.notified() => {}
                    () = &mut grace, if !had_time => had_time = true,
                }
            }
        }
    }

    fn verdict(&self, had_time: bool) -> Verdict {
        StartCheck {
            own: self.parts.node,
            disk: self.disk,
            is_new: self.parts.is_new,
            wrote: self.parts.raft.wrote_in(),
            voters: &self.parts.raft.inspect_membership().voters,
            others: &self.others(),
            heard: &lock(&self.heard),
            had_time,
        }
        .verdict()
    }

    /// Queries all peers once, including those that replied: they may have a leader by now.
    async fn query_all(&self) {
        let others = self.others();
        let round = others
            .iter()
            .map(|other| self.exchange(*other, ANSWER_TIME_MAX));
        join_all(round).await;
        sleep(QUERY_PAUSE).await;
    }

    /// The peers that have not reported since startup.
    fn silent(&self, mut others: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let heard = lock(&self.heard);
        others.retain(|other| !heard.contains_key(other));
        others
    }

    /// Sends this disk's position to peers that lack it. `reported` has the last one that each got.
    async fn report(
        &self,
        others: &BTreeSet<NodeId>,
        reported: &mut BTreeMap<NodeId, DiskPosition>,
        deadline: Duration,
    ) {
        let own = self.own();
        let knows = |known: &DiskPosition| known.later(own) == *known;
        let outdated = others
            .iter()
            .filter(|other| !reported.get(other).is_some_and(knows));
        let answers =
            outdated.map(|other| async { (*other, self.exchange(*other, deadline).await) });
        for (other, heard) in join_all(answers).await {
            if let Some(heard) = heard {
                reported.insert(other, heard);
            }
        }
    }

    /// Exchanges positions with `peer`. On success, returns the position that was sent.
    async fn exchange(&self, peer: NodeId, deadline: Duration) -> Option<DiskPosition> {
        let positions = self.positions(peer);
        let request = positions.encode_request(self.parts.group);
        let bus = &self.parts.bus;
        let reply = bus
            .call(peer, PeerClass::Control, request, deadline)
            .await
            .ok()?;
        match Positions::decode_reply(reply) {
            Ok(reported) => {
                self.record(peer, &reported).await;
                Some(positions.own)
            }
            Err(MessageError::Refused) => None,
            Err(error) => {
                tracing::warn!(%peer, %error, "malformed disk position reply");
                None
            }
        }
    }

    async fn record(&self, from: NodeId, reported: &Positions) {
        let heard = PositionReport {
            remembered: reported.remembered,
            has_leader: reported.has_leader,
        };
        self.hear(from, heard);
        self.parts.memory.note(from, reported.own).await;
    }

    fn hear(&self, from: NodeId, heard: PositionReport) {
        if !self.parts.gate.is_open() {
            lock(&self.heard).insert(from, heard);
        } else if self.follows_with_less(from, &heard.remembered) {
            *lock(&self.missed) = Some((from, heard.remembered));
        } else {
            return;
        }
        self.changed.notify_one();
    }

    /// Whether the leader `from` remembers more of its entries than this disk has. It missed the
    /// startup check, and could never replicate to this node: openraft assumes no lost entries.
    fn follows_with_less(&self, from: NodeId, remembered: &DiskPosition) -> bool {
        let disk = FoundDisk {
            boot: self.parts.database.boot(),
            end: self.parts.raft.disk_end(),
        };
        let leads = || self.parts.raft.status().leader == Some(from);
        disk.lacks_of_its_leader(remembered) && leads()
    }

    /// The message for `peer`.
    fn positions(&self, peer: NodeId) -> Positions {
        Positions {
            own: self.own(),
            remembered: self.remembered(peer),
            has_leader: self.has_leader(),
        }
    }

    /// This disk's position. A boot is reported only once durable, because peers never forget it.
    fn own(&self) -> DiskPosition {
        DiskPosition {
            boot: self.new_boot.get().copied().unwrap_or(self.disk.boot),
            last: self.parts.raft.kept(),
        }
    }

    /// The latest known disk position of `peer`, from all sources.
    fn remembered(&self, peer: NodeId) -> DiskPosition {
        let raft = &self.parts.raft;
        let reported = self.parts.memory.of(peer);
        // A deposed leader may not know that the peer was rebuilt.
        let kept = self.has_leader().then(|| raft.kept_by(peer)).flatten();
        let acknowledged = DiskPosition {
            boot: reported.boot,
            last: kept,
        };
        let wrote = DiskPosition {
            boot: raft.boot_of(peer),
            last: None,
        };
        reported.later(acknowledged).later(wrote)
    }

    fn has_leader(&self) -> bool {
        let status = self.parts.raft.status();
        let silent_after = self.parts.election_max * SILENT_AFTER_ELECTIONS;
        status.leader.is_some() && status.leader_contact.is_some_and(|age| age <= silent_after)
    }

    fn others(&self) -> BTreeSet<NodeId> {
        let members = self.parts.raft.status().members;
        let mut others: BTreeSet<NodeId> = members.into_keys().collect();
        if others.is_empty() {
            others.clone_from(&self.parts.named);
        }
        others.remove(&self.parts.node);
        others
    }

    /// Quarantines this node because its disk was rolled back from `known`.
    async fn quarantine(&self, by: NodeId, known: DiskPosition) {
        let starts = known.boot.get();
        let evidence = if by == self.parts.node {
            format!("its own data has a write of start {starts}")
        } else {
            let last = entry_text(known.last);
            format!("node {by} knows of {starts} starts and {last}")
        };
        let damage = Damage {
            kind: DamageKind::Diverged,
            path: PathBuf::from("history"),
            offset: known.last.map_or(0, |last| last.index.get()),
            fault: format!(
                "the disk went back to an earlier state. It was started {} times and ends with {}, and {evidence}",
                self.disk.boot.get(),
                entry_text(self.disk.end.last),
            ),
        };
        let database = self.parts.database.clone();
        let record = move || database.quarantine_gone_back(&damage, known.boot);
        let recorded = kelp_seams::blocking(&*self.parts.executor, record).await;
        if let Ok(Err(error)) = recorded {
            tracing::error!(%error, "cannot record the disk rollback");
        }
    }
}

fn entry_text(position: Option<LogPosition>) -> String {
    position.map_or("no entry".to_owned(), |position| {
        format!("entry {} of term {}", position.index, position.term.term)
    })
}
