//! Finds the next key in a file of the dialect `records`.

use std::io::Read;

use bytes::Bytes;
use kelp_command::Failure;
use kelp_redis::Kind;
use kelp_redis::rdb::{Format, LONG_STRING_PROPERTY, RdbError, RdbFile, Section};

/// A key whose value is the next thing in its file.
pub(crate) struct Head {
    pub(crate) database: u8,
    pub(crate) key: Bytes,
    pub(crate) expires_ms: Option<u64>,
    pub(crate) kind: Kind,
    /// A string is in parts only if it is longer than a value may be.
    pub(crate) is_in_parts: bool,
    pub(crate) format: Format,
}

impl Head {
    /// `on_function` gets the source of each library on the way.
    pub(crate) fn next(
        file: &mut RdbFile<impl Read>,
        on_function: &mut dyn FnMut(&Bytes),
    ) -> Result<Option<Self>, Failure> {
        let mut is_long_string = false;
        while let Some(section) = file.next_section()? {
            match section {
                Section::Key {
                    key,
                    expires_at,
                    format,
                } => {
                    let database = file.database().try_into();
                    return Ok(Some(Self {
                        database: database.map_err(|_| RdbError::Malformed("database"))?,
                        key,
                        expires_ms: expires_at,
                        kind: if is_long_string {
                            Kind::String
                        } else {
                            format.kind
                        },
                        is_in_parts: format.kind != Kind::String,
                        format,
                    }));
                }
                Section::Function(source) => on_function(&source),
                Section::Property(name, _) => is_long_string = name == LONG_STRING_PROPERTY,
                _ => return Err(RdbError::Malformed("section of an export").into()),
            }
        }
        Ok(None)
    }

    pub(super) fn position(&self) -> (u8, &[u8]) {
        (self.database, &self.key)
    }
}
