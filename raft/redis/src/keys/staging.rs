//! Rows that no record names: copies in progress, and the removal of abandoned rows.
//!
//! A collection that is over the budget is copied by a series of `kelp.stage` commands. The rows go
//! below the destination under a new id, where no command sees them until the last step writes the
//! record. A marker row, whose key is the prefix itself, holds the progress. `store` writes large
//! results in the same way. A staged removal needs no such rows, because each of its steps is visible.
//! Only the logs of releases up to 0.4.0 have one.
//!
//! Invariant: whatever deletes staged rows also deletes their marker, so a copy is never partial.

mod restore;
mod store;

use std::ops::ControlFlow;

use bytes::{Buf, Bytes};

use super::transfer::{Transfer, Verb};
use crate::collection::Collection;
use crate::collection::copy::{publish, read_rows, write_rows};
use crate::collection::maintenance::{self, Due};
use crate::command::Command;
use crate::layout::{ELEMENT, element_prefix, join, owner_of, prefix_span, record_key};
use crate::stored::Stored;
use crate::types::stream::groups_unchanged_since;
use crate::{Context, Direction, Error, Kind, Reply, Result, Store};
pub(crate) use store::ResultSource;
use store::StagedStore;
pub use store::is_short_store;

/// A step ends at this many rows or bytes, so that other writes wait only for milliseconds.
const STEP_ROWS_MAX: usize = 10_000;
const STEP_BYTES_MAX: usize = 4 << 20;
/// A copy without a step for this long is abandoned. It is far longer than an election.
const IDLE_MILLIS_MAX: u64 = 60_000;

/// `kelp.stage STATE command...`, where the state is empty, the id of a copy, or the count of a removal.
pub(super) fn stage(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (state, arguments) = (&arguments[1][..], &arguments[2..]);
    let Ok(command) = Command::resolve(arguments) else {
        return Ok(Reply::Null);
    };
    if let Some(source) = command.extras.staged_result {
        let store = StagedStore {
            spec: command,
            arguments,
            source,
        };
        return store.step(context, state);
    }
    if let Some(step) = command.extras.staged_removal
        && context.rules.removes_in_steps()
    {
        let removed = if state.is_empty() {
            0
        } else {
            id_of(context, state)?
        };
        return Ok(match step(context, arguments, removed)? {
            ControlFlow::Continue(removed) => next_step(removed),
            ControlFlow::Break(reply) => reply,
        });
    }
    if command.extras.staged_payload.is_some() && context.rules.restores_in_parts() {
        return restore::step(context, arguments, state);
    }
    let Some(verb) = command.extras.staged_transfer else {
        return Ok(Reply::Null);
    };
    let transfer = Transfer::parse(context.database, arguments, verb)?;
    transfer_step(context, &transfer, state)
}

/// The row of `kelp.stage`, if these arguments are a step of RESTORE. Of all internal commands, a
/// client may send only that (docs/adr/0102).
pub fn restore_step(arguments: &[Bytes]) -> Option<&'static Command> {
    let command = Command::resolve_any(arguments).ok()?;
    let (wrapped, _) = command.wrapped(arguments)?;
    (command.name == "kelp.stage" && wrapped.extras.staged_payload.is_some()).then_some(command)
}

/// The keys that the steps of a command change, each with its database. An invalid command has none.
pub fn staged_targets(database: u8, arguments: &[Bytes]) -> Vec<(u8, &Bytes)> {
    let Ok(command) = Command::resolve(arguments) else {
        return Vec::new();
    };
    let extras = &command.extras;
    if let Some(verb) = extras.staged_transfer {
        return Transfer::parse(database, arguments, verb).map_or(Vec::new(), |transfer| {
            let mut targets = vec![(transfer.database, transfer.destination)];
            targets.extend((verb != Verb::Copy).then_some((database, transfer.source)));
            targets
        });
    }
    if command.staging().is_none() {
        return Vec::new();
    }
    let first = command.keys_of(arguments).into_iter().take(1);
    first.map(|key| (database, key)).collect()
}

