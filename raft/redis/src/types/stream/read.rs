//! Commands that return entries: XRANGE, XREVRANGE, XREAD and XREADGROUP, and also XLEN.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use kelp_wire::RespVersion;

use super::claim::{claim_idle, with_history};
use super::count_or_all;
use super::delivery::Delivery;
use super::group::Group;
use super::id::ALL;
use super::record::{Stream, entry_reply};
use crate::arguments::{integer, is, keyword};
use crate::command::Command;
use crate::context::WRITE_WORK;
use crate::number::parse_integer;
use crate::{Blocked, ClaimWait, Context, Direction, Error, Kind, Reply, Result, StreamId};

/// A waiting consumer's seen-time may be this old, so that most of its polls need no log entry.
const SEEN_AGE_MILLIS_MAX: u64 = 1_000;

const LAST_ID_IN_GROUP: Error = Error::of(
    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of \
     this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would \
     just return an empty result set.",
);
const LAST_ENTRY_IN_GROUP: Error = Error::of(
    "ERR The + ID is meaningless in the context of XREADGROUP: you want to read the history of \
     this consumer by specifying a proper ID, or use the > ID to get new messages. The + ID would \
     just return an empty result set.",
);
const NEW_WITHOUT_GROUP: Error = Error::of(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
     <consumer> option.",
);

pub(super) fn xlen(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let stream = Stream::open(context, &arguments[1])?;
    Ok(Reply::count(
        stream.map_or(0, |stream| stream.entries.count),
    ))
}

pub(super) fn xrange(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    direction: Direction,
) -> Result<Reply> {
    let ids = match direction {
        Direction::Forward => StreamId::parse_range(&arguments[2], &arguments[3]),
        Direction::Reverse => StreamId::parse_range(&arguments[3], &arguments[2]),
    }?;
    let count = arguments[4..]
        .chunks(2)
        .try_fold(i64::MAX, |_, option| match option {
            [name, value] if is(name, "count") => integer(value),
            _ => Err(Error::syntax()),
        })?;
    Ok(match Stream::open(context, &arguments[1])? {
        None => Reply::Array(Vec::new()),
        Some(_) if count <= 0 => Reply::NullArray,
        Some(stream) => Reply::Array(stream.range(context, ids, direction, count_or_all(count))?),
    })
}

pub(super) fn xread(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let read = Read::parse(context, arguments)?;
    let (found, retry) = if let Some((group, consumer)) = read.group {
        (read.as_consumer(context, group, consumer)?, None)
    } else {
        let mut retry = arguments.to_vec();
        let ids = &mut retry[arguments.len() - read.ids.len()..];
        let found = read.without_group(context, ids)?;
        (found, (retry != arguments).then_some(retry))
    };
    if found.is_empty() {
        if let Some(timeout) = read.timeout {
            context.block(Blocked {
                keys: read.keys.to_vec(),
                kind: Kind::Stream,
                wakes_on_removal: read.group.is_some(),
                timeout: (!timeout.is_zero()).then_some(timeout),
                retry,
                claim: read.claim_wait.get(),
            });
        }
        return Ok(Reply::NullArray);
    }
    let pairs = found
        .into_iter()
        .map(|(key, entries)| vec![Reply::Bulk(key), Reply::Array(entries)]);
    Ok(match context.version {
        RespVersion::V2 => Reply::Array(pairs.map(Reply::Array).collect()),
        RespVersion::V3 => Reply::Map(pairs.flatten().collect()),
    })
}

/// The keys of XREAD and XREADGROUP.
pub(super) fn key_positions(arguments: &[Bytes]) -> Vec<usize> {
    option_position(arguments, "streams").map_or_else(Vec::new, |at| {
        (at + 1..).take((arguments.len() - at - 1) / 2).collect()
    })
}

/// The command with an unknown word in the place of CLAIM, if it is or wraps a call with that option.
pub(crate) fn without_claim_option(command: &[Bytes]) -> Option<Vec<Bytes>> {
    let (_, inner) = Command::resolve_any(command).ok()?.innermost(command);
    let at = command.len() - inner.len() + claim_position(inner)?;
    let mut command = command.to_vec();
    command[at] = Bytes::new();
    Some(command)
}

fn claim_position(command: &[Bytes]) -> Option<usize> {
    is(command.first()?, "xreadgroup").then(|| option_position(command, "claim"))?
}

/// A group or consumer may have the name of an option.
fn option_position(arguments: &[Bytes], option: &str) -> Option<usize> {
    let mut at = 1;
    loop {
        at += match &keyword(arguments.get(at)?)[..] {
            name if name == option.as_bytes() => return Some(at),
            b"noack" => 1,
            b"block" | b"count" => 2,
            b"claim" if is(&arguments[0], "xreadgroup") => 2,
            b"group" => 3,
            _ => return None,
        };
    }
}

/// The entries for each key that is part of the reply.
type EntriesByKey = Vec<(Bytes, Vec<Reply>)>;

