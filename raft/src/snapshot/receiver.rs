//! The receiving end of transfers: at most one for a group, staged beside the state.
//!
//! ```text
//! begin --> Receiving --chunks--> all there --finish--> Finishing --> forgotten
//!              |  same leader and description: resumes       checks, makes durable,
//!              '- newer vote, or another description:        gives it to openraft
//!                 replaced
//! ```
//!
//! Disk work runs on the executor's blocking pool, serialized by an async lock. Each step is its
//! own task, so a broken connection never leaves one half done. Nothing received is trusted: the
//! engine checks lengths and hashes against the description, and the records must match the
//! leader's metadata.

use std::cmp::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kelp_seams::{Clock, Executor, Monotonic, Rng, WorkLost};
use kelp_state::{KnownFeatures, NodeId, StateView, UnknownFeatures};
use kelp_storage::raft::Staging;
use kelp_storage::{Database, Keyspace};
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{Mutex, watch};
use xxhash_rust::xxh3::xxh3_128;

use super::progress::Progress;
use super::shipping::{GRACE_PERIOD, SnapshotCounters};
use super::{Image, Shipping, Snapshot, read_meta};
use crate::base::error::chain;
use crate::base::type_config::Vote;
use crate::rpc::message::{Meta, SnapshotBegin, SnapshotChunk, SnapshotReply, TransferId};
use crate::snapshot::state_machine::OpenRaft;

/// How long a finish request waits before it replies `Working`. Well below the sender's timeout.
const FINISH_WAIT_MAX: Duration = Duration::from_secs(1);

/// The minimum interval between checks of an idle transfer.
const IDLE_CHECK_MIN: Duration = Duration::from_secs(1);

/// What the receiver needs from the replica.
pub(crate) struct ReceiverParts {
    pub(crate) raft: OpenRaft,
    pub(crate) database: Database,
    pub(crate) keyspace: Keyspace,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) shipping: Arc<Shipping>,
    pub(crate) known: KnownFeatures,
}

/// Receives snapshots from the leader. Its steps are not cancel-safe: run each as a task.
pub(crate) struct Receiver {
    parts: ReceiverParts,
    incoming: Mutex<Option<Incoming>>,
    /// Set when the leader has a snapshot that this binary cannot read.
    outdated: watch::Sender<Option<UnknownFeatures>>,
}

/// The fields that identify a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Identity {
    from: NodeId,
    vote: Vote,
    meta: Meta,
    /// A hash of the description, which may be long.
    description: u128,
}

/// The transfer that runs.
struct Incoming {
    id: TransferId,
    identity: Identity,
    progress: Progress,
    stage: Stage,
    heard: Monotonic,
}

enum Stage {
    Receiving(StagedFiles),
    /// The files are complete; the channel delivers the result of the installation.
    Finishing(watch::Receiver<Option<SnapshotReply>>),
}

/// The staged files; `None` once they are complete.
type StagedFiles = Arc<std::sync::Mutex<Option<Staging>>>;

/// The effect of a begin request on the running transfer.
#[derive(Debug, PartialEq, Eq)]
enum BeginAction {
    /// A newer leader is known.
    Outvoted(Vote),
    /// Resume where the transfer was interrupted.
    Resume,
    /// Its files are being installed; nothing may start before that is done.
    Wait,
    /// A new transfer, in place of the one that runs, if any.
    Start,
}

impl Receiver {
    pub(crate) fn new(parts: ReceiverParts) -> Self {
        Self {
            parts,
            incoming: Mutex::default(),
            outdated: watch::Sender::new(None),
        }
    }

    /// Resolves when this replica needs a snapshot that this binary cannot read.
    pub(crate) async fn outdated(&self) -> UnknownFeatures {
        let mut outdated = self.outdated.subscribe();
        let changed = outdated.wait_for(Option::is_some).await;
        changed
            .ok()
            .and_then(|changed| *changed)
            .expect("the sender lives as long as this receiver")
    }

