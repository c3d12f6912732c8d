//! Compiled scripts, cached per thread. A hit and a miss give the same result and charge.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use kelp_lua::Chunk;
use sha1::{Digest as _, Sha1};

use super::header::{self, Flags};
use crate::{Context, Error, Result};

/// Several times the compiled size of all scripts of a large job queue library.
const CACHE_BYTES_MAX: u64 = 16 << 20;
/// The work of compiling a byte of a source.
pub(super) const COMPILE_WORK: u64 = 16;

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::default();
}

/// A compiled script or library.
pub(super) struct Program {
    pub(super) digest: Digest,
    pub(super) chunk: Chunk,
    /// `None` for a library, and for a script without a `#!` line.
    pub(super) flags: Option<Flags>,
    source_bytes: u64,
}

impl Program {
    /// Compiles a source that a client sent, unless it is cached.
    pub(super) fn new(kind: SourceKind, digest: Digest, source: &[u8]) -> Result<Rc<Self>> {
        let key = (kind, Fingerprint::of(digest, source));
        if let Some(program) = cached(key) {
            return Ok(program);
        }
        let (flags, name, subject) = match kind {
            SourceKind::Script => (
                header::script_flags(source)?,
                "@user_script",
                "script (new function)",
            ),
            SourceKind::Library => (None, "@user_function", "function"),
        };
        let chunk = kelp_lua::compile(header::code(source), name.as_bytes())
            .map_err(|error| Error::new(format!("ERR Error compiling {subject}: {error}")))?;
        let program = Rc::new(Self {
            digest,
            chunk,
            flags,
            source_bytes: source.len() as u64,
        });
        CACHE.with_borrow_mut(|cache| cache.insert(key, program.clone()));
        Ok(program)
    }

    /// The program whose source is in the row `source_key`, which is read only on a miss.
    pub(super) fn stored(
        context: &Context<'_>,
        kind: SourceKind,
        fingerprint: Fingerprint,
        source_key: impl FnOnce() -> Bytes,
    ) -> Result<Rc<Self>> {
        let program = if let Some(program) = cached((kind, fingerprint)) {
            program
        } else {
            let source = context
                .get_for_cache(&source_key())?
                .ok_or(Error::Corrupt("script source"))?;
            Self::new(kind, fingerprint.digest, &source)?
        };
        let may_miss = context
            .recent_programs()
            .borrow_mut()
            .insert((kind, fingerprint), program.bytes());
        context.charge(program.source_bytes * if may_miss { COMPILE_WORK } else { 1 })?;
        Ok(program)
    }

    /// Its size in the cache. A chunk counts each name once, but may hold every occurrence.
    fn bytes(&self) -> u64 {
        self.chunk.bytes() as u64 + self.source_bytes
    }
}

/// The stored programs that the requests of one overlay have run. Any other is charged as a miss.
///
/// The set starts again at half the size of the cache. So a program in it is compiled at most twice,
/// and scripts that push each other out of the cache cannot take more time than they are charged.
#[derive(Debug, Default)]
pub(crate) struct RecentPrograms {
    keys: BTreeSet<Key>,
    bytes: u64,
}

impl RecentPrograms {
    /// Returns whether the program is new to the set.
    fn insert(&mut self, key: Key, bytes: u64) -> bool {
        if self.keys.contains(&key) {
            return false;
        }
        if self.bytes + bytes > CACHE_BYTES_MAX / 2 {
            *self = Self::default();
        }
        self.bytes += bytes;
        self.keys.insert(key)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SourceKind {
    Script,
    Library,
}

/// A SHA-1, which displays in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Digest(pub(super) [u8; 20]);

impl Digest {
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self(Sha1::digest(bytes).into())
    }

    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let mut digest = [0; 20];
        for (index, digit) in <&[u8; 40]>::try_from(text).ok()?.iter().enumerate() {
            let value = u8::try_from(char::from(*digit).to_digit(16)?).ok()?;
            digest[index / 2] = digest[index / 2] << 4 | value;
        }
        Some(Self(digest))
    }

    pub(super) fn take(row: &mut Bytes) -> Result<Self> {
        let mut digest = [0; 20];
        bytes::Buf::try_copy_to_slice(row, &mut digest)?;
        Ok(Self(digest))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|byte| write!(formatter, "{byte:02x}"))
    }
}

/// Identifies a source in the cache. Sources with equal SHA-1 are known, and with that hash alone
/// a replica could run another source than the stored one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fingerprint {
    pub(super) digest: Digest,
    pub(super) checksum: u128,
}

impl Fingerprint {
    pub(super) fn of(digest: Digest, source: &[u8]) -> Self {
        Self {
            digest,
            checksum: xxhash_rust::xxh3::xxh3_128(source),
        }
    }
}

type Key = (SourceKind, Fingerprint);

#[derive(Default)]
struct Cache {
    programs: BTreeMap<Key, Rc<Program>>,
    /// The oldest comes first.
    order: VecDeque<Key>,
    bytes: u64,
}

impl Cache {
    /// The newest program stays even if it alone is over the bound.
    fn insert(&mut self, key: Key, program: Rc<Program>) {
        self.bytes += program.bytes();
        while self.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.programs.remove(&oldest).map_or(0, |old| old.bytes());
        }
        self.order.push_back(key);
        self.programs.insert(key, program);
    }
}

fn cached(key: Key) -> Option<Rc<Program>> {
    CACHE.with_borrow(|cache| cache.programs.get(&key).cloned())
}

/// Empties the cache of this thread, and returns the size of the sources that it had compiled.
#[cfg(test)]
pub(super) fn clear() -> u64 {
    CACHE
        .take()
        .programs
        .values()
        .map(|program| program.source_bytes)
        .sum()
}
