//! The state as a store of `kelp-redis`, and Redis requests on a read view.

use std::borrow::Borrow;
use std::cell::Cell;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use kelp_redis::acl::Rights;
use kelp_redis::rdb::{RdbPiece, RdbWriter};
use kelp_redis::{
    Context, Direction, Environment, Error, Outcome, Overlay, Request, Rows, ScanCache, Settings,
    Span, Store,
};
use kelp_storage::{Cached, ConsecutiveKeys, ReadView, StorageError};

use super::{StateError, StateView};
use crate::model::{DecodeError, ReplicatedTime};
use crate::shard::SlotGuard;

/// The work budget of a request that needs only point reads: about a thousand lookups.
const CACHED_WORK_MAX: u64 = 512 << 10;

/// A read view on which Redis requests run. Later ones see the writes of earlier ones, which are
/// never stored.
pub struct RedisView<'a> {
    state: &'a StateView,
    store: EngineStore<'a>,
    overlay: Overlay,
    environment: Environment,
    rights: Option<&'a Rights>,
    slot_guard: Option<&'a SlotGuard>,
}

impl StateView {
    /// Prepares Redis requests, which may read the disk. `seed` decides their random choices.
    pub fn redis(&self, seed: u64) -> Result<RedisView<'_>, StateError> {
        let environment = self.environment(self.time()?, seed);
        Ok(RedisView {
            state: self,
            store: EngineStore::new(self.engine()),
            overlay: Overlay::default(),
            environment,
            rights: None,
            slot_guard: None,
        })
    }

    /// The environment of a read. `time` is that of this view.
    pub(super) fn environment(&self, time: ReplicatedTime, seed: u64) -> Environment {
        Environment {
            seed,
            asked_at: self.at_request(time).clock.get(),
            unix_offset: time.unix_offset,
            is_replicated: false,
            ..Environment::new(u64::MAX, time.clock.get())
        }
    }

    /// Runs a request if it is small and needs only point reads from memory.
    pub(crate) fn redis_cached(
        &self,
        seed: u64,
        database: u8,
        request: &Request,
    ) -> Option<Outcome> {
        self.redis_cached_as(seed, database, request, None)
    }

    /// Like `redis_cached`, with the rights of a user.
    pub(crate) fn redis_cached_as(
        &self,
        seed: u64,
        database: u8,
        request: &Request,
        rights: Option<&Rights>,
    ) -> Option<Outcome> {
        let mut view = self.knows_clock().then(|| self.redis(seed))?.ok()?;
        view.store.is_cached_only = true;
        view.environment.work_max = CACHED_WORK_MAX;
        let outcome = run_or_roll_back(
            &view.store,
            &mut view.overlay,
            view.environment,
            database,
            |context| context.execute_as(request, rights),
        );
        outcome.ok().filter(|outcome| !outcome.is_over_budget)
    }
}

impl<'a> RedisView<'a> {
    /// Runs requests with the rights of a user.
    #[must_use]
    pub fn with_rights(mut self, rights: &'a Rights) -> Self {
        self.rights = Some(rights);
        self
    }

    /// Holds the calls of scripts to the slot rule.
    #[must_use]
    pub fn with_slot_guard(mut self, guard: &'a SlotGuard) -> Self {
        self.slot_guard = Some(guard);
        self
    }

    /// Lowers the work budget of each request, which also bounds its memory.
    #[must_use]
    pub fn with_work_max(mut self, work_max: u64) -> Self {
        self.environment.work_max = self.environment.work_max.min(work_max);
        self
    }

    /// Runs requests as apply would. The caller must propose each one that needs the log.
    #[must_use]
    pub fn for_trials(mut self, settings: Settings) -> Self {
        self.environment.settings = settings;
        self.environment.is_replicated = true;
        self
    }

    /// Runs a request as at the state's feature version, so that its cursors are valid on all members.
    pub fn execute(&mut self, database: u8, request: &Request) -> Result<Outcome, StateError> {
        let rules = self.state.rules()?;
        let slots = self.slot_guard.and_then(SlotGuard::begin);
        let mut outcome = run_or_roll_back(
            &self.store,
            &mut self.overlay,
            self.environment,
            database,
            |context| {
                context
                    .with_rules(rules)
                    .with_slot_check(slots.as_ref())
                    .execute_as(request, self.rights)
            },
        );
        if let (Some(guard), Some(slots), Ok(outcome)) = (self.slot_guard, slots, &mut outcome) {
            guard.finish(slots, outcome);
        }
        outcome.map_err(|error| self.store.cause_of(&error))
    }

    /// Like `execute`, for a request that only reads. It can fail with [`StateError::Overdue`].
    pub fn execute_read(mut self, database: u8, request: &Request) -> Result<Outcome, StateError> {
        let outcome = self.execute(database, request)?;
        if outcome.saw_overdue {
            return Err(StateError::Overdue);
        }
        Ok(outcome)
    }

