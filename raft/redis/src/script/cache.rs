//! Compiled scripts and the results of libraries' top levels, cached per thread. A hit and a miss give
//! the same result, and in apply the same charge.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use kelp_lua::{Checkpoint, Chunk};
use sha1::{Digest as _, Sha1};

use super::api::Edition;
use super::header::{self, Flags};
use super::register::Registry;
use crate::{Context, Error, Result};

/// Several times the compiled size of all scripts of a large job queue library.
const CACHE_BYTES_MAX: u64 = 16 << 20;
/// About fifty libraries of some dozen functions, or one of several thousand.
pub(super) const TOP_LEVELS_BYTES_MAX: u64 = 8 << 20;
/// The memory of the note that a top level is not kept.
const NOTE_BYTES: u64 = 256;
/// The work of compiling a byte of a source.
pub(super) const COMPILE_WORK: u64 = 16;

type TopLevels = Cache<(Key, Edition), Option<Rc<TopLevel>>>;

thread_local! {
    static CACHE: RefCell<Cache<Key, Rc<Program>>> = RefCell::default();
    static TOP_LEVELS: RefCell<TopLevels> = RefCell::default();
}

/// The state after the top level of a library.
pub(super) struct TopLevel {
    pub(super) checkpoint: Checkpoint,
    pub(super) registry: Registry,
    pub(super) bytes: u64,
}

/// A compiled script or library.
pub(super) struct Program {
    pub(super) digest: Digest,
    pub(super) chunk: Chunk,
    /// `None` for a library, and for a script without a `#!` line.
    pub(super) flags: Option<Flags>,
    source_bytes: u64,
    key: Key,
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
            key,
        });
        CACHE.with_borrow_mut(|cache| {
            cache.insert(key, program.clone(), program.bytes(), CACHE_BYTES_MAX);
        });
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
            if kind == SourceKind::Library && context.is_cached_work_free() {
                return Ok(program);
            }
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

    /// The result of `run` for this library, and whether it was cached.
    pub(super) fn top_level(
        &self,
        edition: Edition,
        run: impl FnOnce() -> Option<TopLevel>,
    ) -> (Option<Rc<TopLevel>>, bool) {
        let key = (self.key, edition);
        if let Some(kept) = TOP_LEVELS.with_borrow(|cache| cache.values.get(&key).cloned()) {
            return (kept, true);
        }
        let kept = run().map(Rc::new);
        let bytes = kept.as_ref().map_or(NOTE_BYTES, |kept| kept.bytes);
        TOP_LEVELS.with_borrow_mut(|cache| {
            cache.insert(key, kept.clone(), bytes, TOP_LEVELS_BYTES_MAX);
        });
        (kept, false)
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

struct Cache<K, T> {
    values: BTreeMap<K, T>,
    /// The keys with their bytes. The oldest comes first.
    order: VecDeque<(K, u64)>,
    bytes: u64,
}

impl<K, T> Default for Cache<K, T> {
    fn default() -> Self {
        Self {
            values: BTreeMap::new(),
            order: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl<K: Copy + Ord, T> Cache<K, T> {
    /// The newest value stays even if it alone is over the bound.
    fn insert(&mut self, key: K, value: T, bytes: u64, bytes_max: u64) {
        self.bytes += bytes;
        while self.bytes > bytes_max
            && let Some((oldest, bytes)) = self.order.pop_front()
        {
            self.values.remove(&oldest);
            self.bytes -= bytes;
        }
        self.order.push_back((key, bytes));
        self.values.insert(key, value);
    }
}

fn cached(key: Key) -> Option<Rc<Program>> {
    CACHE.with_borrow(|cache| cache.values.get(&key).cloned())
}

/// Empties the caches of this thread, and returns the size of the sources that it had compiled.
#[cfg(test)]
pub(super) fn clear() -> u64 {
    TOP_LEVELS.take();
    let programs = CACHE.take().values;
    programs.values().map(|program| program.source_bytes).sum()
}

/// Makes this thread repeat the top levels that it has kept, and returns their number.
#[cfg(test)]
pub(super) fn drop_top_levels() -> usize {
    TOP_LEVELS.with_borrow_mut(|cache| cache.values.values_mut().filter_map(Option::take).count())
}
