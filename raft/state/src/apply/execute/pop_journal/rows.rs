//! The keys and values of the journal of pops, as specified in docs/formats/state.md.

use bytes::{BufMut, Bytes};
use kelp_redis::{KeyName, Span};
use xxhash_rust::xxh3::xxh3_128;

use crate::model::{Deadline, DecodeError, Revision, SliceReader, StampMillis};
use crate::state::POP_JOURNAL;

pub(super) const HEAD_KEY: &[u8] = &POP_JOURNAL;

const HEAD_VERSION: u8 = 1;
/// It has a [`History`].
const HISTORY_VERSION: u8 = 2;

/// The tables of a generation.
const MARKS: u8 = 0;
const KEY_ENDINGS: u8 = 1;
const DATABASE_ENDINGS: u8 = 2;

/// The first byte of an ending.
const DELETED: u8 = 0;
const MOVED: u8 = 1;
const CLEARED: u8 = 2;
const SWAPPED: u8 = 3;

/// Journal, generation, table and database.
const PREFIX_BYTES: usize = 8;
const POSITION_BYTES: usize = 12;

/// The row that exists while there is a journal.
#[derive(Clone, Copy)]
pub(super) struct Head {
    /// At least 1.
    pub(super) generation: u32,
    pub(super) since: StampMillis,
    /// Whether this generation has had a pop.
    pub(super) has_pops: bool,
    /// Up to this generation every key counts as marked.
    pub(super) marks_all_through: u32,
    /// `None` if this generation began below feature version 23.
    pub(super) history: Option<History>,
}

/// How far back the journal reaches.
#[derive(Clone, Copy)]
pub(super) struct History {
    /// The revisions at which the two generations began.
    pub(super) older_from: Revision,
    pub(super) newer_from: Revision,
    /// No ending of a database is later. Those leave the marks in place.
    pub(super) cleared_at: Revision,
}

/// Says that a key was popped.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    /// The revision at which the key last became empty while it had a deadline, and that deadline.
    pub(super) emptied: Option<(Revision, Deadline)>,
    /// The key has had this mark since that revision. It is absent below feature version 23.
    pub(super) since: Revision,
}

/// Orders the endings, of which one command may have several.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) revision: Revision,
    pub(super) number: u32,
}

/// What an ending means for one key.
pub(super) enum Fate {
    Deleted,
    Moved(KeyName),
}

impl Head {
    pub(super) fn first(since: StampMillis, history: Option<History>) -> Self {
        Self {
            generation: 1,
            since,
            has_pops: false,
            marks_all_through: 0,
            history,
        }
    }

    /// Those that have rows.
    pub(super) fn generations(self) -> [u32; 2] {
        [self.generation - 1, self.generation]
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = vec![self.history.map_or(HEAD_VERSION, |_| HISTORY_VERSION)];
        out.put_u32(self.generation);
        out.put_u64(self.since.get());
        out.put_u8(self.has_pops.into());
        out.put_u32(self.marks_all_through);
        if let Some(history) = self.history {
            for revision in [history.older_from, history.newer_from, history.cleared_at] {
                out.put_u64(revision.get());
            }
        }
        out
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(value, "head of the journal of pops");
        let (version, generation) = (reader.u8()?, reader.u32()?);
        if !matches!(version, HEAD_VERSION | HISTORY_VERSION)
            || !(1..u32::MAX).contains(&generation)
        {
            return Err(reader.malformed());
        }
        let head = Self {
            generation,
            since: StampMillis::new(reader.u64()?),
            has_pops: reader.u8()? != 0,
            marks_all_through: reader.u32()?,
            history: if version == HISTORY_VERSION {
                Some(History {
                    older_from: Revision::new(reader.u64()?),
                    newer_from: Revision::new(reader.u64()?),
                    cleared_at: Revision::new(reader.u64()?),
                })
            } else {
                None
            },
        };
        reader.finish().map(|()| head)
    }
}

impl Mark {
    pub(super) fn key(generation: u32, name: &KeyName) -> [u8; PREFIX_BYTES + 16] {
        hashed(generation, MARKS, name)
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = Vec::new();
        if let Some((revision, deadline)) = self.emptied {
            out.put_u64(revision.get());
            out.put_u8(matches!(deadline, Deadline::Date(_)).into());
            out.put_u64(deadline.millis());
        }
        if self.since != Revision::ABSENT {
            out.put_u64(self.since.get());
        }
        out
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        let (mut reader, mut emptied) = (SliceReader::new(value, "mark of a pop"), None);
        if value.len() > size_of::<u64>() {
            let revision = Revision::new(reader.u64()?);
            let deadline = match (reader.u8()?, reader.u64()?) {
                (0, clock) => Deadline::Clock(StampMillis::new(clock)),
                (_, date) => Deadline::Date(date),
            };
            emptied = Some((revision, deadline));
        }
        let since = match reader.remaining() {
            0 => Revision::ABSENT,
            _ => Revision::new(reader.u64()?),
        };
        reader.finish().map(|()| Self { emptied, since })
    }
}

