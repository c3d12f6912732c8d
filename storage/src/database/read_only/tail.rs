//! Brings a reader to the newest state of a directory that another process writes.
//!
//! ```text
//! read the manifest -> open new tables -> read the log -> read the manifest -- unchanged --> views
//!         ^----------------------------------- changed, or a file looks damaged --'
//! ```
//!
//! The log is read after the manifest, so it has every write that came before an edit. The manifest
//! is unchanged afterwards, so it has every edit that came before a write. A round keeps what it
//! has read, so the next one is shorter and the writer is less likely to get in between.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_seams::WallMillis;

use super::Contents;
use crate::base::damage::Quarantine;
use crate::base::error::OpenError;
use crate::base::guarded_clock::GuardedClock;
use crate::database::open::{catalog_setup, refuse_foreign, require_database};
use crate::database::{DatabaseOptions, Seams};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::{self, DatabaseId, Identity};
use crate::keyspace::followed::FollowedKeyspaces;
use crate::keyspace::read_view::outdated::ViewOrigin;
use crate::log::hard_state::HardState;
use crate::log::wal::tail::{Search, WalTail};
use crate::tables::catalog::{CatalogTail, Continuity};
use crate::tables::manifest::ManifestPosition;
use crate::tables::sstable::TableMemory;

/// The rounds of one refresh. The writer syncs between two edits, so a few are usually enough.
pub(super) const ROUNDS_MAX: usize = 64;

/// Rounds in a row that must find the same fault under the same manifest. A read that overlaps a
/// write may see anything, but not again and again.
const FINDINGS_MIN: usize = 3;

/// A reader's progress in a directory.
pub(super) struct DatabaseTail {
    pub(super) directory: PathBuf,
    options: DatabaseOptions,
    pub(super) seams: Seams,
    /// `None` before the first round.
    progress: Option<Progress>,
    /// The result of the last refresh.
    pub(super) contents: Arc<Contents>,
    /// Once set, nothing is read any more.
    is_replaced: bool,
}

struct Progress {
    database: DatabaseId,
    catalog: CatalogTail,
    log: WalTail,
    keyspaces: FollowedKeyspaces,
    /// The position of the manifest whose versions `keyspaces` has.
    opened_at: Option<ManifestPosition>,
    /// The end of the log by HARDSTATE, at the start.
    durable: Option<(FileNumber, u64)>,
    /// Whether the end of the log still needs the checks of a recovery.
    is_end_unchecked: bool,
    /// Whether anything was read since the last views were made.
    has_changed: bool,
    /// The clock for expiry; `None` until there is a manifest.
    clock: Option<Arc<GuardedClock>>,
    /// The time in the manifest of the last views.
    floor: Option<WallMillis>,
}

impl DatabaseTail {
    /// Reads nothing yet.
    pub(super) fn new(directory: &Path, options: &DatabaseOptions, seams: Seams) -> Self {
        Self {
            directory: directory.to_owned(),
            options: options.clone(),
            seams,
            progress: None,
            contents: Arc::default(),
            is_replaced: false,
        }
    }

    /// Updates `contents`. They are unchanged after an error.
    pub(super) fn refresh(&mut self) -> Result<(), OpenError> {
        if !self.is_replaced {
            match self.run_rounds() {
                Err(OpenError::Replaced { .. }) => {}
                Err(OpenError::ForeignFile { .. }) if self.has_other_identity()? => {}
                result => return result,
            }
        }
        (self.is_replaced, self.progress) = (true, None);
        let directory = self.directory.clone();
        Err(OpenError::Replaced { directory })
    }

    fn run_rounds(&mut self) -> Result<(), OpenError> {
        if self.contents.views.is_empty() && self.progress.is_none() {
            require_database(&*self.seams.vfs, &self.directory)?;
        }
        Quarantine::refuse(&*self.seams.vfs, &self.directory)?;
        let (mut last_finding, mut findings) = (None, 0);
        for _ in 0..ROUNDS_MAX {
            let corruption = match self.round() {
                Ok(true) => return Ok(()),
                Ok(false) => {
                    last_finding = None;
                    continue;
                }
                Err(OpenError::Corruption(corruption)) => corruption,
                Err(error) => return Err(error),
            };
            let position = self.progress.as_mut().and_then(|progress| {
                progress.catalog.require_full_check();
                progress.catalog.position()
            });
            let finding = Some((corruption.clone(), position));
            findings = if finding == last_finding {
                findings + 1
            } else {
                1
            };
            last_finding = finding;
            if findings == FINDINGS_MIN {
                return Err(corruption.into());
            }
        }
        let directory = self.directory.clone();
        Err(OpenError::KeepsChanging { directory })
    }

