//! The messages that XADD with IDMP remembers, so that a retry adds no second entry (docs/adr/0098).
//!
//! Each producer has a ring of its last messages, in which a new one replaces the oldest. Expired
//! messages stay until then, and do not count. A new producer removes a few whose messages have all
//! expired. Like groups, all this changes without a new revision of the record.

mod copy;

use std::ops::RangeInclusive;

use bytes::Bytes;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::group::{UNCHANGED_SINCE, note_change};
use super::record::Stream;
use crate::arguments::{integer, is};
use crate::layout::{join, prefix_span, put_varint, take_count, take_varint};
use crate::{Context, Direction, Error, MessageImage, Reply, Result, StreamId};

pub(super) use copy::LiveProducer;

const TABLE: u8 = 11;
/// The parts of that table.
const TOTALS: u8 = 0;
const PRODUCERS: u8 = 1;
const MESSAGES: u8 = 2;
/// The parts of the messages of a producer.
const BY_SLOT: u8 = 0;
const BY_HASH: u8 = 1;

/// The settings of a stream that has had no XCFGSET: the duration in seconds, and the size.
pub(crate) const DEFAULT_LIMITS: (u64, u64) = (SECONDS.default, SLOTS.default);

/// The limits and defaults of Redis.
const SECONDS: Setting = Setting {
    option: "IDMP-DURATION",
    unit: "seconds",
    allowed: 1..=86_400,
    default: 100,
};
const SLOTS: Setting = Setting {
    option: "IDMP-MAXSIZE",
    unit: "entries",
    allowed: 1..=10_000,
    default: 100,
};

/// A new producer checks so many others. Where producers come and go, about one in this number is
/// then expired.
const CHECKED_PRODUCERS: usize = 4;

type Hash = [u8; 16];

pub(super) fn xcfgset(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let stream = Stream::open(context, &arguments[1])?.ok_or(Error::no_such_key())?;
    if let [option, producer, id, entry] = &arguments[2..]
        && is(option, "IDMP-RECORD")
    {
        let image = MessageImage {
            producer: producer.clone(),
            id: id.clone(),
            entry: StreamId::parse(entry)?,
        };
        Producers::open(context, &stream)?.restore(context, image)?;
        return Ok(Reply::ok());
    }
    let (mut seconds, mut slot_count) = (None, None);
    for option in arguments[2..].chunks(2) {
        match option {
            [name, value] if is(name, SECONDS.option) => SECONDS.read(value, &mut seconds)?,
            [name, value] if is(name, SLOTS.option) => SLOTS.read(value, &mut slot_count)?,
            _ => return Err(Error::syntax()),
        }
    }
    if seconds.or(slot_count).is_none() {
        return Err(Error::of("ERR At least one parameter must be specified"));
    }
    let mut producers = Producers::open(context, &stream)?;
    let limits = (
        seconds.unwrap_or(producers.seconds),
        slot_count.unwrap_or(producers.slot_count),
    );
    producers.set_limits(context, limits)?;
    Ok(Reply::ok())
}

pub(super) fn xidmprecord(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (producer, id, entry) = (
        &arguments[2],
        &arguments[3],
        StreamId::parse(&arguments[4])?,
    );
    if producer.is_empty() {
        return Err(Error::of("ERR producer ID must be non-empty"));
    }
    if id.is_empty() {
        return Err(Error::of("ERR idempotent ID must be non-empty"));
    }
    let stream = Stream::open(context, &arguments[1])?.ok_or(Error::no_such_key())?;
    if stream.entries.get(context, entry)?.is_none() {
        return Err(Error::of("ERR No such message in stream"));
    }
    let message = Message::new(producer.clone(), id.clone());
    let mut producers = Producers::open(context, &stream)?;
    match producers.entry_of(context, &message)? {
        None => producers.remember(context, &message, entry)?,
        Some(earlier) if earlier == entry => {}
        Some(_) => {
            return Err(Error::of(
                "ERR IID already exists for this producer with a different stream ID",
            ));
        }
    }
    Ok(Reply::ok())
}

