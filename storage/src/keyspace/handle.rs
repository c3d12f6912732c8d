//! The state that belongs to one handle of a keyspace, not to the keyspace.
//!
//! The database owns its keyspaces, so the handles that the engine stores must not own the
//! database. Only those that are returned to the caller do.

use std::sync::Arc;

use super::{Keyspace, Shared};
use crate::base::durability::{Durability, WriteOptions};

#[derive(Clone, Default)]
pub(crate) struct Handle {
    /// For the writes that take no options.
    pub(crate) durability: Durability,
    /// Keeps the database open.
    pub(crate) _database: Option<Arc<dyn Send + Sync>>,
}

impl Keyspace {
    /// Returns another handle of this keyspace, whose writes wait for `durability` unless they
    /// are given options.
    #[must_use]
    pub fn with_durability(&self, durability: Durability) -> Self {
        let mut keyspace = self.clone();
        keyspace.handle.durability = durability;
        keyspace
    }

    /// The durability of the writes of this handle that take no options.
    pub fn durability(&self) -> Durability {
        self.handle.durability
    }

    pub(crate) fn write_options(&self) -> WriteOptions {
        WriteOptions::new(self.handle.durability)
    }

    pub(crate) fn with_handle(self, handle: Handle) -> Self {
        Self { handle, ..self }
    }

    /// A handle that does not keep the database open. Background jobs may hold only such handles.
    pub(crate) fn detached(&self) -> Self {
        Self::of(Arc::clone(&self.shared))
    }

    /// A detached handle of `shared`.
    pub(super) fn of(shared: Arc<Shared>) -> Self {
        let handle = Handle::default();
        Self { shared, handle }
    }
}
