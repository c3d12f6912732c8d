//! Elements that are found by name: hash fields, and the members of sets and sorted sets.
//!
//! Their rows are ordered by a 48-bit hash of the name. A hash is therefore a scan cursor that needs
//! no state and fits a double, and a random hash leads to a random member.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::xxh3_64;

use super::Collection;
use crate::context::ROW_WORK;
use crate::layout::{put_sized, take_sized};
use crate::types::hash;
use crate::{Context, Direction, Error, Kind, Result, Row, Rows};

/// The table of the rows.
pub(crate) const MEMBERS: u8 = 1;
pub(crate) const HASH_BYTES: usize = 6;
/// All hashes are below this.
pub(crate) const HASH_END: u64 = 1 << (8 * HASH_BYTES);

/// A longer name is shortened in keys, and stored whole in the row's value.
pub(crate) const NAME_BYTES_MAX: usize = 4 << 10;

pub(super) const BAD_COUNT: Error = Error::Corrupt("member count");

impl Collection {
    /// The value of a member.
    pub(crate) fn member(&self, context: &Context<'_>, name: &[u8]) -> Result<Option<Bytes>> {
        if self.is_inline() {
            context.charge(self.count)?;
            let found = self.inline.find(name);
            return Ok(found.map(|(_, value)| self.inline.share(value)));
        }
        let mut found = context.get(&self.member_key(name))?;
        if let Some(value) = found.as_mut().filter(|_| name.len() > NAME_BYTES_MAX) {
            take_sized(value)?;
        }
        Ok(found)
    }

    /// Writes the row of a member. The collection is in rows; the caller updates the count.
    pub(crate) fn put_member(
        &self,
        context: &mut Context<'_>,
        name: &[u8],
        value: Bytes,
    ) -> Result<()> {
        context.put(self.member_key(name), with_long_name(name, value))
    }

    /// Adds or replaces a member in either layout. Returns the members that this moved into rows.
    pub(crate) fn write_member(
        &mut self,
        context: &mut Context<'_>,
        name: &Bytes,
        value: Bytes,
        is_new: bool,
    ) -> Result<Vec<Row>> {
        self.count += u64::from(is_new);
        if !self.is_inline() {
            self.put_member(context, name, value)?;
            return Ok(Vec::new());
        }
        context.charge(self.count + value.len() as u64)?;
        if is_new {
            self.inline.insert(self.inline.count(), (name, &value));
        } else if let Some((index, _)) = self.inline.find(name) {
            self.inline.replace(index, (name, &value));
        }
        if !self.is_overfull(context) {
            return Ok(Vec::new());
        }
        let moved = self.move_to_rows(context);
        for (name, value) in &moved {
            self.put_member(context, name, value.clone())?;
        }
        Ok(moved)
    }

    /// Removes a member that exists, in either layout.
    pub(crate) fn remove_member(&mut self, context: &mut Context<'_>, name: &[u8]) -> Result<()> {
        self.count = self.count.checked_sub(1).ok_or(BAD_COUNT)?;
        if self.is_inline() {
            if let Some((index, _)) = self.inline.find(name) {
                self.inline.remove(index);
            }
            return context.charge(self.count);
        }
        context.delete(self.member_key(name))
    }

    /// Whether a member is visible: a lookup may leave expired fields in a hash.
    pub(crate) fn is_live(&self, context: &Context<'_>, (_, value): &Row) -> Result<bool> {
        Ok(self.kind != Kind::Hash || !hash::has_expired(context, value)?)
    }

    /// Collects the live `members`. A collection far over the budget fails before it is read.
    pub(crate) fn all_members(&self, context: &Context<'_>) -> Result<Vec<Row>> {
        context.charge(self.count.saturating_mul(ROW_WORK))?;
        if !self.is_inline() {
            context.require(self.count, self.row_work_min())?;
        }
        let mut rows = Vec::new();
        for row in self.members(context) {
            let row = row?;
            if self.is_live(context, &row)? {
                rows.push(row);
            }
        }
        Ok(rows)
    }

    /// The key of a member's row.
    pub(crate) fn member_key(&self, name: &[u8]) -> Bytes {
        let rest = [&hash_bytes(hash_of(name))[..], &short_name(name)].concat();
        self.row_key(MEMBERS, &rest)
    }

    /// Names and values of all members.
    pub(crate) fn members<'a>(&'a self, context: &'a Context<'_>) -> Rows<'a> {
        self.members_within(context, 0..HASH_END)
    }

    /// The members whose hash is in `hashes`; all, if they are inline.
    pub(crate) fn members_within<'a>(
        &'a self,
        context: &'a Context<'_>,
        hashes: Range<u64>,
    ) -> Rows<'a> {
        if self.is_inline() {
            return Box::new(self.inline.rows().map(Ok));
        }
        let bound = |hash| match hash {
            HASH_END.. => self.span(MEMBERS).end,
            _ => self.row_key(MEMBERS, &hash_bytes(hash)),
        };
        let rows = context.scan(bound(hashes.start)..bound(hashes.end), Direction::Forward);
        Box::new(rows.map(|row| {
            let (key, value) = row?;
            let rest = self.rest_of(&key);
            if rest.len() < HASH_BYTES {
                return Err(Error::Corrupt("member key"));
            }
            whole_name(rest.slice(HASH_BYTES..), value)
        }))
    }
}

/// The 48 bits by which members are ordered.
pub(crate) fn hash_of(name: &[u8]) -> u64 {
    xxh3_64(name) >> 16
}

/// A hash as it appears in a key.
pub(crate) fn hash_bytes(hash: u64) -> [u8; HASH_BYTES] {
    let [_, _, low @ ..] = hash.to_be_bytes();
    low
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
