//! A key of any type as the API shows it, and a string as a download.

use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse;
use bytes::Bytes;
use kelp_server::ports::connections::disk_read::Shortage;
use kelp_server::ports::connections::{SMALL_REPLY_BYTES, Share};
use serde::Serialize;

use super::rows::{self, Position, Rows};
use super::{Answer, ApiError, Database, JsonBytes, Named};

/// A page cannot lay out much more in a text field without a noticeable delay.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// Reads of a collection that is replaced by another type each time.
const ATTEMPTS_MAX: usize = 3;

/// Enough to recognize the key, and far below the limits of file systems.
const FILE_NAME_BYTES_MAX: usize = 64;

#[derive(Debug, Serialize)]
pub(super) struct Shown {
    #[serde(flatten)]
    named: Named,
    ttl_ms: Option<u64>,
    #[serde(flatten)]
    content: Content,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Content {
    String {
        bytes: usize,
        value: Option<JsonBytes>,
    },
    Collection(Rows),
}

/// Reads a key; `None` if it is absent. The revision is read before a collection's rows, so a
/// change that is conditional on it never overwrites something newer than those.
pub(super) async fn show(
    database: &Database,
    key: &Bytes,
    position: Position,
) -> Result<Option<Shown>, ApiError> {
    for _ in 0..ATTEMPTS_MAX {
        let Some(found) = database.find(key).await? else {
            return Ok(None);
        };
        let value = &found.record.value;
        let content = match found.collection {
            None => Content::String {
                bytes: value.len(),
                value: (value.len() <= VALUE_BYTES_MAX).then(|| JsonBytes::of(value)),
            },
            Some(kind) => {
                match rows::read(database, key, kind, position, found.record.revision).await? {
                    Some(rows) => Content::Collection(rows),
                    None => continue,
                }
            }
        };
        return Ok(Some(Shown {
            named: Named::new(key, found.collection, found.record.revision),
            ttl_ms: found.ttl_ms(),
            content,
        }));
    }
    Err(ApiError::unavailable("the key keeps changing its type"))
}

/// A string as an attachment, which no browser renders. `share` counts it until it is sent.
pub(super) async fn download(database: &Database, key: &[u8], mut share: Share) -> Answer {
    let record = database.client.get_with(key, &database.options).await?;
    let record = record.ok_or_else(no_such_key)?;
    let bytes = record.value.len();
    // A download cannot be closed for others, so downloads stay within the soft limit.
    if bytes > SMALL_REPLY_BYTES && !share.has_budget(bytes) {
        share.budget().note_shortage(bytes);
        share.budget().memory().count_refusal();
        return Err(ApiError::unavailable(Shortage::Busy.text()));
    }
    share.set(bytes);
    let disposition = format!("attachment; filename=\"{}.bin\"", file_name(key));
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, disposition),
    ];
    Ok((headers, share.attach(record.value)).into_response())
}

pub(super) fn no_such_key() -> ApiError {
    let message = "the key does not exist";
    ApiError::new(StatusCode::NOT_FOUND, "no_such_key", message)
}

/// The end of the key in letters, digits and underscores.
fn file_name(key: &[u8]) -> String {
    let end = &key[key.len().saturating_sub(FILE_NAME_BYTES_MAX)..];
    let letters = end.iter().map(|byte| char::from(*byte));
    letters
        .map(|own| {
            if own.is_ascii_alphanumeric() {
                own
            } else {
                '_'
            }
        })
        .collect()
}
