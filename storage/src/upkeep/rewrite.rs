//! The job that rewrites stores without their free space and their expired values, one at a time.
//!
//! This is what returns disk space after large deletes. A store is [copied](copy) to a new file, or
//! [shrinks](shrink) in place if the disk has no space for that. The compactor, a flush on a full disk
//! or [`Keyspace::compact`] asks for it. It is not retried: they ask again after the next flush.

mod copy;
mod shrink;

use std::sync::Arc;

use kelp_seams::{Completion, Job, Next, Step};

use self::copy::StoreCopy;
use self::shrink::Shrink;
use crate::base::error::StorageError;
use crate::base::sync::mpsc;
use crate::keyspace::Keyspace;
use crate::keyspace::flush_control::FlushControl;
use crate::keyspace::maintenance::CompactionRequest;
use crate::keyspace::subject::Subject;
use crate::keyspace::update_lock::UpdateGuard;
use crate::tables::catalog::Catalog;
use crate::tables::stores::Store;

/// Flushes continue during a copy if the disk has this many times its size: for the copy, for its
/// updates, and for those of the old file, which cannot use the space that is being copied.
const CONCURRENT_SPACE_FACTOR: u64 = 3;

pub(crate) struct Rewriter {
    catalog: Arc<Catalog>,
    control: Arc<FlushControl>,
    rewrite: Option<Rewrite>,
}

struct Rewrite {
    keyspace: Keyspace,
    /// Chosen under the lock, and dropped before it.
    method: Option<Method>,
    lock: Lock,
    /// The callers that wait for it.
    requests: Vec<CompactionRequest>,
}

enum Method {
    Copy(Box<StoreCopy>),
    Shrink(Shrink),
}

/// The update lock of the keyspace.
enum Lock {
    Released,
    Requested(mpsc::Receiver<UpdateGuard>),
    Held(UpdateGuard),
}

/// What a rewrite does after a step.
enum Progress {
    More,
    NeedsLock,
    /// The store has changed in keys that the copy does not know.
    Restart,
    Done,
}

impl Rewriter {
    pub(crate) fn new(catalog: Arc<Catalog>, control: Arc<FlushControl>) -> Self {
        Self {
            catalog,
            control,
            rewrite: None,
        }
    }

    fn next_rewrite(&self) -> Option<Rewrite> {
        let keyspace = self.control.notices().rewrites.pop()?;
        Some(Rewrite {
            requests: keyspace.take_compaction_requests(),
            keyspace,
            method: None,
            lock: Lock::Released,
        })
    }
}

impl Job for Rewriter {
    fn step(&mut self) -> Step {
        if self.control.is_closed() {
            return Step::then(Next::Idle);
        }
        let Some(mut rewrite) = self.rewrite.take().or_else(|| self.next_rewrite()) else {
            return Step::then(Next::Idle);
        };
        let result = match rewrite.step(&self.catalog) {
            Ok(Some(next)) => {
                self.rewrite = Some(rewrite);
                return Step::then(next);
            }
            ended => ended.map(drop),
        };
        let keyspace = &rewrite.keyspace;
        if let (Err(error), Some(store)) = (&result, keyspace.version().store()) {
            store.note_failed_rewrite();
            tracing::warn!(keyspace = keyspace.name(), %error, "cannot rewrite a store");
        }
        let mut step = Step::then(Next::Again);
        answer(
            rewrite.requests,
            result,
            &self.catalog,
            &mut step.completions,
        );
        step
    }
}

impl Rewrite {
    /// Does the next piece. Returns `None` after the last.
    fn step(&mut self, catalog: &Arc<Catalog>) -> Result<Option<Next>, StorageError> {
        self.keyspace.check()?;
        if let Lock::Requested(request) = &self.lock {
            let Ok(guard) = request.try_recv() else {
                return Ok(Some(Next::Idle));
            };
            self.lock = Lock::Held(guard);
        }
        let is_locked = matches!(self.lock, Lock::Held(_));
        let progress = match &mut self.method {
            None => self.choose_method(catalog),
            Some(Method::Copy(copy)) => copy.step(&self.keyspace, catalog, is_locked)?,
            Some(Method::Shrink(shrink)) => shrink.round(&self.keyspace, catalog)?,
        };
        match progress {
            Progress::More => {}
            Progress::NeedsLock => {
                let request = self.keyspace.request_update_lock(Keyspace::notify_rewriter);
                self.lock = Lock::Requested(request);
            }
            Progress::Restart => self.method = None,
            Progress::Done => return Ok(None),
        }
        Ok(Some(Next::Again))
    }

    /// It is done at once if no caller waits for it, and it would not free much.
    fn choose_method(&mut self, catalog: &Arc<Catalog>) -> Progress {
        let Lock::Held(guard) = &self.lock else {
            return Progress::NeedsLock;
        };
        let (version, expired_by) = (self.keyspace.version(), self.keyspace.expired_by());
        let Some(store) = version.store() else {
            return Progress::Done;
        };
        let (meta, free_bytes) = (store.meta(), catalog.space().merge_bytes_max(0));
        let expired_bytes = meta.expiry.expired_bytes(expired_by);
        let has_space = meta.root.used_bytes.saturating_sub(expired_bytes) <= free_bytes;
        let is_asked = !self.requests.is_empty();
        let is_wanted =
            is_asked || store.is_worth_rewriting(expired_by) || frees_short_disk(store, catalog);
        // Only a copy removes expired values.
        let may_shrink = store.is_worth_shrinking() || is_asked && expired_bytes == 0;
        if is_wanted && !has_space && may_shrink {
            self.method = Some(Method::Shrink(Shrink::default()));
        } else if is_asked || is_wanted && has_space {
            let copy = StoreCopy::new(catalog, version.id(), store, expired_by, guard);
            self.method = Some(Method::Copy(Box::new(copy)));
            if meta.root.used_bytes <= free_bytes / CONCURRENT_SPACE_FACTOR
                && !catalog.space().is_scarce()
            {
                self.lock = Lock::Released;
            }
        } else {
            return Progress::Done;
        }
        Progress::More
    }
}

/// Whether a nearly full disk needs the space that is free within `store`.
pub(super) fn frees_short_disk(store: &Store, catalog: &Catalog) -> bool {
    store.is_worth_shrinking() && catalog.space().is_nearly_short()
}

/// Gives `result` to the callers, once the files that are no longer needed are removed.
fn answer(
    requests: Vec<CompactionRequest>,
    result: Result<(), StorageError>,
    catalog: &Arc<Catalog>,
    completions: &mut Vec<Completion>,
) {
    if requests.is_empty() {
        return;
    }
    let (catalog, result) = (
        Arc::clone(catalog),
        result.map_err(StorageError::typed_if_no_space),
    );
    let send = move || {
        for request in requests {
            // The receiver is gone if the caller has seen an error itself.
            let _ = request.send(result.clone());
        }
    };
    completions.push(Box::new(move || catalog.after_removals(Box::new(send))));
}
