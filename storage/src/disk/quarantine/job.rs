//! The job that fails pending log writes and writes the quarantine marker.

use std::path::PathBuf;
use std::sync::Arc;

use kelp_seams::{Clock, Completion, Job, Next, Step};

use super::DamageWatch;
use crate::base::damage::Quarantine;
use crate::base::error::StorageError;
use crate::disk::vfs::Vfs;

/// Rejects further submissions; the returned completions notify the waiters.
pub(crate) type RefuseWrites = Box<dyn Fn(&StorageError) -> Vec<Completion> + Send>;

/// The job's dependencies.
pub(crate) struct QuarantineParts {
    pub(crate) watch: Arc<DamageWatch>,
    /// Fails all pending writes of the write-ahead log.
    pub(crate) refuse_writes: RefuseWrites,
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) directory: PathBuf,
    pub(crate) clock: Arc<dyn Clock>,
}

/// Idle until damage is reported; then refuses writes in one step and adds the marker in the next.
pub(crate) struct QuarantineJob {
    parts: QuarantineParts,
    progress: Progress,
}

#[derive(Clone, Copy)]
enum Progress {
    Watching,
    Refusing,
    Marked,
}

impl QuarantineJob {
    pub(crate) fn new(parts: QuarantineParts) -> Self {
        Self {
            parts,
            progress: Progress::Watching,
        }
    }

    /// Tries once to write the marker. The refusal holds even if this fails.
    fn mark(&self) -> Vec<Completion> {
        let parts = &self.parts;
        if let Some(damage) = parts.watch.damage() {
            let marker = Quarantine::new(damage, parts.clock.wall());
            if let Err(error) = marker.store(&*parts.vfs, &parts.directory) {
                tracing::error!(%error, "cannot leave the marker of the quarantine");
            }
        }
        let watch = Arc::clone(&parts.watch);
        vec![Box::new(move || watch.marked())]
    }
}

impl Job for QuarantineJob {
    fn step(&mut self) -> Step {
        let Err(error) = self.parts.watch.check() else {
            return Step::then(Next::Idle);
        };
        match self.progress {
            Progress::Watching => {
                self.progress = Progress::Refusing;
                Step {
                    next: Next::Again,
                    completions: (self.parts.refuse_writes)(&error),
                }
            }
            Progress::Refusing => {
                self.progress = Progress::Marked;
                Step {
                    next: Next::Idle,
                    completions: self.mark(),
                }
            }
            Progress::Marked => Step::then(Next::Idle),
        }
    }
}
