//! The keys and record heads of the state, as specified in `docs/formats/redis.md`.

use std::ops::Deref;

use bytes::{Buf, BufMut, Bytes};

use crate::{Error, Result, Span};

/// The first byte of a record's key. The database and the user key follow.
pub const RECORD: u8 = 0x01;
/// The first byte of the key of a collection's row.
pub const ELEMENT: u8 = 0x05;
pub(crate) const EXPIRY_CLOCK: u8 = 0x02;
pub(crate) const EXPIRY_DATE: u8 = 0x06;
pub(crate) const GLOBAL: u8 = 0x07;

/// Kind, flags, revision and deadline.
pub(crate) const HEAD_BYTES: usize = 18;
const FLAG_DATE: u8 = 1;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A plain value, also a bitmap or a `HyperLogLog`.
    String = 1,
    /// Fields with values.
    Hash = 2,
    /// A sequence.
    List = 3,
    /// Distinct members.
    Set = 4,
    /// Distinct members with scores.
    SortedSet = 5,
    /// A log of entries, with consumer groups.
    Stream = 6,
}

impl Kind {
    /// The kind of a number in the formats.
    #[inline]
    pub fn from_number(number: u8) -> Option<Self> {
        let all = [
            Self::String,
            Self::Hash,
            Self::List,
            Self::Set,
            Self::SortedSet,
            Self::Stream,
        ];
        all.get(usize::from(number).checked_sub(1)?).copied()
    }

    /// The name that TYPE returns.
    pub const fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Stream => "stream",
        }
    }
}

/// When a key expires, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    /// On the replicated clock, for a relative TTL.
    Clock(u64),
    /// In Unix time, for an absolute one.
    Date(u64),
}

impl Deadline {
    /// The time on its own scale.
    pub(crate) fn millis(self) -> u64 {
        let (Self::Clock(millis) | Self::Date(millis)) = self;
        millis
    }

    /// Another time on the same scale.
    pub(crate) fn with_millis(self, millis: u64) -> Self {
        match self {
            Self::Clock(_) => Self::Clock(millis),
            Self::Date(_) => Self::Date(millis),
        }
    }
}

/// The record of a user key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// Its type.
    pub kind: Kind,
    /// When it was last written.
    pub revision: u64,
    /// When it expires.
    pub deadline: Option<Deadline>,
    /// The string, or the encoded collection.
    pub body: Bytes,
}

impl Value {
    /// Reads a record. That of a string in segments is an error; `Context::lookup` reads those too.
    pub fn decode(mut bytes: Bytes) -> Result<Self> {
        let Head {
            kind,
            revision,
            deadline,
        } = Head::decode(&bytes)?;
        bytes.advance(HEAD_BYTES);
        Ok(Self {
            kind,
            revision,
            deadline,
            body: bytes,
        })
    }
}

/// The start of a record: a [`Value`] without its body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    pub(crate) kind: Kind,
    pub(crate) revision: u64,
    pub(crate) deadline: Option<Deadline>,
}

impl Head {
    #[inline]
    pub(crate) fn decode(record: &[u8]) -> Result<Self> {
        let Some(head) = record.first_chunk::<HEAD_BYTES>() else {
            return Err(Error::Corrupt("record"));
        };
        let Some(kind) = Kind::from_number(head[0]) else {
            return Err(Error::Corrupt("record kind"));
        };
        let number = |at: usize| u64::from_be_bytes(std::array::from_fn(|i| head[at + i]));
        let deadline = match (head[1], number(10)) {
            (0, 0) => None,
            (0, clock) => Some(Deadline::Clock(clock)),
            (FLAG_DATE, date) => Some(Deadline::Date(date)),
            _ => return Err(Error::Corrupt("record flags")),
        };
        Ok(Self {
            kind,
            revision: number(2),
            deadline,
        })
    }

    #[inline]
    pub(crate) fn with_body(self, body: Bytes) -> Value {
        Value {
            kind: self.kind,
            revision: self.revision,
            deadline: self.deadline,
            body,
        }
    }
}

impl From<&Value> for Head {
    fn from(value: &Value) -> Self {
        Self {
            kind: value.kind,
            revision: value.revision,
            deadline: value.deadline,
        }
    }
}

/// Whether an encoded record is that of a string in segments, or of a collection with an id.
#[inline]
pub fn names_rows(record: &[u8]) -> bool {
    match record.first() {
        Some(kind) if *kind == Kind::String as u8 => false,
        Some(&crate::segments::RECORD_KIND) => true,
        _ => record.get(HEAD_BYTES).is_some_and(|id| *id != 0),
    }
}

pub(crate) fn encode_record(
    kind: Kind,
    revision: u64,
    deadline: Option<Deadline>,
    body: &[u8],
) -> Bytes {
    join(&[&encode_head(kind, revision, deadline), body])
}

