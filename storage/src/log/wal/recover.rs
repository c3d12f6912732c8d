//! Recovers the write-ahead log at open, distinguishing a torn tail from corruption.
//!
//! Each file header names its predecessor, which forms a chain. All files but the newest must be
//! fully intact. In the newest, the first invalid frame is a torn tail, unless a witness or
//! HARDSTATE proves that it was durable; then the log is corrupt. Nothing is changed until
//! [`Recovery::repair`], and a repair is durable before any later write.
//!
//! The newest file may be *early*: begun during the last sync of its predecessor. Then the
//! predecessor may have the torn tail, and the early file is dropped with it.
//!
//! Readable data need not be durable: a killed process leaves unsynced data, and a failed sync
//! leaves data that no later sync writes. So data in the newest file that is not proven durable is
//! rewritten and synced before it becomes visible.

mod chain;
mod repair;
pub(crate) mod scan;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_seams::mutant;

use self::chain::{Chain, ListedFiles, path_of};
use self::scan::{Boundary, Frame, Scanner, Witness, find_witness};
use super::batch_record::{DecodedBatch, Pieces, decode_keyspaces};
use super::files::WalFile;
use super::format::Predecessor;
use super::queue::RecordLocation;
use super::record::Record;
use crate::base::codec::short;
use crate::base::error::{Corruption, OpenError};
use crate::base::ids::{KeyspaceId, Lsn};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::vfs::Vfs;
use crate::entries::sequence_number::SequenceNumber;
use crate::log::LogNumber;

/// So many of the newest files stay open: 4 GiB of log by default. Others are opened for each read.
const KEPT_FILES_MAX: usize = 64;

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
    /// The number of the next file: above all that exist.
    pub(crate) next_file: FileNumber,
    newest: FileEnd,
    /// The end of the file before the newest, if nothing proves it durable.
    before_early: Option<FileEnd>,
    /// Files without needed data, which `repair` deletes.
    leftovers: Vec<PathBuf>,
}

/// How a file ends.
struct FileEnd {
    /// Its valid length; its seal included when it has one.
    length: u64,
    /// The sequence of the next record.
    next_sequence: u64,
    /// Why reading stopped; `None` at the seal.
    fault: Option<&'static str>,
    /// How much of it was durable once, by its own frames and by HARDSTATE.
    durable_upto: u64,
    /// Its frame boundaries, from the last one that its frames prove durable.
    unwitnessed: VecDeque<Boundary>,
}

/// Replays all log files in `directory`. `durable` is the durable end recorded in HARDSTATE.
pub(crate) fn read(
    vfs: &Arc<dyn Vfs>,
    directory: &Path,
    database: DatabaseId,
    durable: Option<(FileNumber, u64)>,
    replay: &mut dyn Replay,
) -> Result<Recovery, OpenError> {
    let found = ListedFiles::list(vfs, directory, database)?;
    let next_file = found.highest.next();
    let mut chain = found.chain(durable.map(|(number, _)| number))?;
    let oldest = chain.files.first().map(|(header, _)| *header);
    let mut recovery = Recovery {
        directory: directory.to_owned(),
        files: Vec::new(),
        next_file,
        newest: FileEnd::before(oldest.map_or(1, |header| header.first_sequence())),
        before_early: None,
        leftovers: std::mem::take(&mut chain.leftovers),
    };
    recovery.read_chain(&chain, replay)?;
    recovery.check_durable(durable)?;
    if let Some(missing) = replay.missing() {
        let before = oldest.and_then(|header| header.predecessor);
        let number = before.map_or(FileNumber::new(1), |known| known.number);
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

impl FileEnd {
    /// The end of all that precedes the record `next_sequence`.
    fn before(next_sequence: u64) -> Self {
        Self {
            length: 0,
            next_sequence,
            fault: None,
            durable_upto: 0,
            unwitnessed: VecDeque::new(),
        }
    }

    /// Replays `file`, which begins with the record `sequence`.
    fn read(file: &WalFile, sequence: u64, replay: &mut dyn Replay) -> Result<Self, OpenError> {
        let path = file.handle.path();
        let io = || OpenError::io("read", path);
        let opened = file.handle.get().map_err(io())?;
        let mut scanner = Scanner::new(&*opened, file.salt, sequence).map_err(io())?;
        let (mut end, mut pieces) = (Self::before(sequence), Pieces::default());
        end.fault = loop {
            end.note_boundary(&scanner);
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
                        applied.map_err(|fault| Corruption::new(path, offset, fault))?;
                    }
                }
                Frame::Sealed => break None,
                Frame::Fault(fault) => break Some(fault),
            }
        };
        end.note_boundary(&scanner);
        (end.length, end.next_sequence) = (scanner.offset, scanner.next_sequence);
        end.durable_upto = scanner.synced_upto;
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

    /// Why this is not the end that a successor has recorded.
    fn mismatch(&self, known: Predecessor) -> Option<&'static str> {
        let is_same = known.length == self.length && known.last_sequence + 1 == self.next_sequence;
        let other = (!is_same).then_some("the file does not end where its successor says");
        self.fault.or(other)
    }

    /// Fails if `file` has lost durable frames. `later` is the evidence of the files after it.
    fn check_torn(&mut self, file: &WalFile, later: Witness) -> Result<(), OpenError> {
        let (Some(fault), handle) = (self.fault, &file.handle) else {
            return Ok(());
        };
        let witness = handle
            .get()
            .and_then(|own| find_witness(&*own, file.salt, self.length));
        let witness = witness.map_err(OpenError::io("read", handle.path()))?;
        let is_lost = witness.synced_upto > self.length || later.predecessor_durable;
        if is_lost && !mutant!("truncate_mid_log") {
            return Err(Corruption::new(handle.path(), self.length, fault).into());
        }
        self.durable_upto = self.durable_upto.max(witness.synced_upto);
        Ok(())
    }
}

