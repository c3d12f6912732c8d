//! The keyspaces that have tables, ordered by their need for compaction.
//!
//! A keyspace is rated when its tables change. A rating also depends on the time and on the free
//! disk space, so each pick rates a fixed number of other keyspaces again, and a poll rates all
//! whose values expire.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelp_seams::WallMillis;

use super::CompactionOptions;
use super::debt::debt;
use super::pick::{Compaction, RoundRobin, pick};
use super::shape::{Score, shape};
use super::tiered::pick_tiered;
use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::keyspace::notices::HandleId;
use crate::keyspace::subject::Subject;
use crate::tables::catalog::CompactionStyle;
use crate::tables::table::Table;
use crate::tables::version::Version;
use crate::upkeep::rotation::{REVISITS_MAX, Rotation};

/// A compaction, with its keyspace and the version that it was picked from.
pub(super) type Picked = (Arc<dyn Subject>, Arc<Version>, Compaction<Table>);

/// Holds no version, so it keeps no file on disk.
///
/// Invariant: `by_score`, `by_level_0`, `expiring` and `debt` are derived from `entries`.
pub(super) struct Candidates {
    options: CompactionOptions,
    entries: BTreeMap<HandleId, Entry>,
    by_score: BTreeSet<(Score, HandleId)>,
    by_level_0: BTreeSet<(Reverse<usize>, HandleId)>,
    expiring: BTreeSet<HandleId>,
    debt: u64,
    /// The keyspaces to rate before the next pick.
    outdated: BTreeSet<HandleId>,
    revisits: Rotation,
}

struct Entry {
    subject: Arc<dyn Subject>,
    /// The incarnation that the other fields describe.
    id: KeyspaceId,
    rotation: RoundRobin,
    /// Set by a corrupt input, until the database closes.
    halted: Option<StorageError>,
    level_0_tables: usize,
    /// `None` if there is nothing to do.
    score: Option<Score>,
    debt: u64,
}

impl Candidates {
    pub(super) fn new(options: CompactionOptions) -> Self {
        Self {
            options,
            entries: BTreeMap::new(),
            by_score: BTreeSet::new(),
            by_level_0: BTreeSet::new(),
            expiring: BTreeSet::new(),
            debt: 0,
            outdated: BTreeSet::new(),
            revisits: Rotation::default(),
        }
    }

    /// Records that the tables of `subject` have changed.
    pub(super) fn note(&mut self, subject: Arc<dyn Subject>) {
        let (handle, version) = (subject.handle_id(), subject.version());
        let known = self.remove(handle);
        if version.is_empty() {
            return;
        }
        let known = known.filter(|entry| entry.id == version.id());
        let mut entry = known.unwrap_or_else(|| Entry {
            subject,
            id: version.id(),
            rotation: RoundRobin::default(),
            halted: None,
            level_0_tables: 0,
            score: None,
            debt: 0,
        });
        entry.level_0_tables = version.level(0).len();
        self.insert(entry, &version);
        self.outdated.insert(handle);
    }

    /// Has the next pick rate all keyspaces whose values expire.
    pub(super) fn poll_expiry(&mut self) {
        self.outdated.extend(&self.expiring);
    }

    /// The most urgent compaction of all keyspaces. `fitted` are the options for the free space.
    pub(super) fn pick(&mut self, fitted: &CompactionOptions) -> Option<Picked> {
        let mut outdated = std::mem::take(&mut self.outdated);
        outdated.extend(self.revisits.next_few(&self.entries));
        for handle in outdated {
            self.rate(handle, fitted);
        }
        loop {
            let (_, handle) = *self.by_score.last()?;
            // Without a result, the keyspace leaves `by_score`.
            if let Some(picked) = self.rate(handle, fitted) {
                return Some(picked);
            }
        }
    }

    /// The few keyspaces with the most tables in level 0, except halted ones.
    pub(super) fn fullest_in_level_0(&self) -> impl Iterator<Item = &Arc<dyn Subject>> {
        let fullest = self.by_level_0.iter().take(REVISITS_MAX);
        let entries = fullest.filter_map(|(_, handle)| self.entries.get(handle));
        let active = entries.filter(|entry| entry.halted.is_none());
        active.map(|entry| &entry.subject)
    }

    pub(super) fn subjects(&self) -> impl Iterator<Item = &Arc<dyn Subject>> {
        self.entries.values().map(|entry| &entry.subject)
    }

    /// The bytes to merge in all keyspaces, as last rated.
    pub(super) fn debt(&self) -> u64 {
        self.debt
    }

    pub(super) fn has_expiring_values(&self) -> bool {
        !self.expiring.is_empty()
    }

    /// Records a finished compaction.
    pub(super) fn done(&mut self, handle: HandleId, compaction: &Compaction<Table>) {
        if let Some(entry) = self.entries.get_mut(&handle) {
            entry.rotation.done(compaction);
        }
    }

    /// Picks nothing more from incarnation `id`.
    pub(super) fn halt(&mut self, handle: HandleId, id: KeyspaceId, error: StorageError) {
        if let Some(entry) = self.entries.get_mut(&handle).filter(|entry| entry.id == id) {
            entry.halted = Some(error);
        }
    }

    /// Why a keyspace is not compacted any more.
    pub(super) fn halted(&self, handle: HandleId) -> Option<&StorageError> {
        self.entries.get(&handle)?.halted.as_ref()
    }

    /// Updates the score and debt of a keyspace, and returns its next compaction.
    fn rate(&mut self, handle: HandleId, fitted: &CompactionOptions) -> Option<Picked> {
        let mut entry = self.remove(handle)?;
        let subject = Arc::clone(&entry.subject);
        let (version, now) = (subject.version(), subject.expired_by());
        if version
            .store()
            .is_some_and(|store| store.is_worth_rewriting(now))
        {
            subject.suggest_rewrite();
        }
        let is_active = entry.halted.is_none();
        let picked = is_active.then(|| pick_in(&version, fitted, &entry.rotation, now));
        let (score, compaction) = picked.flatten().unzip();
        entry.score = score;
        entry.debt = debt(&version, &self.options, now);
        self.insert(entry, &version);
        Some((subject, version, compaction?))
    }

    fn insert(&mut self, entry: Entry, version: &Version) {
        let handle = entry.subject.handle_id();
        self.by_score
            .extend(entry.score.map(|score| (score, handle)));
        if entry.level_0_tables > 0 {
            self.by_level_0
                .insert((Reverse(entry.level_0_tables), handle));
        }
        if version.expires() {
            self.expiring.insert(handle);
        }
        self.debt = self.debt.saturating_add(entry.debt);
        self.entries.insert(handle, entry);
    }

    fn remove(&mut self, handle: HandleId) -> Option<Entry> {
        let entry = self.entries.remove(&handle)?;
        if let Some(score) = entry.score {
            self.by_score.remove(&(score, handle));
        }
        self.by_level_0
            .remove(&(Reverse(entry.level_0_tables), handle));
        self.expiring.remove(&handle);
        self.debt = self.debt.saturating_sub(entry.debt);
        Some(entry)
    }
}

/// Picks the next compaction for `version`.
fn pick_in(
    version: &Version,
    options: &CompactionOptions,
    rotation: &RoundRobin,
    now: WallMillis,
) -> Option<(Score, Compaction<Table>)> {
    match version.options().compaction {
        CompactionStyle::Leveled => pick(&shape(version), options, rotation, now),
        CompactionStyle::SizeTiered => pick_tiered(&shape(version), options, now),
    }
}
