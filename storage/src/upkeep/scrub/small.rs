//! Checks of the small files, each done in one step.

use std::io;
use std::sync::Arc;

use super::ScrubFilesParts;
use crate::base::damage::ReadError;
use crate::base::error::{Corruption, OpenError};
use crate::disk::check::{Check, CheckStep};
use crate::disk::identity::{self, Identity};
use crate::log::hard_state::{self, SLOTS_BYTES, SlotsFound};

/// The nominal size counted for a small file.
const SMALL_BYTES: usize = 64;

/// A check that ends in its first step. The function returns the count of bytes that it has read.
struct SmallCheck<F>(F);

impl<F: FnMut() -> Result<usize, ReadError> + Send> Check for SmallCheck<F> {
    fn step(&mut self, _bytes_max: usize) -> Result<CheckStep, ReadError> {
        Ok(CheckStep {
            bytes: (self.0)()?,
            is_done: true,
        })
    }

    fn restart(&mut self) {}
}

/// IDENTITY must be there and name this database.
pub(super) fn identity(parts: &ScrubFilesParts) -> Box<dyn Check> {
    let (vfs, directory) = (Arc::clone(&parts.vfs), parts.directory.clone());
    let database = parts.database;
    Box::new(SmallCheck(move || -> Result<usize, ReadError> {
        let fault = match Identity::load(&*vfs, &directory).map_err(read_error)? {
            Some(found) if found.database == database => return Ok(SMALL_BYTES),
            Some(_) => "it names another database",
            None => "the file is missing",
        };
        Err(Corruption::new(directory.join(identity::FILE_NAME), 0, fault).into())
    }))
}

/// The newest of HARDSTATE's two slots must be intact. A damaged one is rewritten from memory.
pub(super) fn hard_state(parts: &ScrubFilesParts) -> Box<dyn Check> {
    let path = parts.directory.join(hard_state::FILE_NAME);
    let hard_state = Arc::clone(&parts.hard_state);
    Box::new(SmallCheck(move || -> Result<usize, ReadError> {
        match hard_state.verify().map_err(ReadError::io(&path, 0))? {
            SlotsFound::Intact => {}
            SlotsFound::Repaired => {
                tracing::warn!("a damaged slot of the hard state was written again");
            }
            SlotsFound::Damaged => {
                let fault = "the newest slot is damaged, also after it was written again";
                return Err(Corruption::new(&path, 0, fault).into());
            }
        }
        Ok(SLOTS_BYTES)
    }))
}

/// CURRENT must name the manifest that is in use.
pub(super) fn current(parts: &ScrubFilesParts) -> Box<dyn Check> {
    let catalog = Arc::clone(&parts.catalog);
    Box::new(SmallCheck(move || -> Result<usize, ReadError> {
        catalog.check_current().map_err(read_error)?;
        Ok(SMALL_BYTES)
    }))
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