    /// The record of a key with an empty body; `None` if it is absent or cannot be read within a
    /// request's budget. It finds a string of any length.
    pub fn head(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<kelp_redis::Value>, StateError> {
        match Context::new(&self.store, &mut self.overlay, self.environment, database).head(key) {
            Err(Error::OverBudget) => Ok(None),
            found => found.map_err(|error| self.store.cause_of(&error)),
        }
    }

    /// Whether a key, or a field of it, has expired by the time of the request and is still stored.
    /// Its removal will look like a write.
    pub fn awaits_expiry(&mut self, database: u8, key: &[u8]) -> Result<bool, StateError> {
        let (record, mut is_hidden) = (kelp_redis::layout::record_key(database, key), false);
        let store = &self.store;
        let context = Context::new(store, &mut self.overlay, self.environment, database);
        let outcome = context.run(|context| {
            is_hidden = context.head(key)?.is_none() && store.get(&record)?.is_some();
            Ok(kelp_redis::Reply::Null)
        });
        Ok(outcome.map_err(|error| store.cause_of(&error))?.saw_overdue || is_hidden)
    }

    /// The next piece of an RDB file of this state.
    pub fn write_rdb(&self, writer: &mut RdbWriter) -> Result<RdbPiece, StateError> {
        self.read(|store| writer.next_piece(store, self.environment))
    }

    /// Reads rows, without the writes of earlier requests.
    pub fn read<T>(
        &self,
        read: impl FnOnce(&dyn Store) -> kelp_redis::Result<T>,
    ) -> Result<T, StateError> {
        read(&self.store).map_err(|error| self.store.cause_of(&error))
    }
}

/// Runs a request, and turns a panic or a malformed row into a rollback and an error reply.
///
/// A bug in a command would otherwise stop all replicas at the same entry, and again at each restart.
/// If only this replica is damaged, its chain hash now differs and it is quarantined.
pub(crate) fn run_or_roll_back(
    store: &dyn Store,
    overlay: &mut Overlay,
    environment: Environment,
    database: u8,
    run: impl FnOnce(Context<'_>) -> kelp_redis::Result<Outcome>,
) -> kelp_redis::Result<Outcome> {
    let cause = match catch_unwind(AssertUnwindSafe(|| {
        run(Context::new(store, overlay, environment, database))
    })) {
        Ok(Err(Error::Corrupt(part))) => part,
        Ok(result) => return result,
        Err(_) => "panic",
    };
    // Filters such as `kelp_raft=debug` cover the state machine too.
    tracing::error!(target: "kelp_raft::state::redis",
        cause,
        "a Redis command failed internally and was rolled back"
    );
    overlay.roll_back();
    let error = Error::of("ERR internal error; nothing was changed, see the node's log");
    Context::new(store, overlay, environment, database).run(|_| Err(error))
}

pub(crate) fn load_settings(view: &ReadView) -> Result<Settings, StateError> {
    let store = EngineStore::new(view);
    Settings::load(&store).map_err(|error| store.cause_of(&error))
}

#[cfg(test)]
thread_local! {
    /// The scans of this thread that have reached the engine.
    pub(crate) static ENGINE_SCAN_COUNT: Cell<usize> = const { Cell::new(0) };
}

/// A read view of the engine, which keeps the cause of a failed read and caches scans.
pub(crate) struct EngineStore<'a, S = ScanCache> {
    view: &'a ReadView,
    /// Whether whatever may block is an error.
    is_cached_only: bool,
    failure: Cell<Option<StorageError>>,
    scans: S,
}

/// An [`EngineStore`] whose cache outlives it.
pub(crate) type EntryStore<'a> = EngineStore<'a, &'a ScanCache>;

impl<'a> EngineStore<'a> {
    pub(crate) fn new(view: &'a ReadView) -> Self {
        Self::with_scans(view, ScanCache::default())
    }
}

impl<'a, S> EngineStore<'a, S> {
    /// `scans` must be used only for this view.
    pub(crate) fn with_scans(view: &'a ReadView, scans: S) -> Self {
        Self {
            view,
            is_cached_only: false,
            failure: Cell::new(None),
            scans,
        }
    }

    pub(crate) fn cause_of(&self, error: &Error) -> StateError {
        let part = if let Error::Corrupt(part) = error {
            part
        } else {
            "Redis row"
        };
        self.failure.take().map_or_else(
            || StateError::corrupt(&[], DecodeError::malformed(part)),
            StateError::from,
        )
    }

    /// Fails if any read has failed. A command that ignored the error would make this replica diverge.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Like `get`, for a reader that may block. `previous` must be used only for this view.
    pub(crate) fn get_following(
        &self,
        key: &[u8],
        previous: &mut ConsecutiveKeys,
    ) -> kelp_redis::Result<Option<Bytes>> {
        self.view
            .get_following(key, previous)
            .map_err(|error| self.fail(error))
    }

    fn scan_engine(&self, span: Span, direction: Direction) -> Rows<'_> {
        #[cfg(test)]
        ENGINE_SCAN_COUNT.set(ENGINE_SCAN_COUNT.get() + 1);
        let direction = match direction {
            Direction::Forward => kelp_storage::Direction::Forward,
            Direction::Reverse => kelp_storage::Direction::Reverse,
        };
        let rows = self.view.range(
            (Bound::Included(span.start), Bound::Excluded(span.end)),
            direction,
        );
        Box::new(rows.map(|row| row.map_err(|error| self.fail(error))))
    }

    fn fail(&self, error: StorageError) -> Error {
        self.failure.set(Some(error));
        Error::Store
    }
}

impl<S: Borrow<ScanCache>> Store for EngineStore<'_, S> {
    fn get(&self, key: &[u8]) -> kelp_redis::Result<Option<Bytes>> {
        if self.is_cached_only {
            return match self.view.get_cached(key) {
                Cached::Hit(value) => Ok(value),
                Cached::NeedsDisk => Err(Error::Store),
            };
        }
        self.view.get(key).map_err(|error| self.fail(error))
    }

    fn with_value(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> kelp_redis::Result<()> {
        if self.is_cached_only {
            return self
                .view
                .with_cached_value(key, read)
                .then_some(())
                .ok_or(Error::Store);
        }
        self.view
            .with_value(key, read)
            .map_err(|error| self.fail(error))
    }

    fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        if self.is_cached_only {
            return Box::new(std::iter::once(Err(Error::Store)));
        }
        let scans: &ScanCache = self.scans.borrow();
        scans.scan(span, direction, move |span| {
            self.scan_engine(span, direction)
        })
    }
}
