//! Elements that are found by name: hash fields, and the members of sets and sorted sets.
//!
//! Their rows and entries are ordered by a 48-bit hash of the name. A hash is therefore a scan cursor that needs
//! no state and fits a double, and a random hash leads to a random member.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::xxh3_64;

use super::Collection;
use super::paging::{IN_ROW, SCORE_BYTES, entries_of, needs_row};
use super::tree::{Passed, Tree};
use crate::context::ROW_WORK;
use crate::layout::{StackKey, put_sized, take_sized};
use crate::sink::{Shape, Sink};
use crate::types::hash;
use crate::{Context, Direction, Error, Kind, Reply, Result, Row, Rows};

/// The table of the rows.
pub(crate) const MEMBERS: u8 = 1;
pub(crate) const HASH_BYTES: usize = 6;
/// All hashes are below this.
pub(crate) const HASH_END: u64 = 1 << (8 * HASH_BYTES);

/// A longer name is shortened in keys, and stored whole in the row's value.
pub(crate) const NAME_BYTES_MAX: usize = 4 << 10;

/// Room for this many members is reserved at once. The count comes from a record, which may be corrupt.
const RESERVED_COUNT_MAX: u64 = 4_096;

pub(super) const BAD_COUNT: Error = Error::Corrupt("member count");

impl Collection {
    /// The value of a member.
    pub(crate) fn member(&self, context: &Context<'_>, name: &[u8]) -> Result<Option<Bytes>> {
        if self.is_inline() {
            context.charge(self.count)?;
            let found = self.inline.find(name);
            return Ok(found.map(|(_, value)| self.inline.share(value)));
        }
        let key = key_of(name);
        if let Some(tree) = self.tree().filter(|_| self.has_entry_at(&key)) {
            let work_before = context.work();
            let found = tree.get(context, &key)?;
            if context.has_large_trees(self.kind) {
                context.charge_as_read(work_before, self.prefix.len() + key.len());
            }
            match found {
                Some(value) if value == IN_ROW => {}
                found => return Ok(found),
            }
        }
        match self.member_row(context, &key)? {
            Some(score) if self.is_detached(context, name, &score)? => Ok(None),
            found => Ok(found),
        }
    }

    /// Like `member`, for a sorted set. It allocates nothing.
    pub(crate) fn encoded_score(
        &self,
        context: &Context<'_>,
        name: &[u8],
    ) -> Result<Option<[u8; SCORE_BYTES]>> {
        // A long name stands before the score.
        let score_of = |value: &[u8]| value.last_chunk().copied();
        let found = if self.is_inline() {
            context.charge(self.count)?;
            self.inline.find(name).map(|(_, value)| score_of(value))
        } else {
            let key = self.lookup_key(MEMBERS, &key_of(name));
            let found = context.with_row(&key, |row| (row.len(), score_of(row)))?;
            context.charge_lookup(key.len(), found.map_or(0, |(bytes, _)| bytes))?;
            found.map(|(_, score)| score)
        };
        match found {
            Some(Some(score)) if !self.is_detached(context, name, &score)? => Ok(Some(score)),
            Some(None) => Err(Error::Corrupt("score")),
            _ => Ok(None),
        }
    }

    /// The value in the row of the member with this key.
    pub(super) fn member_row(&self, context: &Context<'_>, key: &[u8]) -> Result<Option<Bytes>> {
        let mut found = context.get(&self.lookup_key(MEMBERS, key))?;
        let is_long = key.len() > HASH_BYTES + NAME_BYTES_MAX;
        if let Some(value) = found.as_mut().filter(|_| is_long) {
            take_sized(value)?;
        }
        Ok(found)
    }

    /// Writes the row of a member. The collection is in rows; the caller updates the count.
    pub(crate) fn put_member_row(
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
            if is_new {
                self.shed_entries(context)?;
            }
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
        let expected_count = self.count.max(self.announced_count as u64);
        if context.rules.has_pages() && expected_count <= context.paged_count_max_of(self.kind) {
            let entry = |(name, value): &Row| {
                let key = Bytes::copy_from_slice(&key_of(name));
                let value = self.entry_value(context, &key, name, value.clone())?;
                Ok((key, value))
            };
            let mut entries = moved.iter().map(entry).collect::<Result<Vec<_>>>()?;
            entries.sort_unstable();
            self.tree_mut().put(context, &entries_of(&entries))?;
        } else {
            for (name, value) in &moved {
                self.put_member_row(context, name, value.clone())?;
            }
        }
        Ok(moved)
    }

