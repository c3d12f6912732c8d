//! The list commands. `sequence` hides the layouts from them, and `pop` has those that may block.

mod holes;
mod pages;
mod pop;
mod rows;
mod sequence;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::arguments::{at_least, index_range, integer, keyword, negatable};
use crate::collection::Collection;
use crate::context::WRITE_WORK;
use crate::route::Pop;
use crate::sink::Shape;
use crate::table::commands;
use crate::{Class, Context, Error, Reply, Result};
use sequence::{End, List};

commands! {
    List:
    "blmove" 6 [Write DenyOom Blocking] Range(1, 2, 1): ReadWrite Write, Blocking(Pop::Move) => pop::blmove, "6.2.0"
        "Like LMOVE, but waits for an element.";
    "blmpop" -5 [Write Blocking; CollectsReads] Counted(2): ReadWrite, Blocking(Pop::ListEnd) => pop::blmpop, "7.0.0"
        "Like LMPOP, but waits for an element.";
    "blpop" -3 [Write Blocking] Range(1, -2, 1): ReadWrite, Blocking(Pop::ListHead) => pop::blocking(End::Head), "2.0.0"
        "Takes the first element of one of several lists, or waits for it.";
    "brpop" -3 [Write Blocking] Range(1, -2, 1): ReadWrite, Blocking(Pop::ListTail) => pop::blocking(End::Tail), "2.0.0"
        "Takes the last element of one of several lists, or waits for it.";
    "brpoplpush" 4 [Write DenyOom Blocking] Range(1, 2, 1): ReadWrite Write, Blocking(Pop::Move) => pop::brpoplpush, "2.2.0"
        "Like RPOPLPUSH, but waits for an element.";
    "lindex" 3 [ReadOnly] OneKey: Read, View => lindex, "1.0.0" "Returns the element at an index.";
    "linsert" 5 [Write DenyOom; CollectsReads] OneKey: ReadWrite, Log => linsert, "2.2.0"
        "Adds an element next to the first one with a given value.";
    "llen" 2 [ReadOnly Fast] OneKey: Read, View => llen, "1.0.0" "Counts the elements of a list.";
    "lmove" 5 [Write DenyOom] Range(1, 2, 1): ReadWrite Write, Pop(Pop::Move) => pop::lmove, "6.2.0"
        "Moves an element from an end of one list to an end of another.";
    "lmpop" -4 [Write; CollectsReads] Counted(1): ReadWrite, Pop(Pop::ListEnd) => pop::lmpop, "7.0.0"
        "Takes elements from the first of several lists that exists.";
    "lpop" -2 [Write Fast; CollectsReads] OneKey: ReadWrite, Pop(Pop::ListHead) => pop::plain(End::Head), "1.0.0" "Takes elements from the head of a list.";
    "lpos" -3 [ReadOnly; PassesValues] OneKey: Read, View => lpos, "6.0.6" "Finds the indexes at which a value occurs.";
    "lpush" -3 [Write DenyOom Fast] OneKey: Write, Log => push(End::Head, IfAbsent::Create), "1.0.0" "Adds elements at the head of a list.";
    "lpushx" -3 [Write DenyOom Fast] OneKey: Write, Log => push(End::Head, IfAbsent::Skip), "2.2.0" "Like LPUSH, but does not create the list.";
    "lrange" 4 [ReadOnly] OneKey: Read, View => lrange, "1.0.0" "Returns the elements between two indexes.";
    "lrem" 4 [Write] OneKey: ReadWrite, Log => lrem, "1.0.0" "Removes elements that have a given value.";
    "lset" 4 [Write DenyOom] OneKey: Write, Log => lset, "1.0.0" "Replaces the element at an index.";
    "ltrim" 4 [Write] OneKey: Write, Log => ltrim, "1.0.0" "Keeps only the elements between two indexes.";
    "rpop" -2 [Write Fast; CollectsReads] OneKey: ReadWrite, Pop(Pop::ListTail) => pop::plain(End::Tail), "1.0.0" "Takes elements from the tail of a list.";
    "rpoplpush" 3 [Write DenyOom] Range(1, 2, 1): ReadWrite Write, Pop(Pop::Move) => pop::rpoplpush, "1.2.0"
        "Moves an element from the tail of one list to the head of another.";
    "rpush" -3 [Write DenyOom Fast] OneKey: Write, Log => push(End::Tail, IfAbsent::Create), "1.0.0" "Adds elements at the tail of a list.";
    "rpushx" -3 [Write DenyOom Fast] OneKey: Write, Log => push(End::Tail, IfAbsent::Skip), "2.2.0" "Like RPUSH, but does not create the list.";
}

