//! The start after a process that had a relaxed sync mode and did not shut down.

use kelp_state::{LogIndex, NodeId};
use kelp_storage::raft::LogEntry;

use crate::base::error::StartError;
use crate::base::payload;
use crate::base::type_config::LogPayload;
use crate::log::store::{LogStore, READ_BYTES_MAX};
use crate::log::sync_mode::{SYNCED_EVERY, has_others};
use crate::rpc::message::Meta;

/// Fills all indexes that lost entries may have had with blank entries, and commits the log, which
/// its only member may do by itself. The caller syncs it.
pub(super) async fn skip_lost_indexes(
    store: &LogStore,
    state: &Meta,
    own: NodeId,
) -> Result<(), StartError> {
    let log = &store.log;
    let Some(last) = log.last().or(log.purged()) else {
        return Ok(());
    };
    // An older release ignores the marker, and may have added members since.
    if !is_alone(store, state, last.index, own).await? {
        return Ok(());
    }
    tracing::warn!(
        last = %last.index,
        "the node was not shut down and had a relaxed sync mode: if the machine failed, its last writes may be lost"
    );
    let first = last.index.next().get();
    let blanks = (first..=first.next_multiple_of(SYNCED_EVERY)).map(|index| LogEntry {
        index: LogIndex::new(index),
        term: last.term,
        payload: payload::encode(&LogPayload::Blank),
    });
    // A failure poisons the log, so the caller's sync reports it.
    log.append(blanks.collect(), Box::new(drop))?;
    Ok(log.put_committed(log.last().unwrap_or(last))?)
}

/// Whether neither the state nor a later entry has another member.
async fn is_alone(
    store: &LogStore,
    state: &Meta,
    last: LogIndex,
    own: NodeId,
) -> Result<bool, StartError> {
    let mut next = state.last_log_id.map_or(0, |applied| applied.index + 1);
    loop {
        let entries = store.read(next..last.next().get(), READ_BYTES_MAX).await;
        let entries = entries.map_err(|error| StartError::Corrupt(error.to_string()))?;
        if entries.is_empty() {
            return Ok(!has_others(state.last_membership.membership(), own));
        }
        for entry in entries {
            if matches!(&entry.payload, LogPayload::Membership(members) if has_others(members, own))
            {
                return Ok(false);
            }
            next = entry.log_id.index + 1;
        }
    }
}
