//! Reads keys page by page with ordinary commands, from Kelp or from the source.
//!
//! Each key has a stack of steps. A round sends the next step of all keys in one request.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelp_redis::rdb::{Decoder, RdbError, unseal};
use kelp_redis::{Kind, Reply};

use super::Result;
use super::expiry::Hold;
use super::fingerprint::{Fingerprint, STRING_PAGE_BYTES, hash};
use super::importer::named;
use super::server::{
    BATCH_BYTES, Command, Server, command, is_unknown_command, labelled, number, string, strings,
    unexpected, unsigned,
};
use crate::redis_call::is_gone;

/// Keys that are read together. Memory holds one page of each.
pub(super) const KEYS_PER_ROUND: usize = 512;
/// The elements of a key's first page. Pages double while the replies of a round are small.
const PAGE_COUNT_FIRST: u64 = 16;
/// A page of this many elements blocks the source for a few milliseconds.
const PAGE_COUNT_MAX: u64 = 8_192;

/// The fingerprints of keys. `hold` is given if the server has delayed expiry times.
pub(super) fn fingerprints(
    server: &mut dyn Server,
    database: u8,
    keys: &[Bytes],
    hold: Option<Hold>,
    now: u64,
) -> Result<Vec<Fingerprint>> {
    let original = |time| hold.map_or(time, |hold| hold.original(time));
    let finish = |reader: Reader| {
        let mut found = reader.found;
        let base = if found.is_expiry_estimated { now } else { 0 };
        found.expires_at = found.expires_at.map(|time| original(base + time));
        for (name, time) in reader.field_expiries {
            found.add_field_expiry(&name, original(time));
        }
        found
    };
    let readers = read(server, database, keys)?.into_iter();
    Ok(readers.map(finish).collect())
}

/// For each hash, the fields that have an expiry time.
pub(super) fn field_expiries(
    server: &mut dyn Server,
    database: u8,
    keys: &[Bytes],
) -> Result<Vec<Vec<(Bytes, u64)>>> {
    let readers = read(server, database, keys)?.into_iter();
    Ok(readers.map(|reader| reader.field_expiries).collect())
}

fn read(server: &mut dyn Server, database: u8, keys: &[Bytes]) -> Result<Vec<Reader>> {
    let start = |key: &Bytes| Reader {
        key: key.clone(),
        steps: vec![Step::Type, Step::ExpiryTime],
        page_count: PAGE_COUNT_FIRST,
        ..Reader::default()
    };
    let mut readers: Vec<_> = keys.iter().map(start).collect();
    loop {
        let round: Vec<_> = readers
            .iter_mut()
            .filter_map(|reader| Some((reader.steps.pop()?, reader)))
            .collect();
        if round.is_empty() {
            return Ok(readers);
        }
        let commands: Vec<_> = round
            .iter()
            .map(|(step, reader)| reader.command(step))
            .collect();
        let replies = server.run(database, &commands)?;
        let is_small = replies.iter().map(Reply::bytes).sum::<usize>() < BATCH_BYTES / 8;
        for (((step, reader), reply), command) in round.into_iter().zip(replies).zip(commands) {
            let is_page = matches!(
                step,
                Step::List | Step::Scan(..) | Step::Entries(_) | Step::Pending(..)
            );
            match &reply {
                // The key was changed on the source, so its fingerprint does not matter.
                Reply::Error(text) if is_gone(text) => reader.steps.clear(),
                // The page may be too large for one reply.
                Reply::Error(_) if is_page && reader.page_count > 1 => {
                    reader.page_count = 1;
                    reader.steps.push(step);
                }
                _ => {
                    if reader.accept(step, &reply).is_none() {
                        let (key, name) = (named(database, &reader.key), command[0].escape_ascii());
                        return Err(unexpected(&format!("{key}: {name}"), &reply));
                    }
                    if is_page && is_small {
                        reader.page_count = (2 * reader.page_count).min(PAGE_COUNT_MAX);
                    }
                }
            }
        }
    }
}

