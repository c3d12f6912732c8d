//! Union, intersection and difference. An input may be a plain set, whose members have the score 1.

use std::ops::Range;

use bytes::Bytes;

use super::part::{HashWindow, InputUse, MemberCosts, Part};
use super::position::{ALL, ordered, score_of};
use super::{Item, SortedSet, charge_sort, items_reply, store};
use crate::arguments::{at_least, integer, is, keyword, next, shown};
use crate::collection::Collection;
use crate::collection::members::{HASH_END, hash_of};
use crate::context::ROW_WORK;
use crate::name_map::{NameMap, NameSet};
use crate::number::{parse_float, parse_integer};
use crate::types::set::Operation;
use crate::{Context, Direction, Error, Kind, Reply, Result, Row, Rows};

/// Also a lookup in an absent key takes time.
const LOOKUP_WORK: u64 = 8;

/// The part of a stored union, intersection or difference that starts at the hash `from`.
/// `kind` is the type of the result, and decides the syntax of the command.
pub(crate) fn combined_part(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    operation: Operation,
    kind: Kind,
    from: u64,
) -> Result<Part> {
    let mut query = Query::of_store(context, arguments, operation, kind)?;
    let sets = query.inputs.iter().map(|(input, _)| input.collection());
    if kind == Kind::Set && sets.clone().flatten().any(|set| set.kind != kind) {
        return Err(Error::wrong_type());
    }
    let (mut uses, mut scanned) = (Vec::new(), Vec::new());
    for (at, (input, _)) in query.inputs.iter().enumerate() {
        let is_inline = input.collection().is_none_or(Collection::is_inline);
        uses.push(if at == 0 || query.scans(context, operation, input) {
            scanned.extend(input.collection());
            InputUse::Scanned { is_inline }
        } else {
            let inline_work = is_inline.then(|| LOOKUP_WORK + input.count());
            InputUse::Probed { inline_work }
        });
    }
    let key_bytes = arguments.iter().map(Bytes::len).fold(0, usize::max);
    let costs = MemberCosts::new(context, kind, key_bytes, &uses);
    let mut window = HashWindow::starting_at(from);
    for set in scanned {
        if set.is_inline() {
            for (name, _) in set.inline.elements() {
                window.add(name, &costs);
            }
            continue;
        }
        for row in set.members_within(context, window.hashes.clone()) {
            if !window.add(&row?.0, &costs) {
                break;
            }
        }
    }
    let next = Some(window.hashes.end).filter(|end| *end < HASH_END);
    query.hashes = Some(window.hashes);
    Ok(Part {
        items: query.run(context, operation)?,
        next,
    })
}

/// Like `combined_part`, for the first of `part_count` equal ranges of hashes. Only that share of the
/// work of opening the inputs counts towards the budget.
pub(crate) fn combined_sample(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    operation: Operation,
    kind: Kind,
    part_count: u64,
) -> Result<Vec<Item>> {
    let mut query = Query::of_store(context, arguments, operation, kind)?;
    context.environment.work_max += context.work() - context.work() / part_count;
    query.hashes = Some(0..HASH_END / part_count);
    query.run(context, operation)
}

pub(super) fn command(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    operation: Operation,
    output: Output,
) -> Result<Reply> {
    let query = Query::parse(context, arguments, operation, output)?;
    let mut items = query.run(context, operation)?;
    match output {
        Output::Count => Ok(Reply::count(items.len())),
        Output::Store(event) => store(context, &arguments[1], items, event),
        Output::Members => {
            charge_sort(context, items.len())?;
            items.sort_unstable_by(|one, other| {
                (ordered(one.1), &one.0).cmp(&(ordered(other.1), &other.0))
            });
            Ok(items_reply(context, items, query.with_scores))
        }
    }
}

/// Whether the arguments from the number of keys on have AGGREGATE COUNT.
pub(super) fn counts_inputs(arguments: &[Bytes]) -> bool {
    let options = || arguments[1..].get(usize::try_from(parse_integer(&arguments[0])?).ok()?..);
    let mut pairs = options().unwrap_or_default().array_windows();
    pairs.any(|[name, value]| is(name, "aggregate") && is(value, "count"))
}

struct Query {
    /// At least one, each with its weight.
    inputs: Vec<(Input, f64)>,
    aggregate: Aggregate,
    /// The most members to find, or 0 for all.
    limit: u64,
    with_scores: bool,
    /// Restricts the result to the members with these hashes.
    hashes: Option<Range<u64>>,
}

impl Query {
    fn of_store(
        context: &mut Context<'_>,
        arguments: &[Bytes],
        operation: Operation,
        kind: Kind,
    ) -> Result<Self> {
        match kind {
            Kind::Set => Ok(Self::open(context, &arguments[2..])?.ordered_for(operation)),
            _ => Self::parse(context, arguments, operation, Output::Store("")),
        }
    }

