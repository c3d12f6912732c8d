//! Names the rows that the next commands will look up, so that the store can load them together.
//!
//! These are the record of each command's key and, in a run of commands on one large collection, the
//! row of the first member. A wrong guess costs only time: no result and no charge depends on it.

use std::ops::Range;

use crate::collection::Collection;
use crate::collection::members::{MEMBERS, key_of};
use crate::command::{Command, Group};
use crate::context::{PAGED_COUNT_MAX, PAGED_SET_FACTOR};
use crate::layout::{RECORD, StackKey, take_varint};
use crate::table::{Flag, Keys};
use crate::{Kind, Store, Value};

/// The commands that are prefetched together. Their rows stay in the first-level cache.
pub const COMMAND_COUNT: usize = 16;

/// Fewer lookups gain less than it costs to name them twice.
pub const COMMAND_COUNT_MIN: usize = 3;

/// The words of a command that can name its key and its first member, as in `ZADD key score member`.
pub const WORD_COUNT: usize = 4;

/// A longer key or name costs more to hash twice than its prefetch saves.
const NAME_BYTES_MAX: usize = 256;

/// What one command looks up first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Target<'a> {
    database: u8,
    key: &'a [u8],
    member: Option<&'a [u8]>,
}

impl<'a> Target<'a> {
    /// For a command that reads only the record of `key`.
    pub fn of_key(database: u8, key: &'a [u8]) -> Option<Self> {
        (key.len() <= NAME_BYTES_MAX).then_some(Self {
            database,
            key,
            member: None,
        })
    }

    /// For the command that starts with `words`, of which there are at most [`WORD_COUNT`].
    pub fn of_command(database: u8, words: &[&'a [u8]]) -> Option<Self> {
        let [name, key, rest @ ..] = words else {
            return None;
        };
        let command = Command::find(name)?;
        if !matches!(command.keys, Keys::OneKey | Keys::Range(1, ..)) {
            return None;
        }
        let member = match command.group {
            _ if !command.has(Flag::Fast) => None,
            Group::SortedSet if command.has(Flag::Write) => rest.last(),
            Group::Hash | Group::Set | Group::SortedSet => rest.first(),
            _ => None,
        };
        Some(Self {
            member: member.copied().filter(|it| it.len() <= NAME_BYTES_MAX),
            ..Self::of_key(database, key)?
        })
    }

    /// For an encoded [`Request`](crate::Request) without watches, by its first command.
    pub fn of_request(database: u8, request: &'a [u8]) -> Option<Self> {
        let [_flags, 0, rest @ ..] = request else {
            return None;
        };
        let (mut rest, mut words) = (rest, [&[][..]; WORD_COUNT]);
        let number = |rest: &mut &[u8]| usize::try_from(take_varint(rest).ok()?).ok();
        let words = &mut words[..number(&mut rest)?.min(WORD_COUNT)];
        for word in &mut *words {
            let length = number(&mut rest)?;
            (*word, rest) = rest.split_at_checked(length)?;
        }
        Self::of_command(database, words)
    }

    fn has_key_of(&self, other: &Self) -> bool {
        self.database == other.database && self.key == other.key
    }
}

/// Passes the rows of the first [`COMMAND_COUNT`] targets to [`Store::prefetch`].
pub fn prefetch<'a>(store: &dyn Store, targets: impl Iterator<Item = Target<'a>>) {
    let (mut all, mut count) = ([Target::default(); COMMAND_COUNT], 0);
    for (place, target) in all.iter_mut().zip(targets) {
        (*place, count) = (target, count + 1);
    }
    let mut rows = RowKeys::default();
    for run in all[..count].chunk_by(Target::has_key_of) {
        let Target { database, key, .. } = run[0];
        let members = run.iter().filter_map(|target| target.member);
        if members.clone().count() < COMMAND_COUNT_MIN {
            rows.push(&[&[RECORD, database], key]);
        } else if let Some(prefix) = prefix_of_member_rows(store, database, key) {
            members.for_each(|name| rows.push(&[&prefix, &[MEMBERS], &key_of(name)]));
        }
    }
    if rows.count >= COMMAND_COUNT_MIN {
        let keys = rows.places[..rows.count].iter();
        store.prefetch(&mut keys.map(|place| &rows.bytes[place.clone()]));
    }
}

/// The prefix of a collection's rows, if each member has one.
fn prefix_of_member_rows(store: &dyn Store, database: u8, key: &[u8]) -> Option<bytes::Bytes> {
    let record = store.get(&StackKey::of_record(database, key)).ok()??;
    let value = Value::decode(record).ok()?;
    let (prefix, count) = Collection::rows_of(database, key, &value).ok()??;
    let paged_count_max = match value.kind {
        Kind::SortedSet => 0,
        Kind::Set => PAGED_SET_FACTOR * PAGED_COUNT_MAX,
        _ => PAGED_COUNT_MAX,
    };
    (count > paged_count_max).then_some(prefix)
}

/// At most one key for each target, in one buffer.
#[derive(Default)]
struct RowKeys {
    bytes: Vec<u8>,
    places: [Range<usize>; COMMAND_COUNT],
    count: usize,
}

impl RowKeys {
    #[inline]
    fn push(&mut self, parts: &[&[u8]]) {
        /// Enough for usual keys.
        const BYTES: usize = 64 * COMMAND_COUNT;
        let start = self.bytes.len();
        self.bytes.reserve(BYTES.saturating_sub(start));
        for part in parts {
            self.bytes.extend_from_slice(part);
        }
        self.places[self.count] = start..self.bytes.len();
        self.count += 1;
    }
}

#[cfg(test)]
mod tests;