    /// Writes distinct names as the pages of an empty set, each page once.
    pub(crate) fn write_as_pages(
        &mut self,
        context: &mut Context<'_>,
        names: &[Bytes],
    ) -> Result<()> {
        self.move_to_rows(context);
        self.count = names.len() as u64;
        let mut order: Vec<_> = names
            .iter()
            .map(|name| (hash_of(name), short_name(name), name))
            .collect();
        order.sort_unstable();
        let (mut keys, mut parts) = (Vec::new(), Vec::with_capacity(names.len()));
        for (hash, short, name) in order {
            let start = keys.len();
            keys.extend_from_slice(&hash_bytes(hash));
            keys.extend_from_slice(&short);
            let value = self.entry_value(context, &keys[start..], name, Bytes::new())?;
            parts.push((start..keys.len(), value));
        }
        let entries: Vec<_> = parts
            .iter()
            .map(|(key, value)| (&keys[key.clone()], &value[..]))
            .collect();
        self.tree_mut().put(context, &entries)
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
        self.delete_member(context, &key_of(name))
    }

    /// Deletes the entry and the row of the member with this key. The caller updates the count.
    pub(crate) fn delete_member(&mut self, context: &mut Context<'_>, key: &[u8]) -> Result<()> {
        if self.has_entry_at(key) {
            let work_before = context.work();
            let old = self.tree_mut().remove(context, key)?;
            self.limit_charge_of_edit(context, work_before, key);
            if old != IN_ROW {
                return Ok(());
            }
        }
        context.delete(self.row_key(MEMBERS, key))
    }

    /// Whether a member that a scan has found is visible. A lookup may leave expired fields in a hash,
    /// and a large removal leaves rows in a sorted set.
    pub(crate) fn is_live(&self, context: &Context<'_>, (name, value): &Row) -> Result<bool> {
        Ok(match self.kind {
            Kind::Hash => !hash::has_expired(context, value)?,
            _ => !self.is_detached(context, name, value)?,
        })
    }

    /// Collects the live `members`. A collection far over the budget fails before it is read.
    pub(crate) fn all_members(&self, context: &Context<'_>) -> Result<Vec<Row>> {
        let capacity = self.prepare_whole_read(context)?;
        // Only a hash with a header has deadlines, and a tree has no entry for a removed member.
        let are_live = match self.kind {
            Kind::Hash => self.header.is_empty(),
            _ => true,
        };
        let mut rows = Vec::with_capacity(capacity);
        for row in self.members(context) {
            let row = row?;
            if are_live || self.is_live(context, &row)? {
                rows.push(row);
            }
        }
        Ok(rows)
    }

