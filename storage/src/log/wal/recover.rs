//! Recovers the write-ahead log at open, distinguishing a torn tail from corruption.
//!
//! Each file header names its predecessor, which forms a chain. All files but the newest must be
//! fully intact. In the newest, the first invalid frame is a torn tail, unless a witness or
//! HARDSTATE proves that it was durable; then the log is corrupt. Nothing is changed until
//! [`Recovery::repair`], and a repair is durable before any later write.
//!
//! Readable data need not be durable: a killed process leaves unsynced data, and a failed sync
//! leaves data that no later sync writes. So data in the newest file that is not proven durable is
//! rewritten and synced before it becomes visible.

mod repair;
pub(crate) mod scan;

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use kelp_seams::mutant;

use super::batch_record::{DecodedBatch, Pieces, decode_keyspaces};
use super::files::WalFile;
use super::format::{self, FileHeader, Predecessor};
use super::queue::RecordLocation;
use super::record::Record;
use crate::base::codec::{FormatFault, short};
use crate::base::error::{Corruption, OpenError};
use crate::base::ids::{KeyspaceId, Lsn};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::disk::vfs::Vfs;
use crate::entries::sequence_number::SequenceNumber;
use crate::log::LogNumber;
use scan::{Boundary, Frame, Scanner, Witness, find_witness, read_header};

/// Receives the records of the log in order.
pub(crate) trait Replay {
    /// Applies a record. An error says why it cannot follow those before it.
    fn apply(
        &mut self,
        log: LogNumber,
        record: Record<'_>,
        location: RecordLocation,
    ) -> Result<(), String>;

    /// Applies a batch of keyspaces that begins at `start`.
    fn apply_batch(&mut self, batch: DecodedBatch, start: Lsn) -> Result<(), String>;

    /// Checks the keyspaces against the sequence numbers recorded at the start of a file.
    fn check_keyspaces(&self, marks: &[(KeyspaceId, SequenceNumber)]) -> Result<(), String>;

    /// After replay, describes the entries that are needed from missing older files, if any.
    fn missing(&self) -> Option<String>;
}

/// The result of reading the log.
pub(crate) struct Recovery {
    directory: PathBuf,
    /// The chain, oldest first.
    pub(crate) files: Vec<WalFile>,
    /// The sequence of the next record.
    pub(crate) next_sequence: u64,
    /// The number of the next file: above all that exist.
    pub(crate) next_file: FileNumber,
    /// The valid length of the newest file; its seal included when it has one.
    newest_length: u64,
    sealed: bool,
    /// How much of the newest file was durable once, by its own frames and by HARDSTATE.
    durable_upto: u64,
    /// Frame boundaries of the newest file, from the last one that its frames prove durable.
    unwitnessed: VecDeque<Boundary>,
    /// Files without needed data, which `repair` deletes.
    leftovers: Vec<PathBuf>,
}

/// Replays all log files in `directory`. `durable` is the durable end recorded in HARDSTATE.
pub(crate) fn read(
    vfs: &dyn Vfs,
    directory: &Path,
    database: DatabaseId,
    durable: Option<(FileNumber, u64)>,
    replay: &mut dyn Replay,
) -> Result<Recovery, OpenError> {
    let found = ListedFiles::list(vfs, directory, database)?;
    let next_file = found.highest.next();
    let chain = found.chain()?;
    let mut recovery = Recovery {
        directory: directory.to_owned(),
        files: Vec::new(),
        next_sequence: 1,
        next_file,
        newest_length: 0,
        sealed: true,
        durable_upto: 0,
        unwitnessed: VecDeque::new(),
        leftovers: chain.leftovers,
    };
    let mut start = Lsn(0);
    for (position, (header, mut file)) in chain.files.iter().cloned().enumerate() {
        file.start = start;
        if position == 0 {
            recovery.next_sequence = header.first_sequence();
        }
        let successor = chain
            .files
            .get(position + 1)
            .and_then(|(next, _)| next.predecessor);
        let end = recovery.read_file(&file, successor, chain.torn_witness, replay)?;
        start = Lsn(start.0 + end);
        recovery.files.push(file);
    }
    recovery.check_durable(durable)?;
    if let Some(missing) = replay.missing() {
        let oldest = chain
            .files
            .first()
            .and_then(|(header, _)| header.predecessor);
        let number = oldest.map_or(FileNumber::new(1), |known| known.number);
        let path = directory.join(number.wal_name());
        return Err(Corruption::new(path, 0, format!("the file is missing: {missing}")).into());
    }
    Ok(recovery)
}

