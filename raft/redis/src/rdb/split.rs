//! Divides the payload of a large collection into payloads that each fit a step of RESTORE.

use bytes::Bytes;

use super::dump::BAD_SEAL;
use super::{Decoder, Element, RdbError, encode_payload, unseal};
use crate::{Error, Kind, Result, StreamId, WORK_MAX};

/// A part ends at this much of [`Element::bytes`]: about 10,000 short elements.
const PART_BYTES: usize = 1 << 20;
/// The most of [`Element::bytes`] that DUMP can return.
const DECODED_BYTES_MAX: u64 = WORK_MAX / 2;
/// How much more memory than the payload one batch of parts may take. They are not compressed.
const GROWTH_BYTES_MAX: usize = 64 << 20;

/// The error for a payload with more data than DUMP can return.
pub const PAYLOAD_TOO_LARGE: Error = Error::of("ERR the payload is too large after decompression");

/// The decoded size of a valid payload that needs only one part. It reads no more than that.
pub fn bytes_of_one_part(payload: &[u8]) -> Option<usize> {
    let (body, version) = unseal(payload)?;
    let (mut decoder, mut bytes) = (Decoder::new(body, PART_BYTES as u64), 0);
    let format = decoder.format(version).ok()?;
    let read = decoder.value(format, &mut |element| {
        bytes += element.bytes();
        (bytes <= PART_BYTES).then_some(()).ok_or(PAYLOAD_TOO_LARGE)
    });
    read.is_ok().then_some(bytes)
}

/// Collects the elements of one collection, and cuts them into the parts that the steps of RESTORE take.
#[derive(Debug, Default)]
pub struct PartCutter {
    elements: Vec<Element>,
    bytes: usize,
    /// What each element counts beside itself.
    extra_bytes: usize,
    /// The counters, the group and the consumer that an element of a stream belongs to. Its part
    /// repeats them.
    owners: Vec<Element>,
}

impl PartCutter {
    /// Makes smaller parts, for elements whose rows or commands each add `extra_bytes`.
    pub fn with_extra(extra_bytes: usize) -> Self {
        Self {
            extra_bytes,
            ..Self::default()
        }
    }

    /// Adds an element. If the part before it is full, that is returned.
    pub fn push(&mut self, element: Element) -> Option<Vec<Element>> {
        let depth = match element {
            Element::Counters { .. } => Some(0),
            Element::Group { .. } | Element::Idempotence { .. } => Some(1),
            Element::Consumer { .. } => Some(2),
            _ => None,
        };
        self.owners.truncate(depth.unwrap_or(usize::MAX));
        let full = (self.bytes >= PART_BYTES).then(|| {
            let mut part = std::mem::replace(&mut self.elements, self.owners.clone());
            if let Some(&Element::Entry(last_id, _)) = part.last() {
                part.push(Element::Counters {
                    last_id,
                    max_deleted_id: StreamId::default(),
                    entries_added: part.len() as u64,
                });
            }
            self.bytes = 0;
            part
        });
        self.owners.extend(depth.map(|_| element.clone()));
        self.bytes += element.bytes() + self.extra_bytes;
        self.elements.push(element);
        full
    }

    /// The last part. It is empty only if no element was added.
    pub fn finish(self) -> Vec<Element> {
        self.elements
    }
}

/// Returns the parts after the first `done_count`, as many as fit in memory. The last part of all is
/// empty. A payload that needs only one part has none.
///
/// Each call reads the whole payload, so the first one finds any error.
pub fn split_payload(payload: &[u8], done_count: usize) -> Result<Vec<Bytes>> {
    let (body, version) = unseal(payload).ok_or(BAD_SEAL)?;
    let mut decoder = Decoder::new(body, DECODED_BYTES_MAX);
    let format = decoder.format(version)?;
    let (mut parts, mut cutter) = (Vec::new(), PartCutter::default());
    if format.kind == Kind::String {
        return Ok(parts);
    }
    let (mut part_count, mut encoded_bytes) = (0, 0);
    let batch_bytes_max = payload.len() + GROWTH_BYTES_MAX;
    let read = decoder.value(format, &mut |element| {
        if let Some(elements) = cutter.push(element) {
            if part_count >= done_count {
                let part = encode_payload(format.kind, &elements);
                encoded_bytes += part.len();
                if parts.is_empty() || encoded_bytes <= batch_bytes_max {
                    parts.push(part);
                }
            }
            part_count += 1;
        }
        // The decoder counts the names in a stream once, but the parts repeat them.
        let growth_bytes = encoded_bytes.saturating_sub(payload.len()) as u64;
        (cutter.bytes <= batch_bytes_max && growth_bytes <= DECODED_BYTES_MAX)
            .then_some(())
            .ok_or(RdbError::TooLarge)
    });
    let part_bytes = cutter.bytes;
    read.map_err(|error| match error {
        // With less data before it, a damaged length is more likely.
        RdbError::TooLarge if part_count > 0 || part_bytes >= PART_BYTES => PAYLOAD_TOO_LARGE,
        error => error.into(),
    })?;
    let fits = parts.is_empty() || encoded_bytes + part_bytes <= batch_bytes_max;
    if part_count > 0 && fits {
        parts.extend([encode_payload(format.kind, &cutter.finish()), Bytes::new()]);
    }
    Ok(parts)
}
