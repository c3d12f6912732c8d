//! Fetches the expiry of each exported key separately, because scan pages do not include it.

use futures_util::stream::{self, StreamExt, TryStreamExt};
use kelp_client::{Client, ClientError, CollectionType, RequestOptions, ScanRecord, Typed};
use kelp_command::Failure;
use kelp_seams::{Clock as _, SystemClock};

use super::Found;

/// Concurrent lookups: enough to saturate a connection.
const REQUESTS_MAX: usize = 256;

pub(super) struct Deadlines {
    client: Client,
    request: RequestOptions,
    clock: SystemClock,
}

impl Deadlines {
    pub(super) fn new(client: Client, request: RequestOptions) -> Self {
        Self {
            client,
            request,
            clock: SystemClock::new(),
        }
    }

    /// Adds each record's expiry, in Unix milliseconds by this host's clock. A record that changed
    /// after the scan is read again, and a deleted one is omitted.
    pub(super) async fn of(&self, records: Vec<Typed<ScanRecord>>) -> Result<Vec<Found>, Failure> {
        let asked = records
            .into_iter()
            .map(|(record, collection)| self.with_expiry(record, collection));
        let found = stream::iter(asked).buffered(REQUESTS_MAX);
        let found = found.try_filter_map(|found| std::future::ready(Ok(found)));
        found.try_collect().await
    }

    async fn with_expiry(
        &self,
        mut record: ScanRecord,
        mut collection: Option<CollectionType>,
    ) -> Result<Option<Found>, Failure> {
        let Some(mut found) = self.client.head(&record.key, &self.request).await? else {
            return Ok(None);
        };
        if found.revision != record.revision {
            let newer = self.client.get_with(&record.key, &self.request).await;
            collection = newer.as_ref().err().and_then(ClientError::wrong_type);
            if collection.is_none() {
                let Some(newer) = newer? else {
                    return Ok(None);
                };
                found = newer;
            }
            record.value = found.value;
            record.revision = found.revision;
        }
        let expires = found.time_left.map(|left| {
            let left = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            self.clock.wall().get().saturating_add(left)
        });
        Ok(Some(((record, collection), expires)))
    }
}