impl Position {
    pub(super) fn first_of(revision: Revision) -> Self {
        Self {
            revision,
            number: 0,
        }
    }

    /// It is above the position of any ending that a command has.
    pub(super) fn last_of(revision: Revision) -> Self {
        Self {
            revision,
            number: u32::MAX - 1,
        }
    }

    pub(super) fn next(self) -> Self {
        Self {
            number: self.number + 1,
            ..self
        }
    }

    pub(super) fn key_below(self, prefix: &[u8]) -> Bytes {
        let mut out = prefix.to_vec();
        out.put_u64(self.revision.get());
        out.put_u32(self.number);
        out.into()
    }

    pub(super) fn of_key(key: &[u8]) -> Result<Self, DecodeError> {
        let end = &key[key.len().saturating_sub(POSITION_BYTES)..];
        let mut reader = SliceReader::new(end, "position of an ending");
        match (Revision::new(reader.u64()?), reader.u32()?) {
            (_, u32::MAX) => Err(reader.malformed()),
            (revision, number) => Ok(Self { revision, number }),
        }
    }
}

impl Fate {
    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Deleted => vec![DELETED],
            Self::Moved(to) => [&[MOVED, to.database], &to.key[..]].concat(),
        }
    }

    /// Reads an ending of the key `name`, or of its database. `None` if it spares that key.
    pub(super) fn decode(value: &[u8], name: &KeyName) -> Result<Option<Self>, DecodeError> {
        let mut reader = SliceReader::new(value, "ending of a popped key");
        Ok(match reader.u8()? {
            DELETED => Some(Self::Deleted),
            MOVED => Some(Self::Moved(KeyName {
                database: reader.u8()?,
                key: Bytes::copy_from_slice(reader.take_rest()),
            })),
            CLEARED => {
                let first_bytes = reader.u32()? as usize;
                let Some((first, end)) = reader.take_rest().split_at_checked(first_bytes) else {
                    return Err(reader.malformed());
                };
                let key = &name.key[..];
                (first <= key && (end.is_empty() || key < end)).then_some(Self::Deleted)
            }
            SWAPPED => Some(Self::Moved(KeyName {
                database: reader.u8()?,
                key: name.key.clone(),
            })),
            _ => return Err(reader.malformed()),
        })
    }
}

pub(super) fn encode_range(first: &[u8], end: &[u8]) -> Vec<u8> {
    let first_bytes = u32::try_from(first.len()).expect("a command has at most 32 MiB");
    [&[CLEARED][..], &first_bytes.to_be_bytes(), first, end].concat()
}

pub(super) fn encode_swap(other_database: u8) -> Vec<u8> {
    vec![SWAPPED, other_database]
}

/// The start of the endings of one key.
pub(super) fn key_prefix(generation: u32, name: &KeyName) -> Bytes {
    Bytes::copy_from_slice(&hashed(generation, KEY_ENDINGS, name))
}

/// The start of the endings that may concern any key of a database.
pub(super) fn database_prefix(generation: u32, database: u8) -> Bytes {
    Bytes::copy_from_slice(&prefix(generation, DATABASE_ENDINGS, database))
}

/// All rows of the generations from `first` through `last`.
pub(super) fn generation_span(first: u32, last: u32) -> Span {
    let start = |generation| Bytes::copy_from_slice(&prefix(generation, MARKS, 0));
    start(first)..start(last + 1)
}

fn prefix(generation: u32, table: u8, database: u8) -> [u8; PREFIX_BYTES] {
    let mut key = [0; PREFIX_BYTES];
    key[..2].copy_from_slice(&POP_JOURNAL);
    key[2..6].copy_from_slice(&generation.to_be_bytes());
    key[6..].copy_from_slice(&[table, database]);
    key
}

fn hashed(generation: u32, table: u8, name: &KeyName) -> [u8; PREFIX_BYTES + 16] {
    let mut key = [0; PREFIX_BYTES + 16];
    key[..PREFIX_BYTES].copy_from_slice(&prefix(generation, table, name.database));
    key[PREFIX_BYTES..].copy_from_slice(&xxh3_128(&name.key).to_be_bytes());
    key
}