/// The name for OBJECT ENCODING.
pub(crate) fn encoding(collection: &Collection) -> &'static str {
    if collection.flags & sequence::FLAG_QUICKLIST == 0 {
        "listpack"
    } else {
        "quicklist"
    }
}

/// All elements, from head to tail.
pub(crate) fn read_all(context: &Context<'_>, collection: &Collection) -> Result<Vec<Bytes>> {
    read_range(context, collection, 0..collection.count)
}

/// The elements at `indexes`, which exist.
pub(crate) fn read_range(
    context: &Context<'_>,
    collection: &Collection,
    indexes: std::ops::Range<u64>,
) -> Result<Vec<Bytes>> {
    List::new(collection.clone().into())?.read(context, indexes)
}

/// Adds elements to an empty list. The caller saves it.
pub(crate) fn fill(
    context: &mut Context<'_>,
    collection: &mut Collection,
    items: Vec<Bytes>,
) -> Result<()> {
    let mut list = List::new(collection.clone().into())?;
    list.push(context, End::Tail, items)?;
    *collection = *list.into_collection();
    Ok(())
}

/// Reads the elements that a pop may take first, so that they are cached.
pub(crate) fn fetch_ends(context: &Context<'_>, collection: Collection, pop: Pop) -> Result<()> {
    let list = List::new(collection.into())?;
    let ends: &[End] = match pop {
        Pop::ListHead => &[End::Head],
        Pop::ListTail => &[End::Tail],
        Pop::ListEnd | Pop::Move => &[End::Head, End::Tail],
        Pop::SetMembers | Pop::ScoredMembers => &[],
    };
    let all = 0..list.count();
    for end in ends {
        list.read(context, end.split(&all, all.end.min(1)).0)?;
    }
    Ok(())
}

/// Fails if adding `count` elements to a list would exceed the budget.
pub(crate) fn require_pushes(context: &Context<'_>, count: usize) -> Result<()> {
    if count <= context.environment.inline_count_max {
        return Ok(());
    }
    context.require(count as u64, WRITE_WORK)
}

/// What a push does with a key that does not exist.
#[derive(Clone, Copy, PartialEq)]
enum IfAbsent {
    Create,
    Skip,
}

fn push(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    end: End,
    if_absent: IfAbsent,
) -> Result<Reply> {
    let mut list = List::open(context, &arguments[1])?;
    if if_absent == IfAbsent::Skip && list.is_empty() {
        return Ok(Reply::Integer(0));
    }
    list.push(context, end, arguments[2..].iter().cloned())?;
    let count = list.count();
    list.save(context, end.push_event())?;
    Ok(Reply::count(count))
}

fn llen(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    Ok(Reply::count(List::open(context, &arguments[1])?.count()))
}

fn lindex(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let list = List::open(context, &arguments[1])?;
    if list.is_empty() {
        return Ok(Reply::Null);
    }
    let index = integer(&arguments[2])?;
    let indexes = index_range(index, index, list.count());
    Ok(Reply::optional(list.read(context, indexes)?.pop()))
}

fn lset(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut list = List::open(context, &arguments[1])?;
    if list.is_empty() {
        return Err(Error::no_such_key());
    }
    let index = integer(&arguments[2])?;
    let index = index_range(index, index, list.count()).next();
    let index = index.ok_or(Error::of("ERR index out of range"))?;
    list.set(context, index, arguments[3].clone())?;
    list.save(context, "lset")?;
    Ok(Reply::ok())
}