    /// Returns whether `contents` are up to date.
    fn round(&mut self) -> Result<bool, OpenError> {
        let progress = match self.progress.take() {
            Some(progress) => progress,
            None => self.start()?,
        };
        let progress = self.progress.insert(progress);
        if !progress.read()? {
            return Ok(false);
        }
        let Some(position) = progress.opened_at.filter(|_| progress.has_changed) else {
            return Ok(true);
        };
        let views = progress.keyspaces.views();
        let views = views.map_err(|fault| progress.log.corruption(fault))?;
        let mut earlier = self.contents.views.iter();
        if earlier.any(|(name, old)| views.get(name).is_some_and(|new| new.is_before(old))) {
            let directory = self.directory.clone();
            return Err(OpenError::Replaced { directory });
        }
        let origin = Arc::new(ViewOrigin {
            vfs: Arc::clone(&self.seams.vfs),
            directory: self.directory.clone(),
            database: progress.database,
            position,
        });
        let floor = progress.catalog.time();
        // The writer may have accepted a jump of the clock.
        let has_gone_back = floor < std::mem::replace(&mut progress.floor, floor);
        progress
            .clock
            .take_if(|clock| has_gone_back || Some(clock.now()) < floor);
        let clock = || Arc::new(GuardedClock::new(Arc::clone(&self.seams.clock), floor));
        let live = Some((origin, Arc::clone(progress.clock.get_or_insert_with(clock))));
        self.contents = Arc::new(Contents { views, live });
        progress.has_changed = false;
        Ok(true)
    }

    fn start(&self) -> Result<Progress, OpenError> {
        let (vfs, directory) = (&*self.seams.vfs, &*self.directory);
        let Some(Identity { database, .. }) = Identity::load(vfs, directory)? else {
            refuse_foreign(vfs, directory)?;
            let path = directory.join(identity::FILE_NAME);
            return Err(OpenError::io("open", path)(io::ErrorKind::NotFound.into()));
        };
        let setup = catalog_setup(
            directory,
            &self.options,
            &self.seams,
            database,
            &Arc::default(),
            TableMemory::UNLIMITED,
        );
        Ok(Progress {
            database,
            durable: HardState::load(vfs, directory, database)?.wal_mark(),
            catalog: CatalogTail::new(setup),
            log: WalTail::new(Arc::clone(&self.seams.vfs), directory, database),
            keyspaces: FollowedKeyspaces::default(),
            opened_at: None,
            is_end_unchecked: true,
            has_changed: false,
            clock: None,
            floor: None,
        })
    }

    fn has_other_identity(&self) -> Result<bool, OpenError> {
        let found = Identity::load(&*self.seams.vfs, &self.directory)?;
        let known = self.progress.as_ref().map(|progress| progress.database);
        Ok(known.is_some() && found.map(|identity| identity.database) != known)
    }
}

impl Progress {
    /// Reads what is new. Returns whether catalog and log are of the same moment.
    fn read(&mut self) -> Result<bool, OpenError> {
        let position = self.read_manifest()?;
        if position != self.opened_at {
            self.catalog
                .open_changed(|id, version| self.keyspaces.set_version(id, version))?;
            self.keyspaces
                .set_next_keyspace(self.catalog.next_keyspace());
            (self.opened_at, self.has_changed) = (position, true);
        }
        self.read_log(Search::Near)?;
        self.is_end_unchecked |= self.keyspaces.take_ahead_of_log();
        if self.is_end_unchecked {
            self.read_log(Search::Everywhere)?;
            if let Some((number, length)) = self.durable {
                self.log.check_reaches(number, length)?;
            }
            self.is_end_unchecked = false;
        }
        Ok(self.read_manifest()? == self.opened_at)
    }

    fn read_manifest(&mut self) -> Result<Option<ManifestPosition>, OpenError> {
        if self.catalog.read()? == Continuity::Withdrawn {
            // Records that the withdrawn edit made obsolete are needed again.
            self.log.rewind();
            (self.keyspaces, self.opened_at) = (FollowedKeyspaces::default(), None);
        }
        Ok(self.catalog.position())
    }

    fn read_log(&mut self, search: Search) -> Result<(), OpenError> {
        self.log.read(search, &mut |record| {
            self.has_changed = true;
            self.keyspaces.add(record);
        })
    }
}