fn transfer_step(
    context: &mut Context<'_>,
    transfer: &Transfer<'_>,
    state: &[u8],
) -> Result<Reply> {
    // Maintenance changes rows, so it would interrupt the copy.
    if state.is_empty() && maintenance::step_if_due(context, transfer.source)? {
        return Ok(Reply::Push(vec![Reply::bulk("")]));
    }
    let found = context.lookup_stored(transfer.source)?;
    let id = id_of(context, state)?;
    let rows = found.as_ref().map_or(Ok(None), |value| {
        value.rows(context.database, transfer.source)
    })?;
    let source_revision = last_change(context, transfer.source, found.as_ref())?;
    let prefix = element_prefix(transfer.database, transfer.destination, id);
    let marker = context.get(&prefix)?.map(Marker::decode).transpose()?;
    let (value, source, from) = match (found.zip(rows), marker) {
        (Some((value, (source, _))), _) if state.is_empty() && transfer.has_effect(context)? => {
            (value, source, Bytes::new())
        }
        _ if state.is_empty() => return transfer.run(context),
        (_, None) => {
            return Err(Error::of(
                "TRYAGAIN the copy of a large key was interrupted; nothing was changed",
            ));
        }
        (Some((value, (source, _))), Some(marker)) if marker.source_revision == source_revision => {
            (value, source, marker.next)
        }
        _ => {
            return restart(
                context,
                prefix,
                "TRYAGAIN the source was modified during the copy of a large key; nothing was changed",
            );
        }
    };
    if !transfer.has_effect(context)? {
        discard(context, prefix)?;
        return Ok(transfer.reply(false));
    }
    if let Some(next) = copy_step(context, &source, &from, &prefix)? {
        let marker = Marker {
            touched_at: context.environment.clock,
            source_revision,
            next,
        };
        return marker.save(context, prefix, id);
    }
    context.delete(prefix)?;
    transfer.finish(context, &value, |context| {
        publish(context, transfer.destination, &value, id)
    })
}

/// `kelp.reclaim PREFIX...` deletes the rows of each prefix that is an orphan, and counts those.
pub(super) fn reclaim(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let prefixes = &arguments[1..];
    if prefixes
        .iter()
        .any(|prefix| prefix_of(prefix).as_ref() != Some(prefix))
    {
        return Err(Error::syntax());
    }
    let (mut count, mut read_bytes) = (0, 0);
    for prefix in prefixes {
        let get = |key: &[u8]| {
            context
                .get(key)
                .inspect(|found| read_bytes += found.as_ref().map_or(0, Bytes::len))
        };
        if is_orphan(prefix, context.environment.clock, get)? {
            // Many small orphans must not each leave a range tombstone.
            let may_be_few = context.rules.reclaims_by_point_deletes();
            let row_count = if may_be_few { 0 } else { u64::MAX };
            context.delete_span(prefix_span(prefix.clone()), row_count)?;
            count += 1;
            if may_be_few && context.work() >= 2 * STEP_BYTES_MAX as u64 {
                break;
            }
        }
        // Large strings must not exhaust the budget each time. The next walk finds the rest.
        if read_bytes >= STEP_BYTES_MAX {
            break;
        }
    }
    Ok(Reply::Integer(count))
}

/// Visits up to `count_max` element prefixes, starting at `from`, which is empty at first.
///
/// Returns those for `kelp.reclaim`, and the next `from` unless the walk is complete. `clock` is the
/// replicated clock. A visit is one seek and at most two point reads.
pub fn find_orphans(
    store: &dyn Store,
    from: Bytes,
    clock: u64,
    count_max: usize,
) -> Result<(Vec<Bytes>, Option<Bytes>)> {
    let (prefixes, next) = element_prefixes(store, from, count_max)?;
    Ok((orphans_among(store, &prefixes, clock)?, next))
}