    /// Drops what was received; for a replica that stops.
    pub(crate) async fn stop(&self) {
        let running = self.incoming.lock().await.take();
        if running.is_some() {
            self.remove(running).await;
        }
    }

    /// Starts or resumes a transfer.
    pub(crate) async fn begin(
        self: Arc<Self>,
        from: NodeId,
        begin: SnapshotBegin,
    ) -> SnapshotReply {
        match self.vote_if_not_needed(&begin).await {
            Ok(None) => {}
            Ok(Some(vote)) => return SnapshotReply::Vote(vote),
            Err(reason) => return SnapshotReply::Failed(reason),
        }
        if let Err(unknown) = self.parts.known.check(begin.features) {
            self.outdated.send_replace(Some(unknown));
            return SnapshotReply::Failed(unknown.to_string());
        }
        let vote = begin.vote;
        let wanted = Identity {
            from,
            vote,
            meta: begin.meta,
            description: xxh3_128(&begin.description),
        };
        let mut incoming = self.incoming.lock().await;
        let begin_action = incoming.as_ref().map_or(BeginAction::Start, |running| {
            let finishing = matches!(running.stage, Stage::Finishing(_));
            running.identity.begin_action(&wanted, finishing)
        });
        match begin_action {
            BeginAction::Outvoted(vote) => return SnapshotReply::Vote(vote),
            BeginAction::Wait => return SnapshotReply::Working,
            BeginAction::Resume => {}
            BeginAction::Start => {
                let replaced = incoming.take();
                let staged = self.stage(replaced, begin.description).await;
                let staging = match staged {
                    Ok(staging) => staging,
                    Err(reason) => return SnapshotReply::Failed(reason),
                };
                tracing::info!(leader = %from, last = ?wanted.meta.last_log_id, "snapshot begins");
                let lengths = (0..staging.file_count()).map(|file| staging.file_bytes(file));
                let counters = &self.parts.shipping.counters;
                let last = wanted.meta.last_log_id;
                let end = last.map_or(0, |last| last.index.saturating_add(1));
                counters.begin_incoming(lengths.clone().fold(0, u64::saturating_add), end);
                *incoming = Some(Incoming {
                    id: TransferId(0),
                    identity: wanted,
                    progress: Progress::new(lengths.collect()),
                    stage: Stage::Receiving(Arc::new(std::sync::Mutex::new(Some(staging)))),
                    heard: self.parts.clock.monotonic(),
                });
                tokio::spawn(drop_when_idle(Arc::downgrade(&self)));
            }
        }
        let running = incoming.as_mut().expect("it runs or was just started");
        // Each begin gets a new id, so that late chunks of an earlier attempt are refused.
        running.id = TransferId(self.parts.rng.next_u64());
        running.identity.vote = vote;
        running.heard = self.parts.clock.monotonic();
        running.position_reply()
    }

    /// Returns the vote to reply with if the sender is stale or the snapshot is already covered
    /// here.
    ///
    /// The sender treats the reply as evidence of its leadership, also for reads. So the vote comes
    /// from the core, not from the metrics, which lag behind it.
    async fn vote_if_not_needed(&self, begin: &SnapshotBegin) -> Result<Option<Vote>, String> {
        let raft = &self.parts.raft;
        let vote = raft.with_raft_state(|state| *state.vote_ref()).await;
        let vote = vote.map_err(|error| error.to_string())?;
        let is_here = raft.metrics().borrow_watched().snapshot >= begin.meta.last_log_id;
        Ok((is_older(&begin.vote, &vote) || is_here).then_some(vote))
    }

    /// Drops `replaced` and starts staging the files in `description`.
    async fn stage(
        &self,
        replaced: Option<Incoming>,
        description: bytes::Bytes,
    ) -> Result<Staging, String> {
        let database = self.parts.database.clone();
        let keyspace = self.parts.keyspace.clone();
        let work = move || {
            // The old files go first, so that the disk never holds two staged states.
            drop(replaced);
            database.stage(&keyspace, &description)
        };
        let staged = kelp_seams::blocking(&*self.parts.executor, work).await;
        staged.map_err(lost)?.map_err(|error| chain(&error))
    }

