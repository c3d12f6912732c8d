//! Reads and changes the sync mode.

use super::Raft;
use crate::base::type_config::raft_node;
use crate::log::sync_mode::{SyncMode, SyncModeError, has_others};

impl Raft {
    /// The current sync mode; [`SyncMode::Always`] after a start.
    pub fn sync_mode(&self) -> SyncMode {
        self.inner.sync.mode()
    }

    /// Whether the log waits for an entry over [`ENTRY_BYTES_MAX`](kelp_state::ENTRY_BYTES_MAX), which
    /// takes long also on a healthy disk.
    pub fn is_syncing_large_entry(&self) -> bool {
        self.inner.sync.is_syncing_large_entry()
    }

    /// Sets the sync mode until the replica stops. A change syncs the log. While it is relaxed, no member
    /// can be added. Not cancel-safe.
    pub async fn set_sync_mode(&self, mode: SyncMode) -> Result<(), SyncModeError> {
        let _members = self.inner.changing_members.lock().await;
        if mode == self.sync_mode() {
            return Ok(());
        }
        let own = self.inner.links.node;
        let is_alone = self.inner.raft.with_raft_state(move |state| {
            let members = &state.membership_state;
            let (effective, committed) = (
                members.effective().membership(),
                members.committed().membership(),
            );
            effective.get_node(&raft_node(own)).is_some()
                && !has_others(effective, own)
                && !has_others(committed, own)
        });
        let is_alone = is_alone.await.map_err(|_| SyncModeError::Stopped)?;
        // Other shards rely on what this one has told them.
        if (!is_alone || self.slot_guard().served().is_some()) && mode != SyncMode::Always {
            return Err(SyncModeError::NotAlone);
        }
        self.inner
            .sync
            .set(mode)
            .await
            .map_err(SyncModeError::Storage)
    }

    /// Makes all applied entries durable, which they are already unless the mode is relaxed.
    pub async fn sync_applied(&self) -> Result<(), kelp_storage::StorageError> {
        match self.sync_mode() {
            SyncMode::Always => Ok(()),
            _ => self.inner.sync.sync().await,
        }
    }

    /// Syncs a relaxed log after the core has stopped, so that the next start is a clean one.
    pub(super) async fn end_relaxed_sync(&self) {
        if self.sync_mode() == SyncMode::Always {
            return;
        }
        let _members = self.inner.changing_members.lock().await;
        if let Err(error) = self.inner.sync.set(SyncMode::Always).await {
            tracing::warn!(%error, "cannot sync the log before the shutdown");
        }
    }
}
