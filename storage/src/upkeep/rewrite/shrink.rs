//! Shortens the file of a store in place, when the disk has no space for a copy.
//!
//! Each round is an update. It moves pages from the end of the file to free ones, and the next round
//! gives up the end.

use std::sync::Arc;

use super::Progress;
use crate::base::error::StorageError;
use crate::entries::range_tombstone::RangeSet;
use crate::keyspace::Keyspace;
use crate::keyspace::subject::Subject;
use crate::tables::catalog::Catalog;
use crate::tables::version::Version;
use crate::upkeep::store_output::StoreOutput;

/// It ends after so many rounds in a row without progress.
const IDLE_ROUNDS_MAX: usize = 2;

#[derive(Default)]
pub(super) struct Shrink {
    idle_rounds: usize,
}

impl Shrink {
    /// Runs and commits one round.
    pub(super) fn round(
        &mut self,
        keyspace: &Keyspace,
        catalog: &Arc<Catalog>,
    ) -> Result<Progress, StorageError> {
        let version = keyspace.version();
        let Some(base) = version.store() else {
            return Ok(Progress::Done);
        };
        let (kind, base) = (base.meta().kind, Some(Arc::clone(base)));
        let mut output = StoreOutput::new(catalog, kind, base, RangeSet::default());
        let (store, has_progress) = output.shrink()?;
        let publish = |version: &Arc<Version>| keyspace.publish_flushed(version, &[]);
        let committed = output.commit(version.id(), store, version.last_sequence(), publish)?;
        let Some(store) = committed.as_ref().and_then(|version| version.store()) else {
            return Ok(Progress::Done);
        };
        store.trim();
        self.idle_rounds = if has_progress {
            0
        } else {
            self.idle_rounds + 1
        };
        Ok(match self.idle_rounds {
            IDLE_ROUNDS_MAX => Progress::Done,
            _ => Progress::More,
        })
    }
}