    /// Writes one chunk.
    pub(crate) async fn chunk(
        self: Arc<Self>,
        from: NodeId,
        chunk: SnapshotChunk,
    ) -> SnapshotReply {
        let mut incoming = self.incoming.lock().await;
        let Some(running) = find(&mut incoming, from, chunk.transfer) else {
            return SnapshotReply::Unknown;
        };
        running.heard = self.parts.clock.monotonic();
        let Stage::Receiving(files) = &running.stage else {
            return running.position_reply();
        };
        if !running.progress.accepts(chunk.at, chunk.bytes.len()) {
            return running.position_reply();
        }
        let (files, count) = (Arc::clone(files), chunk.bytes.len());
        let write = move || {
            let mut files = lock(&files);
            let staging = files
                .as_mut()
                .expect("it is taken when the files are complete");
            let number = usize::try_from(chunk.at.file).unwrap_or(usize::MAX);
            staging.write(number, chunk.at.offset, &chunk.bytes)
        };
        let written = kelp_seams::blocking(&*self.parts.executor, write).await;
        let written = written.map_err(lost);
        if let Err(reason) = written.and_then(|result| result.map_err(|error| chain(&error))) {
            tracing::error!(reason, "cannot write a snapshot chunk");
            self.remove(incoming.take()).await;
            return SnapshotReply::Failed(reason);
        }
        // Only after the write: the sender resumes at this position.
        running.progress.advance(count);
        let received = &self.parts.shipping.counters.received_bytes;
        SnapshotCounters::add(received, u64::try_from(count).expect("a chunk is bounded"));
        running.position_reply()
    }

    /// Installs the received files, or reports the progress.
    pub(crate) async fn finish(
        self: Arc<Self>,
        from: NodeId,
        transfer: TransferId,
    ) -> SnapshotReply {
        let mut outcome = {
            let mut incoming = self.incoming.lock().await;
            let Some(running) = find(&mut incoming, from, transfer) else {
                return SnapshotReply::Unknown;
            };
            running.heard = self.parts.clock.monotonic();
            match &running.stage {
                Stage::Finishing(outcome) => outcome.clone(),
                Stage::Receiving(_) if !running.progress.is_done() => {
                    return running.position_reply();
                }
                Stage::Receiving(files) => {
                    let staging = lock(files).take();
                    let staging = staging.expect("it is taken only here, once");
                    let (sender, outcome) = watch::channel(None);
                    running.stage = Stage::Finishing(outcome.clone());
                    let (vote, meta) = (running.identity.vote, running.identity.meta.clone());
                    let this = Arc::clone(&self);
                    tokio::spawn(async move { this.install(staging, vote, meta, sender).await });
                    outcome
                }
            }
        };
        let settled = outcome.wait_for(Option::is_some);
        match tokio::time::timeout(FINISH_WAIT_MAX, settled).await {
            Ok(Ok(reply)) => reply.clone().unwrap_or(SnapshotReply::Unknown),
            Ok(Err(_)) => SnapshotReply::Unknown,
            Err(_) => SnapshotReply::Working,
        }
    }

    /// Checks the files, gives them to openraft and forgets the transfer.
    async fn install(
        &self,
        staging: Staging,
        vote: Vote,
        meta: Meta,
        outcome: watch::Sender<Option<SnapshotReply>>,
    ) {
        let reply = match self.verify_and_install(staging, vote, meta.clone()).await {
            Ok(answer) => {
                tracing::info!(last = ?meta.last_log_id, vote = ?answer, "snapshot arrived");
                SnapshotReply::Vote(answer)
            }
            Err(reason) => {
                tracing::error!(reason, "snapshot is not installed");
                SnapshotReply::Failed(reason)
            }
        };
        // Forget the transfer before the reply, so that the sender's next begin starts a new one.
        *self.incoming.lock().await = None;
        outcome.send_replace(Some(reply));
    }

