//! Chooses the generations that stay. Only those that can be restored count.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::time::Duration;

use kelp_seams::mutant;
use kelp_state::Revision;
use kelp_storage::BackupFile;

use crate::error::Result;
use crate::generation::{GenerationName, table_name};
use crate::inventory::Inventory;

/// What pruning keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The number of newest generations.
    pub keep: NonZeroUsize,
    /// The interval of a schedule. Any time within `keep` of them before the newest generation can
    /// then be restored, however many generations were requested in between.
    pub every: Option<Duration>,
}

impl Inventory {
    /// Divides the generations into those that go and those that stay, oldest first. A child needs
    /// the revision `needed`.
    pub(crate) fn sort_out(
        &self,
        retention: Retention,
        needed: Option<Revision>,
    ) -> (Vec<GenerationName>, Vec<GenerationName>) {
        let (all, whole): (_, Vec<_>) = (self.names(), self.whole().map(|own| own.name).collect());
        let every = retention.every.filter(|_| !mutant!("prune_by_count"));
        let every_ms = every.map(|every| u64::try_from(every.as_millis()).unwrap_or(u64::MAX));
        let newest = whole.len().saturating_sub(retention.keep.get());
        let last_with = |is_early: &dyn Fn(&GenerationName) -> bool| {
            whole.iter().rposition(is_early).unwrap_or(0)
        };
        let lent = needed.map(|needed| last_with(&|name| name.revision <= needed));
        let promised = every_ms.zip(whole.last()).map(|(every_ms, last)| {
            let start_ms = last
                .taken_ms
                .saturating_sub(every_ms.saturating_mul(retention.keep.get() as u64));
            last_with(&|name| name.taken_ms <= start_ms)
        });
        let first = lent.into_iter().chain(promised).fold(newest, usize::min);
        let (spans, mut previous, mut old) = (self.spans(), None::<GenerationName>, Vec::new());
        for (at, name) in whole.iter().enumerate().skip(first) {
            let begins_span = spans.iter().any(|span| span.from.revision == name.revision);
            let is_close = |(previous, every_ms): (GenerationName, u64)| {
                name.taken_ms < previous.taken_ms.saturating_add(every_ms)
            };
            if at < newest
                && Some(at) != lent
                && !begins_span
                && previous.zip(every_ms).is_some_and(is_close)
            {
                old.push(*name);
            } else {
                previous = Some(*name);
            }
        }
        // A child that builds on the origin needs the archive from there.
        let needs_origin = needed
            .zip(whole.first())
            .is_some_and(|(needed, oldest)| needed < oldest.revision);
        let oldest = whole.get(first).filter(|_| !needs_origin);
        all.into_iter()
            .partition(|name| Some(name) < oldest || old.contains(name))
    }

    /// The tables of the oldest whole generation that is not `old`, except those of the one before
    /// it. None if it is the first.
    pub(crate) fn tables_gained_after(&self, old: &[GenerationName]) -> Result<Vec<BackupFile>> {
        let whole: Vec<_> = self
            .whole()
            .filter_map(|own| own.generation.as_deref())
            .collect();
        let first_kept = whole.iter().position(|own| !old.contains(&own.name()));
        let Some(at) = first_kept.filter(|at| *at > 0) else {
            return Ok(Vec::new());
        };
        let before: BTreeSet<_> = whole[at - 1].files()?.iter().map(table_name).collect();
        let mut gained = whole[at].files()?;
        gained.retain(|file| !before.contains(&table_name(file)));
        Ok(gained)
    }
}
