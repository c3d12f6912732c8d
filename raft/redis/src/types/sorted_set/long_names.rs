//! Members over [`NAME_BYTES_MAX`]. A position has only their start and a hash, so it cannot order two
//! with the same score and start. Such a *tie* is refused.

use bytes::Bytes;

use super::SortedSet;
use super::order::Order;
use super::position::{self, ALL, after, ordered};
use crate::collection::Collection;
use crate::collection::members::NAME_BYTES_MAX;
use crate::layout::join;
use crate::{Context, Direction, EXACT_FEATURES, Error, Result};

/// Above each hash that ends a position.
const ABOVE_HASHES: [u8; 33] = [0xFF; 33];

/// Aborts the request if one of the members that were just written is in a tie.
pub(super) fn refuse_ties<'a>(
    context: &Context<'_>,
    set: &Collection,
    written: impl Iterator<Item = (&'a Bytes, f64)>,
) -> Result<()> {
    for (name, score) in written.filter(|(name, _)| name.len() > NAME_BYTES_MAX) {
        if !context.has_features(EXACT_FEATURES) || context.effects.is_put_back {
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
