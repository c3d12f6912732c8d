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

pub(crate) mod lease;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::BoxFuture;

use self::lease::Lease;
use crate::error::{RepositoryError, Result};
use crate::generation::{GenerationName, table_in, table_name};
use crate::inventory::{Damage, Faults, Scope};
use crate::repository::{CLAIMS, GENERATIONS, LOG, PENDING, POSITIONS, PRUNING, TABLES};
use crate::retention::Retention;
use crate::segment::SegmentName;
use crate::shard::ORIGIN;
use crate::writer::Writer;

/// Tables are removed for this long under one marker.
pub(crate) const LEASE: Duration = Duration::from_secs(10);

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

impl RepositoryError {
    /// Whether it is about the bytes of a table, which no listing shows.
    pub fn is_damaged_table(&self) -> bool {
        matches!(self, Self::Damaged { object, .. } if object.rsplit('/').nth(1) == Some(TABLES))
    }
}

impl Writer {
    /// Removes the generations that `retention` does not keep and no new shard builds on, and the
    /// archive before the oldest one that stays. Returns how many generations were removed.
    ///
    /// # Errors
    /// [`RepositoryError::Damaged`] if generations stay because a later one has a damaged table, or
    /// tables stay because a list that stays cannot be read. All else is removed then.
    pub fn prune(&self, retention: Retention) -> BoxFuture<'_, Result<usize>> {
        Box::pin(async move {
            let repository = &self.repository;
            let (old, kept, damage) = self.sort_out_checked(retention).await?;
            self.check_owner().await?;
            let mut has_origin = repository.origin().await?.is_some();
            if has_origin && old.first().is_some_and(|old| Some(old) < kept.first()) {
                repository.remove(ORIGIN).await?;
                has_origin = false;
            }
            for name in &old {
                repository.remove(&format!("{GENERATIONS}/{name}")).await?;
            }
            if let Some(oldest) = kept.first().filter(|_| !has_origin) {
                self.remove_segments_before(*oldest).await?;
            }
            self.remove_leftovers(&kept).await?;
            // Most lists are read before the lease begins.
            let mut used = UsedTables::default();
            if !self.unused_tables(&mut used).await?.is_empty() {
                while !self.remove_unused_tables(&mut used).await? {}
            }
            damage.map_or(Ok(old.len()), |damage| Err(damage.into()))
        })
    }

    /// The generations that go and those that stay. A listing does not show damaged bytes, and later
    /// generations reuse a damaged table. So this first reads the tables on which the oldest one that
    /// stays depends, and the last one that goes does not. That reads each table about once.
    async fn sort_out_checked(
        &self,
        retention: Retention,
    ) -> Result<(Vec<GenerationName>, Vec<GenerationName>, Option<Damage>)> {
        let repository = &self.repository;
        let (mut faults, mut checked) = (Faults::new(), BTreeSet::new());
        loop {
            let inventory = repository.inventory_with(Scope::All, &faults).await?;
            let needed = repository.needed_by_children().await?;
            let sorted =
                repository.compute(move || (inventory.sort_out(retention, needed), inventory));
            let ((old, kept), inventory) = sorted.await?;
            let known_count = faults.len();
            for file in inventory.tables_gained_after(&old)? {
                if checked.insert(table_name(&file)) {
                    match repository.read_table(&file, |_, _| Ok(())).await {
                        Err(RepositoryError::Damaged { object, fault }) => {
                            faults.insert(object, fault);
                        }
                        read => read?,
                    }
                }
            }
            if faults.len() == known_count {
                // Another pruning may have removed the table with its generation.
                let damage = inventory.listed.into_iter().filter_map(|own| own.damage);
                let damage = damage.rev().find(|own| faults.contains_key(&own.object));
                return Ok((old, kept, damage));
            }
        }
    }

    /// Returns when no pruning that may have missed the caller's pending marker is running.
    pub(crate) fn wait_for_pruning(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let repository = &self.repository;
            let mut markers = self.pruning_markers().await?;
            let end = repository.clock.monotonic() + LEASE_WAIT;
            while !markers.is_empty() && repository.clock.monotonic() < end {
                repository.store.pause(POLL_INTERVAL).await?;
                markers = &markers & &self.pruning_markers().await?;
            }
            for dead in markers {
                repository.remove(&format!("{PRUNING}/{dead}")).await?;
            }
            Ok(())
        })
    }

    async fn pruning_markers(&self) -> Result<BTreeSet<String>> {
        let names = self
            .repository
            .list(PRUNING, "")
            .await?
            .into_iter()
            .map(|object| object.name);
        Ok(names
            .filter(|name| u64::from_str_radix(name, 16).is_ok())
            .collect())
    }

    async fn remove_segments_before(&self, oldest: GenerationName) -> Result<()> {
        let bound = SegmentName::bound(oldest.revision);
        for object in self.repository.list(LOG, "").await? {
            // A partial file has the name of its segment first.
            let name = object.name.split_inclusive(".log").next();
            if object.name < bound && name.and_then(SegmentName::parse).is_some() {
                self.repository
                    .remove(&format!("{LOG}/{}", object.name))
                    .await?;
            }
        }
        Ok(())
    }

    /// The positions of generations that are gone, and the claims of processes that have died.
    async fn remove_leftovers(&self, kept: &[GenerationName]) -> Result<()> {
        let repository = &self.repository;
        for object in repository.list(POSITIONS, "").await? {
            let name = GenerationName::parse(&object.name.replace(".pos", ".gen"));
            if name.is_some_and(|name| Some(&name) < kept.last() && !kept.contains(&name)) {
                repository
                    .remove(&format!("{POSITIONS}/{}", object.name))
                    .await?;
            }
        }
        for object in repository.list(CLAIMS, "").await? {
            let random = object.name.rsplit('-').next().filter(|own| own.len() == 16);
            if !kept.is_empty() && random.is_some_and(|own| u64::from_str_radix(own, 16).is_ok()) {
                repository
                    .remove(&format!("{CLAIMS}/{}", object.name))
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns false if the lease has ended before all were removed.
    async fn remove_unused_tables(&self, used: &mut UsedTables) -> Result<bool> {
        let repository = &self.repository;
        let end = repository.clock.monotonic() + LEASE;
        let mut lease = Lease::new(repository);
        let removed = async {
            lease.begin().await?;
            for (count, name) in self.unused_tables(used).await?.iter().enumerate() {
                match repository.clock.monotonic() {
                    now if now < end => lease.remove_table(name).await?,
                    _ if count > 0 => return Ok(false),
                    _ => {
                        let text = format!(
                            "{} lists too slowly to remove old tables",
                            repository.target()
                        );
                        return Err(RepositoryError::Unavailable(text));
                    }
                }
            }
            Ok(true)
        };
        let removed = removed.await;
        lease.end().await?;
        removed
    }

    async fn read_lists(&self, used: &mut UsedTables) -> Result<()> {
        let (repository, now) = (&self.repository, self.repository.clock.wall().get());
        // A backup writes its generation before it removes its marker, so these come first.
        for object in repository.list(PENDING, "").await? {
            let name = format!("{PENDING}/{}", object.name);
            let begun = object
                .name
                .split_once('-')
                .and_then(|(time, _)| time.parse::<u64>().ok());
            match begun {
                Some(begun) if now.saturating_sub(begun) > PENDING_MILLIS_MAX => {
                    repository.remove(&name).await?;
                }
                Some(_) if !object.name.contains('.') => self.read_list(name, used).await?,
                _ => {}
            }
        }
        for name in repository.generations().await? {
            self.read_list(format!("{GENERATIONS}/{name}"), used)
                .await?;
        }
        Ok(())
    }

    async fn read_list(&self, object: String, used: &mut UsedTables) -> Result<()> {
        if !used.lists.contains(&object)
            && let Some(generation) = self.repository.read_generation(&object).await?
        {
            used.tables
                .extend(generation.files()?.iter().map(table_name));
            used.lists.insert(object);
        }
        Ok(())
    }

    async fn unused_tables(&self, used: &mut UsedTables) -> Result<Vec<String>> {
        self.read_lists(used).await?;
        let names = self
            .repository
            .list(TABLES, "")
            .await?
            .into_iter()
            .map(|object| object.name);
        let is_unused =
            |name: &String| table_in(name).is_some_and(|table| !used.tables.contains(table));
        Ok(names.filter(is_unused).collect())
    }
}
