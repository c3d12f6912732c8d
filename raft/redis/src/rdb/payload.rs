//! Writes a value as a DUMP payload, in the simplest encoding of its type.

use bytes::{BufMut, Bytes};

use super::Element;
use super::encoder::{put_length, put_string, seal, seal_as};
use super::listpack::{Listpack, SizeForm};
use super::stream::FLAG_SAME_FIELDS;
use crate::{Kind, MessageImage, StreamId};

/// The first version that has hash fields with an expiry time.
const FIELD_EXPIRY_VERSION: u16 = 12;
/// The first version that has the producers of a stream.
const IDEMPOTENCE_VERSION: u16 = 13;
/// Ends those producers. The counts of added and repeated messages begin again in a copy.
pub(crate) const NO_STATISTICS: [u8; 2] = [0, 0];
/// The entries of a stream node, as in Redis' default configuration.
pub(crate) const NODE_ENTRIES_MAX: usize = 100;

/// The payload of a value. The elements must be those of its type, in the order of [`Element`].
pub fn encode_payload(kind: Kind, elements: &[Element]) -> Bytes {
    let (elements, idempotence) =
        elements.split_at(elements.partition_point(|element| !element.is_of_idempotence()));
    let expiries = elements.iter().filter_map(|element| match element {
        Element::Field(_, _, expiry) => *expiry,
        _ => None,
    });
    let base = expiries.min();
    let mut out = vec![match kind {
        Kind::String => 0,
        Kind::List => 1,
        Kind::Set => 2,
        Kind::Hash if base.is_some() => 24,
        Kind::Hash => 4,
        Kind::SortedSet => 5,
        Kind::Stream if idempotence.is_empty() => 21,
        Kind::Stream => 26,
    }];
    out.extend(base.into_iter().flat_map(u64::to_le_bytes));
    match kind {
        Kind::String => {}
        Kind::Stream => put_entries(&mut out, elements),
        _ => put_length(&mut out, elements.len() as u64),
    }
    for (index, element) in elements.iter().enumerate() {
        match element {
            Element::Plain(text) => put_string(&mut out, text),
            Element::Scored(member, score) => {
                put_string(&mut out, member);
                out.put_f64_le(*score);
            }
            Element::Field(name, value, expiry) => {
                if let Some(base) = base {
                    let distance = expiry.map_or(0, |time| (time - base).saturating_add(1));
                    put_length(&mut out, distance);
                }
                put_string(&mut out, name);
                put_string(&mut out, value);
            }
            _ => put_stream_part(&mut out, elements, index),
        }
    }
    if let [Element::Idempotence { seconds, size }, messages @ ..] = idempotence {
        put_length(&mut out, *seconds);
        put_length(&mut out, *size);
        put_producers(&mut out, messages);
        seal_as(out, IDEMPOTENCE_VERSION)
    } else if base.is_some() {
        seal_as(out, FIELD_EXPIRY_VERSION)
    } else {
        seal(out)
    }
}

fn put_entries(out: &mut Vec<u8>, elements: &[Element]) {
    let entries = elements.iter().map_while(|element| match element {
        Element::Entry(id, fields) => Some((*id, fields)),
        _ => None,
    });
    let entries: Vec<_> = entries.collect();
    put_length(out, entries.len().div_ceil(NODE_ENTRIES_MAX) as u64);
    for node in entries.chunks(NODE_ENTRIES_MAX) {
        put_node(out, node, SizeForm::Padded);
    }
    put_length(out, entries.len() as u64);
}

