//! Adapts the state machine to openraft's test suite.
//!
//! The suite applies entries that do not follow each other, asks for a snapshot of what was not
//! flushed and installs a snapshot of one state machine in another without shipping it. So this
//! fills holes with blank entries, flushes first, and copies the files. All the rest is the real
//! state machine over the engine.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use kelp_state::{GroupId, StateReader};
use kelp_storage::Keyspace;
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine};

use super::Engine;
use crate::applier::{Applier, Unflushed};
use crate::base::type_config::{LogId, LogPayload, RaftEntry, StoredMembership, TypeConfig};
use crate::rpc::message::Meta;
use crate::snapshot::state_machine::{Builder, StateMachine};
use crate::snapshot::{self, Image, Shipping, Snapshot};
use crate::testing::{applier_parts, stage_copy};

/// The real state machine, adapted to the suite's assumptions.
pub(super) struct SuiteAdapter {
    machine: StateMachine,
    engine: Arc<Engine>,
    keyspace: Keyspace,
}

impl SuiteAdapter {
    pub(super) fn new(engine: &Arc<Engine>) -> Self {
        let state = StateReader::open(&engine.database, GroupId::new(0)).unwrap();
        let keyspace = state.keyspace().clone();
        let unflushed = Arc::new(Unflushed::new(u64::MAX));
        let executor = engine.executor();
        let parts = applier_parts(
            Arc::clone(&engine.clock),
            keyspace.clone(),
            Arc::clone(&unflushed),
        );
        let applier = Applier::spawn(&*executor, parts).unwrap();
        let start = snapshot::read_meta(&state.view()).unwrap();
        let shipping = Arc::new(Shipping::new(executor, Arc::clone(&engine.clock), u64::MAX));
        Self {
            machine: StateMachine::new(
                applier,
                engine.store(),
                start,
                keyspace.clone(),
                shipping,
                unflushed,
            ),
            engine: Arc::clone(engine),
            keyspace,
        }
    }

    /// The entries between the state and `next`.
    async fn missing(&mut self, next: LogId) -> Vec<RaftEntry> {
        let (applied, _) = self.machine.applied_state().await.unwrap();
        let first = applied.map_or(0, |applied| applied.index + 1);
        let blank = |index| RaftEntry {
            log_id: LogId::new(next.leader_id, index),
            payload: LogPayload::Blank,
        };
        (first..next.index).map(blank).collect()
    }

    async fn flush(&mut self) -> Result<(), io::Error> {
        let (applied, _) = self.machine.applied_state().await?;
        let executor = self.engine.executor();
        self.keyspace.flush();
        loop {
            let pinned = snapshot::pinned(&*executor, &self.keyspace).await?;
            if pinned.and_then(|pinned| pinned.meta.last_log_id) == applied {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }
}

impl RaftStateMachine<TypeConfig> for SuiteAdapter {
    type SnapshotData = Image;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        self.machine.applied_state().await
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            let missing = self.missing(entry.log_id).await.into_iter();
            let missing = missing.map(|blank| (blank, None));
            let all = missing.chain([(entry, responder)]).map(Ok);
            self.machine.apply(stream::iter(all)).await?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        self.flush().await.unwrap();
        self.machine.try_create_snapshot_builder(force).await
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.machine.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &Meta, image: Image) -> Result<(), io::Error> {
        let Image::Pinned(pinned) = image else {
            panic!("the suite hands over what a state machine gave it");
        };
        let staged = Image::Staged(stage_copy(&pinned, &self.engine.database, &self.keyspace));
        self.machine.install_snapshot(meta, staged).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.machine.get_current_snapshot().await
    }
}
