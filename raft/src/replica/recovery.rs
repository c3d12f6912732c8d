//! Startup recovery: replays the committed entries that were not flushed.
//!
//! The state lives in memory until it is flushed, so after a restart it is behind the log. openraft
//! would catch up by itself, but reads whole pieces of the log without a limit of bytes; this does
//! it in bounded chunks and before openraft starts, so that a replica never shows a state older
//! than the one it showed before.

mod unsynced;

use std::io;
use std::sync::Arc;

use kelp_state::{
    Boot, Changes, Entry, LogIndex, NodeId, StateError, StateReader, UnknownFeatures,
};
use kelp_storage::StorageError;
use kelp_storage::raft::Log;

use super::shard::convert::convert;
use crate::applier::{Applier, ApplierParts, ApplyMode, Chunk, Unflushed};
use crate::base::error::StartError;
use crate::base::type_config::{LogPayload, RaftEntry, position_of};
use crate::log::store::{LogStore, READ_BYTES_MAX};
use crate::log::sync_mode::SyncMode;
use crate::replica::options::{RaftOptions, RaftParts};
use crate::rpc::message::Meta;
use crate::snapshot::read_meta;

/// Opens the state and brings it up to what is known to be committed.
pub(crate) async fn open_state(
    options: &RaftOptions,
    parts: &RaftParts,
    store: &LogStore,
    unflushed: &Arc<Unflushed>,
    changes: Changes,
) -> Result<(Applier, StateReader, Meta), StartError> {
    let reader = StateReader::open(&parts.database, options.group)?;
    let keyspace = reader.keyspace().clone();
    let view = reader.view();
    // Checked before the replay, which would execute the log by the wrong rules. An empty state
    // has no feature version yet.
    if view.applied().map_err(state_error)?.is_some() {
        let used = view.features().map_err(state_error)?;
        options.features.check(used)?;
    }
    let spawn = || {
        let applier_parts = ApplierParts {
            clock: Arc::clone(&parts.seams.clock),
            keyspace: keyspace.clone(),
            node: options.node,
            observer: Arc::clone(&parts.observer),
            unflushed: Arc::clone(unflushed),
            changes: changes.clone(),
            known: options.features,
        };
        Applier::spawn(&*parts.seams.executor, applier_parts).map_err(state_error)
    };
    let mut applier = spawn()?;
    // Replay comes first, because the other steps need the final position of the state.
    let start = async {
        catch_up(store, &applier).await?;
        if is_halted(&applier) {
            convert(&store.log, &keyspace, options.node).await?;
            // The old one has cached the parent's records.
            std::mem::replace(&mut applier, spawn()?).stop();
        }
        let start = read_meta(&reader.view()).map_err(state_error)?;
        discard_log_behind_state(&store.log, &start)?;
        if !store.sync.is_marked()? {
            return Ok(start);
        }
        unsynced::skip_lost_indexes(store, &start, options.node).await?;
        // This syncs the blank entries and only then removes the marker, so a crash repeats the
        // skip. They are applied after the sync: the state must never be ahead of the log.
        store.sync.set(SyncMode::Always).await?;
        replay(store, &applier).await?;
        // A watcher may have seen lost changes, so it must read its keys again.
        changes.restart(changes.through());
        read_meta(&reader.view()).map_err(state_error)
    };
    match start.await {
        Ok(start) => Ok((applier, reader, start)),
        Err(error) => {
            applier.stop();
            Err(error)
        }
    }
}

async fn catch_up(store: &LogStore, applier: &Applier) -> Result<(), StartError> {
    let needed = next_after(applier);
    let purged = store.log.purged().map(|purged| purged.index);
    if let Some(first) = purged.map(LogIndex::next).filter(|first| *first > needed) {
        return Err(StartError::LogGap { needed, first });
    }
    replay(store, applier).await
}