/// The arguments of XREAD or XREADGROUP.
#[derive(Default)]
struct Read<'a> {
    /// The names of group and consumer.
    group: Option<(&'a Bytes, &'a Bytes)>,
    count: usize,
    /// The value of BLOCK. Zero is no limit.
    timeout: Option<Duration>,
    /// The value of CLAIM.
    idle_millis_min: Option<u64>,
    /// What CLAIM has found in the streams so far.
    claim_wait: Cell<ClaimWait>,
    skips_pending: bool,
    keys: &'a [Bytes],
    ids: &'a [Bytes],
}

impl<'a> Read<'a> {
    fn parse(context: &Context<'_>, arguments: &'a [Bytes]) -> Result<Self> {
        let needs_group = is(&arguments[0], "xreadgroup");
        let misplaced = |option: &str| {
            Err(Error::new(format!(
                "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
            )))
        };
        let mut read = Self {
            count: usize::MAX,
            ..Self::default()
        };
        let mut rest = &arguments[1..];
        let streams = loop {
            let (name, values) = rest.split_first().ok_or(Error::syntax())?;
            match (&keyword(name)[..], values) {
                (b"block", [millis, tail @ ..]) => {
                    (read.timeout, rest) = (Some(timeout(context, millis)?), tail);
                }
                (b"count", [count, tail @ ..]) => {
                    (read.count, rest) = (count_or_all(integer(count)?), tail);
                }
                (b"claim", [millis, tail @ ..]) if context.rules.claims_idle_entries() => {
                    if !needs_group {
                        return misplaced("CLAIM");
                    }
                    (read.idle_millis_min, rest) = (Some(idle_millis(millis)?), tail);
                }
                (b"group", [_, _, ..]) if !needs_group => return misplaced("GROUP"),
                (b"noack", _) if !needs_group => return misplaced("NOACK"),
                (b"group", [group, consumer, tail @ ..]) => {
                    (read.group, rest) = (Some((group, consumer)), tail);
                }
                (b"noack", tail) => (read.skips_pending, rest) = (true, tail),
                (b"streams", [_, ..]) => break values,
                _ => return Err(Error::syntax()),
            }
        };
        (read.keys, read.ids) = streams.split_at(streams.len() / 2);
        if read.keys.len() != read.ids.len() {
            let (command, id) = if needs_group {
                ("xreadgroup", '>')
            } else {
                ("xread", '$')
            };
            return Err(Error::new(format!(
                "ERR Unbalanced '{command}' list of streams: for each stream key an ID or '{id}' \
                 must be specified."
            )));
        }
        if needs_group && read.group.is_none() {
            return Err(Error::of("ERR Missing GROUP option for XREADGROUP"));
        }
        Ok(read)
    }

    /// Reads after `ids`, and replaces each `$` and `+` in them by the id after which to wait.
    fn without_group(&self, context: &mut Context<'_>, ids: &mut [Bytes]) -> Result<EntriesByKey> {
        let mut found = Vec::new();
        for (key, id) in self.keys.iter().zip(ids) {
            let stream = Stream::open(context, key)?;
            let after = match &id[..] {
                b"$" => {
                    *id = stream.map_or(StreamId::MIN, |stream| stream.last_id).text();
                    continue;
                }
                b"+" if context.rules.reads_last_entry() => {
                    let last_id = stream.as_ref().map(|stream| stream.last_id);
                    *id = last_id.unwrap_or(StreamId::MIN).text();
                    if let Some(stream) = stream.filter(|stream| stream.entries.count > 0) {
                        let last = stream.range(context, ALL, Direction::Reverse, 1)?;
                        found.push((key.clone(), last));
                    }
                    continue;
                }
                b">" => return Err(NEW_WITHOUT_GROUP),
                id => StreamId::parse(id)?,
            };
            let Some(stream) = stream else { continue };
            let entries = stream.range(context, after.above(), Direction::Forward, self.count)?;
            if !entries.is_empty() {
                found.push((key.clone(), entries));
            }
        }
        Ok(found)
    }

