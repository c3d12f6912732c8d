//! Sorted sets: their commands, and what other types need of them.
//!
//! The commands work on a [`SortedSet`], which hides the layouts. A set that is not inline has a
//! row for each name, and an `Order` for ranges and ranks.

mod add;
mod bounds;
mod changes;
mod combine;
mod index;
mod layout;
mod long_names;
mod lookup;
mod order;
mod part;
mod position;
mod range;
mod remove;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::set::Operation::{Difference, Intersection, Union};
use crate::Direction::{Forward, Reverse};
use crate::collection::Collection;
use crate::keys::staging::ResultSource;
use crate::route::Pop;
use crate::table::commands;
use crate::{Context, Kind, Reply, Result, Rules};
use bounds::By;
use combine::Output;

pub(super) use add::AddOptions;
pub(crate) use combine::{combined_part, combined_sample};
pub(super) use layout::SortedSet;
pub(crate) use layout::{encoding, extend, fill};
pub(crate) use order::{convert, fetch_pages};
pub(super) use position::before_score;
pub(crate) use position::score_of;
pub(crate) use range::range_part;

commands! {
    SortedSet:
    "bzmpop" -5 [Write Blocking; CollectsReads] Counted(2): ReadWrite, Blocking(Pop::ScoredMembers) => remove::bzmpop, "7.0.0"
        "Like ZMPOP, but waits for a member.";
    "bzpopmax" -3 [Write Blocking Fast] Range(1, -2, 1): ReadWrite, Blocking(Pop::ScoredMembers) => remove::pop_or_block(Reverse), "5.0.0"
        "Pops the highest member of the first key that exists, or waits for one.";
    "bzpopmin" -3 [Write Blocking Fast] Range(1, -2, 1): ReadWrite, Blocking(Pop::ScoredMembers) => remove::pop_or_block(Forward), "5.0.0"
        "Pops the lowest member of the first key that exists, or waits for one.";
    "zadd" -4 [Write DenyOom Fast; ReadsIfIncrementing] OneKey: Write, Log => add::zadd, "1.2.0" "Sets the scores of members.";
    "zcard" 2 [ReadOnly Fast] OneKey: Read, View => lookup::zcard, "1.2.0" "Counts all members.";
    "zcount" 4 [ReadOnly Fast] OneKey: Read, View => range::count(By::Score), "2.0.0" "Counts the members between two scores.";
    "zdiff" -3 [ReadOnly] Counted(1): Read, View => combine::command(Difference, Output::Members), "6.2.0" "Returns the members that only the first key has.";
    "zdiffstore" -4 [Write DenyOom; CollectsReads] StoreCounted: Write Read, Staged => combine::command(Difference, Output::Store("zdiffstore")), "6.2.0"
        "Stores the result of ZDIFF." { staged_result: ResultSource::SortedSets(Difference) };
    "zincrby" 4 [Write DenyOom Fast] OneKey: ReadWrite, Log => add::zincrby, "1.2.0" "Adds a number to a member's score.";
    "zinter" -3 [ReadOnly] Counted(1): Read, View => combine::command(Intersection, Output::Members), "6.2.0"
        "Returns the members that all keys have." { option_rule: (Rules::has_aggregate_count, |arguments| combine::counts_inputs(&arguments[1..])) };
    "zintercard" -3 [ReadOnly] Counted(1): Read, View => combine::command(Intersection, Output::Count), "7.0.0" "Counts the members that all keys have.";
    "zinterstore" -4 [Write DenyOom; CollectsReads] StoreCounted: Write Read, Staged => combine::command(Intersection, Output::Store("zinterstore")), "2.0.0"
        "Stores the result of ZINTER." { staged_result: ResultSource::SortedSets(Intersection), option_rule: (Rules::has_aggregate_count, |arguments| combine::counts_inputs(&arguments[2..])) };
    "zlexcount" 4 [ReadOnly Fast] OneKey: Read, View => range::count(By::Name), "2.8.9" "Counts the members between two names.";
    "zmpop" -4 [Write; CollectsReads] Counted(1): ReadWrite, Pop(Pop::ScoredMembers) => remove::zmpop, "7.0.0"
        "Pops members from one end of the first key that exists.";
    "zmscore" -3 [ReadOnly Fast] OneKey: Read, View => lookup::zmscore, "6.2.0" "Returns the scores of several members.";
    "zpopmax" -2 [Write Fast; CollectsReads] OneKey: ReadWrite, Pop(Pop::ScoredMembers) => remove::pop_one_key(Reverse), "5.0.0"
        "Removes and returns the highest members.";
    "zpopmin" -2 [Write Fast; CollectsReads] OneKey: ReadWrite, Pop(Pop::ScoredMembers) => remove::pop_one_key(Forward), "5.0.0"
        "Removes and returns the lowest members.";
    "zrandmember" -2 [ReadOnly] OneKey: Read, View => lookup::zrandmember, "6.2.0" "Returns random members.";
    "zrange" -4 [ReadOnly] OneKey: Read, View => range::zrange, "1.2.0" "Returns the members between two ranks, scores or names.";
    "zrangebylex" -4 [ReadOnly] OneKey: Read, View => range::range_by(By::Name, Forward), "2.8.9" "Returns the members between two names.";
    "zrangebyscore" -4 [ReadOnly] OneKey: Read, View => range::range_by(By::Score, Forward), "1.0.5" "Returns the members between two scores.";
    "zrangestore" -5 [Write DenyOom; CollectsReads] Range(1, 2, 1): Write Read, Staged => range::zrangestore, "6.2.0"
        "Stores the result of ZRANGE." { staged_result: ResultSource::Range };
    "zrank" -3 [ReadOnly Fast] OneKey: Read, View => lookup::rank(Forward), "2.0.0" "Counts the members below a member.";
    "zrem" -3 [Write Fast] OneKey: Write, Log => remove::zrem, "1.2.0" "Removes members by name.";
    "zremrangebylex" 4 [Write] OneKey: Write, Log => remove::remove_range(By::Name, "zremrangebylex"), "2.8.9" "Removes the members between two names.";
    "zremrangebyrank" 4 [Write] OneKey: Write, Log => remove::remove_range(By::Rank, "zremrangebyrank"), "2.0.0" "Removes the members between two ranks.";
    "zremrangebyscore" 4 [Write] OneKey: Write, Log => remove::remove_range(By::Score, "zremrangebyscore"), "1.2.0"
        "Removes the members between two scores.";
    "zrevrange" -4 [ReadOnly] OneKey: Read, View => range::range_by(By::Rank, Reverse), "1.2.0"
        "Returns the members between two ranks, highest first.";
    "zrevrangebylex" -4 [ReadOnly] OneKey: Read, View => range::range_by(By::Name, Reverse), "2.8.9"
        "Returns the members between two names, highest first.";
    "zrevrangebyscore" -4 [ReadOnly] OneKey: Read, View => range::range_by(By::Score, Reverse), "2.2.0"
        "Returns the members between two scores, highest first.";
    "zrevrank" -3 [ReadOnly Fast] OneKey: Read, View => lookup::rank(Reverse), "2.0.0" "Counts the members above a member.";
    "zscan" -3 [ReadOnly] OneKey: Read, View => lookup::zscan, "2.8.0"
        "Returns a page of members and scores." { option_rule: (Rules::has_noscores, crate::collection::cursor::omits_scores) };
    "zscore" 3 [ReadOnly Fast] OneKey: Read, View => lookup::zscore, "1.2.0" "Returns a member's score.";
    "zunion" -3 [ReadOnly] Counted(1): Read, View => combine::command(Union, Output::Members), "6.2.0"
        "Returns the members that any of the keys has." { option_rule: (Rules::has_aggregate_count, |arguments| combine::counts_inputs(&arguments[1..])) };
    "zunionstore" -4 [Write DenyOom; CollectsReads] StoreCounted: Write Read, Staged => combine::command(Union, Output::Store("zunionstore")), "2.0.0"
        "Stores the result of ZUNION." { staged_result: ResultSource::SortedSets(Union), option_rule: (Rules::has_aggregate_count, |arguments| combine::counts_inputs(&arguments[2..])) };
}

