//! Fetches the expiry of each exported key separately, because scan pages do not include it.

use futures_util::stream::{self, StreamExt, TryStreamExt};
use kelp_client::{Client, ClientError, Content, Entry, Record, RequestOptions};
use kelp_seams::{Clock as _, SystemClock};

use super::ExportedKey;

/// Concurrent lookups: enough to saturate a connection.
const REQUESTS_MAX: usize = 256;

/// Adds each record's expiry, in Unix milliseconds by this host's clock. A record that changed
/// after the scan is read again, and a deleted one is omitted.
pub(super) async fn with_deadlines(
    client: &Client,
    request: &RequestOptions,
    records: Vec<Entry>,
) -> Result<Vec<ExportedKey>, ClientError> {
    let lookups = records
        .into_iter()
        .map(|record| with_deadline(client, request, record));
    let found = stream::iter(lookups).buffered(REQUESTS_MAX);
    let found = found.try_filter_map(|found| std::future::ready(Ok(found)));
    found.try_collect().await
}

async fn with_deadline(
    client: &Client,
    request: &RequestOptions,
    mut record: Entry,
) -> Result<Option<ExportedKey>, ClientError> {
    let Some(mut found) = client.head(&record.key, request).await? else {
        return Ok(None);
    };
    let mut expires = expiry_of(&found);
    if found.revision != record.revision {
        let newer = client.get_with(&record.key, request).await;
        let collection = newer.as_ref().err().and_then(ClientError::wrong_type);
        if collection.is_none() {
            let Some(newer) = newer? else {
                return Ok(None);
            };
            expires = expiry_of(&newer);
            found = newer;
        }
        record.content = collection.map_or(Content::Value(found.value), Content::Collection);
        record.revision = found.revision;
    }
    Ok(Some((record, expires)))
}

/// In Unix milliseconds by this host's clock.
pub(super) fn expiry_of(record: &Record) -> Option<u64> {
    record.time_left.map(|left| {
        let left = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        SystemClock::new().wall().get().saturating_add(left)
    })
}
