//! A sorted set in either layout: reads by name, position and rank, and changes in batches.
//!
//! Inline elements are names with encoded scores, in ascending order.

use std::ops::Range;

use bytes::Bytes;

use super::changes::Change;
use super::long_names::{Ties, refuse_ties};
use super::order::{Batch, Items, Order, visit_ranks};
use super::position::{self, SCORE_BYTES, score_of};
use super::{Item, LONG_RUN_COUNT, charge_sort};
use crate::collection::Collection;
use crate::collection::inline::{Element, Inline};
use crate::collection::members::NAME_BYTES_MAX;
use crate::context::{POINT_DELETES_MAX, ROW_WORK, WRITE_WORK};
use crate::layout::join;
use crate::sink::Shape;
use crate::{Context, Direction, Error, Kind, Reply, Result, Span};

/// Set once Redis would have left its compact encoding, whose default limits follow.
const FLAG_SKIPLIST: u8 = 1;
const LISTPACK_COUNT_MAX: u64 = 128;
const LISTPACK_NAME_BYTES_MAX: usize = 64;

/// Writing a member again takes two rows, and removing one takes one row.
const REMOVALS_PER_REWRITE: u64 = 2;
/// Writing this many bytes of names again is about the work of one removal.
const NAME_BYTES_PER_REMOVAL: u64 = 128;

/// The value of a key. It is empty if the key is absent. A change saves and consumes it.
pub(crate) struct SortedSet {
    pub(super) collection: Box<Collection>,
    /// `None` while it is inline.
    order: Option<Order>,
}

impl SortedSet {
    pub(crate) fn open(context: &mut Context<'_>, key: &Bytes) -> Result<Self> {
        Self::new(Collection::open_or_new(context, key, Kind::SortedSet)?)
    }

    pub(super) fn new(collection: Box<Collection>) -> Result<Self> {
        let order = (!collection.is_inline())
            .then(|| Order::decode(&collection))
            .transpose()?;
        Ok(Self { collection, order })
    }

    pub(crate) fn count(&self) -> u64 {
        self.collection.count
    }

    pub(crate) fn score(&self, context: &Context<'_>, name: &[u8]) -> Result<Option<f64>> {
        let stored = self.collection.encoded_score(context, name)?;
        stored.map(|score| score_of(&score)).transpose()
    }

