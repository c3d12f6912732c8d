//! XINFO: describes a stream, its groups and their consumers.

use bytes::Bytes;

use super::count_or_all;
use super::group::{Consumer, Group};
use super::id::ALL;
use super::idempotence::Producers;
use super::record::Stream;
use crate::arguments::{integer, is};
use crate::{Context, Direction, Error, Reply, Result};

/// The length of each list of FULL without COUNT, as in Redis.
const DEFAULT_COUNT: usize = 10;

pub(super) fn stream(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let stream = open(context, arguments)?;
    let full_count = match &arguments[3..] {
        [] => None,
        [full] if is(full, "full") => Some(DEFAULT_COUNT),
        [full, name, count] if is(full, "full") && is(name, "count") => match integer(count)? {
            ..0 => Some(DEFAULT_COUNT),
            count => Some(count_or_all(count)),
        },
        _ => return Err(Error::subcommand_syntax(arguments)),
    };
    let mut fields = vec![
        ("length", Reply::count(stream.entries.count)),
        // There is no radix tree, but clients require these two fields.
        ("radix-tree-keys", Reply::count(stream.chunk_count())),
        ("radix-tree-nodes", Reply::count(stream.chunk_count() + 1)),
        ("last-generated-id", stream.last_id.reply()),
        ("max-deleted-entry-id", stream.max_deleted_id.reply()),
        ("entries-added", Reply::count(stream.entries_added)),
        ("recorded-first-entry-id", stream.entries.first.reply()),
    ];
    if context.rules.has_stream_producers() {
        fields.extend(Producers::open(context, &stream)?.describe(context)?);
    }
    if let Some(count) = full_count {
        let entries = stream.range(context, ALL, Direction::Forward, count)?;
        let groups = Group::all(context, &stream)?;
        let groups = groups
            .iter()
            .map(|group| full_group(context, &stream, group, count));
        fields.extend([
            ("entries", Reply::Array(entries)),
            ("groups", Reply::try_array(groups)?),
        ]);
    } else {
        fields.push(("groups", Reply::count(stream.group_count)));
        for (name, direction) in [
            ("first-entry", Direction::Forward),
            ("last-entry", Direction::Reverse),
        ] {
            let entry = stream.range(context, ALL, direction, 1)?.pop();
            fields.push((name, entry.unwrap_or(Reply::Null)));
        }
    }
    Ok(Reply::fields(fields))
}

pub(super) fn groups(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let stream = open(context, arguments)?;
    let groups = Group::all(context, &stream)?.into_iter().map(|group| {
        let counts = [
            ("name", Reply::Bulk(group.row.name.clone())),
            ("consumers", Reply::count(group.consumer_count)),
            ("pending", Reply::count(group.pending.count)),
        ];
        Reply::fields(counts.into_iter().chain(progress(&stream, &group)))
    });
    Ok(Reply::Array(groups.collect()))
}

pub(super) fn consumers(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let stream = open(context, arguments)?;
    let group = Group::require(context, &stream, &arguments[3])?;
    let age = |at| Reply::count(context.unix_millis().saturating_sub(at));
    let consumers = group.consumers(context)?.into_iter().map(|consumer| {
        let inactive = consumer.active_at.map_or(Reply::Integer(-1), age);
        Reply::fields([
            ("name", Reply::Bulk(consumer.row.name)),
            ("pending", Reply::count(consumer.pending.count)),
            ("idle", age(consumer.seen_at)),
            ("inactive", inactive),
        ])
    });
    Ok(Reply::Array(consumers.collect()))
}

fn open(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Stream> {
    Stream::open(context, &arguments[2])?.ok_or(Error::no_such_key())
}

fn progress(stream: &Stream, group: &Group) -> [(&'static str, Reply); 3] {
    let entries_read = group.entries_read.map_or(Reply::Null, Reply::count);
    let lag = lag(stream, group).map_or(Reply::Null, Reply::Integer);
    [
        ("last-delivered-id", group.last_id.reply()),
        ("entries-read", entries_read),
        ("lag", lag),
    ]
}

/// The number of entries that the group has yet to deliver, if known.
fn lag(stream: &Stream, group: &Group) -> Option<i64> {
    if stream.entries.count == 0 || group.last_id.max(stream.max_deleted_id) < stream.entries.first
    {
        return Some(stream.entries.count.cast_signed());
    }
    let counted = group
        .entries_read
        .filter(|_| !stream.has_gap_from(group.last_id));
    let read = counted.or_else(|| stream.position(group.last_id))?;
    // A client that sets ENTRIESREAD too high gets a negative lag.
    Some(stream.entries_added.wrapping_sub(read).cast_signed())
}

fn full_group(
    context: &Context<'_>,
    stream: &Stream,
    group: &Group,
    count: usize,
) -> Result<Reply> {
    let pending = |owner: Option<&Consumer>| {
        let deliveries = group.deliveries(context, owner, ALL).take(count);
        Reply::try_array(deliveries.map(|delivery| {
            let delivery = delivery?;
            let at = delivery.consumer().map_or(0, |_| delivery.at);
            let mut items = vec![delivery.id.reply()];
            items.extend(owner.is_none().then_some(Reply::Bulk(delivery.owner)));
            items.extend([at, delivery.count].map(Reply::count));
            Ok(Reply::Array(items))
        }))
    };
    let consumers = group.consumers(context)?.into_iter().map(|consumer| {
        let active_at = consumer.active_at.map_or(Reply::Integer(-1), Reply::count);
        Ok(Reply::fields([
            ("name", Reply::Bulk(consumer.row.name.clone())),
            ("seen-time", Reply::count(consumer.seen_at)),
            ("active-time", active_at),
            ("pel-count", Reply::count(consumer.pending.count)),
            ("pending", pending(Some(&consumer))?),
        ]))
    });
    let mut fields = vec![("name", Reply::Bulk(group.row.name.clone()))];
    fields.extend(progress(stream, group));
    fields.extend([
        ("pel-count", Reply::count(group.pending.count)),
        ("pending", pending(None)?),
        ("consumers", Reply::try_array(consumers)?),
    ]);
    Ok(Reply::fields(fields))
}