/// The arguments of IDMP, or without an id those of IDMPAUTO.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) producer: &'a Bytes,
    pub(super) id: Option<&'a Bytes>,
}

impl Request<'_> {
    /// Without an id, the pairs in `fields` identify the message.
    pub(super) fn message(self, context: &Context<'_>, fields: &[Bytes]) -> Result<Message> {
        /// The work of the hash of a pair. The command has paid for its bytes.
        const PAIR_WORK: u64 = 16;
        let id = if let Some(id) = self.id {
            id.clone()
        } else {
            context.charge(PAIR_WORK * (fields.len() / 2) as u64)?;
            automatic_id(fields)
        };
        Ok(Message::new(self.producer.clone(), id))
    }
}

/// The id that IDMPAUTO gives an entry with these names and values, in any order of the pairs. It
/// equals that of Redis, so a retry is also recognised after a move between the two.
pub fn automatic_id(fields: &[Bytes]) -> Bytes {
    let (mut sums, mut xors) = ([0_u64; 2], [0_u64; 2]);
    for [name, value] in fields.as_chunks().0 {
        let mut hasher = Xxh3::new();
        for part in [name, &(name.len() as u64).to_le_bytes()[..], value] {
            hasher.update(part);
        }
        let hash = hasher.digest128().to_le_bytes();
        for (index, half) in hash.as_chunks().0.iter().enumerate() {
            sums[index] = sums[index].wrapping_add(u64::from_le_bytes(*half));
            xors[index] ^= u64::from_le_bytes(*half);
        }
    }
    let halves = [
        sums[0] ^ xors[1].rotate_left(1),
        sums[1] ^ xors[0].rotate_left(1),
    ];
    halves.map(u64::to_le_bytes).concat().into()
}

/// A message with its names, which only copies read.
pub(super) struct Message {
    producer: Bytes,
    id: Bytes,
    hashes: Hashes,
}

/// What identifies a message in keys. Its size does not depend on the names.
#[derive(Clone, Copy)]
struct Hashes {
    producer: Hash,
    id: Hash,
}

impl Message {
    fn new(producer: Bytes, id: Bytes) -> Self {
        let hashes = Hashes {
            producer: hash(&producer),
            id: hash(&id),
        };
        Self {
            producer,
            id,
            hashes,
        }
    }
}

/// The producers of one stream, with its settings and counters.
pub(super) struct Producers {
    prefix: Bytes,
    unchanged_key: Bytes,
    /// False until the stream first uses IDMP or XCFGSET.
    is_stored: bool,
    seconds: u64,
    slot_count: u64,
    added_count: u64,
    duplicate_count: u64,
}

impl Producers {
    pub(super) fn open(context: &Context<'_>, stream: &Stream) -> Result<Self> {
        let mut producers = Self {
            prefix: stream.collection.row_key(TABLE, &[]),
            unchanged_key: stream.collection.row_key(UNCHANGED_SINCE, &[]),
            is_stored: false,
            seconds: SECONDS.default,
            slot_count: SLOTS.default,
            added_count: 0,
            duplicate_count: 0,
        };
        if let Some(mut row) = context.get(&producers.key(&[&[TOTALS]]))? {
            producers.is_stored = true;
            producers.seconds = SECONDS.take(&mut row)?;
            producers.slot_count = SLOTS.take(&mut row)?;
            producers.added_count = take_count(&mut row)?;
            producers.duplicate_count = take_count(&mut row)?;
        }
        Ok(producers)
    }

    /// The entry that a message has added, if it is still remembered.
    pub(super) fn entry_of(
        &self,
        context: &Context<'_>,
        message: &Message,
    ) -> Result<Option<StreamId>> {
        let found = self.find(context, message.hashes)?;
        Ok(found
            .filter(|found| !self.has_expired(context, found.at))
            .map(|found| found.entry))
    }

    pub(super) fn count_duplicate(mut self, context: &mut Context<'_>) -> Result<()> {
        self.duplicate_count += 1;
        self.save(context)
    }

