//! Copies the newest version of each key into a new memtable, which takes the place of the old one.

use std::sync::Arc;

use super::{Memtable, Ordering};

/// What a memtable holds, in the measure of [`Memtable::bytes`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contents {
    /// The keys and deleted ranges that a rebuild has to visit.
    pub(crate) live_count: usize,
    /// What a rebuild keeps at most.
    pub(crate) live_bytes: usize,
    /// The versions that have a newer one.
    pub(crate) old_bytes: usize,
    /// What earlier rebuilds have dropped.
    pub(crate) dropped_bytes: usize,
}

impl Memtable {
    /// The caller is the only writer.
    pub(crate) fn contents(&self) -> Contents {
        let old_bytes = self.old_bytes.load(Ordering::Relaxed);
        Contents {
            live_count: self.key_count() + self.ranges.part_count(),
            live_bytes: self.bytes() - old_bytes,
            old_bytes,
            dropped_bytes: self.dropped_bytes,
        }
    }

    /// A memtable for the same writes, which has only the newest state. Tombstones stay, as they
    /// hide older sources. The caller is the only writer and has published everything.
    ///
    /// # Panics
    /// If a write was logged: a replay of the log would need the memory that the rebuild saves.
    pub(crate) fn rebuilt(&self) -> Self {
        assert!(self.logged_from().is_none(), "a logged memtable is flushed");
        let published = self.published();
        let mut new = self.similar(self.start, Arc::clone(&self.reclaimer));
        if let Some(group_of) = self.order.group_of.get() {
            new.group_keys_by(*group_of);
        }
        let (ranges, mut bytes) = self.ranges.newest_only();
        new.ranges = ranges;
        let mut writer = new.versions.writer(false, false);
        for position in self.versions.newest_positions() {
            let version = self.versions.at(position).to_new();
            let written = version.trailer.sequence();
            if !self.ranges.is_deleted(version.key, written, published) {
                bytes += new.push(&mut writer, version, None);
            }
        }
        drop(writer);
        let entries = new.key_count() + new.ranges.part_count();
        new.entries.store(entries, Ordering::Relaxed);
        new.bytes.store(bytes, Ordering::Relaxed);
        new.expires.store(self.expires(), Ordering::Release);
        new.dropped_bytes = self.dropped_bytes + self.bytes().saturating_sub(bytes);
        new.set_weight(self.weight());
        new.publish(published);
        new
    }
}
