//! openraft's state machine: hands committed entries to the applier and waits for its ticket.
//!
//! openraft calls from an async task, but apply runs in its own job, so this module only packs
//! entries and their responders into chunks. An outgoing snapshot is the flushed state, pinned on
//! demand; an incoming one is queued for the applier.

use std::io;
use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use kelp_state::LogIndex;
use kelp_storage::Keyspace;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use crate::applier::{Applier, ApplyMode, Chunk, Unflushed};
use crate::base::payload;
use crate::base::type_config::{LogId, StoredMembership, TypeConfig};
use crate::log::store::LogStore;
use crate::log::unread::Payloads;
use crate::rpc::message::Meta;
use crate::snapshot::{self, Image, Shipping, Snapshot, SnapshotCounters};

/// openraft, instantiated.
pub(crate) type OpenRaft = openraft::Raft<TypeConfig, StateMachine>;

/// Entries handed to the applier at once, so that a step of it stays short.
const CHUNK_ENTRIES_MAX: usize = 64;

/// Bytes handed to the applier at once; a larger entry goes alone.
const CHUNK_BYTES_MAX: usize = 1 << 20;

/// What came first to end the state machine. openraft's core may stop without a cause if it misses
/// the state machine before it reads its error.
pub(crate) enum Ending {
    Shutdown,
    Failure(String),
}

/// The state machine that openraft drives.
pub(crate) struct StateMachine {
    applier: Applier,
    store: LogStore,
    pub(crate) ending: Arc<OnceLock<Ending>>,
    /// The state's last log id and membership.
    applied: Meta,
    builder: Builder,
}

impl StateMachine {
    pub(crate) fn new(
        applier: Applier,
        store: LogStore,
        start: Meta,
        keyspace: Keyspace,
        shipping: Arc<Shipping>,
        unflushed: Arc<Unflushed>,
    ) -> Self {
        Self {
            applier,
            store,
            ending: Arc::default(),
            applied: start,
            builder: Builder {
                keyspace,
                shipping,
                unflushed,
            },
        }
    }

    fn note_failure(&self, error: &io::Error) {
        self.ending
            .get_or_init(|| Ending::Failure(error.to_string()));
    }

    async fn apply_all<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin,
    {
        let (mut chunk, mut payloads) = (Chunk::default(), Payloads::default());
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            let (following, _) = entries.size_hint();
            let entry = payloads.complete(&self.store, entry, following).await?;
            let bytes = payload::entry_bytes(&entry.payload);
            let full = chunk.len() >= CHUNK_ENTRIES_MAX || chunk.bytes() + bytes > CHUNK_BYTES_MAX;
            if full && chunk.len() > 0 {
                self.apply_chunk(std::mem::take(&mut chunk)).await?;
            }
            chunk.push(entry, bytes, responder);
        }
        self.apply_chunk(chunk).await
    }

    async fn apply_chunk(&mut self, chunk: Chunk) -> Result<(), io::Error> {
        let Some(last) = chunk.last() else {
            return Ok(());
        };
        let membership = chunk.last_membership();
        self.applier.apply(chunk, ApplyMode::Running).await?;
        self.applied.last_log_id = Some(last);
        if let Some(membership) = membership {
            self.applied.last_membership = membership;
        }
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Image;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((
            self.applied.last_log_id,
            self.applied.last_membership.clone(),
        ))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let applied = self.apply_all(entries).await;
        applied.inspect_err(|error| self.note_failure(error))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.builder.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, image: Image) -> Result<(), io::Error> {
        let Image::Staged(staged) = image else {
            let message = "only a staged state can be installed";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        };
        let installed = self.applier.install(staged).await;
        installed.inspect_err(|error| self.note_failure(error))?;
        // The log up to here is purged too. A snapshot that this node sent as a former leader would
        // not help a follower any more, and would be sent again and again.
        if let Some(last) = meta.last_log_id {
            self.builder.shipping.discarded(LogIndex::new(last.index));
        }
        SnapshotCounters::add(&self.builder.shipping.counters.installed, 1);
        self.applied = meta.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        if let Some(snapshot) = self.builder.shipping.resumable_snapshot() {
            return Ok(Some(snapshot));
        }
        let pinned = self.builder.pinned().await;
        pinned.inspect_err(|error| self.note_failure(error))
    }
}

/// Takes the flushed state as a snapshot.
#[derive(Clone)]
pub(crate) struct Builder {
    keyspace: Keyspace,
    shipping: Arc<Shipping>,
    unflushed: Arc<Unflushed>,
}

impl Builder {
    async fn pinned(&self) -> Result<Option<Snapshot>, io::Error> {
        let pinned = snapshot::pinned(&*self.shipping.executor, &self.keyspace).await?;
        if let Some(last) = pinned.as_ref().and_then(|pinned| pinned.meta.last_log_id) {
            self.unflushed.flushed(Some(LogIndex::new(last.index)));
        }
        Ok(pinned)
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Image;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        // Before the first flush, return an empty snapshot, which openraft never sends.
        let nothing = || Snapshot {
            meta: Meta::default(),
            snapshot: Image::Pinned(self.keyspace.pin()),
        };
        Ok(self.pinned().await?.unwrap_or_else(nothing))
    }
}