    /// Other limits than the present ones delete all messages.
    fn set_limits(&mut self, context: &mut Context<'_>, limits: (u64, u64)) -> Result<()> {
        if limits != (self.seconds, self.slot_count) {
            let rows = self.key(&[&[PRODUCERS]])..self.key(&[&[MESSAGES + 1]]);
            context.delete_span(rows, 0)?;
            (self.seconds, self.slot_count) = limits;
        } else if self.is_stored {
            return Ok(());
        }
        self.save(context)
    }

    /// Adds a message that has no `entry_of`.
    pub(super) fn remember(
        &mut self,
        context: &mut Context<'_>,
        message: &Message,
        entry: StreamId,
    ) -> Result<()> {
        let now = context.environment.asked_at;
        self.remember_since(context, message, entry, now)
    }

    fn remember_since(
        &mut self,
        context: &mut Context<'_>,
        named: &Message,
        entry: StreamId,
        at: u64,
    ) -> Result<()> {
        let message = named.hashes;
        let producer_key = self.key(&[&[PRODUCERS], &message.producer]);
        let Ring {
            count, newest_at, ..
        } = if let Some(row) = context.get(&producer_key)? {
            Ring::decode(row)?
        } else {
            self.remove_expired_after(context, &producer_key)?;
            Ring::default()
        };
        if let Some(number) = count.checked_sub(self.slot_count) {
            let (id, _) = self.slot(context, &message.producer, number)?;
            let oldest = Hashes {
                id: hash(&id),
                ..message
            };
            // If it has expired and was sent again, the row belongs to a later slot.
            if self
                .find(context, oldest)?
                .is_some_and(|found| found.number == number)
            {
                context.delete(self.message_key(oldest))?;
            }
        }
        // The times in a ring must not fall, because `live_count` bisects them.
        let at = newest_at.max(at);
        let slot = join(&[&varints(&[at]), &named.id]);
        context.put(self.slot_key(&message.producer, count), slot)?;
        context.put(
            self.message_key(message),
            varints(&[count, at, entry.millis, entry.sequence]),
        )?;
        context.put(
            producer_key,
            join(&[&varints(&[count + 1, at]), &named.producer]),
        )?;
        self.added_count += 1;
        self.save(context)
    }

    /// The fields of XINFO STREAM. Clients that are older than IDMP refuse unknown fields, so only a
    /// stream that uses it has them.
    pub(super) fn describe(&self, context: &Context<'_>) -> Result<Vec<(&'static str, Reply)>> {
        if !self.is_stored {
            return Ok(Vec::new());
        }
        let (mut producer_count, mut message_count) = (0, 0);
        for producer in self.live(context)? {
            producer_count += 1;
            message_count += self.live_count(context, &producer.hash, producer.ring.count)?;
        }
        let fields = [
            ("idmp-duration", self.seconds),
            ("idmp-maxsize", self.slot_count),
            ("pids-tracked", producer_count),
            ("iids-tracked", message_count),
            ("iids-added", self.added_count),
            ("iids-duplicates", self.duplicate_count),
        ];
        Ok(fields
            .map(|(name, count)| (name, Reply::count(count)))
            .into())
    }

    fn save(&mut self, context: &mut Context<'_>) -> Result<()> {
        self.is_stored = true;
        let totals = [
            self.seconds,
            self.slot_count,
            self.added_count,
            self.duplicate_count,
        ];
        context.effects.has_changed_data = true;
        context.put(self.key(&[&[TOTALS]]), varints(&totals))?;
        note_change(context, self.unchanged_key.clone())
    }

    /// Checks the producers that follow a new one. They are ordered by hash, so that is a random choice.
    fn remove_expired_after(&self, context: &mut Context<'_>, new_key: &Bytes) -> Result<()> {
        let all = prefix_span(self.key(&[&[PRODUCERS]]));
        let after = context.scan(new_key.clone()..all.end, Direction::Forward);
        let before = context.scan(all.start..new_key.clone(), Direction::Forward);
        let rows = after
            .chain(before)
            .take(CHECKED_PRODUCERS)
            .collect::<Result<Vec<_>>>()?;
        for (key, value) in rows {
            let ring = Ring::decode(value)?;
            if self.has_expired(context, ring.newest_at) {
                let messages = prefix_span(self.key(&[&[MESSAGES], last_hash(&key)?]));
                context.delete_span(messages, 2 * ring.count.min(self.slot_count))?;
                context.delete(key)?;
            }
        }
        Ok(())
    }

