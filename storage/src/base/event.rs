//! Notifications about flushes, compactions, ingests and write stalls.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use kelp_seams::Completion;

use crate::base::sync::{Mutex, lock};

/// An event that a database reports to its listeners.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Memtables were flushed to tables.
    Flushed {
        /// The keyspace name.
        keyspace: String,
        /// The length of the tables.
        bytes: u64,
    },
    /// Tables were merged, or moved as they were.
    Compacted {
        /// The keyspace name.
        keyspace: String,
        /// The input level, 0 to 6.
        from_level: usize,
        /// The output level.
        to_level: usize,
        /// Size of the inputs; 0 for a move.
        read_bytes: u64,
        /// Size of the outputs; 0 for a move.
        written_bytes: u64,
    },
    /// An ingest of sorted entries became visible.
    Ingested {
        /// The keyspace name.
        keyspace: String,
        /// The length of its files.
        bytes: u64,
    },
    /// A writer has waited until flushes and compactions caught up.
    Stalled {
        /// The keyspace name.
        keyspace: String,
        /// The duration of the stall.
        waited: Duration,
    },
}

/// A callback for each [`Event`].
pub type EventListener = Arc<dyn Fn(&Event) + Send + Sync>;

thread_local! {
    static NOTIFYING: Cell<bool> = const { Cell::new(false) };
}

/// Sets [`NOTIFYING`] until it is dropped. A listener may cause another event.
struct Notifying {
    before: bool,
}

impl Notifying {
    fn begin() -> Self {
        let before = NOTIFYING.replace(true);
        Self { before }
    }
}

impl Drop for Notifying {
    fn drop(&mut self) {
        NOTIFYING.set(self.before);
    }
}

/// Whether this thread is running listeners. If so it must not wait in a write stall, because it
/// may be the thread that ends the stall.
pub(crate) fn is_notifying() -> bool {
    NOTIFYING.get()
}

/// Calls the application's listener `name`. A panic is caught and logged, because the thread
/// belongs to the database or to an unrelated writer.
pub(crate) fn call(name: &'static str, listener: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(listener)).is_err() {
        tracing::error!(listener = name, "a listener has panicked");
    }
}

/// The registered listeners.
#[derive(Default)]
pub(crate) struct Events(Mutex<Vec<EventListener>>);

impl Events {
    pub(crate) fn add(&self, listener: EventListener) {
        lock(&self.0).push(listener);
    }

    /// A completion that notifies all listeners, if any. Run it without locks, because listeners
    /// may call the database.
    pub(crate) fn notifier(&self, event: impl FnOnce() -> Event) -> Option<Completion> {
        let listeners = lock(&self.0).clone();
        if listeners.is_empty() {
            return None;
        }
        let event = event();
        Some(Box::new(move || {
            let _notifying = Notifying::begin();
            for listener in listeners {
                call("on_event", || listener(&event));
            }
        }))
    }
}
