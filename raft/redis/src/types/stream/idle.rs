//! The pending entries of a group by delivery time, for XREADGROUP CLAIM (docs/adr/0082).
//!
//! A group gets this index with its first such call, so other groups do not pay for it.

use bytes::{Buf, Bytes};

use super::delivery::Delivery;
use super::record::Stream;
use crate::collection::tree::Tree;
use crate::context::ROW_WORK;
use crate::layout::StackKey;
use crate::{Context, Direction, Result, StreamId};

/// Invariant: the tree has one key for each pending entry, and empty values.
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
        self.0
            .remove(context, Self::key_of(old).as_flattened())
            .map(drop)
    }

    /// Up to `count` entries that are idle for at least `millis_min`, the longest first.
    pub(super) fn idle_entries(
        &self,
        context: &Context<'_>,
        stream: &Stream,
        millis_min: u64,
        count: usize,
    ) -> Result<Vec<IdleEntry>> {
        let mut cursor = self.0.cursor(context, &[], Direction::Forward)?;
        let mut found = Vec::new();
        while found.len() < count
            && let Some(entry) = cursor.pass()?
        {
            let mut key = entry.key;
            let idle_millis = context.unix_millis().saturating_sub(key.try_get_u64()?);
            if idle_millis < millis_min {
                break;
            }
            let id = StreamId::new(key.try_get_u64()?, key.try_get_u64()?);
            let value = stream.entries.get(context, id)?;
            found.extend(value.map(|value| IdleEntry {
                id,
                idle_millis,
                value,
            }));
        }
        Ok(found)
    }
}
