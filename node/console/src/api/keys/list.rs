//! One page of the keys that have a prefix, optionally filtered, or folded at separators.
//!
//! The cursor is the next key without the prefix. It cannot leave the prefix's range, any node can
//! continue from it, and both together are no longer than a key.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use kelp_client::{Scan, ScanOptions, ScanRange};
use kelp_command::json_bytes::JsonBytes;
use kelp_redis::Glob;
use kelp_wire::key_after_prefix;
use serde::Serialize;
use tokio::time::Instant;

use super::{ApiError, Database, Named, Query, bytes};

/// The keys and folders of a page: what a person looks through before narrowing the prefix.
const ENTRIES_MAX: usize = 100;

/// A page ends with the key that reaches this size, which only keys of kilobytes do.
const KEY_BYTES_MAX: u32 = 256 << 10;

/// A scan passes millions of deleted keys a second, and compaction removes them.
const SCAN_TIME_MAX: Duration = Duration::from_secs(5);

/// A page ends after this many keys that do not match, or steps of its pattern: tens of
/// milliseconds.
const SKIPPED_MAX: usize = 50_000;
const PATTERN_STEPS_MAX: u64 = 10_000_000;

const TYPES: [&str; 6] = ["string", "hash", "list", "set", "zset", "stream"];

/// The parameters.
pub(super) struct Listing {
    prefix: Bytes,
    pattern: Option<Glob>,
    kind: Option<String>,
    separators: Vec<u8>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Page {
    keys: Vec<Named>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    folders: Vec<Folder>,
    cursor: Option<String>,
    #[serde(skip)]
    key_bytes: usize,
    #[serde(skip)]
    skipped: usize,
    #[serde(skip)]
    steps: u64,
}

/// The start of keys, up to and including their first separator behind the listed prefix.
#[derive(Debug, Serialize)]
struct Folder {
    prefix: JsonBytes,
    prefix64: String,
}

impl Listing {
    pub(super) fn of(query: &mut Query) -> Result<Self, ApiError> {
        let listing = Self {
            prefix: bytes(query, "prefix")?.unwrap_or_default(),
            pattern: bytes(query, "match")?.map(Glob::from),
            kind: query.parsed("type")?,
            separators: query.bytes("separators").unwrap_or_default(),
        };
        if (listing.kind.as_deref()).is_some_and(|kind| !TYPES.contains(&kind)) {
            let message = format!("the types are {}", TYPES.join(", "));
            return Err(ApiError::bad_request(message));
        }
        if !listing.separators.is_ascii() {
            return Err(ApiError::bad_request("separators are ASCII characters"));
        }
        Ok(listing)
    }

    pub(super) async fn page(&self, database: &Database, cursor: &[u8]) -> Result<Page, ApiError> {
        // A pattern that begins with plain text narrows the range, and so the rights that it needs.
        let literal = self.pattern.as_ref().map_or(&[][..], Glob::prefix);
        let range = if literal.starts_with(&self.prefix) {
            literal
        } else {
            &self.prefix
        };
        let mut start = Bytes::from([&self.prefix, cursor].concat().max(range.to_vec()));
        let (mut page, deadline) = (Page::default(), Instant::now() + SCAN_TIME_MAX);
        'seek: while start.starts_with(range) {
            let mut scan = self.scan(database, start.clone(), range);
            let mut is_in_folder = false;
            while let Some(records) = scan.next_entries().await? {
                if records.is_empty() && Instant::now() > deadline {
                    let message =
                        "the range has too many deleted keys; use a longer prefix or try later";
                    return Err(ApiError::unavailable(message));
                }
                for record in records {
                    if record.key < start {
                        continue;
                    }
                    is_in_folder = false;
                    // A full page reads on to the next match, so that no empty page follows it.
                    let (kind, is_spent) = (record.content.type_name(), page.is_spent());
                    if !is_spent && !self.matches(&record.key, kind, &mut page.steps)? {
                        page.skipped += 1;
                    } else if is_spent || page.is_full() {
                        let rest = record.key.strip_prefix(&*self.prefix);
                        page.cursor = rest.map(|rest| URL_SAFE_NO_PAD.encode(rest));
                        return Ok(page);
                    } else if let Some((folder, next)) = self.folder_of(&record.key) {
                        page.key_bytes += folder.len();
                        page.folders.push(Folder {
                            prefix: JsonBytes::of(folder),
                            prefix64: URL_SAFE_NO_PAD.encode(folder),
                        });
                        (start, is_in_folder) = (next, true);
                    } else {
                        page.key_bytes += record.key.len();
                        let named =
                            Named::new(&record.key, record.content.collection(), record.revision);
                        page.keys.push(named);
                    }
                }
                if is_in_folder {
                    // The rest of a folder is not read, however large it is.
                    continue 'seek;
                }
            }
            break;
        }
        Ok(page)
    }

    fn scan(&self, database: &Database, start: Bytes, range: &[u8]) -> Scan {
        // Without a filter, small pages keep down what is read of a folder.
        let is_search = self.pattern.is_some() || self.kind.is_some();
        let end = key_after_prefix(range);
        database.client.scan(ScanOptions {
            range: ScanRange::Between { start, end },
            page_bytes_max: Some(KEY_BYTES_MAX / if is_search { 1 } else { 32 }),
            keys_only: true,
            request: database.options,
            ..ScanOptions::default()
        })
    }

    /// Adds the work of the pattern to `steps`.
    fn matches(&self, key: &[u8], kind: &str, steps: &mut u64) -> Result<bool, ApiError> {
        if self.kind.as_deref().is_some_and(|wanted| wanted != kind) {
            return Ok(false);
        }
        let Some(pattern) = &self.pattern else {
            return Ok(true);
        };
        let mut left = PATTERN_STEPS_MAX;
        let matches = pattern.matches_within(key, &mut left);
        *steps += PATTERN_STEPS_MAX - left;
        matches.ok_or_else(|| ApiError::bad_request("the pattern takes too long on a key"))
    }

    /// The folder of a key, and the first key behind that folder.
    fn folder_of<'a>(&self, key: &'a [u8]) -> Option<(&'a [u8], Bytes)> {
        let mut rest = key.strip_prefix(&*self.prefix)?.iter();
        let at = rest.position(|byte| self.separators.contains(byte))?;
        let folder = &key[..=self.prefix.len() + at];
        Some((folder, key_after_prefix(folder)?))
    }
}

impl Page {
    fn is_full(&self) -> bool {
        self.keys.len() + self.folders.len() >= ENTRIES_MAX
            || self.key_bytes >= KEY_BYTES_MAX as usize
    }

    /// Whether the search has done the work of one request.
    fn is_spent(&self) -> bool {
        self.skipped >= SKIPPED_MAX || self.steps >= PATTERN_STEPS_MAX
    }
}
