//! The order of a sorted set that is not inline.
//!
//! It is a tree in pages, or below feature version 11 an [`Index`] of rows. While an index is
//! converted, the tree has all positions below the index's lowest one, and the index has the others.

use std::ops::Range;

use bytes::Bytes;

use super::index::{Index, ORDER};
use super::position::{self, ALL, SCORE_BYTES, score_of};
use super::{Item, LONG_RUN_COUNT};
use crate::collection::Collection;
use crate::collection::inline::Element;
use crate::collection::members::{short_name, whole_name, with_long_name};
use crate::collection::paging::{STEP_BYTES_MAX, entries_of, order_value};
use crate::collection::tree::{Cursor, Passed, Tree};
use crate::context::WRITE_WORK;
use crate::layout::{StackKey, copied};
use crate::{Context, Direction, Error, Result, Row, Span};

const BAD_ORDER: Error = Error::Corrupt("order of a sorted set");

/// Members that a read yields. The caller must stop at the first error.
pub(super) type Items<'a> = Box<dyn Iterator<Item = Result<Item>> + 'a>;

/// Its methods take the collection, which has the tree and the keys of the rows.
pub(super) struct Order {
    /// `None` once the tree has all members.
    index: Option<Box<Index>>,
}

/// Changes of positions, collected by where they belong.
#[derive(Default)]
pub(super) struct Batch {
    paged_added: Vec<Row>,
    indexed_added: Vec<Bytes>,
    indexed_removed: Vec<Bytes>,
}

impl Order {
    pub(super) fn decode(set: &Collection) -> Result<Self> {
        let index = match set.tree().map(Tree::count) {
            Some(paged) if paged == set.count && paged > 0 => None,
            paged => {
                let count = set.count.checked_sub(paged.unwrap_or(0)).ok_or(BAD_ORDER)?;
                Some(Index::decode(&set.header, count)?.into())
            }
        };
        Ok(Self { index })
    }

