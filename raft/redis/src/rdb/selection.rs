//! Which data of a state an export has.

use std::collections::BTreeSet;

use crate::Span;
use crate::layout::{join, prefix_span, record_key};

/// The default selects everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// `None` selects all 256.
    pub databases: Option<BTreeSet<u8>>,
    /// The start of each key.
    pub prefix: Vec<u8>,
    /// The database and the key behind which the export begins.
    pub after: Option<(u8, Vec<u8>)>,
    /// What is left out.
    pub without: DataKinds,
}

/// A set of the kinds of data that an export can leave out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "it is a set")]
pub struct DataKinds {
    /// The TTLs of keys.
    pub key_ttls: bool,
    /// The TTLs of hash fields.
    pub field_ttls: bool,
    /// Keys that are not strings.
    pub collections: bool,
    /// Strings that are longer than a value may be.
    pub long_strings: bool,
    /// Function libraries.
    pub functions: bool,
}

impl Selection {
    /// Whether it has keys of this database.
    pub fn has_database(&self, database: u8) -> bool {
        let databases = self.databases.as_ref();
        databases.is_none_or(|databases| databases.contains(&database))
    }

    /// Functions belong to no key. They go with the complete database 0.
    pub(super) fn has_functions(&self) -> bool {
        !self.without.functions && self.prefix.is_empty() && self.has_database(0)
    }

    /// The first of `databases` that can have selected keys, and the span of their records.
    pub(super) fn first_span(&self, databases: impl Iterator<Item = u8>) -> Option<(u8, Span)> {
        let mut selected = databases.filter(|database| self.has_database(*database));
        selected.find_map(|database| {
            let mut span = prefix_span(record_key(database, &self.prefix));
            if let Some((database, key)) = &self.after {
                // A key's immediate successor is that key plus a zero byte.
                span.start = span.start.max(join(&[&record_key(*database, key), &[0]]));
            }
            (!span.is_empty()).then_some((database, span))
        })
    }
}