/// A run of this many members is counted before it is removed, and is cut off a tree as whole pages.
const LONG_RUN_COUNT: u64 = 4_096;

/// A member and its score, which is never NaN.
pub(crate) type Item = (Bytes, f64);

/// All members in ascending order.
pub(crate) fn read_all(context: &Context<'_>, collection: &Collection) -> Result<Vec<Item>> {
    let set = SortedSet::new(collection.clone().into())?;
    set.require_reads(context, u64::MAX)?;
    let mut items = set.read(context, position::ALL, Forward, u64::MAX)?;
    long_names::Ties::correct_all(context, &set, &mut items)?;
    Ok(items)
}

/// Replaces a key by a sorted set of distinct members, and replies with their number.
pub(super) fn store(
    context: &mut Context<'_>,
    key: &Bytes,
    items: Vec<Item>,
    event: &'static str,
) -> Result<Reply> {
    let mut collection = Collection::replacing(context, key, Kind::SortedSet)?;
    fill(context, &mut collection, items)?;
    collection.save_result(context, event)
}

/// Charges the comparisons that sort `count` items.
pub(super) fn charge_sort(context: &Context<'_>, count: usize) -> Result<()> {
    const COMPARISON_WORK: u64 = 8;
    context.charge(COMPARISON_WORK * count as u64 * u64::from(count.max(1).ilog2()))
}

fn pair((name, score): Item) -> [Reply; 2] {
    [Reply::Bulk(name), Reply::Double(score)]
}

fn items_reply(context: &Context<'_>, items: Vec<Item>, with_scores: bool) -> Reply {
    if with_scores {
        Reply::pairs(items.into_iter().map(pair), context.version)
    } else {
        Reply::bulks(items.into_iter().map(|(name, _)| name))
    }
}
