//! Copies values between keys and databases. Rows are copied as they are, whatever the type.

use bytes::Bytes;

use super::Collection;
use crate::layout::{element_prefix, join, prefix_span, put_varint, take_varint};
use crate::stored::{Body, Stored};
use crate::types::hash;
use crate::{Context, Direction, Error, Kind, Result, Row};

/// Reading and writing an element is at least this much work.
const ELEMENT_WORK_MIN: u64 = 1_152;

/// A value that belongs to no key.
pub(crate) struct Image {
    value: Stored,
    /// Its rows, without their prefix.
    rows: Vec<Row>,
}

impl Image {
    /// Reads a key of the current database. One that is far over the budget fails at once.
    pub(crate) fn read(context: &Context<'_>, key: &[u8], value: Stored) -> Result<Self> {
        let rows = match value.rows(context.database, key)? {
            Some((_, count)) if count > context.environment.work_max / ELEMENT_WORK_MIN => {
                return Err(Error::OverBudget);
            }
            Some((prefix, _)) => read_rows(context, &prefix, &[]).collect::<Result<_>>()?,
            None => Vec::new(),
        };
        Ok(Self { value, rows })
    }

    /// Writes it to a key of the current database whose own rows are already deleted.
    pub(crate) fn write(self, context: &mut Context<'_>, key: &Bytes) -> Result<()> {
        let id = context.environment.revision;
        let prefix = element_prefix(context.database, key, id);
        write_rows(context, &prefix, self.rows)?;
        publish(context, key, &self.value, id)
    }
}

/// The rows below `prefix`, starting at `from`. Neither they nor `from` include the prefix.
pub(crate) fn read_rows<'a>(
    context: &'a Context<'_>,
    prefix: &'a Bytes,
    from: &[u8],
) -> impl Iterator<Item = Result<Row>> + 'a {
    let span = join(&[prefix, from])..prefix_span(prefix.clone()).end;
    context
        .scan(span, Direction::Forward)
        .map(|row| row.map(|(key, value)| (key.slice(prefix.len()..), value)))
}

pub(crate) fn write_rows(context: &mut Context<'_>, prefix: &[u8], rows: Vec<Row>) -> Result<()> {
    rows.into_iter()
        .try_for_each(|(rest, value)| context.put(join(&[prefix, &rest]), value))
}

/// Writes the record of a copy whose rows, if it is in rows, were written under `id`.
pub(crate) fn publish(
    context: &mut Context<'_>,
    key: &Bytes,
    stored: &Stored,
    id: u64,
) -> Result<()> {
    let mut value = match &stored.body {
        Body::Whole(body) => stored.with_body(body.clone()),
        Body::Segments(segments) => {
            let segments = segments.copied(id, context.environment.revision);
            return context.write_segments(key, None, segments, stored.deadline);
        }
    };
    let mut rest = value.body.clone();
    if value.kind != Kind::String && take_varint(&mut rest)? != 0 {
        let mut body = Vec::new();
        put_varint(&mut body, id);
        value.body = join(&[&body, &rest]);
    }
    context.write_record(key, None, value.kind, &value.body, value.deadline)?;
    if value.kind == Kind::Hash {
        let collection = Collection::decode(context, key, value)?;
        hash::schedule_expiry(context, &collection)?;
    }
    Ok(())
}
