//! Writes a collection or a long string as JSON lines of bounded size.

use bytes::Bytes;
use kelp_command::Failure;
use kelp_redis::ConsumerImage;
use kelp_redis::rdb::Element;

use super::head::Head;
use super::output::Output;
use crate::record::collection::{self, Part};

/// A part is imported as one write, which at this size delays others by milliseconds. A larger
/// element is a part of its own.
const PART_BYTES_MAX: usize = 1 << 20;
/// What a string counts besides its bytes: its framing and its share of a command's keywords.
const STRING_BYTES: usize = 64;

pub(super) struct PartWriter<'a> {
    head: &'a Head,
    output: &'a mut Output,
    part: Part,
    part_bytes: usize,
    /// The group of a stream that is being written.
    group: Bytes,
    /// The element of its current consumer. That follows the pending entries, because an import that
    /// claims those changes the consumer's times.
    consumer: Option<collection::Element>,
    owner: Bytes,
}

impl<'a> PartWriter<'a> {
    pub(super) fn new(head: &'a Head, output: &'a mut Output) -> Self {
        let part = Part {
            kind: head.kind,
            number: 0,
            has_more: true,
            elements: Vec::new(),
        };
        Self {
            head,
            output,
            part,
            part_bytes: 0,
            group: Bytes::new(),
            consumer: None,
            owner: Bytes::new(),
        }
    }

    pub(super) fn push(&mut self, element: Element) -> Result<(), Failure> {
        let strings = match element {
            Element::Plain(item) => vec![item],
            Element::Scored(member, score) => vec![member, Element::score_text(score).into()],
            Element::Field(name, value, None) => vec![name, value],
            Element::Field(name, value, Some(time)) => vec![name, value, text(&time)],
            Element::Entry(id, fields) => ["entry".into(), text(&id)]
                .into_iter()
                .chain(fields)
                .collect(),
            Element::Counters {
                last_id,
                max_deleted_id,
                entries_added,
            } => vec![
                "counters".into(),
                text(&last_id),
                text(&entries_added),
                text(&max_deleted_id),
            ],
            Element::Group {
                name,
                last_id,
                entries_read,
            } => {
                self.end_consumer()?;
                self.group = name.clone();
                vec!["group".into(), name, text(&last_id), optional(entries_read)]
            }
            Element::Consumer {
                name,
                seen_at,
                active_at,
            } => {
                self.end_consumer()?;
                let exists = !ConsumerImage::stands_for_none(&name, seen_at);
                self.owner = name.clone();
                let (group, active_at) = (self.group.clone(), optional(active_at));
                self.consumer =
                    exists.then(|| vec!["consumer".into(), group, name, text(&seen_at), active_at]);
                return Ok(());
            }
            Element::Idempotence { seconds, size } => {
                self.end_consumer()?;
                vec!["idempotence".into(), text(&seconds), text(&size)]
            }
            Element::Message(message) => {
                vec![
                    "message".into(),
                    message.producer,
                    message.id,
                    text(&message.entry),
                ]
            }
            Element::Pending(entry) => {
                let (group, owner) = (self.group.clone(), self.owner.clone());
                let (id, count) = (text(&entry.id), text(&entry.delivery_count));
                if entry.is_released(&owner) {
                    vec!["released".into(), group, id, count]
                } else {
                    vec![
                        "pending".into(),
                        group,
                        owner,
                        id,
                        count,
                        text(&entry.delivered_at),
                    ]
                }
            }
        };
        self.add(strings)
    }

    pub(super) fn finish(mut self) -> Result<(), Failure> {
        self.end_consumer()?;
        self.part.has_more = false;
        self.write_part();
        Ok(())
    }

    fn end_consumer(&mut self) -> Result<(), Failure> {
        let consumer = self.consumer.take();
        consumer.map_or(Ok(()), |strings| self.add(strings))
    }

    fn add(&mut self, strings: collection::Element) -> Result<(), Failure> {
        // An element may be imported by a command of its own, which repeats the key.
        let own_bytes = strings.iter().map(|text| STRING_BYTES + text.len());
        let bytes = self.head.key.len() + own_bytes.sum::<usize>();
        if self.part_bytes > 0 && self.part_bytes + bytes > PART_BYTES_MAX {
            self.write_part();
            self.output.flush_if_full()?;
        }
        self.part_bytes += bytes;
        self.part.elements.push(strings);
        Ok(())
    }

    fn write_part(&mut self) {
        let (head, out) = (self.head, &mut self.output.bytes);
        self.part
            .encode(head.database, &head.key, head.expires_ms, out);
        self.part.elements.clear();
        (self.part.number, self.part_bytes) = (self.part.number + 1, 0);
    }
}

fn text(value: &impl ToString) -> Bytes {
    value.to_string().into()
}

fn optional(number: Option<u64>) -> Bytes {
    number.as_ref().map_or_else(|| "-1".into(), text)
}
