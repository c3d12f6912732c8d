//! Redis requests that run on a connection's task, where they may neither block nor take long.
//!
//! Such a request reads only what is in memory, within a small work budget. If it cannot end so, it
//! has no effect, and its caller runs it again on a [`RedisView`](super::RedisView).

use std::cell::Cell;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{Bytes, BytesMut};
use kelp_redis::acl::Rights;
use kelp_redis::command::{Command, Group};
use kelp_redis::prefetch::Target;
use kelp_redis::table::{Flag, Keys};
use kelp_redis::{
    Context, Direction, Error, Outcome, Overlay, ReadCall, ReadOutcome, Request, Result, Row, Rows,
    Settings, Span, Store,
};
use kelp_storage::{Cached, RangeIterator, ReadView, StorageError};

use super::StateView;
use super::redis::run_or_roll_back;
use crate::shard::SlotGuard;

/// The work budget: a few thousand elements or 400 pages, which take about a millisecond.
const WORK_MAX: u64 = 512 << 10;

/// One value of at least this length does not count as work of a command that only shares it.
const LARGE_VALUE_BYTES: usize = 16 << 10;

/// The deleted keys that the scans of a request may pass. No budget is charged for them.
const DELETED_COUNT_MAX: usize = 2_048;

/// Deleted keys are counted in runs of this length. Shorter runs cost little beside their rows.
const DELETED_STEP: usize = 8;

/// A request for [`StateView::execute_cached`].
#[derive(Clone, Copy)]
pub struct CachedRequest<'a> {
    /// The database in which it starts.
    pub database: u8,
    /// Its commands.
    pub request: &'a Request,
    /// The seed of its random choices.
    pub seed: u64,
    /// The rights of its user; `None` allows everything.
    pub rights: Option<&'a Rights>,
    /// With settings and the slot rule it runs as apply would.
    /// The caller must propose it if it needs the log.
    pub trial: Option<(Settings, &'a SlotGuard)>,
}

/// Why a [`CachedRequest`] has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotCached {
    /// It needs the disk, or passes many deleted keys.
    MayBlock,
    /// It exceeds the small work budget.
    TooLong,
}

impl StateView {
    /// Runs a request if it is small and all that it reads is in memory. Its writes are dropped.
    /// `overlay` is empty before and after. Requests that share one are charged once for compiling a
    /// script.
    ///
    /// # Errors
    /// It must run on a thread that may block, which also reports a failure of the storage.
    pub fn execute_cached(
        &self,
        call: CachedRequest<'_>,
        overlay: &mut Overlay,
    ) -> std::result::Result<Outcome, NotCached> {
        let mut store = CachedStore::new(self.engine(), WORK_MAX);
        let mut result = self.execute_on(&store, call, overlay);
        let large_bytes = store.large_bytes.get();
        if large_bytes > 0 && shares_its_value(call.request) {
            // Such a value is charged by its length, but costs no more time than a short one.
            if matches!(result, Err(NotCached::TooLong)) {
                store = CachedStore::new(self.engine(), WORK_MAX + large_bytes);
                result = self.execute_on(&store, call, overlay);
            }
            if let Ok(outcome) = &mut result {
                outcome.work = outcome.work.saturating_sub(large_bytes);
            }
        }
        result
    }

