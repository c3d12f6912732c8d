//! Rows that are found and ordered by a name of any length: groups and consumers.

use bytes::Bytes;

use crate::collection::members::{short_name, whole_name, with_long_name};
use crate::context::ROW_WORK;
use crate::layout::{join, prefix_span};
use crate::{Context, Direction, Result};

/// The memory of a decoded group or consumer and of its reply.
const LISTED_WORK: u64 = 12 * ROW_WORK;

/// A row as it was read.
#[derive(Debug, Default)]
pub(super) struct NamedRow {
    pub(super) name: Bytes,
    pub(super) key: Bytes,
    /// Empty for a new row.
    pub(super) value: Bytes,
}

impl NamedRow {
    pub(super) fn new(prefix: &[u8], name: &Bytes) -> Self {
        Self {
            name: name.clone(),
            key: join(&[prefix, &short_name(name)]),
            value: Bytes::new(),
        }
    }

    /// Decodes the `count` rows below `prefix`.
    pub(super) fn all<T>(
        context: &Context<'_>,
        prefix: &Bytes,
        count: u64,
        decode: impl Fn(Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        context.charge(count.saturating_mul(LISTED_WORK))?;
        let rows = (0..count).zip(context.scan(prefix_span(prefix.clone()), Direction::Forward));
        rows.map(|(_, row)| {
            let (key, value) = row?;
            let (name, value) = whole_name(key.slice(prefix.len()..), value)?;
            decode(Self { name, key, value })
        })
        .collect()
    }

    pub(super) fn read(self, context: &Context<'_>) -> Result<Option<Self>> {
        let Some(value) = context.get(&self.key)? else {
            return Ok(None);
        };
        let (name, value) = whole_name(self.name, value)?;
        Ok(Some(Self {
            name,
            value,
            ..self
        }))
    }

    /// Writes the row if its value has changed.
    pub(super) fn write(self, context: &mut Context<'_>, value: Vec<u8>) -> Result<()> {
        if self.value == value {
            return Ok(());
        }
        context.effects.has_changed_data = true;
        context.put(self.key, with_long_name(&self.name, value.into()))
    }
}
