//! The types of keys that hold a Redis collection instead of a plain value.

/// The type of a collection. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum CollectionType {
    /// A Redis hash.
    Hash = 2,
    /// A Redis list.
    List = 3,
    /// A Redis set.
    Set = 4,
    /// A Redis sorted set.
    SortedSet = 5,
    /// A Redis stream.
    Stream = 6,
}

impl CollectionType {
    /// Starts the text of a refusal to treat a collection as a plain value. The name follows.
    pub const REFUSAL: &str = "wrong type: the key holds a ";

    const ALL: [Self; 5] = [
        Self::Hash,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Stream,
    ];

    /// The type with this number.
    pub fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|known| *known as u8 == byte)
    }

    /// The type with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }

    /// The name that the Redis command TYPE returns.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Stream => "stream",
        }
    }
}

/// A record or a change, with the type of its key if that is a collection. A collection has no value.
pub type Typed<T> = (T, Option<CollectionType>);
