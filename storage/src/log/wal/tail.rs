//! Follows the write-ahead log that another process writes. Writes nothing.
//!
//! A frame that is not intact is usually still being written. It is corruption only if it stays so
//! *after* proof was seen that it is complete: a witness, or the header of a later file. Files may
//! be missing between two that were read, because the writer removes flushed ones; the caller finds
//! a real loss by the sequence numbers of the keyspaces.

use std::io;
use std::io::ErrorKind::{InvalidInput, ReadOnlyFilesystem};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::batch_record::{DecodedBatch, Pieces, decode_keyspaces};
use super::format::{self, FileHeader, Predecessor};
use super::record::Record;
use super::recover::scan::{
    Boundary, Frame, Scanner, Witness, find_near_witness, find_witness, is_early, read_header,
};
use crate::base::codec::FormatFault;
use crate::base::error::{Corruption, MISSING, OpenError};
use crate::base::ids::KeyspaceId;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::disk::vfs::{Vfs, VfsFile};
use crate::entries::sequence_number::SequenceNumber;

/// A position in the log.
pub(crate) struct WalTail {
    vfs: Arc<dyn Vfs>,
    directory: PathBuf,
    database: DatabaseId,
    /// `None` until a file was found.
    current: Option<TailFile>,
}

/// A record about keyspaces. Those of logs are passed over.
pub(crate) enum TailRecord {
    Batch(DecodedBatch),
    /// The last sequence number of each keyspace at the start of a file.
    Marks(Vec<(KeyspaceId, SequenceNumber)>),
}

/// How far to look for proof that the log continues after a frame that is not intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// Up to the zeros of the unused space.
    Near,
    /// In the whole file and in the directory, as recovery does.
    Everywhere,
}

type Receiver<'a> = &'a mut dyn FnMut(TailRecord);

/// A file and how far it was read.
struct TailFile {
    header: FileHeader,
    path: PathBuf,
    file: Arc<dyn VfsFile>,
    salt: Salt,
    /// After the last frame with records. A frame without may be a witness, which is overwritten.
    resume: Boundary,
    /// After the last intact frame.
    end: u64,
    /// Why the last read stopped; `None` at the seal.
    fault: Option<&'static str>,
    /// Whether records were passed on since the last sync.
    needs_sync: bool,
    pieces: Pieces,
}

impl WalTail {
    /// A position before the oldest file.
    pub(crate) fn new(vfs: Arc<dyn Vfs>, directory: &Path, database: DatabaseId) -> Self {
        Self {
            vfs,
            directory: directory.to_owned(),
            database,
            current: None,
        }
    }

    /// Goes back to before the oldest file.
    pub(crate) fn rewind(&mut self) {
        self.current = None;
    }

    /// Passes on the new records, at least those written before this call. After an error, the next
    /// call continues behind the records that were passed on.
    pub(crate) fn read(&mut self, search: Search, receiver: Receiver<'_>) -> Result<(), OpenError> {
        if let Some(current) = &mut self.current {
            current.read(receiver)?;
            if current.fault.is_some() && search == Search::Near {
                return self.check_end(search, receiver);
            }
        }
        for next in self.later_files(search)?.into_iter().rev() {
            if let Some(current) = &mut self.current {
                current.read(receiver)?;
                // A power cut may have torn the file before an early one, which recovery then drops.
                if current.fault.is_some() && next.is_early()? {
                    break;
                }
                if !current.leads_to(next.header.predecessor)? {
                    return Err(self.replaced());
                }
            }
            self.current.insert(next).read(receiver)?;
        }
        self.check_end(search, receiver)
    }

    /// Checks that the log was read up to `length` of file `number`, which was durable before.
    pub(crate) fn check_reaches(&self, number: FileNumber, length: u64) -> Result<(), Corruption> {
        match &self.current {
            Some(current) if (current.header.number, current.end) >= (number, length) => Ok(()),
            Some(current) if current.header.number == number => {
                Err(self.corruption(format!("the file was durable up to byte {length}")))
            }
            _ => Err(Corruption::new(self.path(number), 0, MISSING)),
        }
    }

    /// A fault at this position.
    pub(crate) fn corruption(&self, fault: String) -> Corruption {
        match &self.current {
            Some(current) => Corruption::new(&current.path, current.end, fault),
            None => Corruption::new(&self.directory, 0, fault),
        }
    }