/// Appends a node of a stream. It has at least one entry. Returns whether `form` made a difference.
pub(crate) fn put_node(
    out: &mut Vec<u8>,
    node: &[(StreamId, &Vec<Bytes>)],
    form: SizeForm,
) -> bool {
    let (base, names) = (node[0].0, node[0].1.iter().step_by(2));
    let mut items = Listpack::new(form);
    for count in [node.len(), 0, names.len()] {
        items.push_integer(count as u64);
    }
    names.clone().for_each(|name| items.push_string(name));
    items.push_integer(0);
    for (id, fields) in node {
        let is_same = names.clone().eq(fields.iter().step_by(2));
        let field_count = fields.len() as u64 / 2;
        items.push_integer(if is_same { FLAG_SAME_FIELDS.into() } else { 0 });
        items.push_integer(id.millis.wrapping_sub(base.millis));
        items.push_integer(id.sequence.wrapping_sub(base.sequence));
        if is_same {
            for value in fields.iter().skip(1).step_by(2) {
                items.push_string(value);
            }
            items.push_integer(field_count + 3);
        } else {
            items.push_integer(field_count);
            for field in *fields {
                items.push_string(field);
            }
            items.push_integer(2 * field_count + 4);
        }
    }
    put_length(out, 16);
    put_raw_id(out, base);
    let depends_on_form = items.depends_on_form;
    items.finish(out);
    depends_on_form
}

/// Appends an element that follows a stream's entries, with the number of its own parts.
fn put_stream_part(out: &mut Vec<u8>, elements: &[Element], index: usize) {
    let is_group = |element: &&Element| matches!(element, Element::Group { .. });
    let is_pending = |element: &&Element| matches!(element, Element::Pending(_));
    let following = elements[index + 1..].iter();
    match &elements[index] {
        Element::Counters {
            last_id,
            max_deleted_id,
            entries_added,
        } => {
            let first_id = match elements[0] {
                Element::Entry(id, _) => id,
                _ => StreamId::default(),
            };
            for id in [*last_id, first_id, *max_deleted_id] {
                put_id(out, id);
            }
            put_length(out, *entries_added);
            put_length(out, following.filter(is_group).count() as u64);
        }
        Element::Group {
            name,
            last_id,
            entries_read,
        } => {
            put_string(out, name);
            put_id(out, *last_id);
            put_length(out, entries_read.unwrap_or(u64::MAX));
            let (pending, consumers): (Vec<_>, Vec<_>) = following
                .take_while(|element| !is_group(element))
                .partition(is_pending);
            put_length(out, pending.len() as u64);
            for element in pending {
                if let Element::Pending(entry) = element {
                    put_raw_id(out, entry.id);
                    out.put_u64_le(entry.delivered_at);
                    put_length(out, entry.delivery_count);
                }
            }
            put_length(out, consumers.len() as u64);
        }
        Element::Consumer {
            name,
            seen_at,
            active_at,
        } => {
            put_string(out, name);
            out.put_u64_le(*seen_at);
            out.put_u64_le(active_at.unwrap_or(u64::MAX));
            put_length(out, following.take_while(is_pending).count() as u64);
        }
        Element::Pending(entry) => put_raw_id(out, entry.id),
        _ => {}
    }
}

fn put_producers(out: &mut Vec<u8>, messages: &[Element]) {
    let messages = messages.iter().filter_map(|element| match element {
        Element::Message(message) => Some(message),
        _ => None,
    });
    let messages: Vec<_> = messages.collect();
    let producers = messages.chunk_by(|one, other| one.producer == other.producer);
    put_length(out, producers.clone().count() as u64);
    producers.for_each(|messages| put_producer(out, messages));
    out.extend(NO_STATISTICS);
}

/// Appends a producer, which has at least one message.
pub(crate) fn put_producer(out: &mut Vec<u8>, messages: &[&MessageImage]) {
    put_string(out, &messages[0].producer);
    put_length(out, messages.len() as u64);
    for message in messages {
        put_string(out, &message.id);
        put_id(out, message.entry);
    }
}

pub(crate) fn put_id(out: &mut Vec<u8>, id: StreamId) {
    put_length(out, id.millis);
    put_length(out, id.sequence);
}

pub(crate) fn put_raw_id(out: &mut Vec<u8>, id: StreamId) {
    out.put_u64(id.millis);
    out.put_u64(id.sequence);
}