    /// The messages that have not expired, of a producer that has sent `count` and whose last has not.
    fn live_count(&self, context: &Context<'_>, producer: &Hash, count: u64) -> Result<u64> {
        let (mut low, mut high) = (
            count.saturating_sub(self.slot_count),
            count.saturating_sub(1),
        );
        while low < high {
            let middle = low.midpoint(high);
            if self.has_expired(context, self.slot(context, producer, middle)?.1) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(count - low)
    }

    fn has_expired(&self, context: &Context<'_>, at: u64) -> bool {
        at.saturating_add(1_000 * self.seconds) <= context.environment.asked_at
    }

    fn find(&self, context: &Context<'_>, message: Hashes) -> Result<Option<Remembered>> {
        let Some(mut row) = context.get(&self.message_key(message))? else {
            return Ok(None);
        };
        Ok(Some(Remembered {
            number: take_count(&mut row)?,
            at: take_varint(&mut row)?,
            entry: StreamId::take(&mut row)?,
        }))
    }

    /// The id and the time of a message that is in the ring.
    fn slot(&self, context: &Context<'_>, producer: &Hash, number: u64) -> Result<(Bytes, u64)> {
        let mut row = context
            .get(&self.slot_key(producer, number))?
            .ok_or(CORRUPT)?;
        let at = take_varint(&mut row)?;
        Ok((row, at))
    }

    fn slot_key(&self, producer: &Hash, number: u64) -> Bytes {
        self.key(&[
            &[MESSAGES],
            producer,
            &[BY_SLOT],
            &varints(&[number % self.slot_count]),
        ])
    }

    fn message_key(&self, message: Hashes) -> Bytes {
        self.key(&[&[MESSAGES], &message.producer, &[BY_HASH], &message.id])
    }

    fn key(&self, parts: &[&[u8]]) -> Bytes {
        join(&[&self.prefix, &parts.concat()])
    }
}

const CORRUPT: Error = Error::Corrupt("stream producer");

/// The row of a producer. Times are those of the replicated clock.
#[derive(Default)]
struct Ring {
    /// The messages that it has added.
    count: u64,
    newest_at: u64,
    name: Bytes,
}

impl Ring {
    fn decode(mut row: Bytes) -> Result<Self> {
        Ok(Self {
            count: take_count(&mut row)?,
            newest_at: take_varint(&mut row)?,
            name: row,
        })
    }
}

/// The row of a message.
struct Remembered {
    /// How many its producer has added before it.
    number: u64,
    at: u64,
    entry: StreamId,
}

/// An option of XCFGSET.
struct Setting {
    option: &'static str,
    unit: &'static str,
    allowed: RangeInclusive<u64>,
    default: u64,
}

impl Setting {
    fn read(&self, text: &[u8], value: &mut Option<u64>) -> Result<()> {
        let Self {
            option,
            unit,
            allowed,
            ..
        } = self;
        if value.is_some() {
            return Err(Error::new(format!("ERR {option} specified multiple times")));
        }
        *value = u64::try_from(integer(text)?)
            .ok()
            .filter(|number| allowed.contains(number));
        if value.is_none() {
            let (lowest, highest) = (allowed.start(), allowed.end());
            return Err(Error::new(format!(
                "ERR {option} must be between {lowest} and {highest} {unit}"
            )));
        }
        Ok(())
    }

    fn take(&self, row: &mut Bytes) -> Result<u64> {
        Some(take_varint(row)?)
            .filter(|number| self.allowed.contains(number))
            .ok_or(CORRUPT)
    }
}

fn hash(name: &[u8]) -> Hash {
    xxh3_128(name).to_be_bytes()
}

fn last_hash(key: &[u8]) -> Result<&Hash> {
    key.last_chunk().ok_or(CORRUPT)
}

fn varints(numbers: &[u64]) -> Bytes {
    let mut out = Vec::new();
    for number in numbers {
        put_varint(&mut out, *number);
    }
    out.into()
}