    /// Writes names with scores, of which there is at least one, as the only rows of a new id.
    pub(super) fn create(
        context: &mut Context<'_>,
        set: &mut Collection,
        elements: &[Element<'_>],
    ) -> Result<()> {
        let is_paged = context.rules.has_pages();
        context.require(
            elements.len() as u64,
            if is_paged { 1 } else { 2 } * WRITE_WORK,
        )?;
        set.move_to_rows(context);
        let mut batch = Batch::default();
        for (name, score) in elements {
            batch.add(context, set, name, score, |_| is_paged)?;
        }
        if is_paged {
            return Self { index: None }.apply(context, set, batch);
        }
        batch.indexed_added.sort_unstable();
        let index = Some(Index::build(context, set, &batch.indexed_added)?.into());
        Self { index }.encode_into(set);
        Ok(())
    }

    /// Whether the tree has all members.
    pub(super) fn is_paged(&self) -> bool {
        self.index.is_none()
    }

    /// Whether the header alone shows that `span` holds all members.
    pub(super) fn is_known_within(&self, set: &Collection, span: &Span) -> bool {
        let is_within =
            |index: &Index| span.contains(&index.lowest) && span.contains(&index.highest);
        set.tree().is_none() && self.index.as_deref().is_some_and(is_within)
    }

    /// The members whose positions are in `span`.
    pub(super) fn items<'a>(
        &self,
        context: &'a Context<'a>,
        set: &'a Collection,
        span: Span,
        direction: Direction,
    ) -> Items<'a> {
        let paged = set
            .tree()
            .map(|tree| paged_items(context, set, tree, span.clone(), direction));
        let Some(index) = &self.index else {
            return Box::new(paged.into_iter().flatten());
        };
        let indexed = index.rows(context, set, span, direction).map(|row| {
            let (position, value) = row?;
            let (name, _) = whole_name(position.slice(SCORE_BYTES..), value)?;
            Ok((name, score_of(&position)?))
        });
        match direction {
            Direction::Forward => Box::new(paged.into_iter().flatten().chain(indexed)),
            Direction::Reverse => Box::new(indexed.chain(paged.into_iter().flatten())),
        }
    }

    /// The number of members below `position`.
    pub(super) fn rank(
        &self,
        context: &Context<'_>,
        set: &Collection,
        position: &[u8],
    ) -> Result<u64> {
        match (set.tree(), &self.index) {
            (Some(_), _) if *position == ALL.start => Ok(0),
            (Some(_), _) if *position == ALL.end => Ok(set.count),
            (Some(tree), _) if self.is_in_tree(set, position) => tree.rank(context, position),
            (tree, Some(index)) => {
                Ok(tree.map_or(0, Tree::count) + index.rank(context, set, &copied(position))?)
            }
            (_, None) => Err(BAD_ORDER),
        }
    }

    /// The position of the member with a rank below the count.
    pub(super) fn position_at(
        &self,
        context: &Context<'_>,
        set: &Collection,
        rank: u64,
    ) -> Result<Bytes> {
        match (set.tree(), &self.index) {
            (Some(tree), _) if rank < tree.count() => {
                let mut cursor = tree.cursor_at(context, rank, Direction::Forward)?;
                position::checked(Bytes::copy_from_slice(cursor.pass_existing()?.key))
            }
            (tree, Some(index)) => {
                index.position_at(context, set, rank - tree.map_or(0, Tree::count))
            }
            (_, None) => Err(BAD_ORDER),
        }
    }

    /// Writes the row of a member, and notes its new position.
    pub(super) fn add(
        &self,
        context: &mut Context<'_>,
        set: &Collection,
        batch: &mut Batch,
        name: &[u8],
        score: f64,
    ) -> Result<()> {
        let score = position::encode_score(score);
        batch.add(context, set, name, &score, |position| {
            self.is_in_tree(set, position)
        })
    }

    /// Removes the old position of a member from the tree, or notes it for the index.
    pub(super) fn vacate(
        &self,
        context: &mut Context<'_>,
        set: &mut Collection,
        batch: &mut Batch,
        position: &[u8],
    ) -> Result<()> {
        if self.is_in_tree(set, position) {
            set.tree_mut().remove(context, position)?;
        } else {
            batch.indexed_removed.push(copied(position));
        }
        Ok(())
    }

    /// Changes the noted positions, and updates the count and header of the set.
    pub(super) fn apply(
        &mut self,
        context: &mut Context<'_>,
        set: &mut Collection,
        mut batch: Batch,
    ) -> Result<()> {
        if let [(position, value)] = &batch.paged_added[..] {
            set.tree_mut().put(context, &[(position, value)])?;
        } else if !batch.paged_added.is_empty() {
            // Comparing the scores as numbers spares most calls that compare bytes.
            let score = |position: &Bytes| position.first_chunk().copied().map(u64::from_be_bytes);
            batch.paged_added.sort_unstable_by(|one, other| {
                score(&one.0)
                    .cmp(&score(&other.0))
                    .then_with(|| one.cmp(other))
            });
            set.tree_mut()
                .put(context, &entries_of(&batch.paged_added))?;
        }
        if let Some(index) = &mut self.index {
            batch.indexed_added.sort_unstable();
            batch.indexed_removed.sort_unstable();
            index.insert(context, set, &batch.indexed_added)?;
            index.remove(context, set, &batch.indexed_removed, false)?;
        }
        self.encode_into(set);
        Ok(())
    }

    /// Removes members with their rows. The positions ascend, and no other member lies between them.
    pub(super) fn remove_run(
        &mut self,
        context: &mut Context<'_>,
        set: &mut Collection,
        items: &[Item],
        positions: &[Bytes],
    ) -> Result<()> {
        let (paged, indexed) = positions
            .split_at(positions.partition_point(|position| self.is_in_tree(set, position)));
        let count = paged.len() as u64;
        if self.is_paged() && count >= LONG_RUN_COUNT {
            let start = self.rank(context, set, &paged[0])?;
            return self.detach(context, set, start..start + count);
        }
        for (name, _) in items {
            context.delete(set.member_key(name))?;
        }
        match paged {
            [] => {}
            [only] => drop(set.tree_mut().remove(context, only)?),
            [first, ..] => {
                let start = self.rank(context, set, first)?;
                set.tree_mut().remove_ranks(context, start..start + count)?;
            }
        }
        if let Some(index) = &mut self.index {
            index.remove(context, set, indexed, true)?;
        }
        self.encode_into(set);
        Ok(())
    }

    /// Removes members of a set that is all in pages, at a cost that does not depend on their number.
    /// Most of their rows stay until `kelp.maintain` deletes them, and reads skip them meanwhile.
    pub(super) fn detach(
        &self,
        context: &mut Context<'_>,
        set: &mut Collection,
        ranks: Range<u64>,
    ) -> Result<()> {
        for entry in set.tree_mut().detach_ranks(context, ranks)? {
            set.delete_row_of_entry(context, &entry)?;
        }
        self.encode_into(set);
        Ok(())
    }

    fn is_in_tree(&self, set: &Collection, position: &[u8]) -> bool {
        set.tree().is_some() && (self.index.as_ref()).is_none_or(|index| *position < index.lowest)
    }

    fn encode_into(&self, set: &mut Collection) {
        let index = self.index.as_deref().filter(|index| index.count > 0);
        set.header.set(&index.map_or_default(Index::encode));
        set.count = set.tree().map_or(0, Tree::count) + index.map_or(0, |index| index.count);
    }
}