    /// The members whose positions are in `span`. The caller must stop at the first error.
    pub(crate) fn items<'a>(
        &'a self,
        context: &'a Context<'a>,
        span: Span,
        direction: Direction,
    ) -> Items<'a> {
        let Some(order) = &self.order else {
            let inline = &self.collection.inline;
            let elements: Vec<_> = inline.range(self.inline_range(&span)).collect();
            return direction.order(elements.into_iter().map(move |(name, score)| {
                context.charge(ROW_WORK)?;
                Ok((inline.share(name), score_of(score)?))
            }));
        };
        order.items(context, &self.collection, span, direction)
    }

    /// The members with `ranks`, counted in `direction`, if the set is all in pages.
    pub(super) fn read_ranks_if_paged(
        &self,
        context: &Context<'_>,
        ranks: Range<u64>,
        direction: Direction,
    ) -> Result<Option<Vec<Item>>> {
        let Some(tree) = self.collection.whole_tree() else {
            return Ok(None);
        };
        self.require_reads(context, ranks.end - ranks.start)?;
        let mut items = Vec::with_capacity(reserved_count(&ranks));
        visit_ranks(context, tree, ranks, direction, |entry| {
            items.push((
                self.collection.name_of(context, entry)?,
                score_of(entry.key)?,
            ));
            Ok(())
        })?;
        Ok(Some(items))
    }

    /// Like `read_ranks_if_paged`, for a command whose reply is the names.
    pub(super) fn reply_if_paged(
        &self,
        context: &mut Context<'_>,
        ranks: Range<u64>,
        direction: Direction,
    ) -> Result<Option<Reply>> {
        let Some(tree) = self.collection.whole_tree() else {
            return Ok(None);
        };
        self.require_reads(context, ranks.end - ranks.start)?;
        let mut sink = context.sink(Shape::Array, ranks.end - ranks.start);
        sink.reserve(reserved_count(&ranks));
        let mut ties = Ties::default();
        visit_ranks(context, tree, ranks, direction, |entry| {
            if entry.key.len() <= SCORE_BYTES + NAME_BYTES_MAX {
                return self.collection.add_name(context, entry, &mut sink);
            }
            let mut item = (
                self.collection.name_of(context, entry)?,
                score_of(entry.key)?,
            );
            ties.correct(context, self, &mut item)?;
            sink.push(item.0, Reply::Bulk);
            Ok(())
        })?;
        Ok(Some(Reply::Array(sink.finish()?)))
    }

    /// The first `limit` of `items`.
    pub(super) fn read(
        &self,
        context: &Context<'_>,
        span: Span,
        direction: Direction,
        limit: u64,
    ) -> Result<Vec<Item>> {
        let items = self.items(context, span, direction);
        (0..limit).zip(items).map(|(_, item)| item).collect()
    }

    /// The number of members below `position`.
    pub(super) fn rank(&self, context: &Context<'_>, position: &[u8]) -> Result<u64> {
        match &self.order {
            Some(order) => order.rank(context, &self.collection, position),
            None => Ok(self.inline_rank(position) as u64),
        }
    }

    /// The position of the member with this rank, or one above all members.
    pub(super) fn position_at(&self, context: &Context<'_>, rank: u64) -> Result<Bytes> {
        if let Some(order) = self.order.as_ref().filter(|_| rank < self.count()) {
            return order.position_at(context, &self.collection, rank);
        }
        let row = usize::try_from(rank)
            .ok()
            .and_then(|rank| self.collection.inline.elements().nth(rank));
        row.map_or(Ok(position::ALL.end), |(name, score)| {
            position::checked(join(&[score, name]))
        })
    }

    /// Changes members, whose names ascend.
    pub(super) fn change(
        mut self,
        context: &mut Context<'_>,
        changes: &[(&Bytes, Change)],
        event: &'static str,
    ) -> Result<()> {
        charge_sort(context, changes.len())?;
        let set = &mut self.collection;
        let Some(order) = &mut self.order else {
            change_inline(context, set, changes)?;
            return self.save(context, event);
        };
        let mut batch = Batch::default();
        let moved = || {
            changes
                .iter()
                .filter(|(_, change)| change.old != change.new)
        };
        for (name, change) in moved() {
            match change.new {
                Some(score) => order.add(context, set, &mut batch, name, score)?,
                None => context.delete(set.member_key(name))?,
            }
        }
        for (name, change) in moved() {
            if let Some(score) = change.old {
                order.vacate(context, set, &mut batch, &position::on_stack(name, score))?;
            }
        }
        order.apply(context, set, batch)?;
        let written = moved().filter_map(|(name, change)| Some((*name, change.new?)));
        refuse_ties(context, set, written)?;
        set.flags |= flags_for(set.count, changes.iter().map(|(name, _)| &name[..]));
        self.save(context, event)
    }

    /// Removes the result of one `read`, and leaves in `items` the members that had those ranks.
    pub(super) fn remove_read(
        self,
        context: &mut Context<'_>,
        items: &mut [Item],
        event: &'static str,
    ) -> Result<()> {
        if !Ties::correct_all(context, &self, items)? {
            return self.remove_run(context, items, event);
        }
        let removal = |old| Change { old, new: None };
        let removals = items
            .iter()
            .map(|(name, score)| (name, removal(Some(*score))));
        let mut changes: Vec<_> = removals.collect();
        changes.sort_unstable_by_key(|(name, _)| *name);
        self.change(context, &changes, event)
    }

    /// Removes members between whose positions there is no other.
    fn remove_run(
        mut self,
        context: &mut Context<'_>,
        items: &[Item],
        event: &'static str,
    ) -> Result<()> {
        if items.is_empty() {
            return Ok(());
        }
        if self.is_large() && items.len() as u64 == self.count() {
            return self.clear(context, event);
        }
        let mut positions: Vec<_> = items
            .iter()
            .map(|(name, score)| position::of(name, *score))
            .collect();
        if positions.first() > positions.last() {
            positions.reverse();
        }
        if let Some(order) = &mut self.order {
            order.remove_run(context, &mut self.collection, items, &positions)?;
        } else {
            let start = self.inline_rank(&positions[0]);
            if start + items.len() > self.collection.inline.count() {
                return Err(Error::Corrupt("order of a sorted set"));
            }
            self.collection
                .inline
                .splice(start..start + items.len(), &[]);
            self.collection.count -= items.len() as u64;
        }
        self.save(context, event)
    }

    /// Whether `detach` should remove this many members. Few that stay are rather written again.
    pub(super) fn should_detach(&self, count: u64) -> bool {
        self.is_paged()
            && count >= LONG_RUN_COUNT
            && self.count().saturating_sub(count) > LONG_RUN_COUNT
    }

    /// Removes the members with `ranks` without reading them.
    pub(super) fn detach(
        mut self,
        context: &mut Context<'_>,
        ranks: Range<u64>,
        event: &'static str,
    ) -> Result<()> {
        let order = self.order.as_ref().filter(|order| order.is_paged());
        let order = order.expect("the caller has asked `should_detach`");
        order.detach(context, &mut self.collection, ranks)?;
        self.save(context, event)
    }

    /// Fails if reading `count` members, or all if there are fewer, would exceed the budget.
    pub(super) fn require_reads(&self, context: &Context<'_>, count: u64) -> Result<()> {
        // The first one may come from the header.
        let rows = count.min(self.count()).saturating_sub(1);
        context.require(rows, self.collection.row_work_min())
    }

    /// Fails if `read` and `remove_run` of `count` members, but not all, would exceed the budget.
    pub(super) fn require_removals(&self, context: &Context<'_>, count: u64) -> Result<()> {
        if self.collection.is_inline() || (self.is_paged() && count >= LONG_RUN_COUNT) {
            return Ok(());
        }
        context.require(count, WRITE_WORK + self.collection.row_work_min())
    }

    /// The members outside `ranks`, if writing them again is less work than removing the others.
    pub(super) fn few_outside(
        &self,
        context: &Context<'_>,
        ranks: Range<u64>,
    ) -> Result<Option<Vec<Item>>> {
        let removed = ranks.end - ranks.start;
        let count = self.count().saturating_sub(removed);
        if count > removed / REMOVALS_PER_REWRITE {
            return Ok(None);
        }
        context.require(count, REMOVALS_PER_REWRITE * WRITE_WORK)?;
        let below = position::ALL.start..self.position_at(context, ranks.start)?;
        let above = self.position_at(context, ranks.end)?..position::ALL.end;
        let (mut kept, mut bytes) = (Vec::new(), 0);
        for span in [below, above] {
            for item in self.items(context, span, Direction::Forward) {
                let item = item?;
                bytes += item.0.len() as u64;
                if bytes / NAME_BYTES_PER_REMOVAL > removed {
                    return Ok(None);
                }
                kept.push(item);
            }
        }
        Ok(Some(kept))
    }

    /// Deletes all rows with one range delete, and writes the ascending `items` under a new id.
    pub(super) fn replace(
        mut self,
        context: &mut Context<'_>,
        items: &[Item],
        event: &'static str,
    ) -> Result<()> {
        let set = &mut self.collection;
        set.clear(context)?;
        if !items.is_empty() {
            let scores = encoded_scores(items);
            let elements: Vec<_> = elements_of(items, &scores).collect();
            Order::create(context, set, &elements)?;
        }
        self.save(context, event)
    }

    /// Whether `span` holds all members, and they are enough to justify `clear`.
    pub(super) fn is_cleared_by(&self, span: &Span) -> bool {
        let is_within = |order: &Order| order.is_known_within(&self.collection, span);
        self.is_large() && self.order.as_ref().is_some_and(is_within)
    }

    /// Removes all members with one range delete.
    pub(super) fn clear(self, context: &mut Context<'_>, event: &'static str) -> Result<()> {
        self.replace(context, &[], event)
    }

    fn save(self, context: &mut Context<'_>, event: &'static str) -> Result<()> {
        self.collection.close(context, Some(event))
    }

    fn is_paged(&self) -> bool {
        self.order.as_ref().is_some_and(Order::is_paged)
    }

    fn is_large(&self) -> bool {
        self.count() > POINT_DELETES_MAX
    }

    fn inline_rank(&self, position: &[u8]) -> usize {
        let (score, name) = position.split_at(SCORE_BYTES);
        inline_rank(&self.collection.inline, (name, score))
    }

    fn inline_range(&self, span: &Span) -> Range<usize> {
        let start = self.inline_rank(&span.start);
        start..self.inline_rank(&span.end).max(start)
    }
}

