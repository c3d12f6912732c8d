//! Replaces the whole contents of a keyspace.

use std::sync::Arc;

use super::{Keyspace, Sources};
use crate::base::sync::MutexGuard;
use crate::entries::sequence_number::SequenceNumber;
use crate::log::wal::keyspaces::KeyspaceMark;
use crate::tables::version::Version;

impl Keyspace {
    /// Blocks writers until the returned guard is dropped.
    pub(crate) fn replace(&self) -> Replacement<'_> {
        Replacement {
            keyspace: self,
            _writer: self.shared.lock_writer(),
        }
    }
}

/// A guard that blocks writers while a keyspace's contents are replaced.
pub(crate) struct Replacement<'a> {
    keyspace: &'a Keyspace,
    _writer: MutexGuard<'a, ()>,
}

impl Replacement<'_> {
    /// The number of the last write.
    pub(crate) fn newest(&self) -> SequenceNumber {
        self.keyspace.sources().active().published()
    }

    /// Replaces all sources with `version`, which must end at or after the last write.
    pub(crate) fn publish(&self, version: &Arc<Version>) {
        let shared = &self.keyspace.shared;
        let last = version.last_sequence();
        if let Some(log) = &shared.log {
            let mut queue = log.wal().lock();
            queue
                .keyspaces
                .forget(self.keyspace.sources().version().id());
            let mark = KeyspaceMark {
                last,
                needed_from: None,
            };
            queue.keyspaces.set(version.id(), mark);
        }
        shared.recent.note_replaced();
        let reclaimer = shared.control.reclaimer();
        self.keyspace.replace_sources(|_| {
            Sources::new(Arc::clone(version), last, reclaimer).cached_in(&shared.rows)
        });
    }
}
