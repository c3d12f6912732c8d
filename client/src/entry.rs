//! Keys of any type, as scans and watches report them.

use bytes::Bytes;
use kelp_wire::{CollectionType, Revision, WithoutValue};

use crate::ClientError;

/// What a key holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A plain value, which Redis calls a string. It is empty in a scan without values.
    Value(Bytes),
    /// A Redis collection. Read it with [`Client::command`](crate::Client::command).
    Collection(CollectionType),
    /// A string without its value. It is over the limit of a value, as a large bitmap is: read it with
    /// GETRANGE. In a watch it can also be a large string that a later change has overwritten.
    OmittedValue,
}

impl Content {
    /// The value, if the scan or watch has it.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Value(value) => Some(value),
            Self::Collection(_) | Self::OmittedValue => None,
        }
    }

    /// The type, if it is a collection.
    pub fn collection(&self) -> Option<CollectionType> {
        match self {
            Self::Collection(collection) => Some(*collection),
            Self::Value(_) | Self::OmittedValue => None,
        }
    }

    /// The name that the Redis command TYPE returns.
    pub fn type_name(&self) -> &'static str {
        self.collection().map_or("string", CollectionType::name)
    }

    /// The value, for a call that returns only values.
    pub(crate) fn into_value(self, key: &Bytes) -> Result<Bytes, ClientError> {
        match self {
            Self::Value(value) => Ok(value),
            content => Err(ClientError::NoValue {
                key: key.clone(),
                type_name: content.type_name(),
            }),
        }
    }
}

/// A key that a scan has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// What it holds.
    pub content: Content,
    /// When it was last written.
    pub revision: Revision,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The key.
    pub key: Bytes,
    /// What it holds now; `None` if it was deleted or has expired.
    pub content: Option<Content>,
    /// When it changed. Keys that were written together have one revision.
    pub revision: Revision,
}

/// The next changes of a watch, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Events {
    /// The changes. Only [`Watch::try_next`](crate::Watch::try_next) can return none.
    pub events: Vec<Event>,
    /// All changes up to this revision have been returned. A later watch can resume after it.
    pub revision: Revision,
}

impl From<WithoutValue> for Content {
    fn from(kind: WithoutValue) -> Self {
        match kind {
            WithoutValue::Collection(collection) => Self::Collection(collection),
            WithoutValue::String => Self::OmittedValue,
        }
    }
}
