//! `maxmemory`: the walk that measures live bytes, and the commands that the leader logs.
//!
//! Live bytes are the keys and values of all records, of the rows that they name, and of the global
//! rows. Orphans and the expiry index do not count, because evicting a key does not free them.

mod candidates;
mod survey;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::layout::{ELEMENT, GLOBAL, RECORD, prefix_span, record_key};
use crate::stored::Stored;
use crate::table::commands;
use crate::{
    Class, Context, Deadline, Direction, Error, Event, Reply, Result, Rows, Settings, Span,
    arguments,
};

pub use candidates::{Candidates, Rank};
pub use survey::Survey;

/// A step of a walk reads about this many bytes, which takes milliseconds.
const STEP_BYTES_MAX: u64 = 4 << 20;
/// A row counts as at least this much of a step, so a step has at most 8,192 rows.
const ROW_BYTES_MIN: u64 = 512;

/// In `kelp.evict`, this matches a key however often it was written.
const ANY_REVISION: u64 = u64::MAX;

commands! {
    Server:
    "kelp.evict" -4 [Write Internal] NoKey, Log => evict, "7.2.0"
        "Removes keys that have not changed since they were chosen.";
    "kelp.full" 4 [Write Internal] NoKey, Log => set_full, "7.2.0"
        "Starts or stops refusing commands that add data.";
}

/// A key with its size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SizedKey {
    /// Its database.
    pub database: u8,
    /// The user key.
    pub key: Bytes,
    /// When it was last written.
    pub revision: u64,
    /// When it expires.
    pub deadline: Option<Deadline>,
    /// Its live bytes.
    pub bytes: u64,
}

/// A measurement in bounded steps, all of which must read the same state.
pub struct Walk {
    /// The live bytes so far.
    pub bytes: u64,
    /// What is left to read; the last span is next.
    spans: Vec<Span>,
    /// The collection that owns the last span.
    collection: Option<SizedKey>,
}

impl Default for Walk {
    fn default() -> Self {
        Self {
            bytes: 0,
            spans: [RECORD, GLOBAL]
                .map(|first| prefix_span(vec![first].into()))
                .into(),
            collection: None,
        }
    }
}

impl Walk {
    /// Whether everything is counted.
    pub fn is_complete(&self) -> bool {
        self.spans.is_empty()
    }

    /// Reads the next rows by forward scans, and returns the keys whose size is now known.
    pub fn step<'a>(&mut self, scan: impl Fn(Span) -> Rows<'a>) -> Result<Vec<SizedKey>> {
        self.step_among(&scan, &|_| true)
    }

    /// Like `step`, and neither returns other keys than the wanted ones nor reads their elements.
    pub fn step_among<'a>(
        &mut self,
        scan: &dyn Fn(Span) -> Rows<'a>,
        is_wanted: &dyn Fn(&SizedKey) -> bool,
    ) -> Result<Vec<SizedKey>> {
        let (mut keys, mut read_bytes) = (Vec::new(), 0);
        'spans: while read_bytes < STEP_BYTES_MAX
            && let Some(span) = self.spans.pop()
        {
            for row in scan(span.clone()) {
                let (row, value) = row?;
                let bytes = (row.len() + value.len()) as u64;
                self.bytes += bytes;
                read_bytes += bytes.max(ROW_BYTES_MIN);
                let mut elements = None;
                if let Some(collection) = &mut self.collection {
                    collection.bytes += bytes;
                } else if let [RECORD, database, ..] = row[..] {
                    let (key, value) = (row.slice(2..), Stored::decode(value)?);
                    elements = value.rows(database, &key)?;
                    let sized = SizedKey {
                        database,
                        key,
                        revision: value.revision,
                        deadline: value.deadline,
                        bytes,
                    };
                    match elements {
                        _ if !is_wanted(&sized) => elements = None,
                        Some(_) => self.collection = Some(sized),
                        None => keys.push(sized),
                    }
                }
                if elements.is_some() || read_bytes >= STEP_BYTES_MAX {
                    self.spans.push([&row[..], &[0]].concat().into()..span.end);
                    self.spans
                        .extend(elements.map(|(prefix, _)| prefix_span(prefix)));
                    continue 'spans;
                }
            }
            keys.extend(self.collection.take());
        }
        Ok(keys)
    }
}

