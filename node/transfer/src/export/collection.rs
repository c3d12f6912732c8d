//! Reads one collection in pages and divides it into parts of bounded size.

use std::collections::VecDeque;

use bytes::Bytes;
use kelp_client::{Client, ClientError, CollectionType, Entry, RequestOptions, Status};
use kelp_redis::Reply;

use crate::record::collection::{Element, Part, command};
use crate::redis_call::{MALFORMED, call, is_gone, items};

/// A part is imported as one write, which at this size delays others by milliseconds. A larger
/// element is a part of its own.
const PART_BYTES_MAX: usize = 1 << 20;
/// What a string counts besides its bytes: its framing and its share of a command's keywords.
const STRING_BYTES: usize = 64;
/// The elements of the first page. Most collections fit; later pages grow towards a part's size.
const PAGE_COUNT_FIRST: usize = 256;

/// The next read. A page has its start: an index, a cursor or an id.
enum Step {
    List(usize),
    /// With the command and the number of strings in an element.
    Scan(&'static str, usize, Bytes),
    Entries(Bytes),
    Counters,
    Groups,
    Consumers(Bytes),
    /// With the group first.
    Pending(Bytes, Bytes),
}

pub(super) struct CollectionReader<'a> {
    client: &'a Client,
    record: &'a Entry,
    kind: CollectionType,
    has_deadlines: bool,
    steps: VecDeque<Step>,
    page_count: usize,
    read_count: u64,
    part_count: u64,
    /// Read and not yet returned, with the sum of their weights.
    elements: VecDeque<Element>,
    bytes: usize,
    /// Whether the key was written between two reads, or got another type.
    pub(super) has_changed: bool,
}

impl<'a> CollectionReader<'a> {
    /// Reads the first part.
    pub(super) async fn open(
        client: &'a Client,
        record: &'a Entry,
        kind: CollectionType,
        has_deadlines: bool,
    ) -> Result<Self, ClientError> {
        let steps = match kind {
            CollectionType::List => vec![Step::List(0)],
            CollectionType::Hash => vec![Step::Scan("HSCAN", 2, "0".into())],
            CollectionType::Set => vec![Step::Scan("SSCAN", 1, "0".into())],
            CollectionType::SortedSet => vec![Step::Scan("ZSCAN", 2, "0".into())],
            // Counters that are read after the entries cover all of them.
            CollectionType::Stream => vec![Step::Entries("-".into()), Step::Counters, Step::Groups],
            _ => return Err(MALFORMED),
        };
        let mut reader = Self {
            client,
            record,
            kind,
            has_deadlines,
            steps: steps.into(),
            page_count: PAGE_COUNT_FIRST,
            read_count: 0,
            part_count: 0,
            elements: VecDeque::new(),
            bytes: 0,
            has_changed: false,
        };
        reader.fill().await?;
        Ok(reader)
    }

    /// The next part; `None` after the last, or if the key was removed after the scan.
    pub(super) async fn next(&mut self) -> Result<Option<Part>, ClientError> {
        let (mut elements, mut bytes) = (Vec::new(), 0);
        let key = &self.record.key;
        while let Some(element) = self
            .elements
            .pop_front_if(|element| bytes == 0 || bytes + weight(key, element) <= PART_BYTES_MAX)
        {
            bytes += weight(key, &element);
            elements.push(element);
        }
        if elements.is_empty() {
            return Ok(None);
        }
        self.bytes -= bytes;
        self.fill().await?;
        self.part_count += 1;
        Ok(Some(Part {
            kind: Some(self.kind),
            number: self.part_count - 1,
            has_more: !self.elements.is_empty(),
            elements,
        }))
    }

    /// Reads until there is a full part, or nothing more.
    async fn fill(&mut self) -> Result<(), ClientError> {
        while self.bytes <= PART_BYTES_MAX
            && let Some(step) = self.steps.pop_front()
        {
            match self.read(&step).await {
                Err(ClientError::Refused {
                    status: Status::TooLarge,
                    ..
                }) if self.page_count > 1 => {
                    self.page_count = 1;
                    self.steps.push_front(step);
                }
                Err(ClientError::Refused { message, .. }) if is_gone(message.as_bytes()) => {
                    self.has_changed = true;
                }
                // These commands only read, so no outcome is in doubt.
                Err(ClientError::OutcomeUnknown { reason }) => {
                    return Err(ClientError::Unavailable {
                        attempts: 1,
                        reached: true,
                        reason,
                    });
                }
                result => result?,
            }
            if self.steps.is_empty() && self.read_count > 1 {
                let options = RequestOptions::default();
                let now = self.client.head(&self.record.key, &options).await?;
                self.has_changed |= now.is_none_or(|now| now.revision != self.record.revision);
            }
        }
        Ok(())
    }

    async fn read(&mut self, step: &Step) -> Result<(), ClientError> {
        let reply = call(self.client, &[self.command(step)]).await?;
        let (mut elements, next) = parse(step, &reply, self.page_count).ok_or(MALFORMED)?;
        if self.has_deadlines && self.kind == CollectionType::Hash {
            self.add_field_deadlines(&mut elements).await?;
        }
        for step in next.into_iter().rev() {
            self.steps.push_front(step);
        }
        let key = &self.record.key;
        let bytes: usize = elements.iter().map(|element| weight(key, element)).sum();
        if elements.len() >= self.page_count && bytes < PART_BYTES_MAX / 2 {
            self.page_count *= 2;
        }
        self.read_count += 1;
        self.bytes += bytes;
        self.elements.extend(elements);
        Ok(())
    }

