//! Removes old generations, and what only they need.
//!
//! A backup reuses tables while pruning removes them, and a store has no locks. So each writes a
//! marker and then lists those of the other, and at least one of them sees the other:
//!
//! ```text
//! backup    write pending/  -> list pruning/, wait while there is one -> list tables/ and reuse them
//! pruning   write pruning/  -> list pending/, then generations/       -> remove the other tables
//! ```
//!
//! A pruning marker is a lease, so that a process that dies does not block backups. Both sides
//! measure it on their own monotonic clocks.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::time::Duration;

use crate::error::{RepositoryError, Result};
use crate::generation::{table_in, table_name};
use crate::repository::{GENERATIONS, LOG, PENDING, PRUNING, Repository, TABLES, pause};
use crate::segment::SegmentName;
use crate::shard::ORIGIN;

/// Tables are removed for this long under one marker.
const LEASE: Duration = Duration::from_secs(10);

/// A marker that a backup has seen for this long is of a process that has died. It leaves the
/// last removal of a lease 40 s, and is below the minute for which a node keeps an idle backup.
pub(crate) const LEASE_WAIT: Duration = Duration::from_secs(50);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// An unfinished backup is given up after this long.
const PENDING_MILLIS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// The tables of the lists that were read. A list never changes.
#[derive(Default)]
struct UsedTables {
    lists: BTreeSet<String>,
    tables: BTreeSet<String>,
}

impl Repository {
    /// Keeps the newest `keep` generations, those that a new shard builds on, and the archive from
    /// the oldest of them on. Returns how many generations were removed.
    pub fn prune(&self, keep: NonZeroUsize) -> Result<usize> {
        let names = self.generations()?;
        let mut old_count = names.len().saturating_sub(keep.get());
        if let Some(needed) = self.needed_by_children()? {
            let base = names.iter().rposition(|name| name.revision <= needed);
            old_count = old_count.min(base.unwrap_or(0));
        }
        let (old, kept) = names.split_at(old_count);
        let mut origin = self.origin()?;
        if origin.take_if(|_| !old.is_empty()).is_some() {
            self.store.remove(ORIGIN)?;
        }
        for name in old {
            self.store.remove(&format!("{GENERATIONS}/{name}"))?;
        }
        if let Some(oldest) = kept.first().filter(|_| origin.is_none()) {
            let bound = SegmentName::bound(oldest.revision);
            let objects = self.store.list(LOG, "")?.into_iter();
            for object in objects.take_while(|object| object.name < bound) {
                // A partial file has the name of its segment first.
                let name = object.name.split_inclusive(".log").next();
                if name.and_then(SegmentName::parse).is_some() {
                    self.store.remove(&format!("{LOG}/{}", object.name))?;
                }
            }
        }
        // Most lists are read before the lease begins.
        let mut used = UsedTables::default();
        self.read_lists(&mut used)?;
        while !self.remove_unused_tables(&mut used)? {}
        Ok(old.len())
    }

    /// Returns when no pruning that may have missed the caller's pending marker is running.
    pub(crate) fn wait_for_pruning(&self) -> Result<()> {
        let list = || {
            let names = self
                .store
                .list(PRUNING, "")?
                .into_iter()
                .map(|object| object.name);
            let is_marker = |name: &String| u64::from_str_radix(name, 16).is_ok();
            Ok::<BTreeSet<_>, RepositoryError>(names.filter(is_marker).collect())
        };
        let mut markers = list()?;
        let end = self.clock.monotonic() + LEASE_WAIT;
        while !markers.is_empty() && self.clock.monotonic() < end {
            pause(POLL_INTERVAL);
            markers = &markers & &list()?;
        }
        let mut dead = markers.iter();
        dead.try_for_each(|name| self.store.remove(&format!("{PRUNING}/{name}")))
    }

    /// Returns false if the lease has ended before all were removed.
    fn remove_unused_tables(&self, used: &mut UsedTables) -> Result<bool> {
        let marker = format!("{PRUNING}/{:016x}", self.rng.next_u64());
        let end = self.clock.monotonic() + LEASE;
        self.store.put(&marker, b"\n")?;
        let removed = self.unused_tables(used).and_then(|unused| {
            for (count, name) in unused.iter().enumerate() {
                match self.clock.monotonic() {
                    now if now < end => self.store.remove(&format!("{TABLES}/{name}"))?,
                    _ if count > 0 => return Ok(false),
                    _ => {
                        let text = format!("{} lists too slowly to remove old tables", self.target);
                        return Err(RepositoryError::Unavailable(text));
                    }
                }
            }
            Ok(true)
        });
        self.store.remove(&marker)?;
        removed
    }

    fn read_lists(&self, used: &mut UsedTables) -> Result<()> {
        let now = self.clock.wall().get();
        let mut add = |object: &str| {
            if used.lists.contains(object) {
                return Ok(());
            }
            let generation = self.read_generation(object)?;
            if let Some(generation) = generation {
                used.tables
                    .extend(generation.files()?.iter().map(table_name));
                used.lists.insert(object.to_owned());
            }
            Ok::<_, RepositoryError>(())
        };
        // A backup writes its generation before it removes its marker, so these come first.
        for object in self.store.list(PENDING, "")? {
            let name = format!("{PENDING}/{}", object.name);
            let begun = object
                .name
                .split_once('-')
                .and_then(|(time, _)| time.parse::<u64>().ok());
            match begun {
                Some(begun) if now.saturating_sub(begun) > PENDING_MILLIS_MAX => {
                    self.store.remove(&name)?;
                }
                Some(_) if !object.name.contains('.') => add(&name)?,
                _ => {}
            }
        }
        for name in self.generations()? {
            add(&format!("{GENERATIONS}/{name}"))?;
        }
        Ok(())
    }

    fn unused_tables(&self, used: &mut UsedTables) -> Result<Vec<String>> {
        self.read_lists(used)?;
        let names = self
            .store
            .list(TABLES, "")?
            .into_iter()
            .map(|object| object.name);
        let is_unused =
            |name: &String| table_in(name).is_some_and(|table| !used.tables.contains(table));
        Ok(names.filter(is_unused).collect())
    }
}
