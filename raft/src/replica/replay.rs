//! Applies archived entries to a restored state, up to a point in time.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use bytes::Bytes;
use kelp_state::{
    ChainHash, CommandOpcode, Entry, EntryApplier, Epoch, GroupId, KnownFeatures, ReplicatedTime,
    Revision, StateView, SubBatch, collection_prefix_bytes, is_entry,
};
use kelp_storage::raft::LogEntry;
use kelp_storage::{IndexedBatch, Keyspace, ReadView, StorageError};

use super::archive::ENTRY_REVISIONS;
use super::restore::RestoreError;
use super::shard::convert::child_records;

/// Longer than a usual flush.
const STALL_CHECK_PAUSE: Duration = Duration::from_secs(5);
/// Ten minutes. A compaction that takes longer has no disk space.
const STALL_CHECKS_MAX: usize = 120;

/// The last change that a restore keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The change with this revision.
    Revision(Revision),
    /// The last entry at or before this Unix time, in milliseconds.
    Time(u64),
}

/// A restored state that takes further entries.
pub struct Replay {
    keyspace: Keyspace,
    applier: EntryApplier,
    known: KnownFeatures,
    /// The last revision that was applied. It may be within an entry.
    revision: Revision,
}

/// A replay whose writes stay in memory and are dropped. It finds the hash behind a restore's end.
pub struct Trial {
    view: ReadView,
    batch: IndexedBatch,
    applier: EntryApplier,
    known: KnownFeatures,
}

impl Replay {
    pub(super) fn new(keyspace: Keyspace, known: KnownFeatures) -> Result<Self, RestoreError> {
        keyspace.group_keys_by(collection_prefix_bytes);
        let applier = EntryApplier::load(&keyspace.view())?;
        Ok(Self {
            revision: applier.last_revision(),
            keyspace,
            applier,
            known,
        })
    }

    /// The last revision that the state has.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The Unix time of its last entry, in milliseconds.
    pub fn time_ms(&self) -> u64 {
        self.applier.time().unix_millis()
    }

    /// The hash over all entries and their results.
    pub fn chain_hash(&self) -> ChainHash {
        self.applier.chain_hash()
    }

    /// Its newest epoch.
    pub fn epoch(&self) -> Option<Epoch> {
        self.applier.epoch()
    }

    /// Whether `until` is reached before, within or with the next entry.
    pub fn ends_at(&self, entry: &LogEntry, until: Until) -> bool {
        match until {
            Until::Time(last) => self.time_of(entry).is_some_and(|time| time > last),
            Until::Revision(last) => last.get() <= self.revision.get() + ENTRY_REVISIONS,
        }
    }

    /// Begins a trial from the current state.
    pub fn trial(&self) -> Trial {
        Trial {
            view: self.keyspace.view(),
            batch: IndexedBatch::sharing_buffers(),
            applier: self.applier.clone(),
            known: self.known,
        }
    }

    /// Applies as much of the next entry as `until` allows. Returns false if `until` is reached;
    /// no further entry may be given then.
    pub fn apply(&mut self, entry: &LogEntry, until: Option<Until>) -> Result<bool, RestoreError> {
        self.known.check(self.applier.features())?;
        let (mut payload, mut revisions) = (entry.payload.clone(), ENTRY_REVISIONS);
        match until {
            Some(until @ Until::Time(_)) if self.ends_at(entry, until) => return Ok(false),
            Some(Until::Revision(last)) => {
                revisions = revisions.min(last.get().saturating_sub(self.revision.get()));
                if revisions == 0 {
                    return Ok(false);
                }
                payload = first_commands(payload, revisions);
            }
            _ => {}
        }
        self.wait_for_write_stall()?;
        let (view, mut batch) = (self.keyspace.view(), IndexedBatch::sharing_buffers());
        self.applier
            .apply(entry.position(), &payload, &view, &mut batch)?;
        self.keyspace.write(batch.into_batch())?;
        self.revision = Revision::new(self.revision.get() + revisions);
        Ok(until != Some(Until::Revision(self.revision)))
    }

    /// Continues as `child`, from a state that ends with its suspension.
    pub fn enter_child(&mut self, child: GroupId) -> Result<(), RestoreError> {
        let records = child_records(&StateView::new(self.keyspace.view()), child)?;
        let lacks = || {
            RestoreError::Shard(format!(
                "the parent's archive lacks the split into shard {child}"
            ))
        };
        self.keyspace.write(records.ok_or_else(lacks)?)?;
        self.applier = EntryApplier::load(&self.keyspace.view())?;
        Ok(())
    }