/// Decodes and applies a record.
fn apply(replay: &mut dyn Replay, payload: &[u8], location: RecordLocation) -> Result<(), String> {
    if let Some((log, record)) = Record::decode(payload) {
        replay.apply(log, record, location)
    } else if let Some(batch) = DecodedBatch::decode(payload) {
        replay.apply_batch(batch, location.lsn)
    } else if let Some(marks) = decode_keyspaces(payload) {
        replay.check_keyspaces(&marks)
    } else {
        Err("an intact record cannot be decoded".to_owned())
    }
}

impl Recovery {
    /// Replays one file and returns its valid length.
    fn read_file(
        &mut self,
        file: &WalFile,
        successor: Option<Predecessor>,
        torn_witness: Witness,
        replay: &mut dyn Replay,
    ) -> Result<u64, OpenError> {
        let io = || OpenError::io("read", &file.path);
        let mut scanner = Scanner::new(&*file.file, file.salt, self.next_sequence).map_err(io())?;
        self.unwitnessed.clear();
        let mut pieces = Pieces::default();
        let fault = loop {
            self.note_boundary(&scanner);
            match scanner.next_frame().map_err(io())? {
                Frame::Data => {
                    for (offset, payload) in scanner.records() {
                        let Some((offset, payload)) = pieces.add(offset, payload) else {
                            continue;
                        };
                        let location = RecordLocation {
                            lsn: Lsn(file.start.0 + offset),
                            bytes: short(payload.len()),
                        };
                        let applied = apply(replay, payload, location);
                        applied.map_err(|fault| Corruption::new(&file.path, offset, fault))?;
                    }
                }
                Frame::Sealed => break None,
                Frame::Fault(fault) => break Some(fault),
            }
        };
        let end = scanner.offset;
        self.next_sequence = scanner.next_sequence;
        self.newest_length = end;
        self.sealed = fault.is_none();
        self.note_boundary(&scanner);
        self.durable_upto = scanner.synced_upto;
        if let Some(known) = successor {
            let whole = known.length == end && known.last_sequence + 1 == self.next_sequence;
            if !whole || fault.is_some() {
                let fault = fault.unwrap_or("the file does not end where its successor says");
                return Err(Corruption::new(&file.path, end, fault).into());
            }
        } else if let Some(fault) = fault {
            let witness = find_witness(&*file.file, file.salt, end).map_err(io())?;
            let lost = witness.synced_upto > end || torn_witness.predecessor_durable;
            if lost && !mutant!("truncate_mid_log") {
                return Err(Corruption::new(&file.path, end, fault).into());
            }
            self.durable_upto = self.durable_upto.max(witness.synced_upto);
        }
        Ok(end)
    }

    /// Remembers where a frame begins, and forgets those that a later one proves durable.
    fn note_boundary(&mut self, scanner: &Scanner<'_>) {
        let here = scanner.boundary();
        if self.unwitnessed.back() != Some(&here) {
            self.unwitnessed.push_back(here);
        }
        while self
            .unwitnessed
            .get(1)
            .is_some_and(|next| next.offset <= scanner.synced_upto)
        {
            self.unwitnessed.pop_front();
        }
    }

    /// Checks that the log reaches the durable end recorded in HARDSTATE.
    fn check_durable(&mut self, durable: Option<(FileNumber, u64)>) -> Result<(), OpenError> {
        let Some((number, length)) = durable else {
            return Ok(());
        };
        let newest = self
            .files
            .last()
            .map_or(FileNumber::new(0), |file| file.number);
        let path = self.directory.join(number.wal_name());
        if newest < number {
            return Err(Corruption::new(path, 0, "the file is missing").into());
        }
        if newest == number && self.newest_length < length {
            let fault = format!("the file was durable up to byte {length}");
            return Err(Corruption::new(path, self.newest_length, fault).into());
        }
        if newest == number {
            self.durable_upto = self.durable_upto.max(length);
        }
        Ok(())
    }

    /// The predecessor for the next file's header.
    pub(crate) fn predecessor(&self) -> Option<Predecessor> {
        let newest = self.files.last()?;
        Some(Predecessor {
            number: newest.number,
            length: self.newest_length,
            last_sequence: self.next_sequence - 1,
        })
    }

