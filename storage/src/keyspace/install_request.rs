//! A request to replace a keyspace with a received snapshot.

use crate::base::error::StorageError;
use crate::keyspace::Keyspace;
use crate::tables::staged::StagedVersion;

/// Called once with the outcome.
pub(crate) type InstallCallback = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// A pending install. Dropping it reports that the database was closed.
pub(crate) struct InstallRequest {
    keyspace: Keyspace,
    staged: Option<StagedVersion>,
    answer: Option<InstallCallback>,
}

impl InstallRequest {
    pub(crate) fn new(keyspace: Keyspace, staged: StagedVersion, answer: InstallCallback) -> Self {
        Self {
            keyspace,
            staged: Some(staged),
            answer: Some(answer),
        }
    }

    pub(crate) fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    pub(crate) fn take_staged(&mut self) -> Option<StagedVersion> {
        self.staged.take()
    }

    pub(crate) fn is_of(&self, keyspace: &Keyspace) -> bool {
        self.keyspace.is(keyspace)
    }

    pub(crate) fn answer(mut self, result: Result<(), StorageError>) {
        if let Some(answer) = self.answer.take() {
            answer(result);
        }
    }
}

impl Drop for InstallRequest {
    fn drop(&mut self) {
        if let Some(answer) = self.answer.take() {
            answer(Err(StorageError::Closed));
        }
    }
}
