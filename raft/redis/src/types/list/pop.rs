//! The commands that take elements from an end of a list, and their blocking forms.

use std::time::Duration;

use bytes::Bytes;

use super::sequence::{End, List};
use crate::arguments::{self, at_least, is, timeout};
use crate::{Blocked, Class, Context, Error, Kind, Reply, Result};

/// LPOP and RPOP.
pub(super) fn plain(context: &mut Context<'_>, arguments: &[Bytes], end: End) -> Result<Reply> {
    let keys = &arguments[1..2];
    match &arguments[2..] {
        [] => {
            let taken = Pop {
                keys,
                end,
                count: 1,
            }
            .run(context)?;
            Ok(Reply::optional(
                taken.and_then(|(_, mut items)| items.pop()),
            ))
        }
        [count] => {
            let count = arguments::count(count)?;
            let taken = Pop { keys, end, count }.run(context)?;
            Ok(taken.map_or(Reply::NullArray, |(_, items)| Reply::bulks(items)))
        }
        _ => Err(Error::arity(end.pop_event())),
    }
}

/// BLPOP and BRPOP.
pub(super) fn blocking(context: &mut Context<'_>, arguments: &[Bytes], end: End) -> Result<Reply> {
    let last = arguments.len() - 1;
    let (keys, timeout) = (&arguments[1..last], timeout(&arguments[last])?);
    let taken = Pop {
        keys,
        end,
        count: 1,
    }
    .run(context)?;
    Ok(match taken {
        Some((key, items)) => Reply::bulks([key].into_iter().chain(items)),
        None => wait(context, keys, timeout),
    })
}

pub(super) fn lmpop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let taken = Pop::parse(&arguments[1..])?.run(context)?;
    Ok(taken.map_or(Reply::NullArray, key_and_items))
}

pub(super) fn blmpop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (pop, timeout) = (Pop::parse(&arguments[2..])?, timeout(&arguments[1])?);
    Ok(pop
        .run(context)?
        .map_or_else(|| wait(context, pop.keys, timeout), key_and_items))
}

pub(super) fn lmove(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (from, to) = (End::parse(&arguments[3])?, End::parse(&arguments[4])?);
    move_one(context, arguments, from, to).map(Reply::optional)
}

pub(super) fn rpoplpush(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    move_one(context, arguments, End::Tail, End::Head).map(Reply::optional)
}

pub(super) fn blmove(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    move_or_wait(
        context,
        arguments,
        End::parse(&arguments[3])?,
        End::parse(&arguments[4])?,
    )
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
        None if !context.is_nested => wait(context, &arguments[1..2], timeout),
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

fn wait(context: &mut Context<'_>, keys: &[Bytes], timeout: Option<Duration>) -> Reply {
    context.block(Blocked {
        keys: keys.to_vec(),
        kind: Kind::List,
        wakes_on_removal: false,
        timeout,
        retry: None,
    });
    Reply::NullArray
}

fn key_and_items((key, items): (Bytes, Vec<Bytes>)) -> Reply {
    Reply::Array(vec![Reply::Bulk(key), Reply::bulks(items)])
}

/// A pop from the first of several lists that exists.
struct Pop<'a> {
    keys: &'a [Bytes],
    end: End,
    count: u64,
}

impl<'a> Pop<'a> {
    /// Reads the arguments of LMPOP, from the number of keys on.
    fn parse(arguments: &'a [Bytes]) -> Result<Self> {
        let key_count = at_least(&arguments[0], 1, "ERR numkeys should be greater than 0")?;
        let parts = usize::try_from(key_count)
            .ok()
            .and_then(|count| arguments[1..].split_at_checked(count));
        let Some((keys, [end, options @ ..])) = parts else {
            return Err(Error::syntax());
        };
        let end = End::parse(end)?;
        let (count, rest) = match options {
            [name, count, rest @ ..] if is(name, "count") => (
                at_least(count, 1, "ERR count should be greater than 0")?,
                rest,
            ),
            rest => (1, rest),
        };
        rest.is_empty()
            .then_some(Self { keys, end, count })
            .ok_or_else(Error::syntax)
    }

    /// Returns the key and the elements that it took.
    fn run(&self, context: &mut Context<'_>) -> Result<Option<(Bytes, Vec<Bytes>)>> {
        for key in self.keys {
            let mut list = List::open(context, key)?;
            if !list.is_empty() {
                let items = list.pop(context, self.end, self.count)?;
                if !items.is_empty() {
                    list.save(context, self.end.pop_event())?;
                }
                return Ok(Some((key.clone(), items)));
            }
        }
        Ok(None)
    }
}
