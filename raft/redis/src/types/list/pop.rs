//! The commands that take elements from an end of a list, and their blocking forms.

use bytes::Bytes;

use super::sequence::{End, List};
use crate::arguments::{self, timeout};
use crate::collection::pop::{Pop, wait};
use crate::{Class, Context, Error, Kind, Reply, Result};

/// LPOP and RPOP.
pub(super) fn plain(context: &mut Context<'_>, arguments: &[Bytes], end: End) -> Result<Reply> {
    let keys = &arguments[1..2];
    match &arguments[2..] {
        [] => {
            let taken = run(context, &Pop::new(keys, end, 1))?;
            let item = taken.and_then(|(_, mut items)| items.pop());
            Ok(Reply::optional(item))
        }
        [count] => {
            let count = arguments::count(count)?;
            let taken = run(context, &Pop::new(keys, end, count))?;
            Ok(taken.map_or(Reply::NullArray, |(_, items)| Reply::bulks(items)))
        }
        _ => Err(Error::arity(end.pop_event())),
    }
}

/// BLPOP and BRPOP.
pub(super) fn blocking(context: &mut Context<'_>, arguments: &[Bytes], end: End) -> Result<Reply> {
    let last = arguments.len() - 1;
    let (keys, timeout) = (&arguments[1..last], timeout(&arguments[last])?);
    let taken = run(context, &Pop::new(keys, end, 1))?;
    Ok(match taken {
        Some((key, items)) => Reply::bulks([key].into_iter().chain(items)),
        None => wait(context, keys, Kind::List, timeout),
    })
}

pub(super) fn lmpop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let taken = run(context, &Pop::parse(&arguments[1..], End::parse)?)?;
    Ok(taken.map_or(Reply::NullArray, key_and_items))
}

pub(super) fn blmpop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let pop = Pop::parse(&arguments[2..], End::parse)?;
    let timeout = timeout(&arguments[1])?;
    let taken = run(context, &pop)?;
    Ok(taken.map_or_else(
        || wait(context, pop.keys, Kind::List, timeout),
        key_and_items,
    ))
}

pub(super) fn lmove(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (from, to) = (End::parse(&arguments[3])?, End::parse(&arguments[4])?);
    move_one(context, arguments, from, to).map(Reply::optional)
}

pub(super) fn rpoplpush(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    move_one(context, arguments, End::Tail, End::Head).map(Reply::optional)
}

pub(super) fn blmove(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (from, to) = (End::parse(&arguments[3])?, End::parse(&arguments[4])?);
    move_or_wait(context, arguments, from, to)
}

pub(super) fn brpoplpush(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    move_or_wait(context, arguments, End::Tail, End::Head)
}

fn move_or_wait(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    from: End,
    to: End,
) -> Result<Reply> {
    let timeout = timeout(&arguments[arguments.len() - 1])?;
    Ok(match move_one(context, arguments, from, to)? {
        None if !context.is_nested => wait(context, &arguments[1..2], Kind::List, timeout),
        moved => Reply::optional(moved),
    })
}

fn move_one(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    from: End,
    to: End,
) -> Result<Option<Bytes>> {
    let mut source = List::open(context, &arguments[1])?;
    if source.is_empty() {
        return Ok(None);
    }
    let is_other = arguments[1] != arguments[2];
    let destination = is_other
        .then(|| List::open(context, &arguments[2]))
        .transpose()?;
    let item = source.pop(context, from, 1)?.pop();
    if let Some(mut destination) = destination {
        destination.push(context, to, item.clone())?;
        destination.save(context, to.push_event())?;
    } else {
        source.push(context, to, item.clone())?;
        context.notify(Class::List, to.push_event(), &arguments[1]);
    }
    source.save(context, from.pop_event())?;
    Ok(item)
}

fn key_and_items((key, items): (Bytes, Vec<Bytes>)) -> Reply {
    Reply::Array(vec![Reply::Bulk(key), Reply::bulks(items)])
}

/// Returns the key and the elements that it took.
fn run(context: &mut Context<'_>, pop: &Pop<'_, End>) -> Result<Option<(Bytes, Vec<Bytes>)>> {
    for key in pop.keys {
        let mut list = List::open(context, key)?;
        if !list.is_empty() {
            let items = list.pop(context, pop.end, pop.count)?;
            if !items.is_empty() {
                list.save(context, pop.end.pop_event())?;
            }
            return Ok(Some((key.clone(), items)));
        }
    }
    Ok(None)
}
