//! Installs a received snapshot in place of a keyspace's contents.

use std::io;
use std::sync::Arc;

use kelp_seams::Completion;

use super::FlushParts;
use super::log_wait::LogWait;
use crate::base::error::StorageError;
use crate::keyspace::flush_control::FlushControl;
use crate::keyspace::install_request::InstallRequest;
use crate::log::wal::flusher::end_writing;
use crate::tables::catalog::Committed;

/// A pending install. It waits for the log to be durable, so that old log contents that contradict
/// the new state cannot reappear after it.
pub(super) struct Install {
    request: InstallRequest,
    log: LogWait,
}

impl Install {
    pub(super) fn begin(
        request: InstallRequest,
        parts: &FlushParts,
        control: &Arc<FlushControl>,
    ) -> Self {
        Self {
            request,
            log: LogWait::start(&parts.wal, control),
        }
    }

    pub(super) fn log(&self) -> &LogWait {
        &self.log
    }

    /// Returns the request with the log's error.
    pub(super) fn refuse(self, error: StorageError) -> (InstallRequest, Result<(), StorageError>) {
        (self.request, Err(error))
    }

    /// Commits the staged state and returns the outcome. The caller must run `completions`.
    pub(super) fn commit(
        mut self,
        parts: &FlushParts,
        completions: &mut Vec<Completion>,
    ) -> (InstallRequest, Result<(), StorageError>) {
        let Some(staged) = self.request.take_staged() else {
            return (self.request, Err(StorageError::Closed));
        };
        let keyspace = self.request.keyspace();
        let replacement = keyspace.replace();
        let (old, newest) = (keyspace.sources().version().id(), replacement.newest());
        let publish = |version: &Arc<_>| replacement.publish(version);
        let result = match parts.catalog.replace(old, staged, newest, publish) {
            Ok(Committed::Published(_)) => Ok(()),
            // The ID was read under the writer lock, so no clear came in between.
            Ok(Committed::Declined) => Err(StorageError::KeyspaceDropped),
            Err(error) => {
                // Later writes build on the old state, so no crash may bring back the new one.
                if let Err(doubt) = parts.catalog.settle()
                    && keyspace.is_logged()
                {
                    tracing::error!(%doubt, "an install has an unknown outcome, the database is poisoned");
                    let doubt = io::Error::other(doubt);
                    completions.extend(end_writing(&parts.wal, Vec::new(), doubt));
                }
                Err(error)
            }
        };
        // Writers resume only now, when it is certain which state they build on.
        drop(replacement);
        (self.request, result)
    }
}
