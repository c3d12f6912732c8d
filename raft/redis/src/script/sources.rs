//! The stored scripts (`docs/formats/redis.md`). A small row says that a script exists, so that
//! running a cached script does not read its source.

use std::rc::Rc;

use bytes::{Buf, Bytes};

use super::cache::{COMPILE_WORK, Digest, Fingerprint, Program, SourceKind};
use crate::layout::{Global, join, prefix_span};
use crate::{Context, Direction, Error, Result};

/// Scripts from EVAL that are kept. Some applications generate a new script for each call.
const RECENT_COUNT_MAX: u64 = 1_000;
/// Their sources together: 1,000 scripts of the size that job queues send.
const RECENT_BYTES_MAX: u64 = 32 << 20;

const TOTALS: u8 = 0;
const PRESENCE: u8 = 1;
const SOURCE: u8 = 2;
const QUEUE: u8 = 3;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Retention {
    Recent,
    UntilFlush,
}

pub(super) fn contains(context: &Context<'_>, digest: Digest) -> Result<bool> {
    Ok(context.get(&key(PRESENCE, &digest.0))?.is_some())
}

pub(super) fn source(context: &Context<'_>, digest: Digest) -> Result<Option<Bytes>> {
    context.get(&key(SOURCE, &digest.0))
}

pub(super) fn find(context: &Context<'_>, digest: Digest) -> Result<Option<Rc<Program>>> {
    let Some(mut row) = context.get(&key(PRESENCE, &digest.0))? else {
        return Ok(None);
    };
    let fingerprint = Fingerprint {
        digest,
        checksum: row.try_get_u128()?,
    };
    let source_key = || key(SOURCE, &digest.0);
    Program::stored(context, SourceKind::Script, fingerprint, source_key).map(Some)
}

/// Compiles a script and stores it. A script that is already kept long enough causes no write.
pub(super) fn store(
    context: &mut Context<'_>,
    source: &Bytes,
    retention: Retention,
) -> Result<Rc<Program>> {
    let digest = Digest::of(source);
    let presence_key = key(PRESENCE, &digest.0);
    if let Some(mut row) = context.get(&presence_key)? {
        let checksum = row.try_get_u128()?;
        if retention == Retention::UntilFlush && !row.is_empty() {
            let mut queue = Queue::load(context)?;
            let position = key(QUEUE, &row);
            let entry = context.get(&position)?;
            queue.remove(context, entry.map(|entry| (position, entry)))?;
            queue.save(context)?;
            context.put(presence_key, join(&[&checksum.to_be_bytes()]))?;
        }
        return Program::new(SourceKind::Script, digest, source);
    }
    context.charge(COMPILE_WORK * source.len() as u64)?;
    let program = Program::new(SourceKind::Script, digest, source)?;
    let checksum = Fingerprint::of(digest, source).checksum;
    let mut row = checksum.to_be_bytes().to_vec();
    if retention == Retention::Recent {
        let mut queue = Queue::load(context)?;
        row.extend(queue.end.to_be_bytes());
        queue.push(context, digest, source.len() as u64)?;
        queue.save(context)?;
    }
    context.put(presence_key, row.into())?;
    context.put(key(SOURCE, &digest.0), source.clone())?;
    Ok(program)
}

pub(super) fn clear(context: &mut Context<'_>) -> Result<()> {
    context.delete_span(prefix_span(Global::Script.key(&[])), 0)
}

fn key(table: u8, rest: &[u8]) -> Bytes {
    Global::Script.key(&[&[table], rest].concat())
}

/// The scripts from EVAL, oldest first.
#[derive(Default)]
struct Queue {
    /// No entry has a lower position. Scans start here, behind the tombstones.
    start: u64,
    end: u64,
    count: u64,
    bytes: u64,
}

impl Queue {
    fn load(context: &Context<'_>) -> Result<Self> {
        let Some(mut row) = context.get(&key(TOTALS, &[]))? else {
            return Ok(Self::default());
        };
        Ok(Self {
            start: row.try_get_u64()?,
            end: row.try_get_u64()?,
            count: row.try_get_u64()?,
            bytes: row.try_get_u64()?,
        })
    }

    fn save(&self, context: &mut Context<'_>) -> Result<()> {
        let row = [self.start, self.end, self.count, self.bytes]
            .map(u64::to_be_bytes)
            .concat();
        context.put(key(TOTALS, &[]), row.into())
    }

    /// Adds a script, and removes the oldest scripts that are beyond the limits.
    fn push(&mut self, context: &mut Context<'_>, digest: Digest, bytes: u64) -> Result<()> {
        let at = |position: u64| key(QUEUE, &position.to_be_bytes());
        context.put(at(self.end), join(&[&digest.0, &bytes.to_be_bytes()]))?;
        self.end += 1;
        self.count += 1;
        self.bytes += bytes;
        while self.count > RECENT_COUNT_MAX || self.bytes > RECENT_BYTES_MAX {
            let oldest = context.first(at(self.start)..at(self.end), Direction::Forward)?;
            let (position, digest) = self.remove(context, oldest)?;
            self.start = position + 1;
            context.delete(key(PRESENCE, &digest.0))?;
            context.delete(key(SOURCE, &digest.0))?;
        }
        Ok(())
    }

    /// Removes an entry, which must exist, and returns its position and script.
    fn remove(
        &mut self,
        context: &mut Context<'_>,
        entry: Option<crate::Row>,
    ) -> Result<(u64, Digest)> {
        let corrupt = || Error::Corrupt("script queue");
        let (key, mut row) = entry.ok_or_else(corrupt)?;
        let position = u64::from_be_bytes(*key.last_chunk().ok_or_else(corrupt)?);
        let digest = Digest::take(&mut row)?;
        self.count = self.count.checked_sub(1).ok_or_else(corrupt)?;
        let bytes = row.try_get_u64()?;
        self.bytes = self.bytes.checked_sub(bytes).ok_or_else(corrupt)?;
        context.delete(key)?;
        Ok((position, digest))
    }
}
