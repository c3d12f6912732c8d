//! Reads a value of any type and encoding, element by element.

use std::io::Read;

use bytes::Bytes;

use super::Element;
use super::decoder::{Decoder, RdbError, Result, require};
use super::packed::Packing::{Intset, Listpack, Ziplist, Zipmap};
use super::packed::{Packed, Packing};
use super::version::Version;
use crate::Kind;

/// The type of a module's value that can be skipped without the module.
pub(super) const TYPE_MODULE: u8 = 7;
const TYPE_OLD_MODULE: u8 = 6;
/// Precedes a key of Redis to which modules have attached data.
pub(super) const OPCODE_METADATA: u8 = 243;
const NODE_PLAIN: u64 = 1;
const NODE_PACKED: u64 = 2;

/// Why a set with TTLs is refused.
pub const NO_MEMBER_TTLS: &str = "only the fields of a hash can have a TTL, not members";

/// Receives the elements of a value. An error stops the reading.
pub(super) type Sink<'a, E> = &'a mut dyn FnMut(Element) -> Result<(), E>;

/// The type and encoding of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// Its type.
    pub kind: Kind,
    container: Container,
    shape: Shape,
}

/// How the elements are stored together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Container {
    Single,
    Counted,
    Packed(Packing),
    Quicklist(Packing),
    /// With the revision of the stream encoding, from 1.
    Stream(u8),
    Bitmap,
    /// The names are in the value or earlier in the file, and the values may be a listpack.
    Template {
        has_names: bool,
        is_packed: bool,
    },
}

/// What one element consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Plain,
    TextScore,
    BinaryScore,
    Field,
    /// The expiry time is 0 for none. With a base, the value starts with the earliest time.
    ExpiringField {
        has_base: bool,
    },
    /// The expiry time follows the field, and is -1 for none.
    ValkeyField,
    /// Like an expiring field with a base, but without a value.
    ExpiringMember,
}

impl Format {
    /// The format of a type number; `None` if Kelp has no such type.
    pub(super) fn of(number: u8, version: Version) -> Option<Self> {
        use Container::{Counted, Packed, Quicklist, Single, Stream};
        let (is_redis, is_recent) = (!version.is_valkey, version.is_recent_redis());
        let template = Container::Template {
            has_names: number % 2 == 1,
            is_packed: number <= 30,
        };
        let expiring = Shape::ExpiringField {
            has_base: number >= 24,
        };
        let (kind, container, shape) = match number {
            0 => (Kind::String, Single, Shape::Plain),
            1 => (Kind::List, Counted, Shape::Plain),
            10 => (Kind::List, Packed(Ziplist), Shape::Plain),
            14 => (Kind::List, Quicklist(Ziplist), Shape::Plain),
            18 => (Kind::List, Quicklist(Listpack), Shape::Plain),
            2 => (Kind::Set, Counted, Shape::Plain),
            11 => (Kind::Set, Packed(Intset), Shape::Plain),
            20 => (Kind::Set, Packed(Listpack), Shape::Plain),
            3 => (Kind::SortedSet, Counted, Shape::TextScore),
            5 => (Kind::SortedSet, Counted, Shape::BinaryScore),
            12 => (Kind::SortedSet, Packed(Ziplist), Shape::TextScore),
            17 => (Kind::SortedSet, Packed(Listpack), Shape::TextScore),
            4 => (Kind::Hash, Counted, Shape::Field),
            9 => (Kind::Hash, Packed(Zipmap), Shape::Field),
            13 => (Kind::Hash, Packed(Ziplist), Shape::Field),
            16 => (Kind::Hash, Packed(Listpack), Shape::Field),
            22 | 24 if is_redis => (Kind::Hash, Counted, expiring),
            23 | 25 if is_redis => (Kind::Hash, Packed(Listpack), expiring),
            22 => (Kind::Hash, Counted, Shape::ValkeyField),
            15 => (Kind::Stream, Stream(1), Shape::Plain),
            19 => (Kind::Stream, Stream(2), Shape::Plain),
            21 => (Kind::Stream, Stream(3), Shape::Plain),
            26 if is_redis => (Kind::Stream, Stream(4), Shape::Plain),
            27 if is_redis => (Kind::Stream, Stream(5), Shape::Plain),
            29..=32 if is_recent => (Kind::Hash, template, Shape::Field),
            33 if is_recent => (Kind::String, Container::Bitmap, Shape::Plain),
            34 if is_recent => (Kind::Set, Packed(Listpack), Shape::ExpiringMember),
            35 if is_recent => (Kind::Set, Counted, Shape::ExpiringMember),
            _ => return None,
        };
        Some(Self {
            kind,
            container,
            shape,
        })
    }
}

impl<R: Read> Decoder<R> {
    /// Reads the type at the start of a DUMP payload of this version.
    pub fn format(&mut self, version: u16) -> Result<Format> {
        let (version, mut number) = (Version::of_payload(version), self.byte()?);
        if number == OPCODE_METADATA && version.is_recent_redis() {
            if !self.skip_metadata()? {
                return Err(RdbError::Unsupported("the metadata of a module".into()));
            }
            number = self.byte()?;
        }
        if matches!(number, TYPE_OLD_MODULE | TYPE_MODULE) {
            let name = self.module_name()?;
            return Err(RdbError::Unsupported(format!("the module type {name}")));
        }
        let format = Format::of(number, version);
        format.ok_or_else(|| RdbError::Unsupported(format!("RDB type {number}")))
    }

