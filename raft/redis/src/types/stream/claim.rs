//! XCLAIM and XAUTOCLAIM, which give pending entries to another consumer.

use bytes::Bytes;

use super::delivery::{DELIVERY_COUNT_MAX, Delivery};
use super::group::Group;
use super::record::{Stream, entry_reply};
use crate::arguments::{keyword, next};
use crate::layout::join;
use crate::number::parse_integer;
use crate::{ClaimWait, Context, Error, Reply, Result, StreamId};

/// The default and the largest COUNT of XAUTOCLAIM, as in Redis.
const DEFAULT_COUNT: u64 = 100;
const COUNT_MAX: i64 = i64::MAX / 16;
/// XAUTOCLAIM inspects this many pending entries for each one that it may claim, as in Redis.
const ATTEMPTS_PER_ENTRY: u64 = 10;

pub(super) fn xclaim(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (stream, mut group) = Group::with_stream(context, &arguments[1], &arguments[2], "")?;
    let number = |text, what| number_for("XCLAIM", what, text);
    let idle_min = number(&arguments[4], "min-idle-time")?;
    let ids: Vec<_> = arguments[5..]
        .iter()
        .map_while(|id| StreamId::parse(id).ok())
        .collect();
    let (mut claim, now) = (Claim::new(context, &arguments[3]), context.unix_millis());
    let (mut is_forced, mut last_id, mut at) = (false, StreamId::MIN, None);
    let (mut claims_deleted, mut releases, mut consumer_times) = (false, false, None);
    let mut rest = arguments[5 + ids.len()..].iter();
    while let Some(name) = rest.next() {
        let unknown = || Error::new(join(&[b"ERR Unrecognized XCLAIM option '", name, b"'"]));
        let mut value = || rest.next().ok_or_else(unknown);
        match &keyword(name)[..] {
            b"force" => is_forced = true,
            b"justid" => claim.is_id_only = true,
            // Kelp's own, for imports: no command of Redis makes the id of a deleted entry pending.
            b"deleted" if context.rules.claims_deleted_entries() => {
                (claims_deleted, claim.is_id_only) = (true, true);
            }
            // So are these two. They restore what XNACK has done, and when a consumer has read.
            b"released" if context.rules.restores_released_entries() => releases = true,
            b"consumertimes" if context.rules.restores_released_entries() => {
                let mut time = || number(value()?, "CONSUMERTIMES option");
                consumer_times = Some((time()?.max(0).unsigned_abs(), time()?.try_into().ok()));
            }
            b"idle" => at = now.checked_sub(number(value()?, "IDLE option")?.max(0).unsigned_abs()),
            b"time" => at = number(value()?, "TIME option")?.try_into().ok(),
            b"retrycount" => claim.count = number(value()?, "RETRYCOUNT option")?.try_into().ok(),
            b"lastid" => last_id = StreamId::parse(value()?)?,
            _ => return Err(unknown()),
        }
    }
    claim.at = at.map_or(now, |at| at.min(now));
    group.last_id = group.last_id.max(last_id);
    if releases {
        return release(context, &stream, group, &ids, claim.count.unwrap_or(0));
    }
    claim.begin(context, &stream, &mut group)?;
    let mut claimed = Vec::new();
    for id in ids {
        let old = group.delivery(context, id)?;
        let is_due = old
            .as_ref()
            .map_or(is_forced, |old| old.idle_millis(context) >= idle_min);
        let is_claimable = claims_deleted && id <= stream.last_id;
        let value = stream.entries.get(context, id)?;
        match (value.or(is_claimable.then(Bytes::new)), old.as_ref()) {
            (Some(value), old) if is_due => {
                claimed.push(claim.transfer(context, &mut group, old, id, value)?);
            }
            (None, Some(old)) => group.acknowledge(context, old)?,
            _ => {}
        }
    }
    if let Some(times) = consumer_times {
        let consumer = group.consumer(context, claim.owner)?;
        (consumer.seen_at, consumer.active_at) = times;
    }
    group.save(context)?;
    Ok(Reply::Array(claimed))
}

/// Makes ids pending without an owner, also those of deleted entries.
fn release(
    context: &mut Context<'_>,
    stream: &Stream,
    mut group: Group,
    ids: &[StreamId],
    delivery_count: u64,
) -> Result<Reply> {
    let mut released = Vec::new();
    for id in ids.iter().copied().filter(|id| *id <= stream.last_id) {
        let (old, new) = (
            group.delivery(context, id)?,
            Delivery::released(id, delivery_count),
        );
        group.assign(context, old.as_ref(), &new)?;
        released.push(id.reply());
    }
    group.save(context)?;
    Ok(Reply::Array(released))
}