    async fn verify_and_install(
        &self,
        staging: Staging,
        vote: Vote,
        meta: Meta,
    ) -> Result<Vote, String> {
        let finish = move || {
            let staged = staging.finish().map_err(|error| chain(&error))?;
            let found = read_meta(&StateView::new(staged.view()));
            Ok::<_, String>((staged, found.map_err(|error| chain(&error))?))
        };
        let finished = kelp_seams::blocking(&*self.parts.executor, finish).await;
        let (staged, found) = finished.map_err(lost)??;
        // Checked before openraft gets the snapshot: it discards the log by the metadata alone.
        if found != meta {
            return Err(format!(
                "the files hold {found:?}, the leader said {meta:?}"
            ));
        }
        let snapshot = Snapshot {
            meta,
            snapshot: Image::Staged(staged),
        };
        let answer = self.parts.raft.install_full_snapshot(vote, snapshot).await;
        Ok(answer.map_err(|error| error.to_string())?.vote)
    }

    /// Drops a transfer on the blocking pool, since that deletes files.
    async fn remove(&self, transfer: Option<Incoming>) {
        let dropped = kelp_seams::blocking(&*self.parts.executor, move || drop(transfer));
        // The executor stops only when the process exits.
        let _ = dropped.await;
    }
}

impl Identity {
    /// Decides how to handle a begin request for `wanted` while this transfer runs.
    fn begin_action(&self, wanted: &Self, finishing: bool) -> BeginAction {
        if is_older(&wanted.vote, &self.vote) {
            return BeginAction::Outvoted(self.vote);
        }
        let same_leader = wanted.vote == self.vote;
        let same = *self
            == Self {
                vote: self.vote,
                ..wanted.clone()
            };
        match (finishing, same) {
            // An installation's result is valid only for the vote that started it.
            (true, true) if same_leader => BeginAction::Resume,
            (true, _) => BeginAction::Wait,
            (false, true) => BeginAction::Resume,
            (false, false) => BeginAction::Start,
        }
    }
}

/// Whether `vote` is behind `other`, or cannot be compared with it.
fn is_older(vote: &Vote, other: &Vote) -> bool {
    vote.partial_cmp(other).is_none_or(Ordering::is_lt)
}

impl Incoming {
    fn position_reply(&self) -> SnapshotReply {
        SnapshotReply::Position(self.id, self.progress.at())
    }
}

/// The running transfer, if it matches `from` and `transfer`.
fn find(
    incoming: &mut Option<Incoming>,
    from: NodeId,
    transfer: TransferId,
) -> Option<&mut Incoming> {
    incoming
        .as_mut()
        .filter(|running| running.identity.from == from && running.id == transfer)
}

/// Drops the transfer after it has been idle for `GRACE_PERIOD`.
async fn drop_when_idle(receiver: Weak<Receiver>) {
    let mut wait = GRACE_PERIOD;
    loop {
        tokio::time::sleep(wait).await;
        let Some(receiver) = receiver.upgrade() else {
            return;
        };
        let mut incoming = receiver.incoming.lock().await;
        let Some(running) = incoming.as_ref() else {
            return;
        };
        let now = receiver.parts.clock.monotonic();
        let silent = now.saturating_duration_since(running.heard);
        if silent < GRACE_PERIOD || matches!(running.stage, Stage::Finishing(_)) {
            wait = GRACE_PERIOD.saturating_sub(silent).max(IDLE_CHECK_MIN);
            continue;
        }
        tracing::warn!(leader = %running.identity.from, "idle snapshot transfer dropped");
        receiver.remove(incoming.take()).await;
        return;
    }
}

fn lost(error: WorkLost) -> String {
    error.to_string()
}

fn lock(files: &StagedFiles) -> std::sync::MutexGuard<'_, Option<Staging>> {
    files
        .lock()
        .expect("the engine does not panic on what comes from a peer")
}

#[cfg(test)]
mod tests;
