//! Finds and deletes the rows of the expiry index that no deadline needs (docs/adr/0092).
//!
//! The leader looks for them on a view, and logs `kelp.prune`, which checks each row again.
//!
//! Invariant: a deadline that had a row still has one.
//! Test: `each_deadline_keeps_a_row_whatever_is_written_and_pruned`.

#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::filing_times;
use crate::context::POINT_DELETES_MAX;
use crate::layout::{EXPIRY_CLOCK, EXPIRY_DATE, decode_expiry_key, expiry_key, join, record_key};
use crate::stored::Stored;
use crate::types::hash;
use crate::{
    Context, Deadline, Direction, Environment, Error, Kind, Overlay, Reply, Result, Span, Store,
    table,
};

/// A nearer row is left to the sweep. Short locks and rate limits so cause no further work.
const NEAR_MILLIS_MAX: u64 = 60_000;

/// A step ends after this many rows, as a sweep does, or about this many bytes with their records.
const STEP_ROWS_MAX: usize = 1_000;
const STEP_WORK_MAX: u64 = 4 << 20;

/// A view of the state with its time.
pub struct IndexView<'a> {
    pub store: &'a dyn Store,
    /// The replicated clock.
    pub clock: u64,
    pub unix_offset: i64,
}

impl IndexView<'_> {
    /// Whether the row with this key exists and is obsolete.
    pub fn is_obsolete(&self, row: &[u8]) -> Result<bool> {
        self.read(|context| match context.get(row)? {
            Some(value) => is_obsolete(context, row, &value),
            None => Ok(false),
        })
    }

    /// The parts of the index that a walk reads.
    pub fn distant_spans(&self) -> [Span; 2] {
        let clock = self.clock.saturating_add(NEAR_MILLIS_MAX);
        let date = clock.saturating_add_signed(self.unix_offset);
        [(EXPIRY_CLOCK, clock), (EXPIRY_DATE, date)]
            .map(|(kind, time)| join(&[&[kind], &time.to_be_bytes()])..join(&[&[kind + 1]]))
    }

    /// Reads the first rows of `rest`, and takes them from it. Returns the `kelp.prune` for those that
    /// are obsolete.
    pub fn step(&self, rest: &mut Span) -> Result<Option<Vec<Bytes>>> {
        let step = self.read(|context| Step::read(context, rest.clone()))?;
        rest.start = step.next.unwrap_or_else(|| rest.end.clone());
        let (first, last) = (step.runs.first(), step.runs.last());
        let ends = first
            .and_then(|run| run.first())
            .zip(last.and_then(|run| run.last()));
        Ok(ends.map(|(first, last)| vec!["kelp.prune".into(), first.clone(), last.clone()]))
    }

    fn read<T>(&self, read: impl FnOnce(&Context<'_>) -> Result<T>) -> Result<T> {
        let environment = Environment {
            unix_offset: self.unix_offset,
            ..Environment::new(0, self.clock)
        };
        read(&Context::new(
            self.store,
            &mut Overlay::default(),
            environment,
            0,
        ))
    }
}

/// `kelp.prune FIRST LAST` deletes the obsolete rows of one step between these two, and counts them.
pub(crate) fn prune(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    if !context.rules.prunes_expiry_index() {
        return Err(table::unknown(arguments));
    }
    let (first, last) = (&arguments[1], &arguments[2]);
    if decode_expiry_key(first).is_none() || last.first() != first.first() {
        return Err(Error::syntax());
    }
    let mut count = 0;
    for run in Step::read(context, first.clone()..after(last))?.runs {
        count += run.len();
        match &run[..] {
            [first, .., last] if run.len() as u64 > POINT_DELETES_MAX => {
                context.delete_span(first.clone()..after(last), u64::MAX)?;
            }
            _ => run.into_iter().try_for_each(|row| context.delete(row))?,
        }
    }
    Ok(Reply::count(count))
}

/// The first rows of a span.
struct Step {
    /// The keys of those that are obsolete. No other row lies within a run.
    runs: Vec<Vec<Bytes>>,
    /// The first row that was not checked.
    next: Option<Bytes>,
}

impl Step {
    fn read(context: &Context<'_>, span: Span) -> Result<Self> {
        let work_max = context.work() + STEP_WORK_MAX;
        let (mut runs, mut run, mut next) = (Vec::new(), Vec::new(), None);
        for (count, row) in context.scan(span, Direction::Forward).enumerate() {
            let (row, value) = row?;
            if count == STEP_ROWS_MAX || context.work() >= work_max {
                next = Some(row);
                break;
            }
            if is_obsolete(context, &row, &value)? {
                run.push(row);
            } else if !run.is_empty() {
                runs.push(std::mem::take(&mut run));
            }
        }
        runs.extend((!run.is_empty()).then_some(run));
        Ok(Self { runs, next })
    }
}

fn is_obsolete(context: &Context<'_>, row: &[u8], value: &[u8]) -> Result<bool> {
    let (time, database, key) = decode_expiry_key(row).ok_or(Error::Corrupt("expiry key"))?;
    let now = match time {
        Deadline::Clock(_) => context.environment.clock,
        Deadline::Date(_) => context.unix_of(Deadline::Clock(context.environment.clock)),
    };
    if time.millis() <= now.saturating_add(NEAR_MILLIS_MAX) {
        return Ok(false);
    }
    let Some(record) = context.get(&record_key(database, key))? else {
        return Ok(true);
    };
    let record = Stored::decode(record)?;
    let field_date = match record.whole().filter(|value| value.kind == Kind::Hash) {
        Some(hash) => hash::earliest_date(&hash)?.map(Deadline::Date),
        None => None,
    };
    let visit = visit_time(time.millis(), value);
    for deadline in [record.deadline, field_date].into_iter().flatten() {
        // The sweep may have put off the row of a deadline that has passed.
        if context.has_passed(deadline) {
            return Ok(false);
        }
        let serves = deadline == time.with_millis(deadline.millis()) && visit <= deadline.millis();
        if serves
            && (visit == deadline.millis()
                || latest_row(context, now, deadline, database, key)?.is_none_or(|own| own == row))
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The latest row that serves `deadline`, among those that can have been written for it. It is never
/// obsolete, so it can replace the row of an earlier deadline.
fn latest_row(
    context: &Context<'_>,
    now: u64,
    deadline: Deadline,
    database: u8,
    key: &[u8],
) -> Result<Option<Bytes>> {
    for time in filing_times(now, deadline.millis(), key) {
        let row = expiry_key(deadline.with_millis(time), database, key);
        let found = context.get(&row)?;
        if found.is_some_and(|value| visit_time(time, &value) <= deadline.millis()) {
            return Ok(Some(row));
        }
    }
    Ok(None)
}

/// When the sweep reads the record of a row.
fn visit_time(time: u64, value: &[u8]) -> u64 {
    let named = value.first_chunk().copied().map(u64::from_be_bytes);
    named.unwrap_or(time).max(time)
}

fn after(row: &[u8]) -> Bytes {
    join(&[row, &[0]])
}
