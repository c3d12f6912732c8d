//! The snapshots that scans read from page to page.
//!
//! A view pins memory and tables, so their number and age ([`AGE_MAX`]) are limited.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use kelp_seams::Monotonic;
use kelp_state::{Boot, StateView};

/// How long a scan may take for all of its pages.
const AGE_MAX: Duration = Duration::from_mins(1);

/// Snapshots at a time on a node.
const COUNT_MAX: usize = 1_000;

/// The low bits of a number count the snapshots of one boot: a million a second for 12 days.
const COUNTER_BITS: u32 = 40;

/// The snapshot limit is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TooMany;

/// The pinned views, by number.
pub(crate) struct ScanSnapshots {
    state: Mutex<State>,
}

struct State {
    last: u64,
    held: BTreeMap<u64, (Monotonic, StateView)>,
}

impl ScanSnapshots {
    /// Numbers include `boot`, so that a cursor from before a restart finds no other scan's view.
    pub(crate) fn new(boot: Boot) -> Self {
        let state = Mutex::new(State {
            last: boot.get() << COUNTER_BITS,
            held: BTreeMap::new(),
        });
        Self { state }
    }

    /// Pins a view for a scan that began at `now`.
    pub(super) fn hold(&self, view: &StateView, now: Monotonic) -> Result<u64, TooMany> {
        self.expire(now);
        let mut state = self.lock();
        if state.held.len() >= COUNT_MAX {
            return Err(TooMany);
        }
        state.last += 1;
        let number = state.last;
        state.held.insert(number, (now, view.clone()));
        Ok(number)
    }

    /// The view of a scan that is not over yet.
    pub(super) fn find(&self, number: u64, now: Monotonic) -> Option<StateView> {
        self.expire(now);
        let state = self.lock();
        state.held.get(&number).map(|(_, view)| view.clone())
    }

    pub(super) fn release(&self, number: u64) {
        self.lock().held.remove(&number);
    }

    /// Releases expired views.
    pub(crate) fn expire(&self, now: Monotonic) {
        self.release_older_than(AGE_MAX, now);
    }

    pub(crate) fn release_older_than(&self, age: Duration, now: Monotonic) {
        // Views are dropped without the lock: that may delete files.
        let mut expired = Vec::new();
        let mut state = self.lock();
        while let Some(oldest) = state.held.first_entry()
            && now.saturating_duration_since(oldest.get().0) > age
        {
            expired.push(oldest.remove());
        }
        drop(state);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nothing panics while it holds this lock")
    }
}
