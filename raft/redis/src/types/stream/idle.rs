//! The pending entries of a group by delivery time, for XREADGROUP CLAIM (docs/adr/0082).
//!
//! A group gets this index with its first such call, so other groups do not pay for it.

use std::ops::Range;
use std::time::Duration;

use bytes::{Buf, Bytes};

use super::delivery::Delivery;
use super::record::Stream;
use crate::collection::tree::Tree;
use crate::context::ROW_WORK;
use crate::layout::StackKey;
use crate::{ClaimWait, Context, Direction, Result, StreamId};

/// Passing so many deleted entries costs less than the log entry that removes their keys.
const DELETED_COUNT_MAX: u64 = 16;

/// Invariant: the tree has empty values, and only keys of pending entries. It has the key of each
/// one that is still in its stream.
#[derive(Debug)]
pub(super) struct IdleIndex(pub(super) Tree);

/// A pending entry that is still in its stream.
pub(super) struct IdleEntry {
    pub(super) id: StreamId,
    pub(super) idle_millis: u64,
    pub(super) value: Bytes,
}

/// The delivery time and the id.
pub(super) type IdleKey = [[u8; 8]; 3];

impl IdleIndex {
    /// Writes an index below the `prefix` of a group.
    pub(super) fn create(
        context: &mut Context<'_>,
        prefix: &[u8],
        mut keys: Vec<IdleKey>,
    ) -> Result<Self> {
        context.charge(ROW_WORK * keys.len() as u64)?;
        keys.sort_unstable();
        let entries: Vec<_> = keys
            .iter()
            .map(|key| (key.as_flattened(), &[][..]))
            .collect();
        let mut tree = Tree::new(StackKey::join(&[prefix]));
        tree.put(context, &entries)?;
        Ok(Self(tree))
    }

    pub(super) fn decode(prefix: &[u8], encoded: &[u8]) -> Result<Self> {
        let mut tree = Tree::new(StackKey::join(&[prefix]));
        tree.read(encoded).map(|()| Self(tree))
    }

    /// As in Redis, a released entry counts as delivered at time 0.
    pub(super) fn key_of(delivery: &Delivery) -> IdleKey {
        let at = delivery.consumer().map_or(0, |_| delivery.at);
        [at, delivery.id.millis, delivery.id.sequence].map(u64::to_be_bytes)
    }

    pub(super) fn insert(&mut self, context: &mut Context<'_>, new: &Delivery) -> Result<()> {
        self.0
            .put(context, &[(Self::key_of(new).as_flattened(), &[])])
    }

    pub(super) fn remove(&mut self, context: &mut Context<'_>, old: &Delivery) -> Result<()> {
        let key = Self::key_of(old);
        let key = key.as_flattened();
        if context.rules.prunes_idle_index() && self.0.get(context, key)?.is_none() {
            return Ok(());
        }
        self.0.remove(context, key).map(drop)
    }

    /// Up to `count` entries that are idle for at least `millis_min`, the longest first. If it passes
    /// many that are no longer in the stream, it removes their keys. They stay pending.
    pub(super) fn idle_entries(
        &mut self,
        context: &mut Context<'_>,
        stream: &Stream,
        millis_min: u64,
        count: usize,
    ) -> Result<(Vec<IdleEntry>, ClaimWait)> {
        let mut cursor = self.0.cursor(context, &[], Direction::Forward)?;
        let (mut found, mut wait) = (Vec::new(), ClaimWait::default());
        let (mut deleted, mut rank) = (Vec::<Range<u64>>::new(), 0);
        while found.len() < count
            && let Some(entry) = cursor.pass()?
        {
            let mut key = entry.key;
            let delivered_at = key.try_get_u64()?;
            let idle_millis = context.unix_millis().saturating_sub(delivered_at);
            if idle_millis < millis_min {
                wait.idle_in = Some(Duration::from_millis(millis_min - idle_millis));
                break;
            }
            let id = StreamId::new(key.try_get_u64()?, key.try_get_u64()?);
            match (stream.entries.get(context, id)?, deleted.last_mut()) {
                (Some(value), _) => found.push(IdleEntry {
                    id,
                    idle_millis,
                    value,
                }),
                (None, Some(ranks)) if ranks.end == rank => ranks.end += 1,
                (None, _) => deleted.push(rank..rank + 1),
            }
            rank += 1;
        }
        drop(cursor);
        if rank - found.len() as u64 > DELETED_COUNT_MAX && context.rules.prunes_idle_index() {
            // A staged copy of the stream must notice the new pages.
            context.effects.has_changed_data = true;
            wait.has_updated_index = true;
            for ranks in deleted.into_iter().rev() {
                self.0.remove_ranks(context, ranks)?;
            }
        }
        Ok((found, wait))
    }
}