/// The name that OBJECT ENCODING returns.
pub(crate) fn encoding(collection: &Collection) -> &'static str {
    if collection.flags & FLAG_SKIPLIST == 0 {
        "listpack"
    } else {
        "skiplist"
    }
}

/// Fills an empty collection with members in any order. The caller saves it.
pub(crate) fn fill(
    context: &mut Context<'_>,
    collection: &mut Collection,
    mut items: Vec<Item>,
) -> Result<()> {
    charge_sort(context, 2 * items.len())?;
    items.sort_unstable_by(|one, other| one.0.cmp(&other.0));
    // Only RESTORE can bring these. They would break the counts of the index.
    if items.windows(2).any(|pair| pair[0].0 == pair[1].0)
        || items.iter().any(|(_, score)| score.is_nan())
    {
        return Err(Error::Abort("ERR Bad data format".into()));
    }
    extend_inline(context, collection, &|_| true, &items)
}

/// Adds distinct members that the set does not have. The caller saves it.
pub(crate) fn extend(
    context: &mut Context<'_>,
    set: &mut Collection,
    items: &[Item],
) -> Result<()> {
    charge_sort(context, items.len())?;
    if set.is_inline() {
        return extend_inline(context, set, &|_| true, items);
    }
    let (mut order, mut batch) = (Order::decode(set)?, Batch::default());
    for (name, score) in items {
        order.add(context, set, &mut batch, name, *score)?;
    }
    order.apply(context, set, batch)?;
    set.flags |= flags_for(set.count, items.iter().map(|(name, _)| &name[..]));
    refuse_ties(
        context,
        set,
        items.iter().map(|(name, score)| (name, *score)),
    )
}