fn lrange(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (start, stop) = (integer(&arguments[2])?, integer(&arguments[3])?);
    let list = List::open(context, &arguments[1])?;
    let indexes = index_range(start, stop, list.count());
    let sink = context.sink(Shape::Array, indexes.end - indexes.start);
    list.read_into(context, indexes, sink).map(Reply::bulks)
}

fn ltrim(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (start, stop) = (integer(&arguments[2])?, integer(&arguments[3])?);
    let mut list = List::open(context, &arguments[1])?;
    let kept = index_range(start, stop, list.count());
    if kept != (0..list.count()) {
        list.trim(context, End::Tail, list.count() - kept.end)?;
        list.trim(context, End::Head, kept.start)?;
        list.save(context, "ltrim")?;
    } else if !list.is_empty() {
        context.notify(Class::List, "ltrim", &arguments[1]);
    }
    Ok(Reply::ok())
}

fn linsert(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let offset = match &keyword(&arguments[2])[..] {
        b"before" => 0,
        b"after" => 1,
        _ => return Err(Error::syntax()),
    };
    let mut list = List::open(context, &arguments[1])?;
    if list.is_empty() {
        return Ok(Reply::Integer(0));
    }
    let pivots = list.find(context, &arguments[3], End::Head, 1, u64::MAX)?;
    let Some(pivot) = pivots.first() else {
        return Ok(Reply::Integer(-1));
    };
    list.move_to_pages_if_searched(context, pivot.index + 1)?;
    list.insert(context, pivot.index + offset, arguments[4].clone())?;
    let count = list.count();
    list.save(context, "linsert")?;
    Ok(Reply::count(count))
}

fn lrem(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (from, count) = End::of_sign(integer(&arguments[2])?);
    let mut list = List::open(context, &arguments[1])?;
    let mut found = list.find(context, &arguments[3], from, limit(count), u64::MAX)?;
    if let Some(last) = found.last() {
        let compared_count = if found.len() as u64 == count {
            from.distance(&(0..list.count()), last.index) + 1
        } else {
            list.count()
        };
        list.move_to_pages_if_searched(context, compared_count)?;
    }
    if from == End::Tail {
        found.reverse();
    }
    if !found.is_empty() {
        list.remove(context, &found)?;
        list.save(context, "lrem")?;
    }
    Ok(Reply::count(found.len()))
}

fn lpos(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (mut rank, mut count, mut compared_max) = (1, None, 0);
    for option in arguments[3..].chunks(2) {
        match (&keyword(&option[0])[..], option.get(1)) {
            (b"rank", Some(value)) => rank = parse_rank(value)?,
            (b"count", Some(value)) => {
                count = Some(at_least(value, 0, "ERR COUNT can't be negative")?);
            }
            (b"maxlen", Some(value)) => {
                compared_max = at_least(value, 0, "ERR MAXLEN can't be negative")?;
            }
            _ => return Err(Error::syntax()),
        }
    }
    let (from, rank) = End::of_sign(rank);
    let found_max = count.map_or(1, limit).saturating_add(rank - 1);
    let list = List::open(context, &arguments[1])?;
    let found = list.find(context, &arguments[2], from, found_max, limit(compared_max))?;
    let mut indexes = (1..)
        .zip(found)
        .filter(|(number, _)| *number >= rank)
        .map(|(_, found)| Reply::count(found.index));
    Ok(match count {
        Some(_) => Reply::Array(indexes.collect()),
        None => indexes.next().unwrap_or(Reply::Null),
    })
}

fn parse_rank(argument: &[u8]) -> Result<i64> {
    match negatable(argument)? {
        0 => Err(Error::of(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
             or use negative to start from the end of the list",
        )),
        rank => Ok(rank),
    }
}

/// A count in which zero means no limit.
fn limit(count: u64) -> u64 {
    if count == 0 { u64::MAX } else { count }
}