/// The next read of a key. Pages have their offset, cursor or first id.
enum Step {
    ExpiryTime,
    /// For servers before Redis 7.
    Ttl,
    Type,
    String(usize),
    /// A compressed bitmap, which GETRANGE does not read.
    Bitmap,
    List,
    Scan(&'static str, Bytes),
    FieldExpiries(Vec<Bytes>),
    Entries(Bytes),
    LastId,
    Groups,
    /// With the group's name first.
    Pending(Bytes, Bytes),
}

#[derive(Default)]
struct Reader {
    key: Bytes,
    steps: Vec<Step>,
    page_count: u64,
    found: Fingerprint,
    field_expiries: Vec<(Bytes, u64)>,
    /// Hashes of the scanned names: Redis may return a name twice.
    seen: BTreeSet<u64>,
}

impl Reader {
    fn command(&self, step: &Step) -> Command {
        let (key, count) = (self.key.clone(), self.page_count.to_string());
        match step {
            Step::ExpiryTime => command!["PEXPIRETIME", key],
            Step::Ttl => command!["PTTL", key],
            Step::Type => command!["TYPE", key],
            Step::String(first) => {
                let last = first + STRING_PAGE_BYTES - 1;
                command!["GETRANGE", key, first.to_string(), last.to_string()]
            }
            Step::Bitmap => command!["DUMP", key],
            Step::List => {
                let (first, last) = (self.found.count, self.found.count + self.page_count - 1);
                command!["LRANGE", key, first.to_string(), last.to_string()]
            }
            Step::Scan(name, cursor) => command![*name, key, cursor.clone(), "COUNT", count],
            Step::FieldExpiries(names) => [
                command!["HPEXPIRETIME", key, "FIELDS", names.len().to_string()],
                names.clone(),
            ]
            .concat(),
            Step::Entries(first) => command!["XRANGE", key, first.clone(), "+", "COUNT", count],
            Step::LastId => command!["XINFO", "STREAM", key],
            Step::Groups => command!["XINFO", "GROUPS", key],
            Step::Pending(group, first) => {
                command!["XPENDING", key, group.clone(), first.clone(), "+", count]
            }
        }
    }

    /// Takes the reply of a step; `None` if it has the wrong form.
    fn accept(&mut self, step: Step, reply: &Reply) -> Option<()> {
        let is_full = reply
            .items()
            .is_some_and(|page| page.len() as u64 == self.page_count);
        let next_id = || id_after(reply).filter(|_| is_full);
        match step {
            Step::ExpiryTime if is_unknown_command(reply) => {
                self.found.is_expiry_estimated = true;
                self.steps.push(Step::Ttl);
            }
            Step::ExpiryTime | Step::Ttl => {
                self.found.expires_at =
                    matches!(reply, Reply::Integer(_)).then(|| unsigned(reply))?;
            }
            Step::Type => self.accept_type(string(reply)?),
            Step::String(first) => {
                let page = string(reply)?;
                self.found.add_string_page(page);
                let next = Step::String(first + STRING_PAGE_BYTES);
                self.steps
                    .extend((page.len() == STRING_PAGE_BYTES).then_some(next));
            }
            Step::Bitmap if *reply == Reply::Null => {}
            Step::Bitmap => self.accept_payload(string(reply)?)?,
            Step::List => {
                for element in strings(reply)? {
                    self.found.add(&element, &[]);
                }
                self.steps.extend(is_full.then_some(Step::List));
            }
            Step::Scan(name, _) => {
                let (cursor, page) = labelled(reply)?;
                self.steps
                    .extend((cursor != "0").then_some(Step::Scan(name, cursor)));
                self.accept_members(&page)?;
            }
            Step::FieldExpiries(_) if is_unknown_command(reply) => {
                self.found.are_field_expiries_unknown = true;
            }
            Step::FieldExpiries(names) => {
                let times = names.into_iter().zip(reply.items()?);
                self.field_expiries
                    .extend(times.filter_map(|(name, time)| Some((name, field_expiry(time)?))));
            }
            Step::Entries(_) => {
                for entry in reply.items()? {
                    let (id, fields) = labelled(entry)?;
                    self.found.add(&id, &fields);
                }
                self.steps.extend(next_id().map(Step::Entries));
            }
            Step::LastId => self
                .found
                .add_position(field(reply, "last-generated-id")?, &[]),
            Step::Groups => {
                for group in reply.items()? {
                    let name = field(group, "name")?;
                    let last = field(group, "last-delivered-id")?;
                    self.found.add_position(last, std::slice::from_ref(name));
                    self.steps.push(Step::Pending(name.clone(), "-".into()));
                }
            }
            Step::Pending(group, _) => {
                for entry in reply.items()? {
                    let [id, consumer] = entry.items()?.first_chunk()?;
                    self.found
                        .add_position(string(id)?, &[group.clone(), string(consumer)?.clone()]);
                }
                let next = next_id().map(|id| Step::Pending(group, id));
                self.steps.extend(next);
            }
        }
        Some(())
    }

