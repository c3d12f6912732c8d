//! The part of a collection that is in pages, and the moves of members between pages and rows.
//!
//! Each member is in one place. For a hash or a set, one key divides them: lower ones are entries of
//! the tree, the others are rows. A conversion in either direction only moves that key, so every step
//! leaves a complete collection. A sorted set has rows for names, and only its order is in the tree.

use bytes::{Buf, Bytes};
use kelp_seams::mutant;

use super::Collection;
use super::members::{HASH_BYTES, MEMBERS, NAME_BYTES_MAX, hash_bytes, hash_of, short_name};
use super::tree::{Cursor, Entry, Passed, Tree};
use crate::layout::{
    StackKey, copied, join, put_sized, put_varint, sized_bytes, take_sized, take_slice,
    take_varint, varint_bytes,
};
use crate::{Context, Direction, Error, Kind, Result, Row};

/// The value of an entry whose member also has a row, which holds the real value.
pub(super) const IN_ROW: &[u8] = &[0xFF];
/// A longer value is in a row, so that a page has several entries.
const ENTRY_VALUE_BYTES_MAX: usize = 256;
/// A step of a conversion ends after this many bytes.
pub(crate) const STEP_BYTES_MAX: usize = 1 << 20;
/// A collection that is too large for pages moves this many members to rows for each new one.
const MOVES_PER_NEW_MEMBER: u64 = 8;
/// A set moves none once its request has used this part of the budget: all of them would exceed it.
const SHED_BUDGET_DIVISOR: u64 = 8;
/// The bytes of a score at the start of a sorted set's keys.
pub(super) const SCORE_BYTES: usize = 8;

const BAD_ENTRY: Error = Error::Corrupt("entry of a page");

/// The end of the record of a collection that has pages.
#[derive(Clone, Debug)]
pub(crate) struct Paging {
    pub(crate) tree: Tree,
    /// Members of a hash or set are rows from this key on. With `None`, all are in the tree.
    pub(super) rows_from: Option<Bytes>,
    /// The revision of the last step of maintenance, which changes rows under the record's old revision.
    pub(super) maintained_at: u64,
}

impl Paging {
    #[inline]
    pub(super) fn new(prefix: StackKey) -> Self {
        Self {
            tree: Tree::new(prefix),
            rows_from: None,
            maintained_at: 0,
        }
    }

    /// Takes its state from the result of `encode_into`.
    pub(super) fn read(&mut self, mut bytes: &[u8]) -> Result<()> {
        self.maintained_at = take_varint(&mut bytes)?;
        self.rows_from = match bytes.try_get_u8()? {
            0 => None,
            1 => Some(copied(take_slice(&mut bytes)?)),
            _ => return Err(Error::Corrupt("collection")),
        };
        self.tree.read(bytes)
    }

    /// The length of what `encode_into` appends.
    pub(super) fn encoded_bytes(&self) -> usize {
        let rows_from_bytes = 1 + self.rows_from.as_deref().map_or(0, sized_bytes);
        varint_bytes(self.maintained_at) + rows_from_bytes + self.tree.encoded_bytes()
    }

    pub(super) fn encode_into(&self, out: &mut Vec<u8>) {
        put_varint(out, self.maintained_at);
        out.push(self.rows_from.is_some().into());
        if let Some(key) = &self.rows_from {
            put_sized(out, key);
        }
        self.tree.encode_into(out);
    }

    /// Whether the member of a hash or set with this key belongs in the tree.
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        self.rows_from.as_ref().is_none_or(|from| key < from)
    }
}

/// Whether a member of a hash or set needs a row besides its entry. `stored` is that row's value.
pub(super) fn needs_row(key: &[u8], stored: &[u8]) -> bool {
    key.len() > HASH_BYTES + NAME_BYTES_MAX
        || stored.len() > ENTRY_VALUE_BYTES_MAX
        || stored == IN_ROW
}

