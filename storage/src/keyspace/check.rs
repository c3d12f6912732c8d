//! A consistency check of a keyspace's in-memory state.

use std::error::Error;
use std::fmt;

use super::{Keyspace, Sources};
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::version::{LevelsFault, check_levels};

/// A violated invariant of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyspaceFault {
    /// The tables do not form valid levels.
    Levels(&'static str),
    /// A table has a sequence number beyond the last one of its table set.
    Beyond {
        /// The number of the file.
        table: u64,
        /// The newest version in it.
        found: SequenceNumber,
        /// The last number of the set.
        last: SequenceNumber,
    },
    /// A memtable begins before the source below it ends.
    Overlap {
        /// Where it begins.
        start: SequenceNumber,
        /// Where the one below ends.
        below: SequenceNumber,
    },
}

impl fmt::Display for KeyspaceFault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Levels(fault) => out.write_str(fault),
            Self::Beyond { table, found, last } => write!(
                out,
                "table {table} holds number {found}, but its set ends at {last}"
            ),
            Self::Overlap { start, below } => write!(
                out,
                "a memtable begins after number {start}, the source below it ends with {below}"
            ),
        }
    }
}

impl Error for KeyspaceFault {}

impl Keyspace {
    /// Checks the invariants that reads rely on: tables within a deeper level do not overlap, level
    /// 0 is ordered by age, and earlier sources are newer. Does no I/O, and takes time linear in
    /// the number of tables.
    pub fn self_check(&self) -> Result<(), KeyspaceFault> {
        check(&self.sources())
    }
}

fn check(sources: &Sources) -> Result<(), KeyspaceFault> {
    let version = sources.version();
    let tables = || version.tables().map(|(level, table)| (level, table.meta()));
    check_levels(tables()).map_err(|LevelsFault(fault)| KeyspaceFault::Levels(fault))?;
    let last = version.last_sequence();
    for (_, table) in tables() {
        if table.sequence_max > last || table.sequence_min > table.sequence_max {
            return Err(KeyspaceFault::Beyond {
                table: table.number.get(),
                found: table.sequence_max,
                last,
            });
        }
    }
    let starts = sources.memtables().map(|memtable| memtable.start());
    let older = sources.memtables().skip(1);
    let ends_below = older.map(|memtable| memtable.published()).chain([last]);
    match starts.zip(ends_below).find(|(start, below)| start < below) {
        Some((start, below)) => Err(KeyspaceFault::Overlap { start, below }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
