//! The access that a Redis command needs to its keys: that of its row, and what its options add.

use bytes::Bytes;

use super::KeyAccess::{self, ReadWrite};
use crate::arguments::is;
use crate::command::{Command, Property};

/// What a command does with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyUse {
    /// It has no keys, or they are channels.
    Nothing,
    /// The access to its first key, and to the others.
    Named(KeyAccess, KeyAccess),
    /// The access to every key in the store.
    All(KeyAccess),
}

impl KeyUse {
    pub(super) fn of(command: &Command, arguments: &[Bytes]) -> Self {
        let has_option = |first: usize, options: &[&str]| {
            let mut words = arguments.iter().skip(first);
            words.any(|word| options.iter().any(|option| is(word, option)))
        };
        let reads = (command.is(Property::ReadsIfComparing)
            && has_option(3, &["get", "ifeq", "ifne", "ifdeq", "ifdne"]))
            || (command.is(Property::ReadsIfIncrementing) && has_option(2, &["incr"]));
        if reads {
            Self::Named(ReadWrite, ReadWrite)
        } else {
            command.key_use
        }
    }
}

/// Whether it is a SORT whose BY or GET reads keys that are not among its arguments.
pub(super) fn reads_by_pattern(command: &Command, arguments: &[Bytes]) -> bool {
    command.is(Property::ReadsByPattern)
        && arguments
            .get(2..)
            .unwrap_or_default()
            .windows(2)
            .any(|pair| (is(&pair[0], "by") || is(&pair[0], "get")) && pair[1].contains(&b'*'))
}