    /// Checks that the place where reading stopped is the end of the log.
    fn check_end(&mut self, search: Search, receiver: Receiver<'_>) -> Result<(), OpenError> {
        let Some(current) = self.current.as_mut().filter(|file| file.fault.is_some()) else {
            return Ok(());
        };
        let exists = self.vfs.exists(&current.path);
        let exists = exists.map_err(OpenError::io("look for", &current.path))?;
        let witness = search.witness(&*current.file, current.salt, current.end);
        let witness = witness.map_err(OpenError::io("read", &current.path))?;
        if !exists || witness.synced_upto > current.end {
            current.read(receiver)?;
        }
        match current.fault {
            Some(fault) if witness.synced_upto > current.end => {
                Err(Corruption::new(&current.path, current.end, fault).into())
            }
            // The writer removes only sealed files.
            Some(_) if !exists || current.has_shrunk()? => Err(self.replaced()),
            _ => Ok(()),
        }
    }

    /// The chain of files after the current one, newest first.
    fn later_files(&self, search: Search) -> Result<Vec<TailFile>, OpenError> {
        let current = self.current.as_ref().map(|file| file.header.number);
        let is_later = |number: &FileNumber| Some(*number) > current;
        let names = self.vfs.list(&self.directory);
        let names = names.map_err(OpenError::io("list", &self.directory))?;
        let numbers = names
            .iter()
            .filter_map(|name| FileNumber::from_wal_name(name));
        let mut numbers: Vec<_> = numbers.filter(is_later).collect();
        numbers.sort();
        let mut found = self.last_begun(&mut numbers, search)?;
        let mut chain = Vec::new();
        while let Some(file) = found.take() {
            let before = file.header.predecessor.map(|known| known.number);
            if before >= Some(file.header.number) {
                return Err(Corruption::new(file.path, 0, "the chain of files is broken").into());
            }
            chain.push(file);
            if let Some(number) = before.filter(is_later)
                && let Some(file) = self.open(number)?
            {
                found = match self.begun(number, file) {
                    // A power cut may also have lost its header.
                    Err(OpenError::Corruption(_)) if chain.len() == 1 && chain[0].is_early()? => {
                        numbers.retain(|listed| *listed <= number);
                        chain.clear();
                        self.last_begun(&mut numbers, search)?
                    }
                    begun => Some(begun?),
                };
            }
        }
        Ok(chain)
    }

    /// Takes `numbers` from the end until one is that of a file with a header.
    fn last_begun(
        &self,
        numbers: &mut Vec<FileNumber>,
        search: Search,
    ) -> Result<Option<TailFile>, OpenError> {
        while let Some(number) = numbers.pop() {
            if let Some(file) = self.open_if_begun(number, search)? {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }

    /// Opens a file that may be only preallocated.
    fn open_if_begun(
        &self,
        number: FileNumber,
        search: Search,
    ) -> Result<Option<TailFile>, OpenError> {
        let Some(file) = self.open(number)? else {
            return Ok(None);
        };
        let io = || OpenError::io("read", self.path(number));
        if read_header(&*file).map_err(io())? == Err(FormatFault::Damaged) {
            let witness = search.witness(&*file, Salt::new(self.database, number), 0);
            if witness.map_err(io())?.synced_upto == 0 {
                return Ok(None);
            }
        }
        self.begun(number, file).map(Some)
    }

    /// `None` if the writer has removed the file.
    fn open(&self, number: FileNumber) -> Result<Option<Arc<dyn VfsFile>>, OpenError> {
        let path = self.path(number);
        match self.vfs.open_to_read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some).map_err(OpenError::io("open", path)),
        }
    }

    /// The start of a file whose header is known to be written.
    fn begun(&self, number: FileNumber, file: Arc<dyn VfsFile>) -> Result<TailFile, OpenError> {
        let path = self.path(number);
        let header = match read_header(&*file).map_err(OpenError::io("read", &path))? {
            Ok(header) if header.database != self.database => {
                return Err(OpenError::ForeignFile { path });
            }
            Ok(header) if header.number == number => header,
            Ok(_) | Err(FormatFault::Damaged) => {
                return Err(Corruption::new(path, 0, "the file header is damaged").into());
            }
            Err(FormatFault::Newer(found)) => {
                return Err(OpenError::newer_format(path, found, format::VERSION));
            }
        };
        let resume = Boundary::first(&header);
        Ok(TailFile {
            header,
            path,
            file,
            salt: Salt::new(self.database, number),
            resume,
            end: resume.offset,
            fault: Some("the file was not read"),
            needs_sync: false,
            pieces: Pieces::default(),
        })
    }

