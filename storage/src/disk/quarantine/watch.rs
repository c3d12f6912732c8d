//! Records damage and notifies listeners.

use std::sync::{Arc, OnceLock};

use kelp_mapped::OwnProcess;
use kelp_seams::JobHandle;

use crate::base::damage::{Damage, Suspect};
use crate::base::error::StorageError;
use crate::base::one_time_event::{Listener, OneTimeEvent};
use crate::base::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Keeps the first reported damage and notifies listeners.
///
/// Invariants:
/// - The damage never changes once it is set.
/// - Each listener runs once.
#[derive(Default)]
pub(crate) struct DamageWatch {
    damage: OnceLock<Arc<Damage>>,
    found: OneTimeEvent<Damage>,
    marked: OneTimeEvent<Damage>,
    job: OnceLock<JobHandle>,
    rereads: AtomicU64,
    is_stopped: AtomicBool,
    /// The process that opened the database.
    process: OwnProcess,
}

impl DamageWatch {
    /// Records damage in a live file, without blocking. No write is acknowledged afterwards.
    pub(crate) fn report(&self, damage: &Damage) {
        let mut first = false;
        let kept = self.damage.get_or_init(|| {
            first = true;
            Arc::new(damage.clone())
        });
        if !first {
            return;
        }
        tracing::error!(
            path = %kept.path.display(),
            offset = kept.offset,
            reason = %kept.kind,
            fault = kept.fault,
            "the data cannot be trusted: the database has stopped"
        );
        self.found.notify(kept);
        if let Some(job) = self.job.get() {
            job.notify();
        }
    }

    /// Retries a read once if it looks like damage, so that a transient fault does not cost a
    /// replica. Only a second failure is reported.
    pub(crate) fn read_twice<T, E: Suspect>(
        &self,
        mut read: impl FnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let suspicion = match read() {
            Err(error) => match error.damage() {
                Some(damage) => damage,
                None => return Err(error),
            },
            Ok(value) => return Ok(value),
        };
        self.count_reread();
        let again = read();
        match &again {
            Ok(_) => tracing::warn!(%suspicion, "a second read found nothing wrong"),
            Err(error) => {
                if let Some(damage) = error.damage() {
                    self.report(&damage);
                }
            }
        }
        again
    }

    pub(crate) fn count_reread(&self) {
        self.rereads.fetch_add(1, Ordering::Relaxed);
    }

    /// Reads repeated because of suspected damage.
    pub(crate) fn rereads(&self) -> u64 {
        self.rereads.load(Ordering::Relaxed)
    }

    pub(crate) fn damage(&self) -> Option<&Arc<Damage>> {
        self.damage.get()
    }

    /// Fails in a forked child: locks may be held forever, no jobs run, and the parent owns the
    /// files.
    #[inline]
    pub(crate) fn check_process(&self) -> Result<(), StorageError> {
        if self.process.is_current() {
            return Ok(());
        }
        Err(StorageError::Forked)
    }

    /// Refuses work once damage was found, and where [`check_process`](Self::check_process) does.
    #[inline]
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        self.check_process()?;
        match self.damage.get() {
            None => Ok(()),
            Some(damage) => Err(StorageError::Damaged(Arc::clone(damage))),
        }
    }

    /// Runs `listener` when damage is found, at once if it was, on the thread that found it.
    pub(crate) fn on_damage(&self, listener: Listener<Damage>) {
        self.found.listen(listener);
    }

    /// Runs `listener` once the marker was written, or could not be.
    pub(crate) fn on_marked(&self, listener: Listener<Damage>) {
        self.marked.listen(listener);
    }

    /// Registers the job that writes the marker.
    pub(crate) fn attach(&self, job: JobHandle) {
        let job = self.job.get_or_init(|| job);
        if self.damage().is_some() {
            job.notify();
        }
    }

    /// Stops the job and waits for it.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
        if let Some(job) = self.job.get() {
            job.stop();
        }
    }

    /// Whether the database is closed, so that another one may change its files.
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    /// Whether writing the marker was attempted.
    pub(crate) fn is_marked(&self) -> bool {
        self.marked.has_happened()
    }

    /// Records that writing the marker was attempted.
    pub(super) fn marked(&self) {
        if let Some(damage) = self.damage.get() {
            self.marked.notify(damage);
        }
    }
}