    /// Passes each element of a value to `sink`. It does not check for duplicate members.
    pub fn value<E: From<RdbError>>(&mut self, format: Format, sink: Sink<'_, E>) -> Result<(), E> {
        if format.shape != Shape::ExpiringMember {
            return self.elements(format, sink);
        }
        // A set keeps this encoding after it has lost its last TTL.
        let mut has_ttl = false;
        self.elements(format, &mut |element| {
            if let Element::Field(member, _, None) = element {
                return sink(Element::Plain(member));
            }
            has_ttl = true;
            Ok(())
        })?;
        if has_ttl {
            return Err(RdbError::Unfit(NO_MEMBER_TTLS).into());
        }
        Ok(())
    }

    /// Like `value`, but a member that can expire is passed as a field without a value.
    fn elements<E: From<RdbError>>(&mut self, format: Format, sink: Sink<'_, E>) -> Result<(), E> {
        let shape = format.shape;
        let base = match shape {
            Shape::ExpiringField { has_base: true } | Shape::ExpiringMember => {
                u64::from_le_bytes(self.array()?)
            }
            _ => 1,
        };
        match format.container {
            Container::Single => sink(Element::Plain(self.string()?)),
            Container::Counted => {
                (0..self.length()?).try_for_each(|_| sink(self.element(shape, base)?))
            }
            Container::Packed(packing) => unpack(packing, self.string()?, shape, sink),
            Container::Quicklist(packing) => (0..self.length()?).try_for_each(|_| {
                match if packing == Listpack {
                    self.length()?
                } else {
                    NODE_PACKED
                } {
                    NODE_PLAIN => sink(Element::Plain(self.string()?)),
                    NODE_PACKED => unpack(packing, self.string()?, shape, sink),
                    _ => Err(RdbError::Malformed("quicklist").into()),
                }
            }),
            Container::Stream(revision) => self.stream(revision, sink),
            Container::Bitmap => sink(Element::Plain(self.bitmap()?)),
            Container::Template {
                has_names,
                is_packed,
            } => self.templated_hash(has_names, is_packed, sink),
        }
    }

    fn element(&mut self, shape: Shape, base: u64) -> Result<Element> {
        Ok(match shape {
            Shape::Plain => Element::Plain(self.string()?),
            Shape::TextScore => scored(self.string()?, self.text_score()?)?,
            Shape::BinaryScore => scored(self.string()?, f64::from_le_bytes(self.array()?))?,
            Shape::Field => Element::Field(self.string()?, self.string()?, None),
            Shape::ValkeyField => Element::Field(self.string()?, self.string()?, self.time()?),
            Shape::ExpiringField { .. } => {
                let expiry = self.expiry_after(base)?;
                Element::Field(self.string()?, self.string()?, expiry)
            }
            Shape::ExpiringMember => {
                let expiry = self.expiry_after(base)?;
                Element::Field(self.string()?, Bytes::new(), expiry)
            }
        })
    }

    fn expiry_after(&mut self, base: u64) -> Result<Option<u64>> {
        let distance = self.length()?.checked_sub(1);
        Ok(distance.map(|distance| base.saturating_add(distance)))
    }

    fn text_score(&mut self) -> Result<f64> {
        match self.byte()? {
            253 => Ok(f64::NAN),
            254 => Ok(f64::INFINITY),
            255 => Ok(f64::NEG_INFINITY),
            length => parse_score(&self.bytes(length.into())?),
        }
    }
}

fn unpack<E: From<RdbError>>(
    packing: Packing,
    bytes: Bytes,
    shape: Shape,
    sink: Sink<'_, E>,
) -> Result<(), E> {
    let mut items = Packed::open(packing, bytes)?;
    while items.has_more()? {
        let name = items.item()?;
        sink(match shape {
            Shape::Plain => Element::Plain(name),
            Shape::TextScore | Shape::BinaryScore => scored(name, parse_score(&items.item()?)?)?,
            Shape::Field => Element::Field(name, items.item()?, None),
            Shape::ExpiringField { .. } | Shape::ValkeyField => {
                let (value, expiry) = (items.item()?, items.integer()?);
                Element::Field(name, value, (expiry != 0).then_some(expiry))
            }
            Shape::ExpiringMember => {
                let expiry = items.integer()?;
                Element::Field(name, Bytes::new(), (expiry != 0).then_some(expiry))
            }
        })?;
    }
    Ok(())
}

fn parse_score(text: &[u8]) -> Result<f64> {
    crate::number::parse_float(text).ok_or(RdbError::Malformed("score"))
}

fn scored(member: Bytes, score: f64) -> Result<Element> {
    require(!score.is_nan(), "score").map(|()| Element::Scored(member, score))
}
