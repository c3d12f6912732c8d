//! Elements that are found by name: hash fields, and the members of sets and sorted sets.
//!
//! Their rows are ordered by a 48-bit hash of the name. A hash is therefore a scan cursor that needs
//! no state and fits a double, and a random hash leads to a random member.

use std::borrow::Cow;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::xxh3_64;

use super::Collection;
use crate::layout::{put_sized, take_sized};
use crate::{Context, Direction, Error, Result, Row, Rows};

/// The table of the rows.
pub(crate) const MEMBERS: u8 = 1;
const HASH_BYTES: usize = 6;

/// A longer name is shortened in keys, and stored whole in the row's value.
pub(crate) const NAME_BYTES_MAX: usize = 4 << 10;

impl Collection {
    /// The value of a member.
    pub(crate) fn member(&self, context: &Context<'_>, name: &[u8]) -> Result<Option<Bytes>> {
        if self.is_inline() {
            context.charge(self.count)?;
            return Ok(self
                .inline
                .iter()
                .find(|row| row.0 == name)
                .map(|row| row.1.clone()));
        }
        let mut found = context.get(&self.member_key(name))?;
        if let Some(value) = found.as_mut().filter(|_| name.len() > NAME_BYTES_MAX) {
            take_sized(value)?;
        }
        Ok(found)
    }

    /// Writes the row of a member. The collection is apart; the caller updates the count.
    pub(crate) fn put_member(
        &self,
        context: &mut Context<'_>,
        name: &[u8],
        value: Bytes,
    ) -> Result<()> {
        context.put(self.member_key(name), with_long_name(name, value))
    }

    /// The key of a member's row.
    pub(crate) fn member_key(&self, name: &[u8]) -> Bytes {
        self.row_key(
            MEMBERS,
            &[
                &hash_of(name).to_be_bytes()[8 - HASH_BYTES..],
                &short_name(name),
            ]
            .concat(),
        )
    }

    /// Names and values of all members.
    pub(crate) fn members<'a>(&'a self, context: &'a Context<'_>) -> Rows<'a> {
        self.members_from(context, 0)
    }

    /// The members whose hash is at least the low 48 bits of `hash`; all, if they are inline.
    pub(crate) fn members_from<'a>(&'a self, context: &'a Context<'_>, hash: u64) -> Rows<'a> {
        if self.is_inline() {
            return Box::new(self.inline.iter().cloned().map(Ok));
        }
        let start = self.row_key(MEMBERS, &hash.to_be_bytes()[8 - HASH_BYTES..]);
        Box::new(
            context
                .scan(start..self.span(MEMBERS).end, Direction::Forward)
                .map(|row| {
                    let (key, value) = row?;
                    let rest = self.rest_of(&key);
                    if rest.len() < HASH_BYTES {
                        return Err(Error::Corrupt("member key"));
                    }
                    whole_name(rest.slice(HASH_BYTES..), value)
                }),
        )
    }
}

/// The 48 bits by which members are ordered.
pub(crate) fn hash_of(name: &[u8]) -> u64 {
    xxh3_64(name) >> 16
}

/// A name as it appears in a key: itself, or its start and its SHA-256.
pub(crate) fn short_name(name: &[u8]) -> Cow<'_, [u8]> {
    if name.len() <= NAME_BYTES_MAX {
        return name.into();
    }
    [&name[..NAME_BYTES_MAX], &Sha256::digest(name)]
        .concat()
        .into()
}

/// The value of a row whose key ends with `short_name(name)`.
pub(crate) fn with_long_name(name: &[u8], value: Bytes) -> Bytes {
    if name.len() <= NAME_BYTES_MAX {
        return value;
    }
    let mut out = Vec::new();
    put_sized(&mut out, name);
    out.extend_from_slice(&value);
    out.into()
}

/// The inverse of `short_name` and `with_long_name`.
pub(crate) fn whole_name(short: Bytes, mut value: Bytes) -> Result<Row> {
    let name = if short.len() <= NAME_BYTES_MAX {
        short
    } else {
        take_sized(&mut value)?
    };
    Ok((name, value))
}
