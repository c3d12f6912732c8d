//! Flushes on the thread that opens or closes the database, while the flush job does not run.
//!
//! A program that runs briefly would otherwise never flush. Its log would grow by a file with each
//! run, and each open would replay all of them.

use std::sync::Arc;

use super::FlushParts;
use super::run::Flush;
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::keyspace::Keyspace;
use crate::keyspace::flush_control::FlushControl;
use crate::log::wal::group_commit::GroupCommit;

/// An open flushes if the log has so many files.
const LOG_FILES_MAX: usize = 32;

/// A close flushes if the log has so many bytes for each keyspace with unflushed writes. Less is
/// replayed sooner than a flush has synced.
const CLOSED_LOG_BYTES_MAX: u64 = 256 << 10;

/// Flushes the logged `keyspaces` if the log has many files.
pub(crate) fn flush_at_open(
    keyspaces: &[Keyspace],
    parts: &FlushParts,
    control: &Arc<FlushControl>,
) {
    if parts.wal.files.count() >= LOG_FILES_MAX {
        flush_logged(keyspaces, parts, control);
    }
}

/// Flushes the logged `keyspaces` if the next open would have much to replay.
pub(crate) fn flush_at_close(
    keyspaces: &[Keyspace],
    parts: &FlushParts,
    control: &Arc<FlushControl>,
) {
    let count = keyspaces.iter().filter(|own| needs_log(own)).count();
    let bytes = parts.wal.files.live_bytes() + long(parts.wal.counters.queued_bytes());
    if bytes / long(count.max(1)) >= CLOSED_LOG_BYTES_MAX {
        flush_logged(keyspaces, parts, control);
    }
}

fn needs_log(keyspace: &Keyspace) -> bool {
    keyspace.is_logged() && keyspace.sources().logged_from().is_some()
}

fn flush_logged(keyspaces: &[Keyspace], parts: &FlushParts, control: &Arc<FlushControl>) {
    let Some(log) = keyspaces.iter().find_map(Keyspace::log) else {
        return;
    };
    let mut unflushed = keyspaces.iter().filter(|own| needs_log(own));
    let flushed = control
        .check()
        .and_then(|()| unflushed.try_for_each(|own| flush(own, log, parts, control)))
        .and_then(|()| log.remove_unneeded_files());
    if let Err(error) = flushed {
        tracing::warn!(%error, "cannot flush, so the next open replays the log");
    }
}

fn flush(
    keyspace: &Keyspace,
    log: &GroupCommit,
    parts: &FlushParts,
    control: &Arc<FlushControl>,
) -> Result<(), StorageError> {
    keyspace.freeze_even_if_closed();
    // Flushed data must never be ahead of the log.
    log.sync_queued()?;
    while let Some(mut flush) = Flush::begin(keyspace, parts, control) {
        while !flush.is_written() {
            flush.write_some()?;
            if flush.is_written() && flush.has_part() {
                flush.commit_part()?;
            }
        }
        let Some(bytes) = flush.commit(parts)? else {
            break;
        };
        control.counters().count_flush(bytes);
        keyspace.release_log();
    }
    Ok(())
}
