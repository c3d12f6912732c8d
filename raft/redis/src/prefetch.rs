//! Names the rows that the next commands will look up, so that the store can load them together.
//!
//! These are the record of each command's key and, in a run of commands on one large collection, the
//! row of the first member. A wrong guess costs only time: no result and no charge depends on it.

use bytes::Bytes;

use crate::collection::Collection;
use crate::collection::members::{MEMBERS, hash_bytes, hash_of, short_name};
use crate::command::{Command, Group};
use crate::context::{PAGED_COUNT_MAX, PAGED_SET_FACTOR};
use crate::layout::{RECORD, StackKey, record_key, take_varint};
use crate::table::{Flag, Keys};
use crate::{Kind, Row, Store, Value};

/// The commands that are prefetched together. Their rows stay in the first-level cache.
pub const COMMAND_COUNT: usize = 16;

/// Fewer lookups gain less than it costs to name them twice.
pub const COMMAND_COUNT_MIN: usize = 3;

/// The words of a command that can name its key and its first member, as in `ZADD key score member`.
pub(crate) const WORD_COUNT: usize = 4;

/// A longer key or name costs more to hash twice than its prefetch saves.
const NAME_BYTES_MAX: usize = 256;

const USUAL_ROW_KEY_BYTES: usize = 64;

/// What one command looks up first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Target<'a> {
    database: u8,
    key: &'a [u8],
    member: Option<&'a [u8]>,
}

impl<'a> Target<'a> {
    /// For a command that reads only the record of `key`.
    #[inline]
    pub fn of_key(database: u8, key: &'a [u8]) -> Option<Self> {
        (key.len() <= NAME_BYTES_MAX).then_some(Self {
            database,
            key,
            member: None,
        })
    }

    /// For the command that starts with `words`, of which there are at most `WORD_COUNT`.
    pub fn of_command(database: u8, words: &[&'a [u8]]) -> Option<Self> {
        let command = Command::find(words.first()?)?;
        let member = if command.group == Group::SortedSet && command.has(Flag::Write) {
            words.get(2..)?.last()
        } else {
            words.get(2)
        };
        Self::of_row(database, command, words.get(1)?, member.copied())
    }

    /// For a command whose row is known. `member` is the argument that may name one.
    #[inline]
    pub fn of_row(
        database: u8,
        command: &Command,
        key: &'a [u8],
        member: Option<&'a [u8]>,
    ) -> Option<Self> {
        if !matches!(command.keys, Keys::OneKey | Keys::Range(1, ..)) {
            return None;
        }
        let names_member = command.has(Flag::Fast)
            && matches!(command.group, Group::Hash | Group::Set | Group::SortedSet);
        Some(Self {
            member: member.filter(|it| names_member && it.len() <= NAME_BYTES_MAX),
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

/// Passes the rows of the first [`COMMAND_COUNT`] targets to [`Store::prefetch`]. Returns the
/// record of a run of commands on one key, if it has read one.
pub fn prefetch<'a>(store: &dyn Store, targets: impl Iterator<Item = Target<'a>>) -> Option<Row> {
    let (mut all, mut count) = ([Target::default(); COMMAND_COUNT], 0);
    for (place, target) in all.iter_mut().zip(targets) {
        (*place, count) = (target, count + 1);
    }
    prefetch_all(store, &all[..count])
}

fn prefetch_all(store: &dyn Store, targets: &[Target<'_>]) -> Option<Row> {
    let mut shared = None;
    let mut rows = RowKeys {
        bytes: Vec::with_capacity(USUAL_ROW_KEY_BYTES * COMMAND_COUNT),
        ..RowKeys::default()
    };
    for run in targets.chunk_by(Target::has_key_of) {
        let Target { database, key, .. } = run[0];
        let members = run.iter().filter_map(|target| target.member);
        if run.len() < COMMAND_COUNT_MIN || members.clone().count() < COMMAND_COUNT_MIN {
            rows.bytes.extend_from_slice(&[RECORD, database]);
            rows.end_with(key);
        } else if let Ok(Some(record)) = store.get(&StackKey::of_record(database, key)) {
            shared.get_or_insert_with(|| (record_key(database, key), record.clone()));
            let Some(prefix) = prefix_of_member_rows(database, key, record) else {
                continue;
            };
            for name in members {
                rows.bytes.extend_from_slice(&prefix);
                rows.bytes.push(MEMBERS);
                rows.bytes.extend_from_slice(&hash_bytes(hash_of(name)));
                rows.end_with(&short_name(name));
            }
        }
    }
    if rows.count >= COMMAND_COUNT_MIN {
        let places = rows.bounds[..=rows.count].windows(2);
        store.prefetch(&mut places.map(|place| &rows.bytes[place[0]..place[1]]));
    }
    shared
}

/// The prefix of a collection's rows, if each member has one.
fn prefix_of_member_rows(database: u8, key: &[u8], record: Bytes) -> Option<Bytes> {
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
    bounds: [usize; COMMAND_COUNT + 1],
    count: usize,
}

impl RowKeys {
    /// Completes the key that `bytes` ends with.
    #[inline]
    fn end_with(&mut self, last: &[u8]) {
        self.bytes.extend_from_slice(last);
        self.count += 1;
        self.bounds[self.count] = self.bytes.len();
    }
}

#[cfg(test)]
mod tests;