    /// The Unix time after `entry`; `None` for a blank or a membership, which have no time.
    fn time_of(&self, entry: &LogEntry) -> Option<u64> {
        let (now, decoded) = (self.applier.time(), Entry::decode(&entry.payload).ok()?);
        let mut commands = decoded
            .sub_batches
            .iter()
            .flat_map(SubBatch::commands)
            .flatten();
        // It corrects its own time too, unless apply skips it as a duplicate.
        if commands.any(|command| command.head.opcode == CommandOpcode::SET_UNIX_OFFSET) {
            let mut trial = self.trial();
            // The replay reports a failure when it applies the entry.
            trial.apply(entry).ok()?;
            return Some(trial.applier.time().unix_millis());
        }
        let clock = now.clock.max(decoded.stamp);
        Some(ReplicatedTime { clock, ..now }.unix_millis())
    }

    /// A write to the state never waits by itself.
    fn wait_for_write_stall(&self) -> Result<(), StorageError> {
        if self.keyspace.has_room_unthrottled() {
            return Ok(());
        }
        let (sender, ended) = mpsc::channel();
        self.keyspace.on_room(Box::new(move || {
            let _receiver_waits = sender.send(());
        }));
        for _ in 0..STALL_CHECKS_MAX {
            match ended.recv_timeout(STALL_CHECK_PAUSE) {
                // On a full disk the stall would never end. This reports the next flush that fails.
                Err(RecvTimeoutError::Timeout) => self.keyspace.flush_and_wait()?,
                ended => return ended.map_err(|_| StorageError::Closed),
            }
        }
        Err(StorageError::Stalled)
    }
}

impl Trial {
    /// The writes of a segment are usually a tenth of this. A restore may run in a small container.
    const BYTES_MAX: usize = 256 << 20;

    /// Applies the next entry. Returns false if it cannot, because the writes so far take too much
    /// memory or a newer release wrote the entry.
    pub fn apply(&mut self, entry: &LogEntry) -> Result<bool, RestoreError> {
        let is_known = self.known.check(self.applier.features()).is_ok();
        if !is_known || self.batch.bytes() > Self::BYTES_MAX {
            return Ok(false);
        }
        self.applier.apply(
            entry.position(),
            &entry.payload,
            &self.view,
            &mut self.batch,
        )?;
        Ok(true)
    }

    /// The hash over all entries and their results.
    pub fn chain_hash(&self) -> ChainHash {
        self.applier.chain_hash()
    }

    /// The newest epoch.
    pub fn epoch(&self) -> Option<Epoch> {
        self.applier.epoch()
    }

    pub(super) fn revision(&self) -> Revision {
        self.applier.last_revision()
    }
}

/// The entry with only its first `count` commands. Each command has one revision.
fn first_commands(payload: Bytes, mut count: u64) -> Bytes {
    let is_cut = count < ENTRY_REVISIONS && is_entry(&payload);
    // Apply reports an entry that cannot be read.
    let Some(Ok(mut entry)) = is_cut.then(|| Entry::decode(&payload)) else {
        return payload;
    };
    entry.sub_batches.retain_mut(|sub_batch| {
        let kept = u32::try_from(count).unwrap_or(u32::MAX);
        sub_batch.command_count = sub_batch.command_count.min(kept);
        count -= u64::from(sub_batch.command_count);
        kept > 0
    });
    entry.encode()
}

#[cfg(test)]
mod tests {
    use kelp_state::testing::{KNOWN_FEATURES, SteppedDatabase, entry, id, position};
    use kelp_state::{Operation, StateReader};
    use kelp_storage::raft::LogPosition;
    use kelp_storage::testing::MemFs;

    use super::*;
    use crate::testing::{put, sub_batch};

    #[test]
    fn an_entry_that_corrects_the_unix_time_has_the_corrected_time() {
        let opened = SteppedDatabase::on(MemFs::new());
        let state = StateReader::open(&opened.database, GroupId::new(0)).unwrap();
        let mut replay = Replay::new(state.keyspace().clone(), KNOWN_FEATURES).unwrap();
        let at = |index, stamp, operations: &[Operation]| {
            let payload = entry(stamp, vec![sub_batch(id(1, 1, index + 1), operations)]);
            let LogPosition { index, term } = position(1, 1, index);
            LogEntry {
                index,
                term,
                payload,
            }
        };
        let version = KNOWN_FEATURES.newest;
        let first = at(0, 1_000, &[Operation::RaiseFeatures { version }]);
        replay.apply(&first, None).unwrap();

        let correction = Operation::SetUnixOffset { millis: 5_000 };
        let second = at(1, 2_000, &[correction, put("key", "value")]);
        assert!(replay.ends_at(&second, Until::Time(6_999)));
        assert!(replay.apply(&second, Some(Until::Time(7_000))).unwrap());
        assert_eq!(replay.time_ms(), 7_000);
    }
}
