//! Operations as the write path sees them: borrowed from a batch, or from the caller's arguments.

use bytes::Bytes;

use super::{Change, Operation};
use crate::base::codec::{Output, Reader, index, long, push_varint, varint_bytes};
use crate::entries::internal_key::Kind;

/// The code of a range delete in the write-ahead log. Other operations have that of their [`Kind`].
const DELETE_RANGE: u8 = 5;

/// The operations of one atomic write to one keyspace.
pub(crate) trait Operations {
    fn count(&self) -> usize;

    /// The bytes of all keys and values.
    fn content_bytes(&self) -> usize;

    /// The first operations in their encoded form, and the others. The encoded ones are puts and
    /// deletes with short keys.
    fn split(&self) -> (&[u8], impl Iterator<Item = Lent<'_>> + Clone);

    /// All operations in order.
    #[inline]
    fn lend(&self) -> impl Iterator<Item = Lent<'_>> + Clone {
        let (mut encoded, mut others) = self.split();
        std::iter::from_fn(
            #[inline(always)]
            move || {
                if encoded.is_empty() {
                    return others.next();
                }
                let mut reader = Reader::new(encoded);
                let operation = Lent::decode(&mut reader).expect("the batch has encoded it");
                encoded = reader.rest();
                Some(operation)
            },
        )
    }

    /// Whether the caller gave slices to copy, and not buffers to keep.
    #[inline]
    fn is_copied(&self) -> bool {
        !self.split().0.is_empty()
    }

    fn only_deletes(&self) -> bool {
        !self.lend().any(Lent::is_put)
    }
}

/// A borrowed [`Operation`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lent<'a> {
    pub(crate) action: Action,
    pub(crate) key: &'a [u8],
    /// The value in its stored form, or the end of a range.
    pub(crate) value: &'a [u8],
    /// `value`, if it may be kept without a copy.
    pub(crate) buffer: Option<&'a Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Point(Kind),
    DeleteRange,
}

impl<'a> Lent<'a> {
    #[inline]
    pub(crate) fn put(key: &'a [u8], value: &'a [u8]) -> Self {
        Self::new(Action::Point(Kind::Put), key, value)
    }

    #[inline]
    pub(crate) fn delete(key: &'a [u8]) -> Self {
        Self::new(Action::Point(Kind::Delete), key, &[])
    }

    #[inline]
    fn new(action: Action, key: &'a [u8], value: &'a [u8]) -> Self {
        Self {
            action,
            key,
            value,
            buffer: None,
        }
    }

    #[inline]
    pub(crate) fn is_put(self) -> bool {
        matches!(self.action, Action::Point(Kind::Put | Kind::PutUntil))
    }

    /// The length of its longest key.
    #[inline]
    pub(crate) fn key_bytes_longest(self) -> usize {
        match self.action {
            Action::Point(_) => self.key.len(),
            Action::DeleteRange => self.key.len().max(self.value.len()),
        }
    }

    #[inline]
    pub(crate) fn encoded_bytes(self) -> usize {
        let field = |bytes: &[u8]| varint_bytes(long(bytes.len())) + bytes.len();
        match self.action {
            Action::Point(Kind::Delete) => 1 + field(self.key),
            _ => 1 + field(self.key) + field(self.value),
        }
    }

    /// Appends its form in docs/formats/wal.md, up to `value`, which must follow.
    #[expect(clippy::inline_always, reason = "a call costs each write")]
    #[inline(always)]
    pub(crate) fn encode_head(self, out: &mut impl Output) {
        out.put_byte(match self.action {
            Action::Point(kind) => kind as u8,
            Action::DeleteRange => DELETE_RANGE,
        });
        push_varint(out, long(self.key.len()));
        out.put(self.key);
        if self.action != Action::Point(Kind::Delete) {
            push_varint(out, long(self.value.len()));
        }
    }

    /// `None` if it is cut off or has an unknown code.
    #[expect(clippy::inline_always, reason = "a call costs each write")]
    #[inline(always)]
    pub(crate) fn decode(reader: &mut Reader<'a>) -> Option<Self> {
        let action = match reader.u8()? {
            DELETE_RANGE => Action::DeleteRange,
            code => Action::Point(Kind::from_number(code)?),
        };
        let key = take_field(reader)?;
        let value = match action {
            Action::Point(Kind::Delete) => &[],
            _ => take_field(reader)?,
        };
        Some(Self::new(action, key, value))
    }

    /// The same operation with the key and value that `own` makes.
    pub(crate) fn to_operation(self, own: impl Fn(&[u8]) -> Bytes) -> Operation {
        let (key, value) = (own(self.key), own(self.value));
        match self.action {
            Action::Point(kind) => {
                let change = Change::from_stored(kind, value);
                Operation::Point { key, change }
            }
            Action::DeleteRange => Operation::DeleteRange {
                start: key,
                end: value,
            },
        }
    }
}

#[inline]
fn take_field<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    let length = reader.varint()?;
    (length <= long(reader.rest().len())).then(|| reader.take(index(length)))?
}

impl<'a> From<&'a Operation> for Lent<'a> {
    #[inline]
    fn from(operation: &'a Operation) -> Self {
        let (action, key, value) = match operation {
            Operation::Point { key, change } => match change {
                Change::Put(value) => (Action::Point(Kind::Put), key, value),
                Change::PutUntil(value) => (Action::Point(Kind::PutUntil), key, value.encoded()),
                Change::Delete => return Self::delete(key),
            },
            Operation::DeleteRange { start, end } => (Action::DeleteRange, start, end),
        };
        Self {
            buffer: Some(value),
            ..Self::new(action, key, value)
        }
    }
}

impl Operations for Lent<'_> {
    #[inline]
    fn count(&self) -> usize {
        1
    }

    #[inline]
    fn content_bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }

    #[inline]
    fn split(&self) -> (&[u8], impl Iterator<Item = Lent<'_>> + Clone) {
        (&[], self.lend())
    }

    #[inline]
    fn lend(&self) -> impl Iterator<Item = Lent<'_>> + Clone {
        std::iter::once(*self)
    }

    #[inline]
    fn is_copied(&self) -> bool {
        self.buffer.is_none()
    }
}

impl Operations for Vec<Operation> {
    fn count(&self) -> usize {
        self.len()
    }

    fn content_bytes(&self) -> usize {
        self.iter().map(Operation::bytes).sum()
    }

    fn split(&self) -> (&[u8], impl Iterator<Item = Lent<'_>> + Clone) {
        (&[], self.iter().map(Lent::from))
    }
}
