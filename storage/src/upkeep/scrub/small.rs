//! Checks of the small files, each done in one step.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::base::damage::ReadError;
use crate::base::error::{Corruption, OpenError};
use crate::disk::check::{Check, CheckStep};
use crate::disk::identity::{self, DatabaseId, Identity};
use crate::disk::vfs::Vfs;
use crate::log::hard_state::{HardState, SLOTS_BYTES, SlotsFound};
use crate::tables::catalog::Catalog;

/// The nominal size counted for a small file.
const SMALL_BYTES: usize = 64;

/// IDENTITY must be there and name this database.
pub(super) struct IdentityCheck {
    vfs: Arc<dyn Vfs>,
    directory: PathBuf,
    database: DatabaseId,
}

impl IdentityCheck {
    pub(super) fn new(vfs: Arc<dyn Vfs>, directory: PathBuf, database: DatabaseId) -> Self {
        Self {
            vfs,
            directory,
            database,
        }
    }
}

impl Check for IdentityCheck {
    fn step(&mut self, _bytes_max: usize) -> Result<CheckStep, ReadError> {
        let path = self.directory.join(identity::FILE_NAME);
        let fault = match Identity::load(&*self.vfs, &self.directory).map_err(read_error)? {
            Some(found) if found.database == self.database => return Ok(done(SMALL_BYTES)),
            Some(_) => "it names another database",
            None => "the file is missing",
        };
        Err(Corruption::new(path, 0, fault).into())
    }

    fn restart(&mut self) {}
}

/// The newest of HARDSTATE's two slots must be intact. A damaged one is rewritten from memory.
pub(super) struct HardStateCheck {
    hard_state: Arc<HardState>,
    path: PathBuf,
}

impl HardStateCheck {
    pub(super) fn new(hard_state: Arc<HardState>, path: PathBuf) -> Self {
        Self { hard_state, path }
    }
}

impl Check for HardStateCheck {
    fn step(&mut self, _bytes_max: usize) -> Result<CheckStep, ReadError> {
        match self
            .hard_state
            .verify()
            .map_err(ReadError::io(&self.path, 0))?
        {
            SlotsFound::Intact => {}
            SlotsFound::Repaired => {
                tracing::warn!("a damaged slot of the hard state was written again");
            }
            SlotsFound::Damaged => {
                let fault = "the newest slot is damaged, also after it was written again";
                return Err(Corruption::new(&self.path, 0, fault).into());
            }
        }
        Ok(done(SLOTS_BYTES))
    }

    fn restart(&mut self) {}
}

/// CURRENT must name the manifest that is in use.
pub(super) struct CurrentCheck {
    catalog: Arc<Catalog>,
}

impl CurrentCheck {
    pub(super) fn new(catalog: Arc<Catalog>) -> Self {
        Self { catalog }
    }
}

impl Check for CurrentCheck {
    fn step(&mut self, _bytes_max: usize) -> Result<CheckStep, ReadError> {
        self.catalog.check_current().map_err(read_error)?;
        Ok(done(SMALL_BYTES))
    }

    fn restart(&mut self) {}
}

fn done(bytes: usize) -> CheckStep {
    CheckStep {
        bytes,
        is_done: true,
    }
}

fn read_error(error: OpenError) -> ReadError {
    match error {
        OpenError::Corruption(corruption) => corruption.into(),
        OpenError::Io { path, source, .. } => {
            let number = source.raw_os_error();
            let same = number.map_or_else(|| source.kind().into(), io::Error::from_raw_os_error);
            ReadError::io(path, 0)(same)
        }
        OpenError::NewerFormat { ref path, .. } | OpenError::ForeignFile { ref path } => {
            Corruption::new(path, 0, error.to_string()).into()
        }
        other => ReadError::io("", 0)(io::Error::other(other)),
    }
}
