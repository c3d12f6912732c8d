//! Fetches the rows of Redis requests into the caches, and finds out whether that waited for the disk.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::{Direction, Environment, Overlay, Request, Rows, Rules, Span, Store};
use kelp_seams::Clock;
use kelp_storage::{Cached, ReadView};

use super::redis::{EngineStore, run_or_roll_back};
use super::{StateError, StateView};

/// The work budget of one request: a few thousand lookups.
const WORK_MAX: u64 = 2 << 20;

/// A point read that takes this long has waited for a device. One from the page cache takes a tenth.
const DISK_WAIT_MIN: Duration = Duration::from_micros(50);

/// Fetches for requests on one view. Later scripts see the writes of earlier ones, which are never
/// stored.
pub struct Fetcher<'a> {
    store: TimedStore<'a>,
    overlay: Overlay,
    environment: Environment,
    rules: Rules,
}

/// The point reads that the engine's caches could not answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Misses {
    /// Those that waited for the disk, or whose thread was preempted.
    pub slow_count: u64,
    /// Those that the operating system answered from memory.
    pub quick_count: u64,
}

impl<'a> Fetcher<'a> {
    /// Prepares fetches from `state`. `clock` times them.
    pub fn new(state: &'a StateView, clock: &'a dyn Clock) -> Result<Self, StateError> {
        let time = state.time()?;
        Ok(Self {
            store: TimedStore {
                view: state.engine(),
                engine: EngineStore::new(state.engine()),
                clock,
                misses: Cell::default(),
            },
            overlay: Overlay::default(),
            environment: Environment {
                unix_offset: time.unix_offset,
                work_max: WORK_MAX,
                ..Environment::new(u64::MAX, time.clock.get())
            },
            rules: state.rules()?,
        })
    }

    /// Fetches for one request, and returns the work. It may read the disk.
    pub fn fetch(&mut self, database: u8, request: &Request) -> Result<u64, StateError> {
        let outcome = run_or_roll_back(
            &self.store,
            &mut self.overlay,
            self.environment,
            database,
            |context| {
                let context = context.with_rules(self.rules).without_change_events();
                context.fetch(request)
            },
        );
        let outcome = outcome.map_err(|error| self.store.engine.cause_of(&error))?;
        Ok(outcome.work)
    }

    /// The misses so far.
    pub fn misses(&self) -> Misses {
        self.store.misses.get()
    }
}

struct TimedStore<'a> {
    view: &'a ReadView,
    engine: EngineStore<'a>,
    clock: &'a dyn Clock,
    misses: Cell<Misses>,
}

impl Store for TimedStore<'_> {
    fn get(&self, key: &[u8]) -> kelp_redis::Result<Option<Bytes>> {
        if let Cached::Hit(value) = self.view.get_cached(key) {
            return Ok(value);
        }
        let (start, mut misses) = (self.clock.monotonic(), self.misses.get());
        let found = self.engine.get(key);
        if self.clock.monotonic().saturating_duration_since(start) >= DISK_WAIT_MIN {
            misses.slow_count += 1;
        } else {
            misses.quick_count += 1;
        }
        self.misses.set(misses);
        found
    }

    fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        self.engine.scan(span, direction)
    }
}