    /// The proven durable length of the newest file, if it is non-zero and the file is unsealed.
    pub(crate) fn durable_end(&self) -> Option<(FileNumber, u64)> {
        let newest = self.files.last().filter(|_| !self.sealed)?;
        let length = self.durable_upto.min(self.newest_length);
        (length > 0).then_some((newest.number, length))
    }

    pub(crate) fn newest_length(&self) -> u64 {
        self.newest_length
    }

    /// The position after the last valid frame.
    pub(crate) fn end(&self) -> Lsn {
        let start = self.files.last().map_or(Lsn(0), |file| file.start);
        Lsn(start.0 + self.newest_length)
    }
}

/// The files of the log before they are read.
struct ListedFiles {
    directory: PathBuf,
    highest: FileNumber,
    headed: BTreeMap<FileNumber, (FileHeader, WalFile)>,
    /// Files without a valid header, with the evidence from their frames.
    headless: BTreeMap<FileNumber, (PathBuf, Witness)>,
}

struct Chain {
    files: Vec<(FileHeader, WalFile)>,
    leftovers: Vec<PathBuf>,
    /// Evidence from frames in files after the chain whose header was lost.
    torn_witness: Witness,
}

impl ListedFiles {
    fn list(vfs: &dyn Vfs, directory: &Path, database: DatabaseId) -> Result<Self, OpenError> {
        let names = vfs
            .list(directory)
            .map_err(OpenError::io("list", directory))?;
        let mut found = Self {
            directory: directory.to_owned(),
            highest: FileNumber::new(0),
            headed: BTreeMap::new(),
            headless: BTreeMap::new(),
        };
        for number in names
            .iter()
            .filter_map(|name| FileNumber::from_wal_name(name))
        {
            found.highest = found.highest.max(number);
            found.add(vfs, number, database)?;
        }
        Ok(found)
    }

    fn add(
        &mut self,
        vfs: &dyn Vfs,
        number: FileNumber,
        database: DatabaseId,
    ) -> Result<(), OpenError> {
        let path = self.directory.join(number.wal_name());
        let file = vfs.open(&path).map_err(OpenError::io("open", &path))?;
        let salt = Salt::new(database, number);
        match read_header(&*file).map_err(OpenError::io("read", &path))? {
            Ok(header) if header.database != database => {
                return Err(OpenError::ForeignFile { path });
            }
            Ok(header) if header.number != number => {
                return Err(Corruption::new(path, 0, "the header is that of another file").into());
            }
            Ok(header) => {
                let wal_file = WalFile {
                    number,
                    path,
                    file,
                    salt,
                    start: Lsn(0),
                };
                self.headed.insert(number, (header, wal_file));
            }
            Err(FormatFault::Newer(version)) => {
                return Err(OpenError::newer_format(path, version, format::VERSION));
            }
            Err(FormatFault::Damaged) => {
                let witness =
                    find_witness(&*file, salt, 0).map_err(OpenError::io("read", &path))?;
                self.headless.insert(number, (path, witness));
            }
        }
        Ok(())
    }

    /// Follows the chain back from the newest file that has a header.
    fn chain(mut self) -> Result<Chain, OpenError> {
        for (path, witness) in self.headless.values() {
            // A header is written with the first frames; once they were durable, so was it.
            if witness.synced_upto > 0 {
                return Err(Corruption::new(path, 0, "the file header is damaged").into());
            }
        }
        let mut files = Vec::new();
        let newest = self.headed.keys().next_back().copied();
        let mut wanted = newest;
        while let Some(number) = wanted {
            let Some((header, file)) = self.headed.remove(&number) else {
                if let Some((path, _)) = self.headless.get(&number) {
                    return Err(Corruption::new(path, 0, "the file header is damaged").into());
                }
                break;
            };
            wanted = header.predecessor.map(|known| known.number);
            if wanted.is_some_and(|before| before >= number) {
                return Err(Corruption::new(file.path, 0, "the chain of files is broken").into());
            }
            files.push((header, file));
        }
        files.reverse();
        let behind = self.headless.range(newest.unwrap_or(FileNumber::new(0))..);
        let torn_witness = Witness {
            synced_upto: 0,
            predecessor_durable: behind
                .map(|(_, (_, witness))| witness)
                .any(|witness| witness.predecessor_durable),
        };
        let headed = self.headed.into_values().map(|(_, file)| file.path);
        let leftovers = headed
            .chain(self.headless.into_values().map(|(path, _)| path))
            .collect();
        Ok(Chain {
            files,
            leftovers,
            torn_witness,
        })
    }
}