    fn accept_type(&mut self, name: &Bytes) {
        self.found.kind = (1..u8::MAX)
            .map_while(Kind::from_number)
            .find(|kind| kind.name() == name);
        self.steps = match self.found.kind {
            None if name == "bitmap" => vec![Step::Bitmap],
            None => Vec::new(),
            Some(Kind::String) => vec![Step::String(0)],
            Some(Kind::List) => vec![Step::List],
            Some(Kind::Hash) => vec![Step::Scan("HSCAN", "0".into())],
            Some(Kind::Set) => vec![Step::Scan("SSCAN", "0".into())],
            Some(Kind::SortedSet) => vec![Step::Scan("ZSCAN", "0".into())],
            Some(Kind::Stream) => vec![Step::Groups, Step::LastId, Step::Entries("-".into())],
        };
    }

    fn accept_payload(&mut self, payload: &[u8]) -> Option<()> {
        let (body, version) = unseal(payload)?;
        let (mut decoder, mut owner) = (Decoder::new(body, u64::MAX), <[Bytes; 2]>::default());
        let format = decoder.format(version).ok()?;
        let read = decoder.value(format, &mut |element| {
            self.found.add_element(format.kind, &element, &mut owner);
            Ok(())
        });
        matches!(read, Ok(()) | Err(RdbError::Unfit(_))).then_some(())
    }

    fn accept_members(&mut self, page: &[Bytes]) -> Option<()> {
        let (kind, mut names) = (self.found.kind?, Vec::new());
        for member in page.chunks(if kind == Kind::Set { 1 } else { 2 }) {
            let (name, value) = member.split_first()?;
            if !self.seen.insert(hash(name)) {
                continue;
            }
            match kind {
                Kind::SortedSet => self.found.add_scored(name, number(value.first()?)?),
                _ => self.found.add(name, value),
            }
            names.push(name.clone());
        }
        if kind == Kind::Hash && !names.is_empty() {
            self.steps.push(Step::FieldExpiries(names));
        }
        Some(())
    }
}

/// An item of HPEXPIRETIME. A field that has disappeared since its scan counts as expired.
fn field_expiry(reply: &Reply) -> Option<u64> {
    unsigned(reply).or((*reply == Reply::Integer(-2)).then_some(0))
}

/// The id that follows a page of entries. Exclusive ranges would need Redis 6.2.
fn id_after(page: &Reply) -> Option<Bytes> {
    let last = string(page.items()?.last()?.items()?.first()?)?;
    let mut parts = last.split(|byte| *byte == b'-').map(number::<u64>);
    let (millis, (sequence, carry)) = (parts.next()??, parts.next()??.overflowing_add(1));
    Some(format!("{}-{sequence}", millis.checked_add(carry.into())?).into())
}

/// A string among the names and values of an XINFO reply.
fn field<'a>(reply: &'a Reply, name: &str) -> Option<&'a Bytes> {
    let pair = reply
        .items()?
        .chunks(2)
        .find(|pair| string(&pair[0]).is_some_and(|found| found == name))?;
    string(pair.get(1)?)
}