    fn parse(
        context: &mut Context<'_>,
        arguments: &[Bytes],
        operation: Operation,
        output: Output,
    ) -> Result<Self> {
        let has_destination = matches!(output, Output::Store(_));
        let count_at = if has_destination { 2 } else { 1 };
        let Ok(key_count @ 1..) = usize::try_from(integer(&arguments[count_at])?) else {
            let name = shown(&arguments[0]).to_ascii_lowercase();
            return Err(Error::new(format!(
                "ERR at least 1 input key is needed for '{name}' command"
            )));
        };
        let (keys, options) = arguments[count_at + 1..]
            .split_at_checked(key_count)
            .ok_or_else(Error::syntax)?;
        let mut query = Self::open(context, keys)?;
        query.read_options(context, options, operation, output)?;
        Ok(query.ordered_for(operation))
    }

    fn open(context: &mut Context<'_>, keys: &[Bytes]) -> Result<Self> {
        let inputs = keys.iter().map(|key| Ok((Input::open(context, key)?, 1.0)));
        Ok(Self {
            inputs: inputs.collect::<Result<_>>()?,
            aggregate: Aggregate::Sum,
            limit: 0,
            with_scores: false,
            hashes: None,
        })
    }

    fn ordered_for(mut self, operation: Operation) -> Self {
        if operation != Operation::Difference {
            // This is also the order in which Redis adds scores, which decides their rounding.
            self.inputs.sort_by_key(|(input, _)| input.count());
        }
        self
    }

    /// Whether an input after the first is read whole. Otherwise the members of the first are looked
    /// up in it, which for a difference would cost their number for each small input.
    fn scans(&self, context: &Context<'_>, operation: Operation, input: &Input) -> bool {
        match operation {
            Operation::Union => true,
            Operation::Intersection => false,
            Operation::Difference => {
                input.count() <= self.inputs[0].0.count() && context.rules.scans_small_subtrahends()
            }
        }
    }

    fn run(&self, context: &Context<'_>, operation: Operation) -> Result<Vec<Item>> {
        match operation {
            Operation::Union => self.union(context),
            Operation::Intersection | Operation::Difference => {
                self.filter_first(context, operation)
            }
        }
    }

    fn read_options(
        &mut self,
        context: &Context<'_>,
        options: &[Bytes],
        operation: Operation,
        output: Output,
    ) -> Result<()> {
        let has_weights = operation != Operation::Difference && output != Output::Count;
        let mut rest = options.iter();
        while let Some(option) = rest.next() {
            match &keyword(option)[..] {
                b"weights" if has_weights && rest.len() >= self.inputs.len() => {
                    for (_, weight) in &mut self.inputs {
                        *weight = parse_float(next(&mut rest)?)
                            .ok_or(Error::of("ERR weight value is not a float"))?;
                    }
                }
                b"aggregate" if has_weights => {
                    self.aggregate = match &keyword(next(&mut rest)?)[..] {
                        b"sum" => Aggregate::Sum,
                        b"min" => Aggregate::Min,
                        b"max" => Aggregate::Max,
                        b"count" if context.rules.has_aggregate_count() => Aggregate::Count,
                        _ => return Err(Error::syntax()),
                    };
                }
                b"withscores" if output == Output::Members => self.with_scores = true,
                b"limit" if output == Output::Count => {
                    self.limit = at_least(next(&mut rest)?, 0, "ERR LIMIT can't be negative")?;
                }
                _ => return Err(Error::syntax()),
            }
        }
        Ok(())
    }

    fn union(&self, context: &Context<'_>) -> Result<Vec<Item>> {
        let mut totals = NameMap::default();
        for (input, weight) in &self.inputs {
            // An input that is far over the budget fails before it is read.
            if self.hashes.is_none()
                && input.count() > context.environment.work_max / (3 * ROW_WORK)
            {
                return Err(Error::OverBudget);
            }
            for item in input.items(context, self.hashes.clone()) {
                let (name, score) = item?;
                context.charge(2 * ROW_WORK)?;
                let score = zero_if_nan(self.aggregate.weighted(score, *weight));
                totals
                    .entry(name)
                    .and_modify(|total| *total = self.aggregate.apply(*total, score))
                    .or_insert(score);
            }
        }
        // The names are distinct, so the result does not depend on the seed of the map.
        let mut items: Vec<_> = totals.into_iter().collect();
        items.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        Ok(items)
    }

