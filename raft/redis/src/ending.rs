//! How a request has ended the contents of keys. It decides whether a pop may be undone (docs/adr/0094).

use bytes::Bytes;

use crate::Deadline;

/// A user key in its database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyName {
    /// The database.
    pub database: u8,
    /// The user key.
    pub key: Bytes,
}

/// What has become of one or more keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It was deleted, overwritten or evicted, or has expired. It need not have existed.
    Deleted(KeyName),
    /// The same for a range of keys.
    Cleared {
        /// Their database.
        database: u8,
        /// The lowest key.
        first: Bytes,
        /// The lowest key that stays; empty for none.
        end: Bytes,
    },
    /// The first key was renamed or moved to the second.
    Moved(KeyName, KeyName),
    /// These databases have exchanged their keys.
    Swapped(u8, u8),
    /// A collection with this deadline has lost its last element, which is no deletion.
    Emptied(KeyName, Deadline),
}
