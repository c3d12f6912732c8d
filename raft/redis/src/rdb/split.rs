//! Divides the payload of a large collection into payloads that each fit a step of RESTORE.

use bytes::Bytes;

use super::{Decoder, Element, encode_payload, unseal};
use crate::{Error, Kind, StreamId, WORK_MAX};

/// A part ends at this much of [`Element::bytes`]: about 10,000 short elements.
const PART_BYTES: usize = 1 << 20;
/// The most of [`Element::bytes`] that DUMP can return.
const DECODED_BYTES_MAX: u64 = WORK_MAX / 2;
/// The memory of all parts. Only a compressed payload can reach it.
const HELD_BYTES_MAX: usize = 64 << 20;

/// `None` if the payload is invalid, too large, or no more than one part.
///
/// The groups of a stream are all in its last part.
#[doc(hidden)]
pub fn split_payload(payload: &[u8]) -> Option<Vec<Bytes>> {
    let (body, version) = unseal(payload)?;
    let mut decoder = Decoder::new(body, DECODED_BYTES_MAX);
    let format = decoder
        .format(version)
        .ok()
        .filter(|own| own.kind != Kind::String)?;
    let (mut parts, mut elements) = (Vec::new(), Vec::new());
    let (mut part_bytes, mut held_bytes) = (0, 0);
    let read = decoder.value(format, &mut |element| {
        let may_begin_part = format.kind != Kind::Stream || matches!(element, Element::Entry(..));
        if part_bytes >= PART_BYTES && may_begin_part {
            if let Some(&Element::Entry(last_id, _)) = elements.last() {
                elements.push(Element::Counters {
                    last_id,
                    max_deleted_id: StreamId::default(),
                    entries_added: elements.len() as u64,
                });
            }
            let part = encode_payload(format.kind, &std::mem::take(&mut elements));
            (part_bytes, held_bytes) = (0, held_bytes + part.len());
            parts.push(part);
        }
        part_bytes += element.bytes();
        elements.push(element);
        (held_bytes + part_bytes <= HELD_BYTES_MAX)
            .then_some(())
            .ok_or(Error::OverBudget)
    });
    (read.is_ok() && !parts.is_empty()).then(|| {
        parts.push(encode_payload(format.kind, &elements));
        parts
    })
}
