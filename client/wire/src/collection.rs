//! The types of keys whose entry in a scan or watch has no value.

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

/// What a key holds, when its entry in a scan or watch has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WithoutValue {
    /// A collection.
    Collection(CollectionType),
    /// A string that is over the limit of a value, or that a later change has overwritten. Only a
    /// client with [`FEATURE_OMITTED_VALUES`](crate::FEATURE_OMITTED_VALUES) gets it.
    String,
}

impl WithoutValue {
    /// It is not 1, because the length of a value of 16 MiB starts with that byte.
    const STRING: u8 = 7;

    /// The name that the Redis command TYPE returns.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Collection(collection) => collection.name(),
            Self::String => "string",
        }
    }

    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            Self::STRING => Some(Self::String),
            _ => CollectionType::from_byte(byte).map(Self::Collection),
        }
    }

    pub(crate) const fn to_byte(self) -> u8 {
        match self {
            Self::Collection(collection) => collection as u8,
            Self::String => Self::STRING,
        }
    }
}

/// A record or a change, with the type of its key if the key exists and the entry has no value.
pub type Typed<T> = (T, Option<WithoutValue>);
