//! XGROUP: adds, moves and removes groups and consumers.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::group::Group;
use super::record::Stream;
use crate::arguments::{integer, is};
use crate::{Class, Context, Error, Reply, Result, StreamId};

const NO_STREAM: Error = Error::of(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use \
     the MKSTREAM option to create an empty stream automatically.",
);

pub(super) fn create(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (may_create, entries_read) = options(arguments)?;
    let mut stream = Stream::open_or_new(context, &arguments[2], may_create)?.ok_or(NO_STREAM)?;
    let id = match &arguments[4][..] {
        _ if arguments.len() > 8 => return Err(Error::subcommand_syntax(arguments)),
        b"$" => stream.last_id,
        id => StreamId::parse(id)?,
    };
    let mut group = Group::create(context, &mut stream, &arguments[3])?
        .ok_or(Error::of("BUSYGROUP Consumer Group name already exists"))?;
    (group.last_id, group.entries_read) = (id, entries_read);
    group.save(context)?;
    stream.save(context, "xgroup-create")?;
    Ok(Reply::ok())
}

pub(super) fn set_id(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (_, entries_read) = options(arguments)?;
    let (stream, mut group) = open(context, arguments)?;
    group.last_id = match &arguments[4][..] {
        _ if arguments.len() > 7 => return Err(Error::subcommand_syntax(arguments)),
        b"$" => stream.last_id,
        id => StreamId::parse_bound(id, 0)?,
    };
    group.entries_read = entries_read;
    group.save(context)?;
    // The new revision wakes blocked readers.
    stream.save(context, "xgroup-setid")?;
    Ok(Reply::ok())
}

pub(super) fn destroy(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut stream = Stream::open(context, &arguments[2])?.ok_or(NO_STREAM)?;
    let Some(group) = Group::open(context, &stream, &arguments[3])? else {
        return Ok(Reply::Integer(0));
    };
    group.destroy(context, &mut stream)?;
    stream.save(context, "xgroup-destroy")?;
    Ok(Reply::Integer(1))
}

pub(super) fn create_consumer(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (stream, mut group) = open(context, arguments)?;
    let is_new = group.join(context, &stream, &arguments[4])?;
    group.save(context)?;
    Ok(Reply::count(is_new))
}

pub(super) fn delete_consumer(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (_, mut group) = open(context, arguments)?;
    let Some(consumer) = group.find_consumer(context, &arguments[4])? else {
        return Ok(Reply::Integer(0));
    };
    let count = consumer.pending.count;
    group.remove_consumer(context, consumer)?;
    group.save(context)?;
    context.notify(Class::Stream, "xgroup-delconsumer", &arguments[2]);
    Ok(Reply::count(count))
}

/// One step of XGROUP DELCONSUMER for a consumer with more pending entries than the budget allows.
/// The steps acknowledge them, and the last one removes the consumer.
pub(super) fn delete_consumer_step(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    removed: u64,
) -> Result<ControlFlow<Reply, u64>> {
    /// Other writes wait only for milliseconds.
    const STEP_COUNT_MAX: usize = 10_000;
    let (_, mut group) = open(context, arguments)?;
    let consumer = group.find_consumer(context, &arguments[4])?;
    let count = consumer.map_or(0, |consumer| consumer.pending.count);
    if count <= STEP_COUNT_MAX as u64 {
        delete_consumer(context, arguments)?;
        return Ok(ControlFlow::Break(Reply::count(removed + count)));
    }
    group.acknowledge_oldest(context, &arguments[4], STEP_COUNT_MAX)?;
    group.save(context)?;
    Ok(ControlFlow::Continue(removed + STEP_COUNT_MAX as u64))
}

fn open(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<(Stream, Group)> {
    let stream = Stream::open(context, &arguments[2])?.ok_or(NO_STREAM)?;
    let group = Group::require(context, &stream, &arguments[3])?;
    Ok((stream, group))
}

/// Reads MKSTREAM and ENTRIESREAD.
fn options(arguments: &[Bytes]) -> Result<(bool, Option<u64>)> {
    let (mut may_create, mut entries_read) = (false, -1);
    let mut rest = arguments[5..].iter();
    while let Some(name) = rest.next() {
        if is(name, "mkstream") && is(&arguments[1], "create") {
            may_create = true;
            continue;
        }
        let value = rest.next().filter(|_| is(name, "entriesread"));
        entries_read = integer(value.ok_or_else(|| Error::subcommand_syntax(arguments))?)?;
        if entries_read < -1 {
            return Err(Error::of(
                "ERR value for ENTRIESREAD must be positive or -1",
            ));
        }
    }
    Ok((may_create, entries_read.try_into().ok()))
}