    fn path(&self, number: FileNumber) -> PathBuf {
        self.directory.join(number.wal_name())
    }

    fn replaced(&self) -> OpenError {
        let directory = self.directory.clone();
        OpenError::Replaced { directory }
    }
}

impl Search {
    fn witness(self, file: &dyn VfsFile, salt: Salt, from: u64) -> io::Result<Witness> {
        match self {
            Self::Near => find_near_witness(file, salt, from),
            Self::Everywhere => find_witness(file, salt, from),
        }
    }
}

impl TailFile {
    /// Passes on the new records and syncs them, so that a power cut takes none back.
    fn read(&mut self, receiver: Receiver<'_>) -> Result<(), OpenError> {
        self.read_frames(receiver)?;
        if self.needs_sync {
            match self.file.sync_data() {
                // Nothing is unwritten on read-only media, which report one of these two.
                Err(error) if matches!(error.kind(), ReadOnlyFilesystem | InvalidInput) => {}
                synced => synced.map_err(OpenError::io("sync", &self.path))?,
            }
            self.needs_sync = false;
        }
        Ok(())
    }

    /// Passes on the records up to the seal or the first frame that is not intact.
    fn read_frames(&mut self, receiver: Receiver<'_>) -> Result<(), OpenError> {
        if self.fault.is_none() {
            return Ok(());
        }
        let file = Arc::clone(&self.file);
        let scanner = Scanner::resumed(&*file, self.salt, self.resume);
        let mut scanner = scanner.map_err(OpenError::io("read", &self.path))?;
        loop {
            let frame = scanner.next_frame();
            let frame = frame.map_err(|error| OpenError::io("read", &self.path)(error))?;
            self.end = scanner.offset;
            match frame {
                Frame::Data if scanner.next_sequence == self.resume.next_sequence => {}
                Frame::Data => {
                    self.decode(&scanner)?.into_iter().for_each(&mut *receiver);
                    self.resume = scanner.boundary();
                    self.needs_sync = true;
                }
                Frame::Sealed => {
                    self.fault = None;
                    return Ok(());
                }
                Frame::Fault(fault) => {
                    self.fault = Some(fault);
                    return Ok(());
                }
            }
        }
    }

    /// The records that the scanner's last frame completes.
    fn decode(&mut self, scanner: &Scanner<'_>) -> Result<Vec<TailRecord>, Corruption> {
        let mut records = Vec::new();
        for (offset, payload) in scanner.records() {
            let Some((offset, payload)) = self.pieces.add(offset, payload) else {
                continue;
            };
            if let Some(batch) = DecodedBatch::decode(payload) {
                records.push(TailRecord::Batch(batch));
            } else if let Some(marks) = decode_keyspaces(payload) {
                records.push(TailRecord::Marks(marks));
            } else if Record::decode(payload).is_none() {
                let fault = "an intact record cannot be decoded";
                return Err(Corruption::new(&self.path, offset, fault));
            }
            // Frees the pieces of a large batch.
            self.pieces = Pieces::default();
        }
        Ok(records)
    }

    fn is_early(&self) -> Result<bool, OpenError> {
        is_early(&*self.file, self.salt).map_err(OpenError::io("read", &self.path))
    }

    /// Whether the later file that names `predecessor` continues what was read here.
    fn leads_to(&self, predecessor: Option<Predecessor>) -> Result<bool, OpenError> {
        let (number, last_sequence) = (self.header.number, self.resume.next_sequence - 1);
        let continues =
            |known: &Predecessor| known.number >= number && known.last_sequence >= last_sequence;
        let Some(known) = predecessor.filter(continues) else {
            return Ok(false);
        };
        if self.has_shrunk()? {
            return Ok(false);
        }
        let ends_elsewhere = known.number == number
            && (known.length, known.last_sequence) != (self.end, last_sequence);
        let mismatch = ends_elsewhere.then_some("the file does not end where its successor says");
        match self.fault.or(mismatch) {
            Some(fault) => Err(Corruption::new(&self.path, self.end, fault).into()),
            None => Ok(true),
        }
    }

    /// Whether records that were read are cut off. Recovery does so if a failed sync lost them.
    fn has_shrunk(&self) -> Result<bool, OpenError> {
        let length = self.file.len();
        let length = length.map_err(OpenError::io("measure", &self.path))?;
        Ok(length < self.resume.offset)
    }
}
