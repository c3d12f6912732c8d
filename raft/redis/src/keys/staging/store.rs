//! Unions, intersections, differences and ranges that are stored in steps.
//!
//! Each step adds one part of the result to a collection whose record is kept in the marker.
//! The inputs must not change, so the command takes effect as if it ran in its last step.

use bytes::{Buf, Bytes};

use super::{Marker, id_of, restart};
use crate::collection::Collection;
use crate::command::Command;
use crate::layout::{element_prefix, join};
use crate::table::Spec;
use crate::types::{set, sorted_set};
use crate::{Context, Environment, Error, Kind, Overlay, Reply, Result, Store};

/// A sample has one of this many members. Near the limit of one entry, it is within a few percent.
const SAMPLE_DIVISOR: u64 = 32;

/// What a result is made from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ResultSource {
    Sets(set::Operation),
    SortedSets(set::Operation),
    Range,
}

impl ResultSource {
    fn kind(self) -> Kind {
        match self {
            Self::Sets(_) => Kind::Set,
            Self::SortedSets(_) | Self::Range => Kind::SortedSet,
        }
    }
}

/// One of these commands, with a valid arity.
pub(super) struct StagedStore<'a> {
    pub(super) spec: &'static Spec,
    pub(super) arguments: &'a [Bytes],
    pub(super) source: ResultSource,
}

impl StagedStore<'_> {
    pub(super) fn step(&self, context: &mut Context<'_>, state: &[u8]) -> Result<Reply> {
        let (key, id) = (&self.arguments[1], id_of(context, state)?);
        context.check_key_length(key)?;
        let prefix = element_prefix(context.database, key, id);
        let (source_revision, source_count) = self.input_version(context)?;
        let (mut from, mut result) = (0, Collection::new(key, self.source.kind()));
        if !state.is_empty() {
            let mut marker = Marker::decode(context.get(&prefix)?.ok_or(Error::of(
                "TRYAGAIN storing a large result was interrupted; nothing was changed",
            ))?)?;
            if marker.source_revision != source_revision
                || marker.next.try_get_u64()? != source_count
            {
                return restart(
                    context,
                    prefix,
                    "TRYAGAIN an input was modified while a large result was stored; nothing was changed",
                );
            }
            from = marker.next.try_get_u64()?;
            result = Collection::unsaved(context, key, self.source.kind(), marker.next)?;
        }
        if let Some(next) = self.add_part(context, &mut result, id, from)? {
            let marker = Marker {
                touched_at: context.environment.clock,
                source_revision,
                next: join(&[
                    &source_count.to_be_bytes(),
                    &next.to_be_bytes(),
                    &result.encode(),
                ]),
            };
            return marker.save(context, prefix, id);
        }
        context.delete(prefix)?;
        result.displace(context)?;
        result.save_result(context, self.spec.name)
    }

    /// The highest revision of the inputs and how many exist. A write raises the first, and a removal
    /// lowers the second.
    fn input_version(&self, context: &mut Context<'_>) -> Result<(u64, u64)> {
        let (mut revision, mut count) = (0, 0);
        for key in self.spec.keys_of(self.arguments).into_iter().skip(1) {
            if let Some(value) = context.head(key)? {
                revision = value.revision.max(revision);
                count += 1;
            }
        }
        Ok((revision, count))
    }

    /// Adds the part that starts at `from`, and returns where the next one starts.
    fn add_part(
        &self,
        context: &mut Context<'_>,
        result: &mut Collection,
        id: u64,
        from: u64,
    ) -> Result<Option<u64>> {
        let kind = self.source.kind();
        let part = match self.source {
            ResultSource::Sets(operation) | ResultSource::SortedSets(operation) => {
                sorted_set::combined_part(context, self.arguments, operation, kind, from)?
            }
            ResultSource::Range => sorted_set::range_part(context, self.arguments, from)?,
        };
        // A collection that moves to rows takes the revision as its id.
        let revision = std::mem::replace(&mut context.environment.revision, id);
        let added = add(context, result, &part.items);
        context.environment.revision = revision;
        added.map(|()| part.next)
    }
}

/// Whether a sample shows that a stored union, intersection or difference needs at most `work_max`.
/// False for other commands, and after any error.
pub fn is_short_store(store: &dyn Store, database: u8, arguments: &[Bytes], work_max: u64) -> bool {
    let Ok(Some(source @ (ResultSource::Sets(operation) | ResultSource::SortedSets(operation)))) =
        Command::resolve(arguments).map(|command| command.extras.staged_result)
    else {
        return false;
    };
    // At this time no input has expired, and no collection has this revision as its id.
    let environment = Environment {
        work_max: work_max / SAMPLE_DIVISOR,
        ..Environment::new(u64::MAX, 0)
    };
    let (mut overlay, kind) = (Overlay::default(), source.kind());
    let context = &mut Context::new(store, &mut overlay, environment, database);
    sorted_set::combined_sample(context, arguments, operation, kind, SAMPLE_DIVISOR)
        .and_then(|items| add(context, &mut Collection::new(&arguments[1], kind), &items))
        .is_ok()
}

fn add(context: &mut Context<'_>, result: &mut Collection, items: &[(Bytes, f64)]) -> Result<()> {
    match result.kind {
        Kind::Set => items
            .iter()
            .try_for_each(|(name, _)| set::add_absent(context, result, name)),
        _ => sorted_set::extend(context, result, items),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Server, split};

    #[test]
    fn a_sample_gives_the_work_within_a_factor_of_two() {
        let mut server = Server::filled("zadd z", "# m#", 6_000);
        let line = "zunionstore result 2 z z";
        let work = server.outcome(line).work;
        let is_short = |line, work_max| is_short_store(&server.store, 0, &split(line), work_max);
        assert!(is_short(line, 2 * work) && !is_short(line, work / 2));
        assert!(is_short("zdiffstore result 2 z z", work));
        for other in ["zunionstore result 3 z z", "zrangestore result z 0 1"] {
            assert!(!is_short(other, 2 * work), "{other}");
        }
    }
}