/// Which keys a policy evicts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The least recently used.
    Recency,
    /// The least frequently used.
    Frequency,
    /// Any.
    Random,
    /// Those that expire next.
    Deadline,
}

impl Settings {
    /// Whether the policy needs to know which keys are read.
    pub fn ranks_by_use(&self) -> bool {
        matches!(
            self.eviction_order(),
            Some(Order::Recency | Order::Frequency)
        )
    }

    /// Whether the policy allows evicting a key with this deadline.
    pub fn may_evict(&self, deadline: Option<Deadline>) -> bool {
        self.eviction_order().is_some()
            && (deadline.is_some() || self.policy().starts_with("allkeys"))
    }

    /// The start of `kelp.evict` or `kelp.full`, which take effect only under these settings.
    pub fn conditional_command(&self, name: &'static str) -> Vec<Bytes> {
        vec![
            name.into(),
            self.maxmemory.to_string().into(),
            self.policy().into(),
        ]
    }

    fn are_named_by(&self, command: &[Bytes]) -> bool {
        self.maxmemory != 0 && self.conditional_command("")[1..] == command[1..3]
    }
}

/// Whether a row with this key may count as live bytes.
pub fn is_counted(row: &[u8]) -> bool {
    matches!(row.first(), Some(&(RECORD | ELEMENT | GLOBAL)))
}

/// The number that stands for a key in reports of its use.
pub fn key_hash(database: u8, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, database.into())
}

/// What a command that can store any amount is expected to store under this `maxmemory`.
pub fn usual_result_bytes(limit: u64) -> u64 {
    (limit / 1_024).min(64 << 10)
}

/// Saves new settings, and decides `is_full` as far as one step of a walk can.
pub(crate) fn configure(context: &mut Context<'_>, mut settings: Settings) -> Result<Reply> {
    let before = context.environment.settings;
    // Saved first, so that even an empty store has a row that counts.
    let reply = settings.save(context)?;
    if settings.maxmemory == 0 {
        return Ok(reply);
    }
    let mut walk = Walk::default();
    let keys = walk.step(|span| context.scan(span, Direction::Forward))?;
    let is_over = walk.bytes > settings.maxmemory;
    settings.is_full = if walk.is_complete() {
        let evictable = keys.iter().filter(|key| settings.may_evict(key.deadline));
        let evictable_bytes = evictable.map(|key| key.bytes).sum();
        walk.bytes.saturating_sub(evictable_bytes) > settings.maxmemory
    } else {
        let is_relaxed =
            settings.maxmemory > before.maxmemory || settings.policy() != before.policy();
        (is_over && settings.eviction_order().is_none()) || (before.is_full && !is_relaxed)
    };
    settings.save(context)
}

/// `kelp.evict LIMIT POLICY (DATABASE KEY REVISION)...` returns the number of removed keys.
fn evict(context: &mut Context<'_>, command: &[Bytes]) -> Result<Reply> {
    let chosen = command[3..].chunks(3).map(|chosen| match chosen {
        [database, key, revision] => {
            let revision = revision[..].try_into().map_err(|_| Error::syntax())?;
            let database = arguments::database(database)?;
            Ok((database, key, u64::from_be_bytes(revision)))
        }
        _ => Err(Error::syntax()),
    });
    let chosen = chosen.collect::<Result<Vec<_>>>()?;
    if !context.environment.settings.are_named_by(command) {
        return Ok(Reply::Null);
    }
    let mut count = 0;
    for (database, key, revision) in chosen {
        let record = context.get(&record_key(database, key))?;
        if let Some(value) = record.map(Stored::decode).transpose()?
            && context.serves(database, key)
            && [value.revision, ANY_REVISION].contains(&revision)
            && context.environment.settings.may_evict(value.deadline)
            && !context.has_expired(value.deadline)
        {
            context.in_database(database, |context| {
                context.notify(Class::Evicted, "evicted", key);
                context.remove(key, &value)
            })?;
            count += 1;
        }
    }
    context.emit(Event::Evicted { count })?;
    Ok(Reply::count(count))
}

/// `kelp.full LIMIT POLICY 0|1`.
fn set_full(context: &mut Context<'_>, command: &[Bytes]) -> Result<Reply> {
    let mut settings = context.environment.settings;
    if !settings.are_named_by(command) {
        return Ok(Reply::Null);
    }
    settings.is_full = arguments::integer(&command[3])? != 0;
    settings.save(context)
}

#[cfg(test)]
mod tests;