/// The value of a sorted set's entry. For a shortened name it is the hash, which leads to the row.
pub(crate) fn order_value(name: &[u8]) -> Bytes {
    if name.len() <= NAME_BYTES_MAX {
        return Bytes::new();
    }
    Bytes::copy_from_slice(&hash_bytes(hash_of(name)))
}

/// The entries of rows, for [`Tree::put`].
pub(crate) fn entries_of(rows: &[Row]) -> Vec<Entry<'_>> {
    rows.iter()
        .map(|(key, value)| (&key[..], &value[..]))
        .collect()
}

impl Collection {
    /// The tree, which is added if there is none. The collection is in rows.
    pub(crate) fn tree_mut(&mut self) -> &mut Tree {
        &mut self.paging_mut().tree
    }

    pub(crate) fn tree(&self) -> Option<&Tree> {
        self.paging.as_ref().map(|paging| &paging.tree)
    }

    /// The tree, if it has an entry for every member.
    pub(crate) fn whole_tree(&self) -> Option<&Tree> {
        self.tree().filter(|tree| tree.count() == self.count)
    }

    /// The revision at which its rows last changed without a change of its value; 0 if never.
    pub(crate) fn maintained_at(&self) -> u64 {
        (self.paging.as_ref()).map_or(0, |paging| paging.maintained_at)
    }

    /// The name of the member of an entry.
    #[inline]
    pub(crate) fn name_of(&self, context: &Context<'_>, entry: &Passed<'_>) -> Result<Bytes> {
        let is_sorted = self.kind == Kind::SortedSet;
        let start = if is_sorted { SCORE_BYTES } else { HASH_BYTES };
        let short = entry.key.get(start..).ok_or(BAD_ENTRY)?;
        if short.len() <= NAME_BYTES_MAX {
            return Ok(entry.share(short));
        }
        let hash = if is_sorted {
            entry.value
        } else {
            &entry.key[..start]
        };
        let row = context.get(&self.row_key(MEMBERS, &join(&[hash, short])))?;
        take_sized(&mut row.ok_or(BAD_ENTRY)?)
    }

    /// The name and value of the member of an entry.
    #[inline]
    pub(crate) fn member_of(&self, context: &Context<'_>, entry: &Passed<'_>) -> Result<Row> {
        let name = self.name_of(context, entry)?;
        let value = match self.kind {
            Kind::SortedSet => entry.share(&entry.key[..SCORE_BYTES]),
            _ if entry.value == IN_ROW => self.member_row(context, entry.key)?.ok_or(BAD_ENTRY)?,
            _ => entry.share(entry.value),
        };
        Ok((name, value))
    }