    /// The members of the first input that are in all others, or for a difference in none.
    fn filter_first(&self, context: &Context<'_>, operation: Operation) -> Result<Vec<Item>> {
        let (first, weight) = &self.inputs[0];
        let (scanned, probed): (Vec<_>, Vec<_>) =
            (self.inputs[1..].iter()).partition(|(input, _)| self.scans(context, operation, input));
        let mut excluded = NameSet::default();
        for (input, _) in scanned {
            for item in input.items(context, self.hashes.clone()) {
                context.charge(ROW_WORK)?;
                excluded.insert(item?.0);
            }
        }
        let mut items = Vec::new();
        'members: for item in first.items(context, self.hashes.clone()) {
            let (name, score) = item?;
            if excluded.contains(&name) {
                continue;
            }
            let mut total = zero_if_nan(self.aggregate.weighted(score, *weight));
            for (other, weight) in &probed {
                context.charge(LOOKUP_WORK)?;
                match (other.score(context, &name)?, operation) {
                    (Some(score), Operation::Intersection) => {
                        total = self
                            .aggregate
                            .apply(total, self.aggregate.weighted(score, *weight));
                    }
                    (None, Operation::Difference) => {}
                    _ => continue 'members,
                }
            }
            items.push((name, total));
            if items.len() as u64 == self.limit {
                break;
            }
        }
        Ok(items)
    }
}

enum Input {
    Absent,
    Plain(Box<Collection>),
    Sorted(SortedSet),
}

impl Input {
    fn open(context: &mut Context<'_>, key: &Bytes) -> Result<Self> {
        let Some(value) = context.lookup_stored(key)? else {
            return Ok(Self::Absent);
        };
        let value = value.whole().ok_or_else(Error::wrong_type)?;
        if !matches!(value.kind, Kind::Set | Kind::SortedSet) {
            return Err(Error::wrong_type());
        }
        let collection = Collection::decode(context, key, value)?;
        // All inputs are in memory at once.
        context.charge(ROW_WORK * collection.inline.count() as u64)?;
        match collection.kind {
            Kind::Set => Ok(Self::Plain(collection.into())),
            _ => SortedSet::new(collection.into()).map(Self::Sorted),
        }
    }

    fn count(&self) -> u64 {
        self.collection().map_or(0, |set| set.count)
    }

    fn score(&self, context: &Context<'_>, name: &[u8]) -> Result<Option<f64>> {
        match self {
            Self::Absent => Ok(None),
            Self::Plain(set) => Ok(set.member(context, name)?.map(|_| 1.0)),
            Self::Sorted(set) => set.score(context, name),
        }
    }

    fn collection(&self) -> Option<&Collection> {
        match self {
            Self::Absent => None,
            Self::Plain(set) => Some(set),
            Self::Sorted(set) => Some(&set.collection),
        }
    }

    fn items<'a>(
        &'a self,
        context: &'a Context<'_>,
        hashes: Option<Range<u64>>,
    ) -> Box<dyn Iterator<Item = Result<Item>> + 'a> {
        if let Some((set, hashes)) = self.collection().zip(hashes) {
            let is_within = {
                let hashes = hashes.clone();
                move |name: &[u8]| hashes.contains(&hash_of(name))
            };
            let rows: Rows<'a> = if set.is_inline() {
                // Each step passes all inline members, so it shares only those that it takes.
                let elements = set
                    .inline
                    .elements()
                    .filter(move |(name, _)| is_within(name));
                let share = |text| set.inline.share(text);
                Box::new(elements.map(move |(name, value)| Ok((share(name), share(value)))))
            } else {
                Box::new(set.members_within(context, hashes).filter_map(move |row| {
                    let wanted = |row: Row| {
                        Ok((is_within(&row.0) && set.is_live(context, &row)?).then_some(row))
                    };
                    row.and_then(wanted).transpose()
                }))
            };
            return Box::new(rows.map(|row| match (row?, set.kind) {
                ((name, _), Kind::Set) => Ok((name, 1.0)),
                ((name, score), _) => Ok((name, score_of(&score)?)),
            }));
        }
        match self {
            Self::Absent => Box::new(std::iter::empty()),
            Self::Plain(set) => Box::new(set.members(context).map(|row| Ok((row?.0, 1.0)))),
            Self::Sorted(set) => set.items(context, ALL, Direction::Forward),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    Members,
    Count,
    /// With the name of the notification.
    Store(&'static str),
}

#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights.
    Count,
}

impl Aggregate {
    fn weighted(self, score: f64, weight: f64) -> f64 {
        match self {
            Self::Count => weight,
            _ => score * weight,
        }
    }

    /// `f64::min` and `max` are avoided: which of two zeros they return depends on the platform.
    fn apply(self, total: f64, score: f64) -> f64 {
        match self {
            Self::Sum | Self::Count => zero_if_nan(total + score),
            Self::Min if score < total => score,
            Self::Max if score > total => score,
            Self::Min | Self::Max => total,
        }
    }
}

fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
