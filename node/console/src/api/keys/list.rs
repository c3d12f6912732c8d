//! One page of the keys that have a prefix.
//!
//! The cursor is the next key without the prefix. It cannot leave the prefix's range, any node can
//! continue from it, and both together are no longer than a key.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kelp_client::{ScanOptions, ScanRange};
use kelp_wire::key_after_prefix;
use serde::Serialize;
use tokio::time::Instant;

use super::{ApiError, Database, Named};

/// What a person looks through before narrowing the prefix.
const KEYS_MAX: u32 = 100;

/// A page ends with the key that reaches this size, which only keys of kilobytes do.
const KEY_BYTES_MAX: u32 = 256 << 10;

/// A scan passes millions of deleted keys a second, and compaction removes them.
const SCAN_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Default, Serialize)]
pub(super) struct Page {
    keys: Vec<Named>,
    cursor: Option<String>,
}

pub(super) async fn page(
    database: &Database,
    prefix: &[u8],
    cursor: &[u8],
) -> Result<Page, ApiError> {
    let mut scan = database.client.scan(ScanOptions {
        range: ScanRange::Between {
            start: [prefix, cursor].concat().into(),
            end: key_after_prefix(prefix),
        },
        limit: Some(u64::from(KEYS_MAX) + 1),
        page_bytes_max: Some(KEY_BYTES_MAX),
        keys_only: true,
        request: database.options,
        ..ScanOptions::default()
    });
    let (mut page, mut bytes) = (Page::default(), 0);
    let deadline = Instant::now() + SCAN_TIME_MAX;
    while let Some(records) = scan.next_typed_page().await? {
        if records.is_empty() && Instant::now() > deadline {
            let message = "the range has too many deleted keys; use a longer prefix or try later";
            return Err(ApiError::unavailable(message));
        }
        for (record, collection) in records {
            if page.keys.len() >= KEYS_MAX as usize || bytes >= KEY_BYTES_MAX as usize {
                let rest = record.key.strip_prefix(prefix);
                page.cursor = rest.map(|rest| URL_SAFE_NO_PAD.encode(rest));
                return Ok(page);
            }
            bytes += record.key.len();
            page.keys
                .push(Named::new(&record.key, collection, record.revision));
        }
    }
    Ok(page)
}