/// The orphans among the first `count_max` prefixes of one user key, and whether it may have more.
pub fn orphans_of(
    store: &dyn Store,
    database: u8,
    key: &[u8],
    clock: u64,
    count_max: usize,
) -> Result<(Vec<Bytes>, bool)> {
    let rows = element_prefix(database, key, 0)..element_prefix(database, key, u64::MAX);
    let (prefixes, next) = prefixes_in(store, rows, count_max)?;
    Ok((orphans_among(store, &prefixes, clock)?, next.is_some()))
}

/// What one step of the leader's walk over the collections has found.
#[derive(Debug)]
pub struct Findings {
    /// The prefixes for `kelp.reclaim`.
    pub orphans: Vec<Bytes>,
    /// The prefixes for which `kelp.maintain` deletes removed members, and so frees space.
    pub detached: Vec<Bytes>,
    /// The prefixes that `kelp.maintain` converts to pages.
    pub unconverted: Vec<Bytes>,
    /// Where the walk continues, unless it is complete.
    pub next: Option<Bytes>,
}

/// Like [`find_orphans`], but it also finds the collections that need maintenance.
pub fn inspect_collections(
    store: &dyn Store,
    from: Bytes,
    clock: u64,
    count_max: usize,
) -> Result<Findings> {
    visit_collections(store, from, clock, count_max, &mut |_| {})
}

/// Like [`inspect_collections`], and shows all prefixes of the step to `visit`.
pub fn visit_collections(
    store: &dyn Store,
    from: Bytes,
    clock: u64,
    count_max: usize,
    visit: &mut dyn FnMut(&[Bytes]),
) -> Result<Findings> {
    let (prefixes, next) = element_prefixes(store, from, count_max)?;
    visit(&prefixes);
    let mut findings = Findings {
        orphans: orphans_among(store, &prefixes, clock)?,
        detached: Vec::new(),
        unconverted: Vec::new(),
        next,
    };
    for prefix in prefixes {
        match maintenance::due_for(store, &prefix)? {
            Some(Due::Deletion) => findings.detached.push(prefix),
            Some(Due::Conversion) => findings.unconverted.push(prefix),
            None => {}
        }
    }
    Ok(findings)
}

/// Up to `count_max` prefixes that have rows, and the next `from` unless there are no more.
fn element_prefixes(
    store: &dyn Store,
    from: Bytes,
    count_max: usize,
) -> Result<(Vec<Bytes>, Option<Bytes>)> {
    let mut rest = prefix_span(Bytes::from_static(&[ELEMENT]));
    rest.start = rest.start.max(from);
    prefixes_in(store, rest, count_max)
}

fn prefixes_in(
    store: &dyn Store,
    mut rest: crate::Span,
    count_max: usize,
) -> Result<(Vec<Bytes>, Option<Bytes>)> {
    let mut prefixes = Vec::new();
    for _ in 0..count_max {
        let first = (!rest.is_empty()).then(|| store.scan(rest.clone(), Direction::Forward).next());
        let Some((row, _)) = first.flatten().transpose()? else {
            return Ok((prefixes, None));
        };
        let prefix = prefix_of(&row).ok_or(Error::Corrupt("element key"))?;
        prefixes.push(prefix.clone());
        rest.start = prefix_span(prefix).end;
    }
    Ok((prefixes, Some(rest.start)))
}

fn orphans_among(store: &dyn Store, prefixes: &[Bytes], clock: u64) -> Result<Vec<Bytes>> {
    let mut orphans = Vec::new();
    for prefix in prefixes {
        if is_orphan(prefix, clock, |key| store.get(key))? {
            orphans.push(prefix.clone());
        }
    }
    Ok(orphans)
}

/// The reply that asks for another step with this state.
fn next_step(state: u64) -> Reply {
    Reply::Push(vec![Reply::bulk(state.to_be_bytes().to_vec())])
}