/// The start of a record.
#[inline]
pub(crate) fn encode_head(
    kind: Kind,
    revision: u64,
    deadline: Option<Deadline>,
) -> [u8; HEAD_BYTES] {
    let (flags, millis) = match deadline {
        None => (0, 0),
        Some(Deadline::Clock(clock)) => (0, clock),
        Some(Deadline::Date(date)) => (FLAG_DATE, date),
    };
    let mut head = [0; HEAD_BYTES];
    head[..2].copy_from_slice(&[kind as u8, flags]);
    head[2..10].copy_from_slice(&revision.to_be_bytes());
    head[10..].copy_from_slice(&millis.to_be_bytes());
    head
}

/// The tables of rows that belong to no user key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Global {
    Settings = 0,
    /// The last result of TIME.
    Time = 1,
    /// Cursors of SCAN within scripts and transactions.
    Cursor = 2,
    Script = 3,
    Function = 4,
    /// The replies of KELP.ONCE.
    Once = 5,
    /// The counts of subscribers.
    Subscribers = 0x20,
}

impl Global {
    pub(crate) fn key(self, rest: &[u8]) -> Bytes {
        join(&[&[GLOBAL, self as u8], rest])
    }
}

/// The key of a user key's record.
pub fn record_key(database: u8, key: &[u8]) -> Bytes {
    join(&[&[RECORD, database], key])
}

pub(crate) fn expiry_key(deadline: Deadline, database: u8, key: &[u8]) -> Bytes {
    let (kind, millis) = match deadline {
        Deadline::Clock(clock) => (EXPIRY_CLOCK, clock),
        Deadline::Date(date) => (EXPIRY_DATE, date),
    };
    join(&[&[kind], &millis.to_be_bytes(), &[database], key])
}

/// The inverse of `expiry_key`.
pub(crate) fn decode_expiry_key(row: &[u8]) -> Option<(Deadline, u8, &[u8])> {
    let (kind, rest) = row.split_first()?;
    let (millis, rest) = rest.split_first_chunk()?;
    let (database, key) = rest.split_first()?;
    let time = match *kind {
        EXPIRY_CLOCK => Deadline::Clock,
        EXPIRY_DATE => Deadline::Date,
        _ => return None,
    };
    Some((time(u64::from_be_bytes(*millis)), *database, key))
}

/// The common prefix of a collection's rows. The escaping keeps the order of user keys.
pub fn element_prefix(database: u8, key: &[u8], id: u64) -> Bytes {
    copied(&StackKey::of_elements(database, key, id))
}

/// The database, user key and id at the start of a row's key.
pub fn owner_of(row: &[u8]) -> Option<(u8, Bytes, u64)> {
    let [ELEMENT, database, rest @ ..] = row else {
        return None;
    };
    let (mut rest, mut key) = (rest, Vec::new());
    loop {
        match rest {
            [0, 1, id @ ..] => {
                let id = u64::from_be_bytes(*id.first_chunk()?);
                return Some((*database, key.into(), id));
            }
            [byte @ 0, 0xFF, tail @ ..] | [byte @ 1..=0xFF, tail @ ..] => {
                key.push(*byte);
                rest = tail;
            }
            _ => return None,
        }
    }
}

/// All keys that start with `prefix`, whose first byte is below 0xFF.
pub fn prefix_span(prefix: Bytes) -> Span {
    let end = kelp_wire::key_after_prefix(&prefix).expect("the first byte is below 0xFF");
    prefix..end
}

/// It is inlined, so that parts of a constant length are copied without a call.
#[inline]
pub(crate) fn join(parts: &[&[u8]]) -> Bytes {
    let mut out = Vec::with_capacity(parts.iter().map(|part| part.len()).sum());
    for part in parts {
        out.extend_from_slice(part);
    }
    out.into_boxed_slice().into()
}

/// Like `Bytes::copy_from_slice`, in fewer instructions.
#[inline]
pub(crate) fn copied(bytes: &[u8]) -> Bytes {
    if bytes.is_empty() {
        return Bytes::new();
    }
    Box::<[u8]>::from(bytes).into()
}

/// Like [`join`], without an allocation unless it is long. It is for keys and headers.
#[derive(Clone, Debug)]
pub(crate) struct StackKey {
    short: [u8; Self::SHORT_BYTES_MAX],
    length: usize,
    long: Vec<u8>,
}

impl StackKey {
    /// The row of a member fits if the key and the name are a UUID each.
    const SHORT_BYTES_MAX: usize = 96;

    pub(crate) const EMPTY: Self = Self {
        short: [0; Self::SHORT_BYTES_MAX],
        length: 0,
        long: Vec::new(),
    };

    #[inline]
    pub(crate) fn join(parts: &[&[u8]]) -> Self {
        let mut key = Self::EMPTY;
        for part in parts {
            key.push(part);
        }
        key
    }

