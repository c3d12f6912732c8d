//! The commands of which each shard executes a part, and how their replies become one.

use super::{SHARDED_DATABASE, SharedTable};
use crate::Reply;
use crate::command::{Command, Group, Property};

/// How the replies of the shards are joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Joined {
    Sum,
    /// The items of all, one reply after the other.
    Items,
    /// Their keys, in order.
    Keys,
    /// One that is not null.
    Any,
    /// They are equal.
    First,
    /// For each item, 1 if all have 1.
    All,
}

impl Joined {
    /// `None` if one shard executes all of the command.
    pub fn of(database: u8, command: &Command) -> Option<Self> {
        Some(match command.name {
            "flushall" | "script|flush" | "script|load" => Self::First,
            "script|exists" => Self::All,
            _ if database != SHARDED_DATABASE => return None,
            "flushdb" => Self::First,
            "dbsize" => Self::Sum,
            "keys" | "scan" => Self::Keys,
            "randomkey" => Self::Any,
            "mget" => Self::Items,
            _ => command.is(Property::AtomicPerSlot).then_some(Self::Sum)?,
        })
    }

    /// `None` if a reply has another form than its command's.
    pub fn join(self, mut replies: Vec<Reply>, seed: u64) -> Option<Reply> {
        if self == Self::Any {
            replies.retain(|reply| *reply != Reply::Null);
            let at = usize::try_from(seed).ok()?.checked_rem(replies.len());
            return Some(at.map_or(Reply::Null, |at| replies.swap_remove(at)));
        }
        let mut replies = replies.into_iter();
        let mut all = replies.next()?;
        for reply in replies {
            match (self, &mut all, reply) {
                (Self::First, ..) => {}
                (Self::Sum, Reply::Integer(sum), Reply::Integer(more)) => {
                    *sum = sum.saturating_add(more);
                }
                (Self::Items | Self::Keys, Reply::Array(items), Reply::Array(more)) => {
                    items.extend(more);
                }
                (Self::All, Reply::Array(items), Reply::Array(more)) => {
                    let missing = items
                        .iter_mut()
                        .zip(more)
                        .filter(|(_, own)| *own == Reply::Integer(0));
                    missing.for_each(|(item, own)| *item = own);
                }
                _ => return None,
            }
        }
        if let (Self::Keys, Reply::Array(keys)) = (self, &mut all) {
            keys.sort_by(|first, second| key_of(first).cmp(&key_of(second)));
        }
        Some(all)
    }
}

/// Whether a node that has not applied the map yet would execute it wrongly, and not only fail.
pub fn needs_map(command: &Command) -> bool {
    command.is(Property::ClearsDatabase)
        || command.is(Property::ClearsAllDatabases)
        || (command.group == Group::Scripting
            && (SharedTable::changed_by(command).is_some()
                || Joined::of(SHARDED_DATABASE, command).is_some()))
}

fn key_of(reply: &Reply) -> Option<&[u8]> {
    match reply {
        Reply::Bulk(key) => Some(key),
        _ => None,
    }
}
