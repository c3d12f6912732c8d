//! Finds and reads the strings that are longer than a value may be, such as large bitmaps.
//!
//! A node before 0.5.0 lists them only in a scan without values. So an export runs both.

use std::collections::VecDeque;

use bytes::Bytes;
use kelp_client::{Client, ClientError, Entry, Scan, ScanOptions, Status};
use kelp_redis::Reply;

use crate::record::collection::{Element, Part, command};
use crate::redis_call::{MALFORMED, call};

/// The bytes of a string that one part covers. In base64 they stay below the size of other parts.
const PART_BYTES: usize = 512 << 10;
/// The bytes that one element covers, as many as a segment of the node.
const ELEMENT_BYTES: usize = 4 << 10;

/// Follows the scan of an export with a scan of the keys.
pub(super) struct LongStrings<'a> {
    client: &'a Client,
    options: ScanOptions,
    scan: Scan,
    /// The listed strings that the export has not reached.
    listed: VecDeque<Bytes>,
    /// The last key that was listed.
    last: Bytes,
}

impl<'a> LongStrings<'a> {
    pub(super) fn new(client: &'a Client, options: &ScanOptions) -> Self {
        let options = ScanOptions {
            keys_only: true,
            ..options.clone()
        };
        Self {
            client,
            scan: client.scan(options.clone()),
            options,
            listed: VecDeque::new(),
            last: Bytes::new(),
        }
    }

    /// The keys that were left out up to the end of the next page, or after the last one.
    pub(super) async fn missing_from(
        &mut self,
        page: Option<&[Entry]>,
    ) -> Result<Vec<Bytes>, ClientError> {
        let end = match page.map(<[_]>::last) {
            Some(None) => return Ok(Vec::new()),
            last => last.flatten().map(|record| &record.key),
        };
        let mut missing = Vec::new();
        loop {
            while let Some(key) = self
                .listed
                .pop_front_if(|key| end.is_none_or(|end| *key <= *end))
            {
                let found = page
                    .unwrap_or_default()
                    .binary_search_by(|own| own.key.cmp(&key));
                // Any other such key was written or removed between the two scans.
                if found.is_err() && self.is_too_long(&key).await? {
                    missing.push(key);
                }
            }
            if end.is_some_and(|end| self.last >= end) {
                return Ok(missing);
            }
            let Some(keys) = self.scan.next_entries().await? else {
                return Ok(missing);
            };
            for record in keys {
                let is_string = record.content.collection().is_none();
                self.listed.extend(is_string.then(|| record.key.clone()));
                self.last = record.key;
            }
        }
    }

    async fn is_too_long(&self, key: &[u8]) -> Result<bool, ClientError> {
        match self.client.get_with(key, &self.options.request).await {
            Err(ClientError::Refused {
                status: Status::TooLarge,
                ..
            }) => Ok(true),
            Err(error) if error.wrong_type().is_none() => Err(error),
            _ => Ok(false),
        }
    }
}

/// Reads the part that has the first byte other than zero from `offset` on, and moves `offset` behind
/// it. The last part also has the last byte, which gives the string its length.
pub(super) async fn read_part(
    client: &Client,
    key: &[u8],
    number: u64,
    offset: &mut usize,
) -> Result<Part, ClientError> {
    let decimal = |number: usize| number.to_string().into_bytes();
    let length = integer(client, &[b"STRLEN", key]).await?.ok_or(MALFORMED)?;
    let first_bit = integer(client, &[b"BITPOS", key, b"1", &decimal(*offset)]).await?;
    let start = first_bit.map_or(length.saturating_sub(1), |bit| bit / 8);
    let range = [start, start + PART_BYTES - 1].map(decimal);
    let read = command(&[b"GETRANGE", key, &range[0], &range[1]]);
    let Reply::Bulk(bytes) = call(client, &[read]).await? else {
        return Err(MALFORMED);
    };
    *offset = start + PART_BYTES;
    let has_more = *offset < length;
    Ok(Part {
        kind: None,
        number,
        has_more,
        elements: elements(start, &bytes, !has_more),
    })
}

/// `None` for a negative reply.
async fn integer(client: &Client, words: &[&[u8]]) -> Result<Option<usize>, ClientError> {
    match call(client, &[command(words)]).await? {
        Reply::Integer(number) => Ok(number.try_into().ok()),
        _ => Err(MALFORMED),
    }
}

/// The offsets and bytes of the pieces of `bytes`, without the zeros at their ends.
fn elements(start: usize, bytes: &Bytes, keeps_last_byte: bool) -> Vec<Element> {
    let mut ranges = Vec::new();
    for (offset, piece) in (0..)
        .step_by(ELEMENT_BYTES)
        .zip(bytes.chunks(ELEMENT_BYTES))
    {
        let first = piece.iter().position(|byte| *byte != 0);
        let last = piece.iter().rposition(|byte| *byte != 0);
        ranges.extend(
            first
                .zip(last)
                .map(|(first, last)| offset + first..offset + last + 1),
        );
    }
    if keeps_last_byte && bytes.last() == Some(&0) {
        ranges.push(bytes.len() - 1..bytes.len());
    }
    let elements = ranges.into_iter();
    elements
        .map(|range| vec![(start + range.start).to_string().into(), bytes.slice(range)])
        .collect()
}