    /// Like `execute_cached`, for one read that may append its reply to `output`. Without an outcome
    /// it appends nothing. `None` means that `execute_cached` must decide, as for an error reply.
    pub fn read_cached(
        &self,
        (database, seed): (u8, u64),
        call: &ReadCall<'_>,
        overlay: &mut Overlay,
        output: &mut BytesMut,
    ) -> std::result::Result<Option<ReadOutcome>, NotCached> {
        let (time, rules) = self.cached_basis().ok_or(NotCached::MayBlock)?;
        let (mut store, start) = (CachedStore::new(self.engine(), WORK_MAX), output.len());
        store.shared_record = self.shared_record.get().map(Box::as_ref);
        let result = catch_unwind(AssertUnwindSafe(|| {
            let mut environment = self.environment(time, seed);
            environment.work_max = WORK_MAX;
            Context::new(&store, overlay, environment, database)
                .with_rules(rules)
                .read(call, output)
        }));
        overlay.roll_back();
        let free_work = match store.large_bytes.get() {
            bytes @ 1.. if only_shares(call.command) => bytes,
            _ => 0,
        };
        let failure = match (result, store.failure.get()) {
            (Ok(Ok(Some(mut outcome))), None) => {
                outcome.work = outcome.work.saturating_sub(free_work);
                return Ok(Some(outcome));
            }
            (Ok(Err(Error::OverBudget)), None) => Some(NotCached::TooLong),
            (_, failure) => failure,
        };
        output.truncate(start);
        failure.filter(|_| free_work == 0).map_or(Ok(None), Err)
    }

    /// Prepares the lookups of the next commands; see [`kelp_redis::prefetch`].
    pub fn prefetch<'a>(&self, targets: impl Iterator<Item = Target<'a>>) {
        if let Some(record) = prefetch(self.engine(), targets)
            && record.1.len() < LARGE_VALUE_BYTES
        {
            self.shared_record.get_or_init(|| Box::new(record));
        }
    }

    fn execute_on(
        &self,
        store: &CachedStore<'_>,
        call: CachedRequest<'_>,
        overlay: &mut Overlay,
    ) -> std::result::Result<Outcome, NotCached> {
        let (time, rules) = self.cached_basis().ok_or(NotCached::MayBlock)?;
        let mut environment = self.environment(time, call.seed);
        environment.work_max = store.work_max;
        let mut slots = None;
        if let Some((settings, guard)) = call.trial {
            slots = guard.begin();
            (environment.settings, environment.is_replicated) = (settings, true);
        }
        let mut outcome = run_or_roll_back(store, overlay, environment, call.database, |context| {
            context
                .with_rules(rules)
                .with_free_cached_work()
                .with_slot_check(slots.as_ref())
                .execute_as(call.request, call.rights)
        });
        overlay.roll_back();
        if let (Some(slots), Some((_, guard)), Ok(outcome)) = (slots, call.trial, &mut outcome) {
            guard.finish(slots, outcome);
        }
        match (outcome, store.failure.get()) {
            (_, Some(failure)) => Err(failure),
            (Ok(outcome), None) if outcome.is_over_budget => Err(NotCached::TooLong),
            (outcome, None) => outcome.map_err(|_| NotCached::MayBlock),
        }
    }
}

/// Like [`StateView::prefetch`], on a view of the engine. It never blocks.
pub(crate) fn prefetch<'a>(
    view: &ReadView,
    targets: impl Iterator<Item = Target<'a>>,
) -> Option<Row> {
    kelp_redis::prefetch::prefetch(&CachedStore::new(view, WORK_MAX), targets)
}

/// Whether the request is one command that at most copies a value into its reply, such as TTL.
#[cold]
fn shares_its_value(request: &Request) -> bool {
    let ([arguments], false) = (&request.commands[..], request.is_transaction) else {
        return false;
    };
    Command::resolve(arguments).is_ok_and(only_shares)
}

fn only_shares(command: &Command) -> bool {
    command.has(Flag::Fast)
        || (command.group == Group::String && matches!(command.keys, Keys::OneKey))
}

/// A read view of the engine that fails where it would block or take long.
struct CachedStore<'a> {
    view: &'a ReadView,
    shared_record: Option<&'a Row>,
    work_max: u64,
    /// The length of the largest value that a lookup has found, if it is large.
    large_bytes: Cell<u64>,
    deleted_count: Cell<usize>,
    failure: Cell<Option<NotCached>>,
}