/// Empties a log that ends before the state, as after a power loss between installing a snapshot
/// and discarding the log. openraft compares log ids, which fails if the log ends with an
/// uncommitted entry of a later term than the state.
fn discard_log_behind_state(log: &Log, start: &Meta) -> Result<(), StartError> {
    let Some(applied) = start.last_log_id.as_ref().map(position_of) else {
        return Ok(());
    };
    let end = log.last().or(log.purged()).map(|end| end.index);
    if end < Some(applied.index) {
        tracing::info!(?end, %applied.index, "the state is beyond the end of the log");
        log.discard_prefix(applied)?;
    }
    Ok(())
}

fn is_halted(applier: &Applier) -> bool {
    *applier.published.is_halted.borrow()
}

/// The first entry that the state lacks.
fn next_after(applier: &Applier) -> LogIndex {
    let done = applier.progress.borrow().applied;
    done.map_or(LogIndex::new(0), LogIndex::next)
}

async fn replay(store: &LogStore, applier: &Applier) -> Result<(), StartError> {
    let Some(committed) = store.log.committed() else {
        return Ok(());
    };
    let mut next = next_after(applier).get();
    let end = committed.index.get() + 1;
    if next >= end {
        return Ok(());
    }
    let last = store.log.last().map(|last| last.index);
    if last < Some(committed.index) {
        return Err(StartError::Corrupt(format!(
            "entry {} was committed, but the log ends before it",
            committed.index
        )));
    }
    tracing::info!(first = next, end, "re-applying committed entries");
    while next < end && !is_halted(applier) {
        let mut chunk = Chunk::default();
        for entry in read_some(store, next, end).await? {
            next = entry.log_id.index + 1;
            chunk.push(entry, 0, None);
        }
        let result = applier.apply(chunk, ApplyMode::Recovery).await;
        result.map_err(apply_error)?;
    }
    Ok(())
}

/// The latest boot of `node` with a write in the state, or in the log behind it.
pub(super) async fn latest_boot(
    store: &LogStore,
    state: &StateReader,
    node: NodeId,
) -> Result<Boot, StartError> {
    let progress = state.view().progress_of(node).map_err(state_error)?;
    let mut latest = progress.map_or(Boot::default(), |progress| progress.boot);
    let applied = state.view().applied().map_err(state_error)?;
    let mut next = applied.map_or(0, |applied| applied.get() + 1);
    let end = store.log.last().map_or(0, |last| last.index.get() + 1);
    while next < end {
        for RaftEntry { log_id, payload } in read_some(store, next, end).await? {
            next = log_id.index + 1;
            let LogPayload::Normal(bytes) = payload else {
                continue;
            };
            let entry = Entry::decode(&bytes.0)
                .map_err(|error| StartError::Corrupt(format!("entry {}: {error}", log_id.index)))?;
            let ids = entry.sub_batches.iter().map(|sub_batch| sub_batch.id);
            let boots = ids.filter(|id| id.node == node).map(|id| id.boot);
            latest = boots.fold(latest, Boot::max);
        }
    }
    Ok(latest)
}

/// Reads the entry `next`, and a bounded number of bytes of those that follow before `end`.
async fn read_some(store: &LogStore, next: u64, end: u64) -> Result<Vec<RaftEntry>, StartError> {
    let entries = store.read(next..end, READ_BYTES_MAX).await;
    let entries = entries.map_err(|error| StartError::Corrupt(error.to_string()))?;
    if entries.first().map(|entry| entry.log_id.index) != Some(next) {
        return Err(StartError::Corrupt(format!(
            "entry {next} is missing from the log"
        )));
    }
    Ok(entries)
}

pub(super) fn apply_error(error: io::Error) -> StartError {
    match error.downcast::<StorageError>() {
        Ok(error) => StartError::Storage(error),
        Err(error) => match error.downcast::<UnknownFeatures>() {
            Ok(error) => StartError::Features(error),
            Err(error) => StartError::Corrupt(error.to_string()),
        },
    }
}

pub(super) fn state_error(error: StateError) -> StartError {
    match error {
        StateError::Storage(error) => StartError::Storage(error),
        corrupt => StartError::Corrupt(corrupt.to_string()),
    }
}
