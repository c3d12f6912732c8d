//! XACK and XPENDING: the entries that a group has delivered and that await acknowledgement.

use bytes::Bytes;

use super::group::Group;
use super::record::Stream;
use crate::arguments::{integer, is};
use crate::{Context, Direction, Error, Reply, Result, StreamId};

pub(super) fn xack(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut count = 0;
    if let Some(stream) = Stream::open(context, &arguments[1])?
        && let Some(mut group) = Group::open(context, &stream, &arguments[2])?
    {
        for id in StreamId::parse_all(&arguments[3..])? {
            if let Some(delivery) = group.delivery(context, id)? {
                group.acknowledge(context, &delivery)?;
                count += 1;
            }
        }
        group.save(context)?;
    }
    Ok(Reply::Integer(count))
}

pub(super) fn xpending(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (idle_min, rest) = match &arguments[3..] {
        [] => return summary(context, arguments),
        rest if !(3..=6).contains(&rest.len()) => return Err(Error::syntax()),
        [name, millis, rest @ ..] if is(name, "idle") => (integer(millis)?, rest),
        rest => (0, rest),
    };
    let [start, end, count, owner @ ..] = rest else {
        return Err(Error::syntax());
    };
    let count = usize::try_from(integer(count)?.max(0)).unwrap_or(usize::MAX);
    let ids = StreamId::parse_range(start, end)?;
    let (_, group) = Group::with_stream(context, &arguments[1], &arguments[2], "")?;
    let owner = owner.first().map(|name| group.find_consumer(context, name));
    let owner = match owner.transpose()? {
        Some(None) => return Ok(Reply::Array(Vec::new())),
        owner => owner.flatten(),
    };
    let (mut deliveries, mut items) = (group.deliveries(context, owner.as_ref(), ids), Vec::new());
    while items.len() < count
        && let Some(delivery) = deliveries.next().transpose()?
    {
        let idle = delivery.idle_millis(context);
        if idle >= idle_min {
            let idle = delivery.consumer().map_or(-1, |_| idle);
            items.push(Reply::Array(vec![
                delivery.id.reply(),
                Reply::Bulk(delivery.owner),
                Reply::Integer(idle),
                Reply::count(delivery.count),
            ]));
        }
    }
    Ok(Reply::Array(items))
}

fn summary(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (_, group) = Group::with_stream(context, &arguments[1], &arguments[2], "")?;
    if group.pending.count == 0 {
        return Ok(Reply::Array(vec![
            Reply::Integer(0),
            Reply::Null,
            Reply::Null,
            Reply::NullArray,
        ]));
    }
    let owners = group
        .consumers(context)?
        .into_iter()
        .filter(|consumer| consumer.pending.count > 0)
        .map(|consumer| {
            Reply::bulks([consumer.row.name, consumer.pending.count.to_string().into()])
        });
    Ok(Reply::Array(vec![
        Reply::count(group.pending.count),
        group.pending.first.reply(),
        group.pending.nth(context, 0, Direction::Reverse)?.reply(),
        Reply::Array(owners.collect()),
    ]))
}