    /// Like [`element_prefix`].
    #[inline]
    pub(crate) fn of_elements(database: u8, key: &[u8], id: u64) -> Self {
        let mut prefix = Self::EMPTY;
        prefix.push(&[ELEMENT, database]);
        if key.contains(&0) {
            let parts: Vec<_> = key.split(|byte| *byte == 0).collect();
            prefix.push(&parts.join(&[0, 0xFF][..]));
        } else {
            prefix.push(key);
        }
        prefix.push(&[0, 1]);
        prefix.push(&id.to_be_bytes());
        prefix
    }

    /// The key of a row in one of the tables below this prefix.
    #[inline]
    pub(crate) fn of_row(&self, table: u8, rest: &[u8]) -> Self {
        let mut key = Self {
            short: self.short,
            length: self.length + 1 + rest.len(),
            long: Vec::new(),
        };
        if let Some([first, others @ ..]) = key.short.get_mut(self.length..key.length) {
            *first = table;
            others.copy_from_slice(rest);
        } else {
            key.long = [self, &[table][..], rest].concat();
        }
        key
    }

    /// Like [`record_key`].
    #[inline]
    pub(crate) fn of_record(database: u8, key: &[u8]) -> Self {
        Self::of_two(&[RECORD, database], key)
    }

    /// Like `join`. A first part of a constant length is copied without a call.
    #[inline]
    pub(crate) fn of_two(first: &[u8], second: &[u8]) -> Self {
        let mut key = Self::EMPTY;
        key.push(first);
        key.push(second);
        key
    }

    /// Replaces its bytes.
    #[inline]
    pub(crate) fn set(&mut self, bytes: &[u8]) {
        self.length = 0;
        self.long.clear();
        self.push(bytes);
    }

    #[inline]
    fn push(&mut self, part: &[u8]) {
        let end = self.length + part.len();
        match self.short.get_mut(self.length..end) {
            Some(free) => free.copy_from_slice(part),
            None => self.push_long(part),
        }
        self.length = end;
    }

    #[cold]
    fn push_long(&mut self, part: &[u8]) {
        if let Some(short) = self.short.get(..self.length) {
            self.long.reserve(2 * Self::SHORT_BYTES_MAX + part.len());
            self.long.extend_from_slice(short);
        }
        self.long.extend_from_slice(part);
    }
}

impl Deref for StackKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.short.get(..self.length).unwrap_or(&self.long)
    }
}

/// Appends a LEB128 number.
#[inline]
pub(crate) fn put_varint(out: &mut impl BufMut, mut number: u64) {
    while number >= 0x80 {
        out.put_u8(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.put_u8(number.to_le_bytes()[0]);
}

/// The length of a LEB128 number.
pub(crate) fn varint_bytes(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

/// Takes a LEB128 number from a buffer of one chunk.
#[inline]
pub(crate) fn take_varint(bytes: &mut impl Buf) -> Result<u64> {
    let (number, length) = match bytes.chunk() {
        [byte @ ..0x80, ..] => (u64::from(*byte), 1),
        long => long_varint(long).ok_or(Error::Corrupt("number"))?,
    };
    bytes.advance(length);
    Ok(number)
}

/// Like `take_varint`, for a stored count. Its bound lets callers add to it without a check.
#[inline]
pub(crate) fn take_count(bytes: &mut impl Buf) -> Result<u64> {
    const COUNT_MAX: u64 = 1 << 60;
    match take_varint(bytes)? {
        count @ ..=COUNT_MAX => Ok(count),
        _ => Err(Error::Corrupt("count")),
    }
}

/// The LEB128 number at the start of `bytes`, and its length.
fn long_varint(bytes: &[u8]) -> Option<(u64, usize)> {
    const BYTES_MAX: usize = 10;
    let mut number = 0;
    for (at, byte) in bytes.iter().take(BYTES_MAX).enumerate() {
        number |= u64::from(byte & 0x7F) << (7 * at);
        if *byte < 0x80 {
            return Some((number, at + 1));
        }
    }
    None
}

/// The length of what `put_sized` appends.
#[inline]
pub(crate) fn sized_bytes(bytes: &[u8]) -> usize {
    varint_bytes(bytes.len() as u64) + bytes.len()
}

/// Appends bytes with their length.
pub(crate) fn put_sized(out: &mut impl BufMut, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.put_slice(bytes);
}

#[inline]
pub(crate) fn take_sized(bytes: &mut Bytes) -> Result<Bytes> {
    match usize::try_from(take_varint(bytes)?) {
        Ok(length) if length <= bytes.len() => Ok(bytes.split_to(length)),
        _ => Err(Error::Corrupt("length")),
    }
}

/// Like `take_sized`, from a slice.
#[inline]
pub(crate) fn take_slice<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8]> {
    let length = usize::try_from(take_varint(bytes)?).unwrap_or(usize::MAX);
    bytes.split_off(..length).ok_or(Error::Corrupt("length"))
}

/// Only for stored data: a client's malformed input must become an error reply instead.
impl From<bytes::TryGetError> for Error {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Corrupt("row")
    }
}