/// Drops the staged rows of a source that has changed, and asks for a first step. An `error`, which
/// older versions return, would use up the number of a relayed command.
fn restart(context: &mut Context<'_>, prefix: Bytes, error: &'static str) -> Result<Reply> {
    discard(context, prefix)?;
    if context.rules.restarts_staged_copies() {
        Ok(Reply::Push(vec![Reply::bulk("")]))
    } else {
        Err(Error::of(error))
    }
}

fn id_of(context: &Context<'_>, state: &[u8]) -> Result<u64> {
    match state {
        [] => Ok(context.environment.revision),
        _ => state
            .try_into()
            .map(u64::from_be_bytes)
            .map_err(|_| Error::syntax()),
    }
}

/// A revision that grows whenever the record or a row of the key changes; 0 if it is absent.
fn last_change(context: &mut Context<'_>, key: &Bytes, found: Option<&Stored>) -> Result<u64> {
    match found.and_then(Stored::whole) {
        Some(value) if value.kind == Kind::Stream => {
            let stream = Collection::decode(context, key, value.clone())?;
            Ok(groups_unchanged_since(context, &stream)?.max(value.revision))
        }
        Some(value) if value.kind != Kind::String && context.rules.has_pages() => {
            let collection = Collection::decode(context, key, value.clone())?;
            Ok(collection.maintained_at().max(value.revision))
        }
        _ => Ok(found.map_or(0, |value| value.revision)),
    }
}

/// Copies rows from one prefix to another, and returns the first that is left.
fn copy_step(
    context: &mut Context<'_>,
    source: &Bytes,
    from: &[u8],
    destination: &[u8],
) -> Result<Option<Bytes>> {
    let (mut rows, mut bytes, mut next) = (Vec::new(), 0, None);
    for row in read_rows(context, source, from) {
        let (rest, value) = row?;
        if rows.len() == STEP_ROWS_MAX || bytes >= STEP_BYTES_MAX {
            next = Some(rest);
            break;
        }
        bytes += source.len().max(destination.len()) + rest.len() + value.len();
        rows.push((rest, value));
    }
    write_rows(context, destination, rows)?;
    Ok(next)
}

fn discard(context: &mut Context<'_>, prefix: Bytes) -> Result<()> {
    context.delete_span(prefix_span(prefix), u64::MAX)
}

fn prefix_of(row: &[u8]) -> Option<Bytes> {
    owner_of(row).map(|(database, key, id)| element_prefix(database, &key, id))
}

/// Whether neither a record, even an expired one, nor a running copy owns the prefix.
fn is_orphan(
    prefix: &Bytes,
    clock: u64,
    mut get: impl FnMut(&[u8]) -> Result<Option<Bytes>>,
) -> Result<bool> {
    let (database, key, _) = owner_of(prefix).ok_or(Error::Corrupt("element key"))?;
    if let Some(record) = get(&record_key(database, &key))?
        && let Some((named, _)) = Stored::decode(record)?.rows(database, &key)?
        && named == prefix
    {
        return Ok(false);
    }
    let marker = get(prefix)?.map(Marker::decode).transpose()?;
    Ok(marker.is_none_or(|marker| clock.saturating_sub(marker.touched_at) > IDLE_MILLIS_MAX))
}

/// The progress of a copy.
struct Marker {
    /// The replicated clock at the last step.
    touched_at: u64,
    source_revision: u64,
    /// The key of the next row, without its prefix, or the progress of a stored result.
    next: Bytes,
}

impl Marker {
    fn decode(mut row: Bytes) -> Result<Self> {
        Ok(Self {
            touched_at: row.try_get_u64()?,
            source_revision: row.try_get_u64()?,
            next: row,
        })
    }

    /// Writes it, and returns the reply that asks for another step.
    fn save(&self, context: &mut Context<'_>, prefix: Bytes, id: u64) -> Result<Reply> {
        let row = join(&[
            &self.touched_at.to_be_bytes(),
            &self.source_revision.to_be_bytes(),
            &self.next,
        ]);
        context.put(prefix, row)?;
        Ok(next_step(id))
    }
}

#[cfg(test)]
mod tests;
