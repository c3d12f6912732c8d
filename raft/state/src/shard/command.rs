//! The body of the log command `shard`, and the reads that prepare one.

use std::ops::Bound;

use bytes::Bytes;
use kelp_redis::Row;
use kelp_redis::shard::SharedTable;
use kelp_storage::Direction;

use super::codec::Codec;
use super::map::{MapChange, ShardMap};
use super::state::is_foreign_row;
use crate::model::{Entry, GroupId, Operation, OperationRef, Revision};
use crate::state::{REDIS, StateError, StateView};

/// A step of the cleanup reads about this much, and deletes at most so many rows. Its apply then
/// takes a few milliseconds.
const CLEANUP_BYTES_MAX: usize = 4 << 20;
const CLEANUP_ROWS_MAX: usize = 4_096;

/// Each can be repeated, and be proposed by any node of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardCommand {
    /// Its reply is the new map, or the cause of a refusal.
    ChangeMap(MapChange),
    /// Has no effect unless its version is newer. Neither has `CopyTable`.
    CopyMap(ShardMap),
    CopyTable {
        table: SharedTable,
        version: Revision,
        rows: Vec<Row>,
    },
    /// Stops serving the slots of a planned child, and has its nodes convert.
    Suspend { child: GroupId },
    /// Deletes foreign rows. It has no effect unless the shard's slots end at `slot_end`, and its
    /// cleanup is at `from`.
    Cleanup {
        slot_end: u16,
        from: Bytes,
        rows: Vec<Bytes>,
        next: Option<Bytes>,
    },
    /// Ends the rejoining of another shard than 0.
    Resume,
}

impl ShardCommand {
    /// Those in a payload of the log, whether or not they have an effect.
    pub fn all_in(payload: &Bytes) -> Vec<Self> {
        let sub_batches = Entry::decode(payload).map_or_default(|entry| entry.sub_batches);
        let commands = sub_batches
            .iter()
            .flat_map(|own| own.commands().map_while(Result::ok));
        let own = commands.filter_map(|command| match OperationRef::decode(&command) {
            Ok(OperationRef::Shard { command }) => Self::decode(command).ok(),
            _ => None,
        });
        own.collect()
    }

    pub fn operation(&self) -> Operation {
        let command = self.encode();
        Operation::Shard { command }
    }
}

impl StateView {
    /// The rows of a shared table. It may read the disk.
    pub fn shared_rows(&self, table: SharedTable) -> Result<Vec<Row>, StateError> {
        let span = table.span();
        let bounds = (Bound::Included(span.start), Bound::Excluded(span.end));
        let rows = self.engine().range(bounds, Direction::Forward);
        Ok(rows.collect::<Result<_, _>>()?)
    }

    /// The next step of the cleanup. It may read the disk.
    ///
    /// Records sort before the rows of collections, so no record ever names deleted rows.
    pub fn next_cleanup(&self) -> Result<Option<ShardCommand>, StateError> {
        let state = self.shard_state()?;
        let Some((served, from)) = state.and_then(|state| Some((state.served(), state.cleanup?)))
        else {
            return Ok(None);
        };
        let end = Bytes::from_static(&[REDIS]);
        let bounds = (Bound::Included(from.clone()), Bound::Excluded(end));
        let (mut rows, mut bytes, mut next) = (Vec::new(), 0, None);
        for row in self.engine().range(bounds, Direction::Forward) {
            let (key, value) = row?;
            if bytes >= CLEANUP_BYTES_MAX || rows.len() == CLEANUP_ROWS_MAX {
                next = Some(key);
                break;
            }
            bytes += key.len() + value.len();
            rows.extend(is_foreign_row(served, &key).then_some(key));
        }
        let slot_end = served.paused_end;
        Ok(Some(ShardCommand::Cleanup {
            slot_end,
            from,
            rows,
            next,
        }))
    }
}