    /// The members of the entries that `cursor` passes, until a key is at least `end`.
    pub(super) fn paged_members<'a>(
        &'a self,
        context: &'a Context<'a>,
        mut cursor: Cursor<'a>,
        end: Option<[u8; HASH_BYTES]>,
    ) -> impl Iterator<Item = Result<Row>> + 'a {
        std::iter::from_fn(move || match cursor.pass().transpose()? {
            Ok(entry) if end.is_some_and(|end| *entry.key >= end[..]) => None,
            Ok(entry) => Some(self.member_of(context, &entry)),
            Err(error) => Some(Err(error)),
        })
    }

    /// Whether the row of a member with this value is left over from a detached page of a sorted set.
    #[inline]
    pub(super) fn is_detached(
        &self,
        context: &Context<'_>,
        name: &[u8],
        score: &[u8],
    ) -> Result<bool> {
        match self.tree().filter(|tree| tree.has_detached()) {
            Some(tree) => Ok(tree
                .get(context, &join(&[score, &short_name(name)]))?
                .is_none()),
            None => Ok(false),
        }
    }

    /// Deletes the row of a member whose entry has left the order of a sorted set. The row stays if
    /// the member has been added again.
    pub(crate) fn delete_row_of_entry(
        &self,
        context: &mut Context<'_>,
        (position, hash): &Row,
    ) -> Result<()> {
        let (score, short) = position.split_at_checked(SCORE_BYTES).ok_or(BAD_ENTRY)?;
        let key = match &hash[..] {
            [] => join(&[&hash_bytes(hash_of(short)), short]),
            hash => join(&[hash, short]),
        };
        // A row with another score belongs to another entry.
        if self.member_row(context, &key)?.as_deref() != Some(score) {
            return Ok(());
        }
        match self.tree().ok_or(BAD_ENTRY)?.get(context, position)? {
            Some(_) => Ok(()),
            None => context.delete(self.row_key(MEMBERS, &key)),
        }
    }

    /// Whether members of a hash or set are rows, and few enough to move into pages. The gap to the
    /// limit of pages keeps a collection of about that size from moving back and forth.
    pub(super) fn has_rows_to_convert(&self, paged_count_max: u64) -> bool {
        self.count <= paged_count_max - paged_count_max / 8
            && (self.paging.as_ref()).is_none_or(|paging| paging.rows_from.is_some())
    }

    /// Moves up to `count_max` members of a hash or set from rows into the tree, and counts them.
    pub(super) fn convert_rows(
        &mut self,
        context: &mut Context<'_>,
        count_max: usize,
    ) -> Result<usize> {
        let mut span = self.span(MEMBERS);
        if let Some(from) = self
            .paging
            .as_ref()
            .and_then(|paging| paging.rows_from.as_ref())
        {
            span.start = self.row_key(MEMBERS, from);
        }
        let (mut rows, mut bytes, mut next) = (Vec::new(), 0, None);
        for row in context.scan(span, Direction::Forward) {
            let (key, stored) = row?;
            if rows.len() == count_max || bytes >= STEP_BYTES_MAX {
                next = Some(self.rest_of(&key));
                break;
            }
            bytes += key.len() + stored.len();
            rows.push((self.rest_of(&key), stored));
        }
        for (key, stored) in &mut rows {
            if needs_row(key, stored) {
                *stored = Bytes::from_static(IN_ROW);
            } else {
                context.delete(self.row_key(MEMBERS, key))?;
            }
        }
        if mutant!("conversion_skips_a_member") {
            next = next.map(|key| join(&[&key, &[0]]));
        }
        let paging = self.paging_mut();
        paging.rows_from = next;
        paging.tree.put(context, &entries_of(&rows))?;
        Ok(rows.len())
    }

    /// Moves the last entries of a hash or set into rows if it is too large for pages.
    pub(super) fn shed_entries(&mut self, context: &mut Context<'_>) -> Result<()> {
        let Some(tree) = self
            .tree()
            .filter(|_| self.count > context.paged_count_max_of(self.kind))
        else {
            return Ok(());
        };
        if context.has_large_trees(self.kind)
            && context.work() > context.environment.work_max / SHED_BUDGET_DIVISOR
        {
            return Ok(());
        }
        let ranks = tree.count().saturating_sub(MOVES_PER_NEW_MEMBER)..tree.count();
        let mut rows = Vec::new();
        if !ranks.is_empty() {
            let mut cursor = tree.cursor_at(context, ranks.start, Direction::Forward)?;
            while let Some(entry) = cursor.pass()? {
                rows.push((entry.share(entry.key), entry.share(entry.value)));
            }
        }
        let paging = self.paging_mut();
        paging.rows_from = rows.first().map(|(key, _)| key.clone());
        paging.tree.remove_ranks(context, ranks.clone())?;
        if ranks.start == 0 {
            self.paging = None;
        }
        let mut moved = rows.into_iter().filter(|(_, value)| value != IN_ROW);
        moved.try_for_each(|(key, value)| context.put(self.row_key(MEMBERS, &key), value))
    }

    pub(super) fn paging_mut(&mut self) -> &mut Paging {
        debug_assert!(!self.is_inline(), "an inline collection has no pages");
        self.paging
            .get_or_insert_with(|| Paging::new(self.prefix.clone()))
    }
}