impl<'a> CachedStore<'a> {
    fn new(view: &'a ReadView, work_max: u64) -> Self {
        Self {
            view,
            shared_record: None,
            work_max,
            large_bytes: Cell::new(0),
            deleted_count: Cell::new(0),
            failure: Cell::new(None),
        }
    }

    #[inline]
    fn shared(&self, key: &[u8]) -> Option<&Bytes> {
        let (shared, record) = self.shared_record?;
        (shared[..] == *key).then_some(record)
    }

    fn range(&self, span: Span, direction: Direction) -> RangeIterator {
        let direction = match direction {
            Direction::Forward => kelp_storage::Direction::Forward,
            Direction::Reverse => kelp_storage::Direction::Reverse,
        };
        let bounds = (Bound::Included(span.start), Bound::Excluded(span.end));
        let rows = self.view.range_cached(bounds, direction);
        rows.pausing_after_deleted(DELETED_STEP)
    }

    #[cold]
    fn fail(&self, failure: NotCached) -> Error {
        self.failure.set(Some(failure));
        Error::Store
    }

    /// Counts the deleted keys at which a scan has paused. Any other error ends the request.
    #[cold]
    fn interrupted(&self, error: &StorageError) -> Option<Result<Row>> {
        self.deleted_count.update(|count| count + DELETED_STEP);
        let continues = matches!(error, StorageError::ManyDeleted { .. })
            && self.deleted_count.get() <= DELETED_COUNT_MAX;
        (!continues).then(|| Err(self.fail(NotCached::MayBlock)))
    }
}

impl Store for CachedStore<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(record) = self.shared(key) {
            return Ok(Some(record.clone()));
        }
        match self.view.get_cached(key) {
            Cached::Hit(Some(value)) if value.len() >= LARGE_VALUE_BYTES => {
                let bytes = value.len() as u64;
                self.large_bytes.update(|largest| largest.max(bytes));
                // The source of a script would be compiled before it is charged.
                if bytes > self.work_max {
                    return Err(self.fail(NotCached::TooLong));
                }
                Ok(Some(value))
            }
            Cached::Hit(value) => Ok(value),
            Cached::NeedsDisk => Err(self.fail(NotCached::MayBlock)),
        }
    }

    fn with_value(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<()> {
        if let Some(record) = self.shared(key) {
            read(record);
            return Ok(());
        }
        if self.view.with_cached_value(key, read) {
            return Ok(());
        }
        Err(self.fail(NotCached::MayBlock))
    }

    fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        let rows = self.range(span, direction);
        Box::new(rows.filter_map(|row| match row {
            Ok(row) => Some(Ok(row)),
            Err(error) => self.interrupted(&error),
        }))
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = &[u8]>) {
        self.view.prefetch(keys);
    }

    /// Copies the values that the engine lends. The small work budget bounds the copies.
    fn scan_values(
        &self,
        span: Span,
        values: &mut Vec<Bytes>,
        charge: &dyn Fn(usize) -> Result<()>,
    ) -> Result<()> {
        /// Short values share buffers of this size.
        const BUFFER_BYTES: usize = 4 << 10;
        let mut buffer = BytesMut::new();
        self.visit_values(span, &mut |key_bytes, value| {
            charge(key_bytes + value.len())?;
            if buffer.capacity() < value.len() {
                buffer = BytesMut::with_capacity(BUFFER_BYTES.max(value.len()));
            }
            buffer.extend_from_slice(value);
            values.push(buffer.split().freeze());
            Ok(())
        })
    }

    fn visit_values(
        &self,
        span: Span,
        visit: &mut dyn FnMut(usize, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut rows = self.range(span, Direction::Forward);
        while let Some(row) = rows.next_borrowed() {
            match row {
                Ok((key, value)) => visit(key.len(), value)?,
                Err(error) => {
                    self.interrupted(&error).transpose()?;
                }
            }
        }
        Ok(())
    }
}