/// Changes members of an inline set. A single change that fits leaves the other elements encoded.
fn change_inline(
    context: &mut Context<'_>,
    set: &mut Collection,
    changes: &[(&Bytes, Change)],
) -> Result<()> {
    if let [(name, change)] = changes {
        let mut inline = set.inline.clone();
        if let Some((index, _)) = change.old.and_then(|_| inline.find(name)) {
            inline.remove(index);
        }
        if let Some(score) = change.new.map(position::encode_score) {
            inline.insert(inline_rank(&inline, (name, &score)), (name, &score));
        }
        if !inline.is_overfull(context.environment.inline_count_max) {
            set.count = inline.count() as u64;
            set.flags |= flags_for(set.count, [&name[..]].into_iter());
            set.inline = inline;
            return Ok(());
        }
    }
    let new = |(name, change): &(&Bytes, Change)| Some(((*name).clone(), change.new?));
    let items: Vec<_> = changes.iter().filter_map(new).collect();
    let stays = |name: &[u8]| {
        changes
            .binary_search_by(|(own, _)| own[..].cmp(name))
            .is_err()
    };
    extend_inline(context, set, &stays, &items)
}

/// Adds new members to those of an inline set that stay. It moves to rows if they do not fit.
fn extend_inline(
    context: &mut Context<'_>,
    set: &mut Collection,
    stays: &dyn Fn(&[u8]) -> bool,
    items: &[Item],
) -> Result<()> {
    let (old, scores) = (std::mem::take(&mut set.inline), encoded_scores(items));
    let kept = old.elements().filter(|(name, _)| stays(name));
    let mut elements: Vec<_> = kept.chain(elements_of(items, &scores)).collect();
    set.count = elements.len() as u64;
    set.flags |= flags_for(set.count, elements.iter().map(|(name, _)| *name));
    if Inline::would_be_overfull(&elements, context.environment.inline_count_max) {
        Order::create(context, set, &elements)?;
        return refuse_ties(
            context,
            set,
            items.iter().map(|(name, score)| (name, *score)),
        );
    }
    elements.sort_by_key(|(name, score)| (*score, *name));
    set.inline = Inline::of(&elements);
    Ok(())
}

/// The number of inline elements that sort below this one.
fn inline_rank(inline: &Inline, (name, score): Element<'_>) -> usize {
    let head = |score: &[u8]| score.first_chunk().copied().map(u64::from_be_bytes);
    let bound = (head(score), name);
    let is_below = |(name, score): &Element<'_>| (head(score), *name) < bound;
    inline.elements().take_while(is_below).count()
}

fn encoded_scores(items: &[Item]) -> Vec<[u8; SCORE_BYTES]> {
    let scores = items
        .iter()
        .map(|(_, score)| position::encode_score(*score));
    scores.collect()
}

fn elements_of<'a>(
    items: &'a [Item],
    scores: &'a [[u8; SCORE_BYTES]],
) -> impl Iterator<Item = Element<'a>> {
    (items.iter().zip(scores)).map(|((name, _), score)| (&name[..], &score[..]))
}

fn flags_for<'a>(count: u64, mut names: impl Iterator<Item = &'a [u8]>) -> u8 {
    if count > LISTPACK_COUNT_MAX || names.any(|name| name.len() > LISTPACK_NAME_BYTES_MAX) {
        FLAG_SKIPLIST
    } else {
        0
    }
}

/// The count comes from the record, which may be corrupt.
fn reserved_count(ranks: &Range<u64>) -> usize {
    usize::try_from(LONG_RUN_COUNT.min(ranks.end - ranks.start)).unwrap_or(0)
}
