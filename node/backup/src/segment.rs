//! A segment of the archive: consecutive committed entries, compressed.

use std::fmt;

use bytes::{Buf, BufMut, Bytes, TryGetError};
use kelp_raft::{ArchivedEntries, ChainHash, ClusterId, Revision};
use kelp_storage::{EntryTerm, LogEntry, LogIndex, LogPosition};

use crate::sealed;

const MAGIC: [u8; 4] = *b"KLOG";

/// The most bytes, compressed or not. A writer stops far below, unless one entry has up to 33 MiB.
pub(crate) const BYTES_MAX: usize = 64 << 20;

/// LZ4 cannot expand a byte to more.
const EXPANSION_MAX: usize = 255;

/// Identifies a segment. Names sort by their last revision, so that a listing can start behind one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentName {
    pub(crate) through: Revision,
    pub(crate) after: Revision,
    /// The Unix time of its last entry, in milliseconds.
    pub(crate) time_ms: u64,
}

impl SegmentName {
    pub(crate) fn of(entries: &ArchivedEntries) -> Self {
        Self {
            through: entries.through(),
            after: entries.after,
            time_ms: entries.time_ms,
        }
    }

    /// Reads the name of an object; `None` if it is not that of a segment.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.strip_suffix(".log")?.split('-');
        let mut next = || numbers.next()?.parse().ok();
        let parsed = Self {
            through: Revision::new(next()?),
            after: Revision::new(next()?),
            time_ms: next()?,
        };
        (parsed.to_string() == name).then_some(parsed)
    }

    /// A text that sorts between the segments that end up to `revision`, and the later ones.
    pub(crate) fn bound(revision: Revision) -> String {
        format!("{:020}.", revision.get())
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (through, after) = (self.through.get(), self.after.get());
        write!(formatter, "{through:020}-{after:020}-{}.log", self.time_ms)
    }
}

pub(crate) fn encode(cluster: ClusterId, archived: &ArchivedEntries) -> Vec<u8> {
    let mut plain = Vec::new();
    for entry in &archived.entries {
        let LogPosition { index, term } = entry.position();
        for number in [
            index.get(),
            term.term,
            term.leader,
            entry.payload.len() as u64,
        ] {
            plain.put_u64_le(number);
        }
        plain.put_slice(&entry.payload);
    }
    let mut out = sealed::begin(MAGIC);
    out.put_slice(&cluster.get());
    out.put_u64_le(archived.after.get());
    out.put_u64_le(archived.time_ms);
    out.put_u128_le(archived.chain.map_or(0, ChainHash::get));
    out.put_u64_le(plain.len() as u64);
    out.extend(lz4_flex::compress(&plain));
    sealed::seal(out)
}

pub(crate) fn decode(bytes: &[u8]) -> Result<(ClusterId, ArchivedEntries), &'static str> {
    let body = sealed::unseal(bytes, MAGIC)?;
    decode_body(body).ok().flatten().ok_or("it cannot be read")
}

fn decode_body(mut body: &[u8]) -> Result<Option<(ClusterId, ArchivedEntries)>, TryGetError> {
    let mut cluster = [0; 16];
    body.try_copy_to_slice(&mut cluster)?;
    let (after, time_ms) = (body.try_get_u64_le()?, body.try_get_u64_le()?);
    let (chain, length) = (body.try_get_u128_le()?, body.try_get_u64_le()?);
    let length = usize::try_from(length).ok();
    let length = length.filter(|length| *length <= BYTES_MAX.min(body.len() * EXPANSION_MAX));
    let Some(plain) = length.and_then(|length| lz4_flex::decompress(body, length).ok()) else {
        return Ok(None);
    };
    let (mut plain, mut entries) = (Bytes::from(plain), Vec::new());
    while !plain.is_empty() {
        let index = LogIndex::new(plain.try_get_u64_le()?);
        let (term, leader) = (plain.try_get_u64_le()?, plain.try_get_u64_le()?);
        let length = usize::try_from(plain.try_get_u64_le()?).unwrap_or(usize::MAX);
        if length > plain.len() {
            return Ok(None);
        }
        let (term, payload) = (EntryTerm { term, leader }, plain.split_to(length));
        entries.push(LogEntry {
            index,
            term,
            payload,
        });
    }
    let archived = ArchivedEntries {
        after: Revision::new(after),
        entries,
        time_ms,
        chain: (chain != 0).then_some(ChainHash::new(chain)),
    };
    Ok((!archived.entries.is_empty()).then_some((ClusterId::new(cluster), archived)))
}
