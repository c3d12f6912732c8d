//! The PEERS file, with the disk positions of the other nodes. Format: `docs/formats/peers.md`.
//!
//! Two slots are written alternately, so that a torn write leaves the previous one intact.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use kelp_state::{Boot, DatabaseId, NodeId};
use kelp_storage::raft::{EntryTerm, LogIndex, LogPosition};
use kelp_storage::seams::{Vfs, VfsFile};
use sha2::{Digest, Sha256};

use super::position::DiskPosition;

const FILE_NAME: &str = "PEERS";
const MAGIC: &[u8; 4] = b"KPRS";
const VERSION: u16 = 1;
const SLOT_BYTES: usize = 4096;
const CHECK_BYTES: usize = 4;
const CHECK_AT: usize = SLOT_BYTES - CHECK_BYTES;
const HEADER_BYTES: usize = 32;
const ENTRY_BYTES: usize = 2 + 8 + 1 + 24;

/// Nodes that are remembered: many more than a cluster has voters.
pub(super) const NODES_MAX: usize = 64;

const _: () = assert!(HEADER_BYTES + NODES_MAX * ENTRY_BYTES <= CHECK_AT);

/// The content of the file.
pub(super) type Known = BTreeMap<NodeId, DiskPosition>;

/// The open file.
///
/// Invariant: the slot that holds the newest content is never the one that is written next.
/// Test: `a_damaged_slot_leaves_the_one_before`.
pub(super) struct PeersFile {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
    database: DatabaseId,
    /// Opened, or made, by the first write.
    file: Option<Arc<dyn VfsFile>>,
    sequence: u64,
}

impl PeersFile {
    /// Reads the file. An unreadable file counts as empty; the only risk is a missed rollback.
    pub(super) fn open(vfs: Arc<dyn Vfs>, directory: &Path, database: DatabaseId) -> (Self, Known) {
        let path = directory.join(FILE_NAME);
        let newest = read(&*vfs, &path, database).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the disk positions of peers");
            None
        });
        let (sequence, known) = newest.unwrap_or_default();
        let file = Self {
            vfs,
            path,
            database,
            file: None,
            sequence,
        };
        (file, known)
    }

    /// Writes `known`, durable when this returns.
    pub(super) fn store(&mut self, known: &Known) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => Arc::clone(file),
            None => self.create()?,
        };
        let sequence = self.sequence + 1;
        file.write_at(&encode(sequence, self.database, known), offset(sequence))?;
        file.sync_data()?;
        // Only after the sync: after a failure, the next write must go to the same slot.
        self.sequence = sequence;
        Ok(())
    }

    fn create(&mut self) -> io::Result<Arc<dyn VfsFile>> {
        let file = if self.vfs.exists(&self.path)? {
            self.vfs.open(&self.path)?
        } else {
            self.vfs.create(&self.path)?
        };
        let length = u64::try_from(2 * SLOT_BYTES).expect("two pages");
        if file.len()? < length {
            file.allocate(length)?;
            file.sync_all()?;
            if let Some(directory) = self.path.parent() {
                self.vfs.sync_dir(directory)?;
            }
        }
        Ok(Arc::clone(self.file.insert(file)))
    }
}

fn offset(sequence: u64) -> u64 {
    sequence % 2 * u64::try_from(SLOT_BYTES).expect("a page")
}

/// The newest content. `None` without a file or an intact slot, as after a torn first write.
fn read(vfs: &dyn Vfs, path: &Path, database: DatabaseId) -> io::Result<Option<(u64, Known)>> {
    if !vfs.exists(path)? {
        return Ok(None);
    }
    let file = vfs.open(path)?;
    let mut newest: Option<(u64, Known)> = None;
    for slot in 0..2 {
        let mut bytes = vec![0; SLOT_BYTES];
        let mut done = 0;
        while done < bytes.len() {
            let start = offset(slot) + u64::try_from(done).expect("a page");
            match file.read_at(&mut bytes[done..], start)? {
                0 => break,
                count => done += count,
            }
        }
        if let Some(found) = decode(&bytes, database)
            && newest.as_ref().is_none_or(|newest| newest.0 < found.0)
        {
            newest = Some(found);
        }
    }
    Ok(newest)
}

fn encode(sequence: u64, database: DatabaseId, known: &Known) -> Vec<u8> {
    let count = known.len().min(NODES_MAX);
    let mut slot = Vec::with_capacity(SLOT_BYTES);
    slot.put_slice(MAGIC);
    slot.put_u16_le(VERSION);
    slot.put_u16_le(u16::try_from(count).expect("the limit is small"));
    slot.put_u64_le(sequence);
    slot.put_slice(database.as_bytes());
    for (node, position) in known.iter().take(count) {
        slot.put_u16_le(node.get());
        slot.put_u64_le(position.boot.get());
        slot.put_u8(u8::from(position.last.is_some()));
        let last = position.last;
        slot.put_u64_le(last.map_or(0, |last| last.index.get()));
        slot.put_u64_le(last.map_or(0, |last| last.term.term));
        slot.put_u64_le(last.map_or(0, |last| last.term.leader));
    }
    slot.resize(CHECK_AT, 0);
    slot.extend_from_slice(&check_of(&slot));
    slot
}

/// The checksum: a truncated SHA-256 of the content.
fn check_of(content: &[u8]) -> [u8; CHECK_BYTES] {
    let hash = Sha256::digest(content);
    std::array::from_fn(|index| hash[index])
}

/// The sequence and the content of an intact slot of this database.
fn decode(slot: &[u8], database: DatabaseId) -> Option<(u64, Known)> {
    let (content, check) = slot.split_at_checked(CHECK_AT)?;
    if check != check_of(content) {
        return None;
    }
    let mut content = content.strip_prefix(MAGIC)?;
    let (version, count) = (content.get_u16_le(), content.get_u16_le());
    let sequence = content.get_u64_le();
    let content = content.strip_prefix(database.as_bytes())?;
    if version != VERSION || usize::from(count) > NODES_MAX {
        return None;
    }
    let entries = content.as_chunks().0.iter().take(count.into());
    Some((sequence, entries.map(decode_entry).collect()))
}

fn decode_entry(entry: &[u8; ENTRY_BYTES]) -> (NodeId, DiskPosition) {
    let mut entry = entry.as_slice();
    let node = NodeId::new(entry.get_u16_le());
    let boot = Boot::new(entry.get_u64_le());
    let has_last = entry.get_u8() != 0;
    let index = LogIndex::new(entry.get_u64_le());
    let term = EntryTerm {
        term: entry.get_u64_le(),
        leader: entry.get_u64_le(),
    };
    let last = has_last.then_some(LogPosition { index, term });
    (node, DiskPosition { boot, last })
}

/// For fuzzers: decodes arbitrary bytes as a slot, both unchanged and with a corrected checksum.
pub(crate) fn read_any_slot(bytes: &[u8]) {
    let database = DatabaseId::from_bytes([7; 16]);
    let mut checked = bytes.to_vec();
    checked.resize(CHECK_AT, 0);
    checked.extend_from_slice(&check_of(&checked));
    for slot in [bytes, &checked] {
        if let Some((sequence, known)) = decode(slot, database) {
            let again = encode(sequence, database, &known);
            assert_eq!(decode(&again, database), Some((sequence, known)));
        }
    }
}

#[cfg(test)]
mod tests;