impl Recovery {
    fn read_chain(&mut self, chain: &Chain, replay: &mut dyn Replay) -> Result<(), OpenError> {
        for (position, (_, file)) in chain.files.iter().enumerate() {
            let (start, later) = (self.end(), &chain.files[position + 1..]);
            let file = WalFile {
                start,
                ..file.clone()
            };
            if later.len() < KEPT_FILES_MAX {
                let kept = file.handle.keep();
                kept.map_err(OpenError::io("open", file.handle.path()))?;
            }
            let end = FileEnd::read(&file, self.newest.next_sequence, replay)?;
            let before = std::mem::replace(&mut self.newest, end);
            self.files.push(file.clone());
            let Some((successor, next)) = later.first() else {
                self.before_early = (chain.is_newest_early && position > 0).then_some(before);
                return self.newest.check_torn(&file, chain.torn_witness);
            };
            let known = successor.predecessor.expect("the chain follows it");
            match self.newest.mismatch(known) {
                None => {}
                Some(_) if later.len() == 1 && chain.is_newest_early => {
                    self.leftovers.push(path_of(next));
                    return self.newest.check_torn(&file, Witness::default());
                }
                Some(fault) => {
                    return Err(Corruption::new(path_of(&file), self.newest.length, fault).into());
                }
            }
        }
        Ok(())
    }

    /// The sequence of the next record.
    pub(crate) fn next_sequence(&self) -> u64 {
        self.newest.next_sequence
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
        if newest == number && self.newest.length < length {
            let fault = format!("the file was durable up to byte {length}");
            return Err(Corruption::new(path, self.newest.length, fault).into());
        }
        if newest == number {
            self.newest.durable_upto = self.newest.durable_upto.max(length);
        }
        Ok(())
    }

    /// The predecessor for the next file's header.
    pub(crate) fn predecessor(&self) -> Option<Predecessor> {
        let newest = self.files.last()?;
        Some(Predecessor {
            number: newest.number,
            length: self.newest.length,
            last_sequence: self.newest.next_sequence - 1,
        })
    }

    /// The proven durable length of the newest file, if it is non-zero and the file is unsealed.
    pub(crate) fn durable_end(&self) -> Option<(FileNumber, u64)> {
        let newest = self.files.last().filter(|_| self.newest.fault.is_some())?;
        let length = self.newest.durable_upto.min(self.newest.length);
        (length > 0).then_some((newest.number, length))
    }

    pub(crate) fn newest_length(&self) -> u64 {
        self.newest.length
    }

    /// The position after the last valid frame.
    pub(crate) fn end(&self) -> Lsn {
        let start = self.files.last().map_or(Lsn(0), |file| file.start);
        Lsn(start.0 + self.newest.length)
    }
}
