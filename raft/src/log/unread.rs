//! Keeps the payloads of committed entries in the log until they are applied.
//!
//! openraft collects the entries of each commit, however many, and reads 1,024 further entries ahead
//! of the state machine, without a limit of bytes. So it gets them without their commands, and the
//! state machine reads those in bounded pieces. Memberships stay, because openraft uses them.

use std::io;
use std::vec;

use bytes::Bytes;

use super::store::{LogStore, READ_BYTES_MAX};
use crate::base::type_config::{EntryBytes, LogPayload, RaftEntry};

/// Drops the commands of `entry`. No real entry is empty.
pub(super) fn without_commands(mut entry: RaftEntry) -> RaftEntry {
    if let LogPayload::Normal(commands) = &mut entry.payload {
        *commands = EntryBytes(Bytes::new());
    }
    entry
}

/// The piece of the log that is being applied.
#[derive(Default)]
pub(crate) struct Payloads {
    piece: vec::IntoIter<RaftEntry>,
}

impl Payloads {
    /// Returns `entry` with its commands. Call it in the order of the log; `following` is how many
    /// further entries are worth reading now.
    pub(crate) async fn complete(
        &mut self,
        store: &LogStore,
        entry: RaftEntry,
        following: usize,
    ) -> Result<RaftEntry, io::Error> {
        if !matches!(&entry.payload, LogPayload::Normal(commands) if commands.0.is_empty()) {
            return Ok(entry);
        }
        let id = entry.log_id;
        if let Some(whole) = self.piece.find(|whole| whole.log_id == id) {
            return Ok(whole);
        }
        let end = (id.index + 1).saturating_add(u64::try_from(following).unwrap_or(u64::MAX));
        self.piece = store.read(id.index..end, READ_BYTES_MAX).await?.into_iter();
        let whole = self.piece.next().filter(|whole| whole.log_id == id);
        whole.ok_or_else(|| io::Error::other(format!("entry {} is missing from the log", id.index)))
    }
}