    fn command(&self, step: &Step) -> Vec<Bytes> {
        let decimal = |number: usize| number.to_string().into_bytes();
        let (key, count) = (&self.record.key, &decimal(self.page_count));
        match step {
            Step::List(first) => {
                let last = first + self.page_count - 1;
                command(&[b"LRANGE", key, &decimal(*first), &decimal(last)])
            }
            Step::Scan(name, _, cursor) => {
                command(&[name.as_bytes(), key, cursor, b"COUNT", count])
            }
            Step::Entries(start) => command(&[b"XRANGE", key, start, b"+", b"COUNT", count]),
            Step::Counters => command(&[b"XINFO", b"STREAM", key]),
            Step::Groups => command(&[b"XINFO", b"GROUPS", key]),
            Step::Consumers(group) => command(&[b"XINFO", b"CONSUMERS", key, group]),
            Step::Pending(group, start) => command(&[b"XPENDING", key, group, start, b"+", count]),
        }
    }

    /// Appends the expiry time to each field that has one, and drops fields that are gone by now.
    async fn add_field_deadlines(&self, fields: &mut Vec<Element>) -> Result<(), ClientError> {
        if fields.is_empty() {
            return Ok(());
        }
        let (key, count) = (&self.record.key, fields.len().to_string());
        let mut query = command(&[b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()]);
        query.extend(fields.iter().map(|field| field[0].clone()));
        let times = texts(&call(self.client, &[query]).await?);
        let times = times
            .filter(|times| times.len() == fields.len())
            .ok_or(MALFORMED)?;
        for (mut field, time) in std::mem::take(fields).into_iter().zip(times) {
            match &time[..] {
                b"-2" => continue,
                b"-1" => {}
                _ => field.push(time),
            }
            fields.push(field);
        }
        Ok(())
    }
}

/// The elements of a reply, and the steps that follow from it. `None` if it has the wrong form.
fn parse(step: &Step, reply: &Reply, page_count: usize) -> Option<(Vec<Element>, Vec<Step>)> {
    let (rows, mut elements, mut next) = (items(reply)?, Vec::new(), Vec::new());
    let is_full = rows.len() == page_count;
    let next_start = || {
        let id = text(items(rows.last()?)?.first()?)?;
        let is_highest = id == format!("{0}-{0}", u64::MAX);
        (is_full && !is_highest).then(|| Bytes::from([b"(", &id[..]].concat()))
    };
    match step {
        Step::List(first) => {
            elements.extend(texts(reply)?.into_iter().map(|item| vec![item]));
            next.extend(is_full.then_some(Step::List(first + page_count)));
        }
        Step::Scan(name, width, _) => {
            let cursor = text(rows.first()?)?;
            elements.extend(texts(rows.get(1)?)?.chunks(*width).map(Vec::from));
            next.extend((cursor != "0").then_some(Step::Scan(name, *width, cursor)));
        }
        Step::Entries(_) => {
            for row in rows {
                let [id, fields] = items(row)?.first_chunk()?;
                elements.push([vec!["entry".into(), text(id)?], texts(fields)?].concat());
            }
            next.extend(next_start().map(Step::Entries));
        }
        Step::Counters => elements.push(vec![
            "counters".into(),
            field(reply, "last-generated-id")?,
            field(reply, "entries-added")?,
            field(reply, "max-deleted-entry-id")?,
        ]),
        Step::Groups => {
            for row in rows {
                let (name, last) = (field(row, "name")?, field(row, "last-delivered-id")?);
                let read = field(row, "entries-read").unwrap_or_else(|| "-1".into());
                elements.push(vec!["group".into(), name.clone(), last, read]);
                next.extend([
                    Step::Consumers(name.clone()),
                    Step::Pending(name, "-".into()),
                ]);
            }
        }
        Step::Consumers(group) => {
            for row in rows {
                elements.push(vec!["consumer".into(), group.clone(), field(row, "name")?]);
            }
        }
        Step::Pending(group, _) => {
            for row in rows {
                let [id, consumer, _idle, count] = texts(row)?.try_into().ok()?;
                elements.push(vec!["pending".into(), group.clone(), consumer, id, count]);
            }
            next.extend(next_start().map(|start| Step::Pending(group.clone(), start)));
        }
    }
    Some((elements, next))
}

/// An element may be imported by a command of its own, which repeats the key.
fn weight(key: &[u8], element: &Element) -> usize {
    element
        .iter()
        .fold(key.len(), |sum, text| sum + STRING_BYTES + text.len())
}

/// A string, or the digits of an integer.
fn text(reply: &Reply) -> Option<Bytes> {
    match reply {
        Reply::Bulk(text) => Some(text.clone()),
        Reply::Integer(number) => Some(number.to_string().into()),
        _ => None,
    }
}

fn texts(reply: &Reply) -> Option<Vec<Bytes>> {
    items(reply)?.iter().map(text).collect()
}

/// A named value of an XINFO reply.
fn field(reply: &Reply, name: &'static str) -> Option<Bytes> {
    let (pairs, _) = items(reply)?.as_chunks::<2>();
    let [_, value] = pairs
        .iter()
        .find(|[label, _]| *label == Reply::bulk(name))?;
    text(value)
}
