//! The replicated counts of subscribers, which PUBLISH and PUBSUB NUMSUB return in scripts (ADR 38).
//!
//! Each node writes its own counts through the log, from a [`Tally`]. A directory row lists the nodes
//! that have counts. Counting needs only point reads, because subscribers that come and go leave many
//! deleted rows, which a scan would have to pass. The rows are specified in `docs/formats/redis.md`.

mod tally;
#[cfg(test)]
mod tests;

use bytes::{Buf, BufMut, Bytes};
use xxhash_rust::xxh3::xxh3_128;

use crate::arguments::{integer, is, keyword};
use crate::layout::{GLOBAL, Global, join, prefix_span, take_sized, take_varint};
use crate::{Context, Error, Glob, Reply, Result, Span, Store};

pub use tally::{Tally, Update};

const VERSION: u8 = 1;

/// Patterns share a row if this much of their literal start is equal. A `u64` has a bit for each length.
const PREFIX_BYTES_MAX: usize = 63;

/// The matching steps of one message: many times what full rows of ordinary patterns take.
const MATCH_STEPS_MAX: u64 = 1 << 24;

/// The same by the older rule, in which a pattern beyond them counts as matching.
const ESTIMATE_STEPS_MAX: u64 = 1 << 20;

const UNCOUNTED: &str = "ERR too many or too slow pattern subscriptions may match this channel to \
                         count them in a script or transaction; nothing was published";

/// The work of reading one pattern of a row, besides its bytes and its steps.
const PATTERN_WORK: u64 = 16;

/// What a subscription names. The numbers are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Topic {
    /// A channel of SUBSCRIBE.
    Channel = 0,
    /// A pattern of PSUBSCRIBE.
    Pattern = 1,
    /// A channel of SSUBSCRIBE.
    Shard = 2,
}

/// A node that has counts in the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its id.
    pub node: u16,
    /// The revision of its last update.
    pub revision: u64,
    /// Bit `n` is set if it has had a pattern row whose prefix has `n` bytes.
    prefix_lengths: u64,
}

impl Listed {
    /// Reads the directory.
    pub fn load(store: &dyn Store) -> Result<Vec<Self>> {
        decode_directory(store.get(&directory_key())?)
    }

    /// The command that removes the node's counts, unless it updates them first.
    pub fn removal(&self) -> Vec<Bytes> {
        let mut command = command_head(self.node, "remove");
        command.push(self.revision.to_string().into());
        command
    }
}

/// The keys of all counts.
pub fn span() -> Span {
    prefix_span(directory_key())
}

/// The number of subscriptions that a message on `channel` reaches.
pub(crate) fn receivers(context: &Context<'_>, channel: &[u8], is_sharded: bool) -> Result<u64> {
    let nodes = directory(context)?;
    if is_sharded {
        return subscribers(context, &nodes, Topic::Shard, channel);
    }
    let mut count = subscribers(context, &nodes, Topic::Channel, channel)?;
    let is_exact = context.rules.counts_receivers_exactly();
    let steps_max = if is_exact {
        MATCH_STEPS_MAX
    } else {
        ESTIMATE_STEPS_MAX
    };
    let mut steps = steps_max;
    for listed in &nodes {
        let lengths = 0..=channel.len().min(PREFIX_BYTES_MAX);
        for length in lengths.filter(|length| listed.prefix_lengths >> length & 1 == 1) {
            let key = row_key(listed.node, &pattern_row(&channel[..length]));
            let mut patterns = context.get(&key)?.unwrap_or_default();
            while !patterns.is_empty() {
                context.charge(PATTERN_WORK)?;
                let (own, pattern) = (take_varint(&mut patterns)?, take_sized(&mut patterns)?);
                let matches = Glob::from(pattern).matches_within(channel, &mut steps);
                if is_exact && (own == 0 || matches.is_none()) {
                    context.charge(steps_max - steps)?;
                    return Err(Error::of(UNCOUNTED));
                }
                if matches != Some(false) {
                    count = count.saturating_add(own);
                }
            }
        }
    }
    context.charge(steps_max - steps)?;
    Ok(count)
}

/// PUBSUB NUMSUB and PUBSUB SHARDNUMSUB in a script.
pub(crate) fn numsub(context: &Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let topic = if is(&arguments[1], "numsub") {
        Topic::Channel
    } else {
        Topic::Shard
    };
    let (nodes, mut items) = (directory(context)?, Vec::new());
    for channel in &arguments[2..] {
        context.charge(crate::context::ROW_WORK + channel.len() as u64)?;
        let count = subscribers(context, &nodes, topic, channel)?;
        items.extend([Reply::Bulk(channel.clone()), Reply::count(count)]);
    }
    Ok(Reply::Array(items))
}