pub(super) fn xautoclaim(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let idle_min = number_for("XAUTOCLAIM", "min-idle-time", &arguments[4])?;
    let ids = StreamId::parse_range(&arguments[5], b"+")?;
    let (mut claim, mut count) = (Claim::new(context, &arguments[3]), DEFAULT_COUNT);
    let mut rest = arguments[6..].iter();
    while let Some(name) = rest.next() {
        match &keyword(name)[..] {
            b"justid" => claim.is_id_only = true,
            b"count" => match parse_integer(next(&mut rest)?) {
                Some(number @ 1..=COUNT_MAX) => count = number.unsigned_abs(),
                _ => return Err(Error::of("ERR COUNT must be > 0")),
            },
            _ => return Err(Error::syntax()),
        }
    }
    let (stream, mut group) = Group::with_stream(context, &arguments[1], &arguments[2], "")?;
    let (mut due, mut cursor) = (Vec::new(), StreamId::MIN);
    for (attempts, old) in (0..).zip(group.deliveries(context, None, ids)) {
        let old = old?;
        if attempts == count * ATTEMPTS_PER_ENTRY || due.len() as u64 == count {
            cursor = old.id;
            break;
        }
        let value = stream.entries.get(context, old.id)?;
        if value.is_none() || old.idle_millis(context) >= idle_min {
            due.push((old, value));
        }
    }
    claim.begin(context, &stream, &mut group)?;
    let (mut claimed, mut deleted) = (Vec::new(), Vec::new());
    for (old, value) in due {
        if let Some(value) = value {
            claimed.push(claim.transfer(context, &mut group, Some(&old), old.id, value)?);
        } else {
            group.acknowledge(context, &old)?;
            deleted.push(old.id.reply());
        }
    }
    group.save(context)?;
    Ok(Reply::Array(vec![
        cursor.reply(),
        Reply::Array(claimed),
        Reply::Array(deleted),
    ]))
}

/// Claims up to `count` entries for XREADGROUP, and returns their replies with what it
/// would wait for.
pub(super) fn claim_idle(
    context: &mut Context<'_>,
    stream: &Stream,
    group: &mut Group,
    owner: &Bytes,
    millis_min: u64,
    count: usize,
) -> Result<(Vec<Reply>, ClaimWait)> {
    let (claim, is_new) = (Claim::new(context, owner), group.idle.is_none());
    let (due, mut wait) = group
        .idle_index(context)?
        .idle_entries(context, stream, millis_min, count)?;
    wait.has_updated_index |= is_new;
    let mut claimed = Vec::new();
    for entry in due {
        let old = group
            .delivery(context, entry.id)?
            .ok_or(Error::Corrupt("pending list"))?;
        let reply = claim.transfer(context, group, Some(&old), entry.id, entry.value)?;
        claimed.push(with_history(reply, entry.idle_millis, old.count));
    }
    Ok((claimed, wait))
}

/// Adds to the reply for an entry how long it was idle, and how often it was delivered before.
pub(super) fn with_history(mut entry: Reply, idle_millis: u64, count: u64) -> Reply {
    if let Reply::Array(parts) = &mut entry {
        parts.extend([idle_millis, count].map(Reply::count));
    }
    entry
}

/// What a command records for each entry that it claims.
struct Claim<'a> {
    owner: &'a Bytes,
    at: u64,
    /// The delivery count, if the client sets it.
    count: Option<u64>,
    is_id_only: bool,
}

impl<'a> Claim<'a> {
    fn new(context: &Context<'_>, owner: &'a Bytes) -> Self {
        Self {
            owner,
            at: context.unix_millis(),
            count: None,
            is_id_only: false,
        }
    }

    fn begin(&self, context: &mut Context<'_>, stream: &Stream, group: &mut Group) -> Result<()> {
        group.join(context, stream, self.owner)?;
        group.consumer(context, self.owner)?.seen_at = context.unix_millis();
        Ok(())
    }

    /// Claims an entry and returns its reply.
    fn transfer(
        &self,
        context: &mut Context<'_>,
        group: &mut Group,
        old: Option<&Delivery>,
        id: StreamId,
        value: Bytes,
    ) -> Result<Reply> {
        let mut counted = old
            .map_or(1, |old| old.count)
            .saturating_add((!self.is_id_only).into());
        if context.rules.limits_delivery_count() {
            counted = counted.min(DELIVERY_COUNT_MAX);
        }
        let new = Delivery {
            id,
            at: self.at,
            count: self.count.unwrap_or(counted),
            owner: self.owner.clone(),
        };
        group.assign(context, old, &new)?;
        group.consumer(context, self.owner)?.active_at = Some(context.unix_millis());
        if self.is_id_only {
            Ok(id.reply())
        } else {
            entry_reply(context, id, value)
        }
    }
}

fn number_for(command: &str, what: &str, text: &Bytes) -> Result<i64> {
    parse_integer(text)
        .ok_or_else(|| Error::new(format!("ERR Invalid {what} argument for {command}")))
}
