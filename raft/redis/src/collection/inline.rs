//! The elements within a record. They are searched and changed in their encoded form.

use std::ops::Range;

use bytes::Bytes;

use crate::layout::{put_sized, take_varint};
use crate::{Error, Result, Row};

/// The most bytes of names and values: each change rewrites them all.
const TEXT_BYTES_MAX: usize = 2 << 10;

/// A name and its value.
pub(crate) type Element<'a> = (&'a [u8], &'a [u8]);

/// A sequence of names with values.
///
/// Invariant: `encoded` holds `count` whole elements, whose names and values have `text_bytes`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inline {
    encoded: Bytes,
    count: usize,
    text_bytes: usize,
}

impl Inline {
    /// Checks and counts the elements.
    pub(super) fn decode(encoded: Bytes) -> Result<Self> {
        let (mut rest, mut count, mut text_bytes) = (&encoded[..], 0, 0);
        while !rest.is_empty() {
            let (name, value) = take_element(&mut rest).ok_or(Error::Corrupt("length"))?;
            count += 1;
            text_bytes += name.len() + value.len();
        }
        Ok(Self {
            encoded,
            count,
            text_bytes,
        })
    }

    /// Encodes the elements in their order.
    pub(crate) fn of(elements: &[Element<'_>]) -> Self {
        let mut inline = Self::default();
        inline.splice(0..0, elements);
        inline
    }

    pub(super) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Whether it has more than `count_max` elements, or too many bytes.
    pub(crate) fn is_overfull(&self, count_max: usize) -> bool {
        self.count > count_max || self.text_bytes > TEXT_BYTES_MAX
    }

    /// Like `is_overfull`, for elements that are not encoded yet.
    pub(crate) fn would_be_overfull(elements: &[Element<'_>], count_max: usize) -> bool {
        elements.len() > count_max || text_bytes(elements) > TEXT_BYTES_MAX
    }

    pub(crate) fn elements(&self) -> impl Iterator<Item = Element<'_>> {
        let mut rest = &self.encoded[..];
        std::iter::from_fn(move || take_element(&mut rest))
    }

    /// The elements at `indexes`.
    pub(crate) fn range(&self, indexes: Range<usize>) -> impl Iterator<Item = Element<'_>> {
        self.elements().take(indexes.end).skip(indexes.start)
    }

    /// Like `elements`, as parts of the record that outlive this borrow.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.elements()
            .map(|(name, value)| (self.share(name), self.share(value)))
    }

    /// A name or value of one of its elements, without a copy.
    pub(crate) fn share(&self, text: &[u8]) -> Bytes {
        self.encoded.slice_ref(text)
    }

    /// The index and value of the first element with this name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<(usize, &[u8])> {
        // Names often share their length and start. The last byte spares most full comparisons.
        let is_named = |found: &[u8]| found.last() == name.last() && found == name;
        let mut elements = self.elements().enumerate();
        elements.find_map(|(index, (found, value))| is_named(found).then_some((index, value)))
    }

    /// Replaces the elements at `indexes`, which exist.
    pub(crate) fn splice(&mut self, indexes: Range<usize>, new: &[Element<'_>]) {
        let mut rest = &self.encoded[..];
        if indexes.start == self.count {
            rest = &[];
        } else {
            (0..indexes.start).for_each(|_| _ = take_element(&mut rest));
        }
        let before = &self.encoded[..self.encoded.len() - rest.len()];
        for (name, value) in indexes.clone().filter_map(|_| take_element(&mut rest)) {
            self.text_bytes -= name.len() + value.len();
        }
        let added = text_bytes(new);
        let mut out = Vec::with_capacity(before.len() + added + 4 * new.len() + rest.len());
        out.extend_from_slice(before);
        for (name, value) in new {
            put_sized(&mut out, name);
            put_sized(&mut out, value);
        }
        out.extend_from_slice(rest);
        self.encoded = out.into();
        self.count = self.count - indexes.len() + new.len();
        self.text_bytes += added;
    }

    /// Adds an element so that it has `index`, which is at most the count.
    pub(crate) fn insert(&mut self, index: usize, element: Element<'_>) {
        self.splice(index..index, &[element]);
    }

    /// Replaces the element at `index`, which exists.
    pub(crate) fn replace(&mut self, index: usize, element: Element<'_>) {
        self.splice(index..index + 1, &[element]);
    }

    /// Removes the element at `index`, which exists.
    pub(crate) fn remove(&mut self, index: usize) {
        self.splice(index..index + 1, &[]);
    }
}

fn text_bytes(elements: &[Element<'_>]) -> usize {
    let bytes = |(name, value): &Element<'_>| name.len() + value.len();
    elements.iter().map(bytes).sum()
}

#[inline]
fn take_element<'a>(rest: &mut &'a [u8]) -> Option<Element<'a>> {
    Some((take_text(rest)?, take_text(rest)?))
}

#[inline]
fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, tail) = match *rest {
        [length @ ..0x80, tail @ ..] => (usize::from(*length), tail),
        [] => return None,
        long => long_length(long)?,
    };
    let text;
    (text, *rest) = tail.split_at_checked(length)?;
    Some(text)
}

#[cold]
fn long_length(mut rest: &[u8]) -> Option<(usize, &[u8])> {
    Some((take_varint(&mut rest).ok()?.try_into().ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Random;

    #[test]
    fn changes_agree_with_a_vector() {
        let texts = [0, 1, 2, 127, 128, 300].map(|length| vec![b'x'; length]);
        let texts = texts.each_ref().map(Vec::as_slice);
        let (mut random, mut inline, mut model) = (Random::new(1), Inline::default(), Vec::new());
        for _ in 0..2_000 {
            let start = random.below(model.len() + 1);
            let indexes = start..model.len().min(start + random.below(4));
            let new: Vec<_> = (0..random.below(3))
                .map(|_| (random.pick(&texts), random.pick(&texts)))
                .collect();
            inline.splice(indexes.clone(), &new);
            model.splice(indexes, new);
            assert_eq!(inline.elements().collect::<Vec<_>>(), model);
            let decoded = Inline::decode(inline.encoded.clone()).unwrap();
            for one in [&inline, &decoded] {
                assert_eq!(
                    (one.count, one.text_bytes),
                    (model.len(), text_bytes(&model))
                );
            }
            let name = random.pick(&texts);
            let index = model.iter().position(|element| element.0 == name);
            assert_eq!(inline.find(name), index.map(|at| (at, model[at].1)));
        }
    }

    #[test]
    fn a_cut_element_is_corrupt() {
        let whole = Inline::of(&[(b"name", &[7; 200])]).encoded;
        assert!((1..whole.len()).all(|end| Inline::decode(whole.slice(..end)).is_err()));
    }
}