/// `kelp.subscribers NODE begin|update (ROW VALUE)...` and `kelp.subscribers NODE remove REVISION`.
///
/// `begin` replaces all counts of the node, and `update` some. The reply is 0 if nothing was done:
/// the node of an `update` is not listed, or that of a `remove` has another revision.
pub(crate) fn write(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let node = u16::try_from(integer(&arguments[1])?).map_err(|_| Error::syntax())?;
    let mut nodes = directory(context)?;
    let position = nodes.iter().position(|listed| listed.node == node);
    let former = position.map(|at| nodes.remove(at));
    let (kept, rows) = match (&keyword(&arguments[2])[..], &arguments[3..]) {
        (b"begin", rows) => (None, rows),
        (b"update", _) if former.is_none() => return Ok(Reply::Integer(0)),
        (b"update", rows) => (former, rows),
        (b"remove", [revision]) => {
            let revision = integer(revision)?.cast_unsigned();
            if former.is_none_or(|former| former.revision != revision) {
                return Ok(Reply::Integer(0));
            }
            (None, &[][..])
        }
        _ => return Err(Error::syntax()),
    };
    if !rows.chunks(2).all(is_valid) {
        return Err(Error::syntax());
    }
    if former.is_some() && kept.is_none() {
        context.delete_span(prefix_span(row_key(node, &[])), u64::MAX)?;
    }
    let mut prefix_lengths = kept.map_or(0, |kept| kept.prefix_lengths);
    for pair in rows.chunks(2) {
        let (row, value) = (&pair[0], &pair[1]);
        if value.is_empty() {
            context.delete(row_key(node, row))?;
            continue;
        }
        if row[0] == Topic::Pattern as u8 {
            prefix_lengths |= 1 << (row.len() - 1);
        }
        context.put(row_key(node, row), Bytes::copy_from_slice(value))?;
    }
    if kept.is_some() || !rows.is_empty() {
        nodes.push(Listed {
            node,
            revision: context.environment.revision,
            prefix_lengths,
        });
    }
    save_directory(context, nodes)?;
    Ok(Reply::Integer(1))
}

/// Whether it is the name of a row with a value for it.
fn is_valid(pair: &[Bytes]) -> bool {
    let [row, value] = pair else {
        return false;
    };
    let mut value = value.clone();
    match &row[..] {
        [topic, prefix @ ..] if *topic == Topic::Pattern as u8 => {
            while !value.is_empty() {
                if take_varint(&mut value).is_err() || take_sized(&mut value).is_err() {
                    return false;
                }
            }
            prefix.len() <= PREFIX_BYTES_MAX
        }
        [topic, digest @ ..] if [Topic::Channel as u8, Topic::Shard as u8].contains(topic) => {
            digest.len() == size_of::<u128>()
                && (value.is_empty() || (take_varint(&mut value).is_ok() && value.is_empty()))
        }
        _ => false,
    }
}

fn subscribers(
    context: &Context<'_>,
    nodes: &[Listed],
    topic: Topic,
    channel: &[u8],
) -> Result<u64> {
    let row = channel_row(topic, channel);
    nodes.iter().try_fold(0, |count: u64, listed| {
        let own = context.get(&row_key(listed.node, &row))?;
        let own = own.map_or(Ok(0), |mut own| take_varint(&mut own))?;
        Ok(count.saturating_add(own))
    })
}

fn directory(context: &Context<'_>) -> Result<Vec<Listed>> {
    decode_directory(context.get(&directory_key())?)
}

fn decode_directory(row: Option<Bytes>) -> Result<Vec<Listed>> {
    let (Some(mut row), mut nodes) = (row, Vec::new()) else {
        return Ok(Vec::new());
    };
    if row.try_get_u8()? != VERSION {
        return Err(Error::Corrupt("subscribers"));
    }
    while !row.is_empty() {
        nodes.push(Listed {
            node: row.try_get_u16()?,
            revision: row.try_get_u64()?,
            prefix_lengths: row.try_get_u64()?,
        });
    }
    Ok(nodes)
}

fn save_directory(context: &mut Context<'_>, mut nodes: Vec<Listed>) -> Result<()> {
    if nodes.is_empty() {
        return context.delete(directory_key());
    }
    nodes.sort_by_key(|listed| listed.node);
    let mut row = vec![VERSION];
    for listed in nodes {
        row.put_u16(listed.node);
        row.put_u64(listed.revision);
        row.put_u64(listed.prefix_lengths);
    }
    context.put(directory_key(), row.into())
}

fn command_head(node: u16, verb: &'static str) -> Vec<Bytes> {
    let node = node.to_string();
    vec!["kelp.subscribers".into(), node.into(), verb.into()]
}

/// A digest stands for the channel, whose name may be longer than a key.
fn channel_row(topic: Topic, channel: &[u8]) -> Bytes {
    join(&[&[topic as u8], &xxh3_128(channel).to_be_bytes()])
}

fn pattern_row(prefix: &[u8]) -> Bytes {
    join(&[&[Topic::Pattern as u8], prefix])
}

fn directory_key() -> Bytes {
    Global::Subscribers.key(&[])
}

fn row_key(node: u16, row: &[u8]) -> Bytes {
    let table = [GLOBAL, Global::Subscribers as u8];
    join(&[&table, &node.to_be_bytes(), row])
}