impl Batch {
    fn add(
        &mut self,
        context: &mut Context<'_>,
        set: &Collection,
        name: &[u8],
        score: &[u8],
        is_in_tree: impl FnOnce(&[u8]) -> bool,
    ) -> Result<()> {
        let position = copied(&StackKey::of_two(score, &short_name(name)));
        set.put_member_row(context, name, copied(score))?;
        if is_in_tree(&position) {
            self.paged_added.push((position, order_value(name)));
        } else {
            let value = with_long_name(name, Bytes::new());
            context.put(set.row_key(ORDER, &position), value)?;
            self.indexed_added.push(position);
        }
        Ok(())
    }
}

/// Moves up to `count_max` of the lowest positions of the index into the tree, and counts them.
pub(crate) fn convert(
    context: &mut Context<'_>,
    set: &mut Collection,
    count_max: usize,
) -> Result<usize> {
    let mut order = Order::decode(set)?;
    let index = order.index.as_mut().ok_or(BAD_ORDER)?;
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for row in index.rows(context, set, ALL, Direction::Forward) {
        let (position, value) = row?;
        bytes += set.key.len() + position.len() + value.len();
        let (name, _) = whole_name(position.slice(SCORE_BYTES..), value)?;
        entries.push((position, order_value(&name)));
        if entries.len() >= count_max || bytes >= STEP_BYTES_MAX {
            break;
        }
    }
    let positions: Vec<_> = entries
        .iter()
        .map(|(position, _)| position.clone())
        .collect();
    index.remove(context, set, &positions, true)?;
    set.tree_mut().put(context, &entries_of(&entries))?;
    order.encode_into(set);
    Ok(entries.len())
}

/// Reads the pages that a change of a member to the score `new`, or its removal, would edit.
pub(crate) fn fetch_pages(
    context: &Context<'_>,
    set: &Collection,
    name: &[u8],
    new: Option<f64>,
) -> Result<()> {
    let old = set
        .member(context, name)?
        .as_deref()
        .map(score_of)
        .transpose()?;
    for (tree, score) in [old, new]
        .into_iter()
        .filter_map(|score| set.tree().zip(score))
    {
        tree.rank(context, &position::of(name, score))?;
    }
    Ok(())
}

/// Passes the entries with `ranks`, which exist and are counted in `direction`.
pub(super) fn visit_ranks(
    context: &Context<'_>,
    tree: &Tree,
    ranks: Range<u64>,
    direction: Direction,
    mut visit: impl FnMut(&Passed<'_>) -> Result<()>,
) -> Result<()> {
    if ranks.is_empty() {
        return Ok(());
    }
    let first = match direction {
        Direction::Forward => ranks.start,
        Direction::Reverse => tree.count() - 1 - ranks.start,
    };
    let mut cursor = tree.cursor_at(context, first, direction)?;
    for _ in ranks {
        visit(&cursor.pass_existing()?)?;
    }
    Ok(())
}

/// The entries of the tree in `span`. It reads nothing before the first is asked for.
fn paged_items<'a>(
    context: &'a Context<'a>,
    set: &'a Collection,
    tree: &'a Tree,
    span: Span,
    direction: Direction,
) -> impl Iterator<Item = Result<Item>> + 'a {
    let mut started: Option<Cursor<'a>> = None;
    let mut next = move || {
        let cursor = match (&mut started, direction) {
            _ if span.is_empty() => return Ok(None),
            (Some(cursor), _) => cursor,
            (unset, Direction::Forward) => {
                unset.insert(tree.cursor(context, &span.start, direction)?)
            }
            (unset, Direction::Reverse) => {
                unset.insert(tree.cursor(context, &span.end, direction)?)
            }
        };
        let entry = cursor.pass()?.filter(|entry| match direction {
            Direction::Forward => *entry.key < span.end,
            Direction::Reverse => *entry.key >= span.start,
        });
        entry
            .map(|entry| Ok((set.name_of(context, &entry)?, score_of(entry.key)?)))
            .transpose()
    };
    std::iter::from_fn(move || next().transpose())
}
