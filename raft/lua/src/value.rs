//! Lua values, and the bytes of strings.

use std::ops::Deref;

use bytes::Bytes;

/// The longest string without an allocation. It makes both forms of [`Text`] the same size.
const INLINE_BYTES_MAX: usize = 38;

/// A Lua value. `==` compares strings by identity, not by content.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Value {
    /// `nil`.
    #[default]
    Nil,
    /// `true` or `false`.
    Boolean(bool),
    /// A number.
    Number(f64),
    /// `cjson.null`, the only userdata.
    Null,
    /// A string.
    String(Id),
    /// A table.
    Table(Id),
    /// A function.
    Function(Id),
    /// A coroutine.
    Coroutine(Id),
    /// The storage of a local variable that a closure captures. Only registers hold it.
    Cell(Id),
}

impl Value {
    /// Whether a condition with this value holds.
    #[inline]
    pub(crate) fn is_true(self) -> bool {
        !matches!(self, Self::Nil | Self::Boolean(false))
    }

    /// Whether this is `nil`.
    #[inline]
    pub(crate) fn is_nil(self) -> bool {
        matches!(self, Self::Nil)
    }

    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::Null | Self::Cell(_) => "userdata",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Function(_) => "function",
            Self::Coroutine(_) => "thread",
        }
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Boolean(value)
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        Self::Number(value)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Self::Number(value as f64)
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        Self::Number(value as f64)
    }
}

/// The index of an object among those of its type.
///
/// The collector runs only inside calls of Lua functions. To use an object after such a call, the
/// host passes it to [`Vm::keep`](crate::Vm::keep).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Id(pub(crate) usize);

/// The bytes of a string. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Text(Storage);

#[derive(Clone, Debug)]
enum Storage {
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Shared(Bytes),
}

impl Default for Text {
    fn default() -> Self {
        Self(Storage::Inline(0, [0; INLINE_BYTES_MAX]))
    }
}

impl Deref for Text {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Storage::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Storage::Shared(bytes) => bytes,
        }
    }
}

impl From<&[u8]> for Text {
    fn from(bytes: &[u8]) -> Self {
        if bytes.len() > INLINE_BYTES_MAX {
            return Self(Storage::Shared(Bytes::copy_from_slice(bytes)));
        }
        let mut inline = [0; INLINE_BYTES_MAX];
        inline[..bytes.len()].copy_from_slice(bytes);
        Self(Storage::Inline(bytes.len() as u8, inline))
    }
}

impl From<Vec<u8>> for Text {
    fn from(bytes: Vec<u8>) -> Self {
        if bytes.len() <= INLINE_BYTES_MAX {
            return bytes.as_slice().into();
        }
        Self(Storage::Shared(bytes.into_boxed_slice().into()))
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        text.into_bytes().into()
    }
}

impl From<Text> for Bytes {
    fn from(text: Text) -> Self {
        match text.0 {
            Storage::Shared(bytes) => bytes,
            Storage::Inline(..) => Self::copy_from_slice(&text),
        }
    }
}