    fn as_consumer(
        &self,
        context: &mut Context<'_>,
        group_name: &Bytes,
        name: &Bytes,
    ) -> Result<EntriesByKey> {
        let mut sources = Vec::new();
        for (key, id) in self.keys.iter().zip(self.ids) {
            let opened =
                Group::with_stream(context, key, group_name, " in XREADGROUP with GROUP option")?;
            let after = match &id[..] {
                b"$" => return Err(LAST_ID_IN_GROUP),
                b"+" if context.rules.reads_last_entry() => {
                    return Err(LAST_ENTRY_IN_GROUP);
                }
                b">" => StreamId::MAX,
                id => StreamId::parse(id)?,
            };
            sources.push((opened, after));
        }
        let (mut found, now) = (Vec::new(), context.unix_millis());
        let mut idle_millis_min = self.idle_millis_min;
        for (index, ((stream, mut group), after)) in sources.into_iter().enumerate() {
            if index > 0 && context.effects.has_changed_data {
                // The same key may be listed twice.
                group = Group::require(context, &stream, group_name)?;
            }
            group.join(context, &stream, name)?;
            let entries = if after == StreamId::MAX {
                Some(self.deliver(context, &stream, &mut group, name, idle_millis_min)?)
                    .filter(|entries| !entries.is_empty())
            } else {
                // As in Redis, CLAIM also has no effect on the streams behind this one.
                idle_millis_min = None;
                Some(self.deliver_again(context, &stream, &mut group, name, after)?)
            };
            let consumer = group.consumer(context, name)?;
            let is_waiting = entries.is_none() && self.timeout.is_some();
            if !is_waiting || now.saturating_sub(consumer.seen_at) > SEEN_AGE_MILLIS_MAX {
                consumer.seen_at = now;
            }
            group.save(context)?;
            found.extend(entries.map(|entries| (stream.collection.key, entries)));
        }
        Ok(found)
    }

    /// Serves the id `>`. With CLAIM, idle entries come before new ones.
    fn deliver(
        &self,
        context: &mut Context<'_>,
        stream: &Stream,
        group: &mut Group,
        name: &Bytes,
        idle_millis_min: Option<u64>,
    ) -> Result<Vec<Reply>> {
        let Some(millis_min) = idle_millis_min else {
            return self.deliver_new(context, stream, group, name, self.count);
        };
        let (mut entries, wait) = claim_idle(context, stream, group, name, millis_min, self.count)?;
        self.claim_wait.update(|others| others.or(wait));
        let new = self.deliver_new(context, stream, group, name, self.count - entries.len())?;
        entries.extend(new.into_iter().map(|entry| with_history(entry, 0, 0)));
        Ok(entries)
    }

    fn deliver_new(
        &self,
        context: &mut Context<'_>,
        stream: &Stream,
        group: &mut Group,
        name: &Bytes,
        count: usize,
    ) -> Result<Vec<Reply>> {
        let (mut entries, at) = (Vec::new(), context.unix_millis());
        let (ids, mut page) = (group.last_id.above(), Vec::new());
        let rows = stream.entries.scan(context, ids, Direction::Forward);
        for row in rows.take(count) {
            page.push(row?);
            if !self.skips_pending {
                context.require(page.len() as u64, WRITE_WORK)?;
            }
        }
        for (id, value) in page {
            group.entries_read = match group.entries_read {
                Some(read)
                    if group.last_id >= stream.entries.first
                        && !stream.has_gap_from(group.last_id) =>
                {
                    read.checked_add(1)
                }
                _ => stream.position(id),
            };
            group.last_id = id;
            if !self.skips_pending {
                // The entry may be pending already, after XGROUP SETID or XCLAIM FORCE.
                let old = group.delivery(context, id)?;
                let new = Delivery {
                    id,
                    at,
                    count: 1,
                    owner: name.clone(),
                };
                group.assign(context, old.as_ref(), &new)?;
                group.consumer(context, name)?.active_at = Some(at);
            }
            entries.push(entry_reply(context, id, value)?);
        }
        Ok(entries)
    }

    fn deliver_again(
        &self,
        context: &mut Context<'_>,
        stream: &Stream,
        group: &mut Group,
        name: &Bytes,
        after: StreamId,
    ) -> Result<Vec<Reply>> {
        let mut entries = Vec::new();
        let owned = &group.consumer(context, name)?.pending;
        for (id, _) in owned.page(context, after.above(), self.count)? {
            let old = group
                .delivery(context, id)?
                .ok_or(Error::Corrupt("pending list"))?;
            let Some(value) = stream.entries.get(context, id)? else {
                entries.push(Reply::Array(vec![id.reply(), Reply::NullArray]));
                continue;
            };
            let new = Delivery {
                at: context.unix_millis(),
                count: old.count.saturating_add(1),
                ..old.clone()
            };
            group.assign(context, Some(&old), &new)?;
            entries.push(entry_reply(context, id, value)?);
        }
        Ok(entries)
    }
}

fn idle_millis(text: &[u8]) -> Result<u64> {
    let millis = parse_integer(text).ok_or(Error::of(
        "ERR min-idle-time is not an integer or out of range",
    ))?;
    u64::try_from(millis).map_err(|_| Error::of("ERR min-idle-time must be a positive integer"))
}

fn timeout(context: &Context<'_>, millis: &[u8]) -> Result<Duration> {
    match parse_integer(millis) {
        None => Err(Error::of("ERR timeout is not an integer or out of range")),
        Some(..0) => Err(Error::of("ERR timeout is negative")),
        Some(millis) if millis.checked_add_unsigned(context.unix_millis()).is_none() => {
            Err(Error::of("ERR timeout is out of range"))
        }
        Some(millis) => Ok(Duration::from_millis(millis.unsigned_abs())),
    }
}