    /// A reply with the strings of each member, which `add` makes from the entries of `tree`.
    /// That has all members. It is charged like `all_members`, and copies less.
    pub(crate) fn reply_from_entries(
        &self,
        context: &mut Context<'_>,
        tree: &Tree,
        add: impl Fn(&Context<'_>, &Passed<'_>, &mut Sink<'_, Reply>) -> Result<()>,
    ) -> Result<Vec<Reply>> {
        let (shape, width) = if self.kind == Kind::Hash {
            (Shape::Map, 2)
        } else {
            (Shape::Set, 1)
        };
        let reserved_count = self.prepare_whole_read(context)?;
        let mut sink = context.sink(shape, width as u64 * self.count);
        sink.reserve(width * reserved_count);
        let mut cursor = tree.cursor(context, &[], Direction::Forward)?;
        while let Some(entry) = cursor.pass()? {
            add(context, &entry, &mut sink)?;
        }
        sink.finish()
    }

    /// Adds the name of an entry.
    #[inline]
    pub(crate) fn add_name(
        &self,
        context: &Context<'_>,
        entry: &Passed<'_>,
        sink: &mut Sink<'_, Reply>,
    ) -> Result<()> {
        let start = if self.kind == Kind::SortedSet {
            SCORE_BYTES
        } else {
            HASH_BYTES
        };
        match entry.key.get(start..) {
            Some(name) if name.len() <= NAME_BYTES_MAX => {
                sink.lend(name, || Reply::Bulk(entry.share(name)));
            }
            _ => sink.push(self.name_of(context, entry)?, Reply::Bulk),
        }
        Ok(())
    }

    /// Charges the reply with all members, and returns for how many to reserve memory.
    fn prepare_whole_read(&self, context: &Context<'_>) -> Result<usize> {
        context.charge(self.count.saturating_mul(ROW_WORK))?;
        if !self.is_inline() {
            context.require(self.count, self.row_work_min())?;
        }
        Ok(self.count.min(RESERVED_COUNT_MAX).try_into().unwrap_or(0))
    }

    /// The key of a member's row.
    pub(crate) fn member_key(&self, name: &[u8]) -> Bytes {
        self.row_key(MEMBERS, &key_of(name))
    }

    /// Names and values of all members. They may be expired fields, but were not removed.
    pub(crate) fn members<'a>(&'a self, context: &'a Context<'a>) -> Rows<'a> {
        match self
            .whole_tree()
            .map(|tree| tree.cursor(context, &[], Direction::Forward))
        {
            Some(Ok(cursor)) => Box::new(self.paged_members(context, cursor, None)),
            Some(Err(error)) => Box::new(std::iter::once(Err(error))),
            None => self.members_within(context, 0..HASH_END),
        }
    }

    /// The members whose hash is in `hashes`; all, if they are inline. Not all need be live.
    pub(crate) fn members_within<'a>(
        &'a self,
        context: &'a Context<'a>,
        hashes: Range<u64>,
    ) -> Rows<'a> {
        if self.is_inline() {
            return Box::new(self.inline.rows().map(Ok));
        }
        let paging = self
            .paging
            .as_ref()
            .filter(|_| self.kind != Kind::SortedSet);
        let Some(paging) = paging.filter(|_| hashes.start < HASH_END) else {
            return self.member_rows(context, hashes, &[]);
        };
        let end = (hashes.end < HASH_END).then(|| hash_bytes(hashes.end));
        let paged = match paging
            .tree
            .cursor(context, &hash_bytes(hashes.start), Direction::Forward)
        {
            Ok(cursor) => self.paged_members(context, cursor, end),
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };
        match &paging.rows_from {
            Some(from) => Box::new(paged.chain(self.member_rows(context, hashes, from))),
            None => Box::new(paged),
        }
    }

    /// Whether the member of a hash or set with this key belongs in the tree.
    fn has_entry_at(&self, key: &[u8]) -> bool {
        self.kind != Kind::SortedSet
            && (self.paging.as_ref()).is_some_and(|paging| paging.covers(key))
    }

    /// Writes a member of a hash or set in rows. The caller updates the count.
    fn put_member(&mut self, context: &mut Context<'_>, name: &[u8], value: Bytes) -> Result<()> {
        let key = key_of(name);
        if !self.has_entry_at(&key) {
            return context.put(self.row_key(MEMBERS, &key), with_long_name(name, value));
        }
        let value = self.entry_value(context, &key, name, value)?;
        let work_before = context.work();
        let old = self.tree_mut().replace(context, (&key, &value))?;
        self.limit_charge_of_edit(context, work_before, &key);
        if old.is_some_and(|old| old == IN_ROW) && value != IN_ROW {
            context.delete(self.row_key(MEMBERS, &key))?;
        }
        Ok(())
    }

    #[inline]
    fn limit_charge_of_edit(&self, context: &Context<'_>, work_before: u64, key: &[u8]) {
        if context.has_large_trees(self.kind) {
            context.charge_as_write(work_before, self.prefix.len() + key.len());
        }
    }

    /// The value of a member's entry. If it needs a row too, that is written.
    fn entry_value(
        &self,
        context: &mut Context<'_>,
        key: &[u8],
        name: &[u8],
        value: Bytes,
    ) -> Result<Bytes> {
        if !needs_row(key, &value) {
            return Ok(value);
        }
        self.put_member_row(context, name, value)?;
        Ok(Bytes::from_static(IN_ROW))
    }

    /// The members in rows whose hash is in `hashes`, and whose key is at least `from`.
    fn member_rows<'a>(
        &'a self,
        context: &'a Context<'a>,
        hashes: Range<u64>,
        from: &[u8],
    ) -> Rows<'a> {
        let bound = |hash| match hash {
            HASH_END.. => self.span(MEMBERS).end,
            _ => self.row_key(MEMBERS, &hash_bytes(hash)),
        };
        let start = bound(hashes.start).max(self.row_key(MEMBERS, from));
        let rows = context.scan(start..bound(hashes.end), Direction::Forward);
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

/// What follows the table in the key of a member's row. It is also the key of its entry.
#[inline]
pub(crate) fn key_of(name: &[u8]) -> StackKey {
    StackKey::of_two(&hash_bytes(hash_of(name)), &short_name(name))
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
#[inline]
pub(crate) fn short_name(name: &[u8]) -> Cow<'_, [u8]> {
    if name.len() <= NAME_BYTES_MAX {
        return name.into();
    }
    shortened(name).into()
}

#[cold]
fn shortened(name: &[u8]) -> Vec<u8> {
    [&name[..NAME_BYTES_MAX], &Sha256::digest(name)].concat()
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
