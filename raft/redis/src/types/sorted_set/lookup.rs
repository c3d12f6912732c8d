//! The commands that read members by name, by cursor or at random.

use bytes::Bytes;

use super::SortedSet;
use super::long_names::Ties;
use super::position::{self, score_of};
use crate::arguments::{is, shown};
use crate::collection::{cursor, sample};
use crate::number::format_float;
use crate::{Context, Direction, Error, Kind, Reply, Result};

pub(super) fn zcard(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let set = SortedSet::open(context, &arguments[1])?;
    Ok(Reply::count(set.count()))
}

pub(super) fn zscore(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let set = SortedSet::open(context, &arguments[1])?;
    score_reply(context, &set, &arguments[2])
}

pub(super) fn zmscore(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let set = SortedSet::open(context, &arguments[1])?;
    let score = |name: &Bytes| score_reply(context, &set, name);
    Reply::try_array(arguments[2..].iter().map(score))
}

pub(super) fn zscan(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let show = |stored: Bytes| Ok(Some(format_float(score_of(&stored)?).into()));
    cursor::scan(context, arguments, Kind::SortedSet, show)
}

pub(super) fn zrandmember(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let show = |stored: Bytes| score_of(&stored).map(Reply::Double);
    sample::command(context, arguments, Kind::SortedSet, "withscores", show)
}

fn score_reply(context: &Context<'_>, set: &SortedSet, name: &[u8]) -> Result<Reply> {
    Ok(set.score(context, name)?.map_or(Reply::Null, Reply::Double))
}

pub(super) fn rank(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    direction: Direction,
) -> Result<Reply> {
    let with_score = match &arguments[3..] {
        [] => false,
        [option] if is(option, "withscore") => true,
        [_] => return Err(Error::syntax()),
        _ => return Err(Error::arity(&shown(&arguments[0]).to_ascii_lowercase())),
    };
    let set = SortedSet::open(context, &arguments[1])?;
    let Some(score) = set.score(context, &arguments[2])? else {
        return Ok(if with_score {
            Reply::NullArray
        } else {
            Reply::Null
        });
    };
    let below = set.rank(context, &position::on_stack(&arguments[2], score))?;
    let below = Ties::rank(context, &set, (&arguments[2], score), below)?;
    let rank = Reply::count(match direction {
        Direction::Forward => below,
        Direction::Reverse => set
            .count()
            .checked_sub(below + 1)
            .ok_or(Error::Corrupt("rank"))?,
    });
    Ok(if with_score {
        Reply::Array(vec![rank, Reply::Double(score)])
    } else {
        rank
    })
}
