//! A segment of the archive: consecutive committed entries, compressed.

use std::fmt;

use bytes::{Buf, BufMut, Bytes, TryGetError};
use kelp_raft::ArchivedEntries;
use kelp_state::{ChainHash, ClusterId, Epoch, GroupId, Position, Revision};
use kelp_storage::raft::{EntryTerm, LogEntry, LogIndex, LogPosition};

use crate::frame;

const MAGIC: [u8; 4] = *b"KLOG";

/// The most bytes, compressed or not. A writer stops far below, unless one entry has up to 33 MiB.
pub(crate) const BYTES_MAX: usize = 64 << 20;

/// LZ4 cannot expand a byte to more.
const EXPANSION_MAX: usize = 255;

/// The bytes of an encoded epoch.
const EPOCH_BYTES: usize = 32;

/// The contents of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) cluster: ClusterId,
    /// Its shard, and the newest epoch after its last entry. With them it has version 2.
    pub(crate) history: Option<(GroupId, Epoch)>,
    pub(crate) archived: ArchivedEntries,
}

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

    /// Whether it has the entry after `revision`.
    pub(crate) fn continues(self, revision: Revision) -> bool {
        self.after <= revision && revision < self.through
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

impl Segment {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let archived = &self.archived;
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
        let mut out = frame::begin(MAGIC, if self.history.is_some() { 2 } else { 1 });
        out.put_slice(&self.cluster.get());
        if let Some((shard, epoch)) = self.history {
            out.put_u32_le(shard.get());
            epoch.encode_into(&mut out);
        }
        out.put_u64_le(archived.after.get());
        out.put_u64_le(archived.time_ms);
        out.put_u128_le(archived.chain.map_or(0, ChainHash::get));
        out.put_u64_le(plain.len() as u64);
        out.extend(lz4_flex::block::compress(&plain));
        frame::finish(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        let (version, body) = frame::open(bytes, MAGIC, 2)?;
        decode_body(version, body)
            .ok()
            .flatten()
            .ok_or("it cannot be read")
    }

    /// The position after its last entry. A segment of version 1 is of the `shard` that has it.
    pub(crate) fn position(&self, shard: GroupId) -> Position {
        let (own, epoch) = self.history.unzip();
        let mut position =
            Position::new(self.cluster, own.unwrap_or(shard), self.archived.through());
        (position.chain, position.epoch) = (self.archived.chain, epoch);
        position
    }
}

/// Those of `segments` that continue `revision` without a gap. They are sorted by their ends.
pub(crate) fn chain(
    mut revision: Revision,
    segments: &[SegmentName],
) -> impl Iterator<Item = SegmentName> {
    let later = &segments[segments.partition_point(|own| own.through <= revision)..];
    later.iter().copied().filter(move |segment| {
        let continues = segment.continues(revision);
        if continues {
            revision = segment.through;
        }
        continues
    })
}

fn decode_body(version: u16, mut body: &[u8]) -> Result<Option<Segment>, TryGetError> {
    let mut cluster = [0; 16];
    body.try_copy_to_slice(&mut cluster)?;
    let mut history = None;
    if version >= 2 {
        let (shard, mut epoch) = (GroupId::new(body.try_get_u32_le()?), [0; EPOCH_BYTES]);
        body.try_copy_to_slice(&mut epoch)?;
        history = Epoch::decode(&epoch).ok().map(|epoch| (shard, epoch));
    }
    let (after, time_ms) = (body.try_get_u64_le()?, body.try_get_u64_le()?);
    let (chain, length) = (body.try_get_u128_le()?, body.try_get_u64_le()?);
    let length = usize::try_from(length).ok();
    let length = length.filter(|length| *length <= BYTES_MAX.min(body.len() * EXPANSION_MAX));
    let Some(plain) = length.and_then(|length| lz4_flex::block::decompress(body, length).ok())
    else {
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
    Ok((!archived.entries.is_empty()).then_some(Segment {
        cluster: ClusterId::new(cluster),
        history,
        archived,
    }))
}
