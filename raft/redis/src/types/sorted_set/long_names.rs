//! Members over [`NAME_BYTES_MAX`]. A position has only their start and a hash, so it cannot order two
//! with the same score and start. Such a *tie* is refused.
//!
//! An earlier feature version or a put-back may have stored one. Its members then have the right ranks
//! together, in the order of their hashes. [`Ties`] sorts them when they are read.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::order::Order;
use super::position::{self, ALL, SCORE_BYTES, after, ordered};
use super::{Item, SortedSet};
use crate::collection::Collection;
use crate::collection::members::NAME_BYTES_MAX;
use crate::layout::join;
use crate::{Context, Direction, Error, Result};

/// Above each hash that ends a position.
const ABOVE_HASHES: [u8; 33] = [0xFF; 33];

/// Translates between the stored order of a set and the order of its names.
#[derive(Default)]
pub(super) struct Ties {
    /// The score and start of the members that were read last.
    start: Bytes,
    /// Their names in ascending order.
    sorted: Vec<Bytes>,
    /// The place of each name in the stored order.
    stored: BTreeMap<Bytes, usize>,
}

impl Ties {
    /// Replaces members by those that belong to their ranks. Returns whether any has changed.
    pub(super) fn correct_all(
        context: &Context<'_>,
        set: &SortedSet,
        items: &mut [Item],
    ) -> Result<bool> {
        let (mut ties, mut has_changed) = (Self::default(), false);
        for item in items
            .iter_mut()
            .filter(|item| item.0.len() > NAME_BYTES_MAX)
        {
            has_changed |= ties.correct(context, set, item)?;
        }
        Ok(has_changed)
    }

    /// Like `correct_all`, for one member. Consecutive calls read each tie once.
    pub(super) fn correct(
        &mut self,
        context: &Context<'_>,
        set: &SortedSet,
        (name, score): &mut Item,
    ) -> Result<bool> {
        let Some(place) = self.stored_place(context, set, name, *score)? else {
            return Ok(false);
        };
        Ok(std::mem::replace(name, self.sorted[place].clone()) != *name)
    }

    /// The rank of a member whose position has `stored_rank`.
    pub(super) fn rank(
        context: &Context<'_>,
        set: &SortedSet,
        (name, score): (&Bytes, f64),
        stored_rank: u64,
    ) -> Result<u64> {
        let mut ties = Self::default();
        let Some(place) = ties.stored_place(context, set, name, score)? else {
            return Ok(stored_rank);
        };
        let below = ties.sorted.partition_point(|other| other < name);
        Ok(stored_rank.saturating_sub(place as u64) + below as u64)
    }

    /// Reads the tie of a member, and returns its place there. `None` if it needs no correction.
    fn stored_place(
        &mut self,
        context: &Context<'_>,
        set: &SortedSet,
        name: &Bytes,
        score: f64,
    ) -> Result<Option<usize>> {
        if name.len() <= NAME_BYTES_MAX || !context.rules.orders_long_name_ties() {
            return Ok(None);
        }
        let start = position::of(&name[..NAME_BYTES_MAX], score);
        if start != self.start {
            let span = after(&start)..join(&[&start, &ABOVE_HASHES]);
            let items = set.items(context, span, Direction::Forward).enumerate();
            let places = items.map(|(place, item)| Ok((item?.0, place)));
            self.stored = places.collect::<Result<_>>()?;
            self.sorted = self.stored.keys().cloned().collect();
            self.start = start;
        }
        Ok(self.stored.get(name).copied())
    }
}

/// Fails if the members below `rank` end within a tie, which a removal by positions would cut wrongly.
pub(super) fn refuse_cut(context: &Context<'_>, set: &SortedSet, rank: u64) -> Result<()> {
    const START_BYTES: usize = SCORE_BYTES + NAME_BYTES_MAX;
    if rank == 0 || !context.rules.orders_long_name_ties() {
        return Ok(());
    }
    let (low, high) = (
        set.position_at(context, rank - 1)?,
        set.position_at(context, rank)?,
    );
    if low.len() > START_BYTES && high.starts_with(&low[..START_BYTES]) {
        return Err(Error::new(format!(
            "{}; remove fewer members at a time",
            tie_error()
        )));
    }
    Ok(())
}

/// Aborts the request if one of the members that were just written is in a tie.
pub(super) fn refuse_ties<'a>(
    context: &Context<'_>,
    set: &Collection,
    written: impl Iterator<Item = (&'a Bytes, f64)>,
) -> Result<()> {
    for (name, score) in written.filter(|(name, _)| name.len() > NAME_BYTES_MAX) {
        if !context.rules.refuses_long_name_ties() || context.effects.is_put_back {
            break;
        }
        let (order, start) = (Order::decode(set)?, &name[..NAME_BYTES_MAX]);
        let start = position::of(start, score);
        let below = order.rank(context, set, &after(&start))?;
        let end = order.rank(context, set, &join(&[&start, &ABOVE_HASHES]))?;
        if end > below + 1 {
            let text = format!("{}; nothing was changed", tie_error());
            return Err(Error::Abort(text.into()));
        }
    }
    Ok(())
}

/// The position of the first member that is not below a long `bound`. The members from `first` on
/// are those above the start of the bound.
pub(super) fn locate_bound(
    context: &Context<'_>,
    set: &SortedSet,
    first: Bytes,
    bound: &[u8],
) -> Result<Bytes> {
    let (mut found, mut last_score) = (None, None);
    for item in set.items(context, first..ALL.end, Direction::Forward) {
        let (name, score) = item?;
        if name[..] >= *bound {
            found.get_or_insert_with(|| position::of(&name, score));
        }
        if !name.starts_with(&bound[..NAME_BYTES_MAX]) {
            break;
        }
        // An earlier feature version or a put-back has stored this tie.
        if last_score.replace(ordered(score)) == Some(ordered(score)) {
            return Err(Error::new(tie_error()));
        }
    }
    Ok(found.unwrap_or(ALL.end))
}

fn tie_error() -> String {
    format!("ERR members with equal scores must differ within their first {NAME_BYTES_MAX} bytes")
}
