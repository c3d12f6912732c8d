//! What removing an entry means for the groups that have it pending or have not read it:
//! the options KEEPREF, DELREF and ACKED, and the commands XDELEX and XACKDEL.

use bytes::Bytes;

use super::group::Group;
use super::record::Stream;
use crate::arguments::{at_least, is, next, next_many};
use crate::context::ROW_WORK;
use crate::{Context, Error, Reply, Result, StreamId};

/// The replies for one id.
const NOT_FOUND: Reply = Reply::Integer(-1);
const DELETED: Reply = Reply::Integer(1);
const STILL_NEEDED: Reply = Reply::Integer(2);

/// The option that a command names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Policy {
    /// The entry stays pending.
    #[default]
    Keep,
    /// The entry leaves all pending lists.
    Delete,
    /// The entry is removed only if all groups have read and acknowledged it.
    Acknowledged,
}

impl Policy {
    pub(super) fn named(word: &[u8]) -> Option<Self> {
        let all = [
            ("keepref", Self::Keep),
            ("delref", Self::Delete),
            ("acked", Self::Acknowledged),
        ];
        let found = all.into_iter().find(|(name, _)| is(word, name));
        found.map(|(_, policy)| policy)
    }
}

/// A policy with the groups that it concerns. Changes take effect with [`References::save`].
pub(super) struct References {
    policy: Policy,
    groups: Vec<Group>,
}

impl References {
    pub(super) fn open(context: &Context<'_>, stream: &Stream, policy: Policy) -> Result<Self> {
        let groups = match policy {
            Policy::Keep => Vec::new(),
            _ => Group::all(context, stream)?,
        };
        Ok(Self { policy, groups })
    }

    /// The highest id that the policy may allow to remove.
    pub(super) fn last_removable(&self) -> StreamId {
        let last_read = self.groups.iter().map(|group| group.last_id).min();
        last_read
            .filter(|_| self.policy == Policy::Acknowledged)
            .unwrap_or(StreamId::MAX)
    }

    /// Whether the policy keeps this entry.
    pub(super) fn protects(&self, context: &Context<'_>, id: StreamId) -> Result<bool> {
        if self.policy == Policy::Acknowledged {
            for group in &self.groups {
                context.charge(ROW_WORK / 8)?;
                if id > group.last_id || group.delivery(context, id)?.is_some() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Follows the removal of an entry.
    pub(super) fn remove(&mut self, context: &mut Context<'_>, id: StreamId) -> Result<()> {
        if self.policy == Policy::Delete {
            for group in &mut self.groups {
                context.charge(ROW_WORK / 8)?;
                if let Some(delivery) = group.delivery(context, id)? {
                    group.acknowledge(context, &delivery)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn save(self, context: &mut Context<'_>) -> Result<()> {
        let mut groups = self.groups.into_iter();
        groups.try_for_each(|group| group.save(context))
    }
}

pub(super) fn xdelex(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let stream = Stream::open(context, &arguments[1])?;
    let (policy, ids) = parse_options(&arguments[2..])?;
    let Some(stream) = stream else {
        return Ok(Reply::Array(vec![NOT_FOUND; ids.len()]));
    };
    let ids = StreamId::parse_all(ids)?.into_iter().map(Some);
    delete_each(context, stream, policy, ids, &NOT_FOUND)
}

pub(super) fn xackdel(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let stream = Stream::open(context, &arguments[1])?;
    let (policy, ids) = parse_options(&arguments[3..])?;
    let group = stream
        .as_ref()
        .map(|stream| Group::open(context, stream, &arguments[2]));
    let Some((stream, mut group)) = stream.zip(group.transpose()?.flatten()) else {
        return Ok(Reply::Array(vec![NOT_FOUND; ids.len()]));
    };
    let mut acknowledged = Vec::new();
    for id in StreamId::parse_all(ids)? {
        let delivery = group.delivery(context, id)?;
        if let Some(delivery) = &delivery {
            group.acknowledge(context, delivery)?;
        }
        acknowledged.push(delivery.map(|_| id));
    }
    group.save(context)?;
    delete_each(context, stream, policy, acknowledged.into_iter(), &DELETED)
}

/// Removes the entries that the policy allows, with a reply for each. `if_absent` is the reply for
/// one that is already gone.
fn delete_each(
    context: &mut Context<'_>,
    mut stream: Stream,
    policy: Policy,
    ids: impl Iterator<Item = Option<StreamId>>,
    if_absent: &Reply,
) -> Result<Reply> {
    let mut references = References::open(context, &stream, policy)?;
    let (length, mut replies) = (stream.entries.count, Vec::new());
    for id in ids {
        replies.push(match id {
            None => NOT_FOUND,
            Some(id) if references.protects(context, id)? => STILL_NEEDED,
            Some(id) => {
                references.remove(context, id)?;
                if stream.delete(context, id)? {
                    DELETED
                } else {
                    if_absent.clone()
                }
            }
        });
    }
    references.save(context)?;
    if stream.entries.count < length {
        stream.save(context, "xdel")?;
    }
    Ok(Reply::Array(replies))
}

/// Reads a policy and `IDS count id...`, in any order.
fn parse_options(options: &[Bytes]) -> Result<(Policy, &[Bytes])> {
    let (mut policy, mut ids, mut rest) = (None, None, options.iter());
    while let Some(word) = rest.next() {
        if is(word, "ids") {
            let count = next(&mut rest)?;
            let count = at_least(count, 1, "ERR Number of IDs must be a positive integer")?;
            ids = Some(next_many(&mut rest, count).ok_or(Error::of(
                "ERR The `numids` parameter must match the number of arguments",
            ))?);
        } else {
            let named = Policy::named(word).filter(|_| policy.is_none());
            policy = Some(named.ok_or(Error::syntax())?);
        }
    }
    let ids = ids.ok_or(Error::of("ERR IDS option is required"))?;
    Ok((policy.unwrap_or_default(), ids))
}
