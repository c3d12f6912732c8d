//! Which file comes next in a pass.

use std::path::PathBuf;
use std::sync::Arc;

use super::small;
use super::store::StoreCheck;
use super::table::TableCheck;
use crate::base::ids::KeyspaceId;
use crate::disk::check::Check;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::vfs::Vfs;
use crate::log::hard_state::HardState;
use crate::log::wal::check::WalCheck;
use crate::log::wal::files::WalFiles;
use crate::tables::catalog::{Catalog, Locked};
use crate::tables::manifest::ManifestCheck;

/// The files of a database, in the order of a pass.
///
/// Files are looked up one at a time by number, so files removed meanwhile are skipped.
pub(crate) struct ScrubFiles {
    parts: ScrubFilesParts,
    position: Position,
    /// Files from these numbers on wait for the next pass, so that every pass ends.
    log_end: FileNumber,
    tables_end: FileNumber,
    /// The tables that this pass has not reached, highest number first.
    tables: Vec<(FileNumber, KeyspaceId)>,
}

/// The parts of a database that the scrub reads.
pub(crate) struct ScrubFilesParts {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) directory: PathBuf,
    pub(crate) database: DatabaseId,
    pub(crate) hard_state: Arc<HardState>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) wal: Arc<WalFiles>,
}

/// The next file to check.
#[derive(Clone, Copy, Debug, Default)]
enum Position {
    #[default]
    Identity,
    HardState,
    Current,
    Manifest,
    /// The log files after this one.
    Log(FileNumber),
    /// The list of tables is to be made.
    TableList,
    Tables,
    End,
}

/// The result of asking for the next file.
pub(super) enum NextFile {
    File(Box<dyn Check>),
    /// A catalog edit is in progress.
    Busy,
    End,
}

impl ScrubFiles {
    pub(crate) fn new(parts: ScrubFilesParts) -> Self {
        Self {
            parts,
            position: Position::default(),
            log_end: FileNumber::new(0),
            tables_end: FileNumber::new(0),
            tables: Vec::new(),
        }
    }

    /// Goes back to the first file.
    pub(super) fn begin_pass(&mut self) {
        self.position = Position::default();
        self.log_end = self.parts.wal.newest();
        self.tables_end = self.parts.catalog.numbers_end();
    }

    pub(super) fn next(&mut self) -> NextFile {
        let first = FileNumber::new(0);
        match self.position {
            Position::Identity => {
                self.position = Position::HardState;
                NextFile::File(small::identity(&self.parts))
            }
            Position::HardState => {
                self.position = Position::Current;
                NextFile::File(small::hard_state(&self.parts))
            }
            Position::Current => {
                self.position = Position::Manifest;
                NextFile::File(small::current(&self.parts))
            }
            Position::Manifest => match self.parts.catalog.manifest_part() {
                Locked::Busy => NextFile::Busy,
                Locked::Got(part) => {
                    self.position = Position::Log(first);
                    match part {
                        Some(part) => NextFile::File(Box::new(ManifestCheck::new(part))),
                        None => self.next(),
                    }
                }
            },
            Position::Log(after) => {
                let closed = self.parts.wal.closed_after(after);
                let Some((file, length)) = closed.filter(|(file, _)| file.number < self.log_end)
                else {
                    self.position = Position::TableList;
                    return self.next();
                };
                self.position = Position::Log(file.number);
                NextFile::File(Box::new(WalCheck::new(file, length)))
            }
            Position::TableList => {
                let Locked::Got(mut tables) = self.parts.catalog.table_numbers() else {
                    return NextFile::Busy;
                };
                tables.retain(|(number, _)| *number < self.tables_end);
                (self.tables, self.position) = (tables, Position::Tables);
                self.table()
            }
            Position::Tables => self.table(),
            Position::End => NextFile::End,
        }
    }

    fn table(&mut self) -> NextFile {
        while let Some(&(number, id)) = self.tables.last() {
            let catalog = &self.parts.catalog;
            let (Locked::Got(table), Locked::Got(store)) =
                (catalog.table(id, number), catalog.store(id))
            else {
                return NextFile::Busy;
            };
            self.tables.pop();
            if let Some(store) = store {
                return NextFile::File(Box::new(StoreCheck::new(store, catalog.space())));
            }
            if let Some(table) = table {
                let path = self.parts.directory.join(number.sstable_name());
                return NextFile::File(Box::new(TableCheck::new(table, path)));
            }
        }
        self.position = Position::End;
        NextFile::End
    }
}
