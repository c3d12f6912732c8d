//! Takes the strings of a long reply, so that a handler need not know where they go.

use bytes::Bytes;
use kelp_wire::RespEncoder;

use crate::{Error, Result};

/// `T` is what a string becomes for a script, a transaction or a reply that must wait.
pub(crate) enum Sink<'o, T> {
    /// The output of a connection, and how many strings its header has announced and it lacks.
    Output(RespEncoder<'o>, u64),
    Items(Vec<T>),
}

#[derive(Clone, Copy)]
pub(crate) enum Shape {
    Array,
    Set,
    Map,
}

impl<'o, T> Sink<'o, T> {
    pub(crate) fn collecting() -> Self {
        Self::Items(Vec::new())
    }

    pub(crate) fn encoding(mut encoder: RespEncoder<'o>, shape: Shape, count: u64) -> Self {
        let announced = usize::try_from(count).unwrap_or(usize::MAX);
        match shape {
            Shape::Array => encoder.array(announced),
            Shape::Set => encoder.set(announced),
            Shape::Map => encoder.map(announced / 2),
        }
        Self::Output(encoder, count)
    }

    /// The caller has charged for `count` strings.
    pub(crate) fn reserve(&mut self, count: usize) {
        if let Self::Items(items) = self {
            items.reserve_exact(count);
        }
    }

    /// Adds a borrowed string. `keep` is called only if that must outlive the call.
    #[inline]
    pub(crate) fn lend(&mut self, text: &[u8], keep: impl FnOnce() -> T) {
        match self {
            Self::Output(encoder, missing_count) => {
                encoder.bulk(text);
                *missing_count = missing_count.wrapping_sub(1);
            }
            Self::Items(items) => items.push(keep()),
        }
    }

    #[inline]
    pub(crate) fn push(&mut self, text: Bytes, keep: impl Fn(Bytes) -> T) {
        match self {
            Self::Output(..) => self.lend(&text, || keep(text.clone())),
            Self::Items(items) => items.push(keep(text)),
        }
    }

    /// The strings that are not in the output.
    pub(crate) fn finish(self) -> Result<Vec<T>> {
        match self {
            Self::Output(_, 0) => Ok(Vec::new()),
            // The client would take the next reply for the rest of this one.
            Self::Output(..) => Err(Error::Corrupt("count of elements")),
            Self::Items(items) => Ok(items),
        }
    }
}
