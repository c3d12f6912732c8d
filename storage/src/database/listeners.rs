//! Listeners for database events and failures. A panic in a listener is caught and logged.

use std::io;

use super::Database;
use crate::base::damage::Damage;
use crate::base::error::os_cause;
use crate::base::event::{self, EventListener};

impl Database {
    /// Runs `listener` once when damage is found, at once if it was. It runs on the thread that
    /// found it, a reader's or a job's, and must not block.
    pub fn on_damage(&self, listener: Box<dyn FnOnce(&Damage) + Send>) {
        let listener = |damage: &Damage| event::call("on_damage", || listener(damage));
        self.shared.damage.on_damage(Box::new(listener));
    }

    /// Calls `listener` for every later [`Event`](crate::Event), even after it has panicked. It
    /// runs on a job's or writer's thread with no locks held, may read and write the database, and
    /// should return quickly. Its writes to any database fail with
    /// [`StorageError::Stalled`](crate::StorageError::Stalled) instead of waiting in a write stall.
    /// It deadlocks if it finishes an ingest or closes a database.
    pub fn on_event(&self, listener: EventListener) {
        self.shared.catalog.events().add(listener);
    }

    /// Runs `listener` once when a write or sync of the log or of a vote fails, or immediately if
    /// one already has. Nothing becomes durable after that, and the process must exit. It runs on a
    /// job's thread and must not block. Some of these failures reach no other callback.
    pub fn on_poisoned(&self, listener: Box<dyn FnOnce(&io::Error) + Send>) {
        let listener = |error: &io::Error| event::call("on_poisoned", || listener(os_cause(error)));
        self.shared.wal.poison.on_poisoned(Box::new(listener));
    }

    /// Runs `listener` once after damage was found and the write of the quarantine marker was
    /// attempted; immediately if that has already happened. It does not run while the disk hangs.
    pub fn on_quarantined(&self, listener: Box<dyn FnOnce(&Damage) + Send>) {
        let listener = |damage: &Damage| event::call("on_quarantined", || listener(damage));
        self.shared.damage.on_marked(Box::new(listener));
    }
}
