//! Paged range scans. Each page has its own deadline and retries.
//!
//! Pages are separate reads: a record written between two pages may or may not be seen, but no
//! record is seen twice. The node that answers may change from page to page; the cursor carries
//! all that it needs.
//!
//! With [`ScanOptions::snapshot`], one node serves all pages and keeps the snapshot for a minute.

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use kelp_wire::{ReadOptions, Request, Revision, Scan as WireScan, ScanBound, ScanEntries, Status};

use crate::client::{Client, PrivateLane};
use crate::connection::Reply;
use crate::entry::{Content, Entry};
use crate::error::{ClientError, unexpected};
use crate::options::{ScanOptions, ScanRange};

/// One record of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanRecord {
    /// The key.
    pub key: Bytes,
    /// The value; empty in a keys-only scan.
    pub value: Bytes,
    /// Revision of the record.
    pub revision: Revision,
}

/// Records in key order, or in reverse key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanPage {
    /// The records; may be empty although more pages follow.
    pub records: Vec<ScanRecord>,
}

/// A scan in progress. Without a snapshot it holds no server state and may pause indefinitely.
#[derive(Clone)]
pub struct Scan {
    client: Client,
    /// The connection to the node that holds the scan snapshot.
    lane: Option<PrivateLane>,
    options: ScanOptions,
    cursor: Bytes,
    records_left: u64,
    is_done: bool,
    revision: Option<Revision>,
}

impl Scan {
    pub(crate) fn new(client: Client, options: ScanOptions) -> Self {
        let records_left = options.limit.unwrap_or(u64::MAX);
        Self {
            lane: options.snapshot.then(|| client.private_lane()),
            client,
            options,
            cursor: Bytes::new(),
            records_left,
            is_done: records_left == 0,
            revision: None,
        }
    }

    /// Reads the next page; `None` after the last. May be called again after an error. Cancel-safe:
    /// a page that was not returned is read again.
    ///
    /// # Errors
    /// As for any read; see [`ClientError`].
    pub async fn next_entries(&mut self) -> Result<Option<Vec<Entry>>, ClientError> {
        self.advance(Ok).await
    }

    /// Reads all remaining pages.
    ///
    /// # Errors
    /// As for any read; see [`ClientError`]. The pages before the error are lost.
    pub async fn entries(&mut self) -> Result<Vec<Entry>, ClientError> {
        let mut entries = Vec::new();
        while let Some(page) = self.next_entries().await? {
            entries.extend(page);
        }
        Ok(entries)
    }

    /// As [`Scan::next_entries`], for a range that has only plain values or is read without values.
    ///
    /// # Errors
    /// As for any read, and [`ClientError::NoValue`] if the page has any other key.
    pub async fn next_page(&mut self) -> Result<Option<ScanPage>, ClientError> {
        let keys_only = self.options.keys_only;
        let record = |entry: Entry| {
            let value = if keys_only {
                Bytes::new()
            } else {
                entry.content.into_value(&entry.key)?
            };
            Ok(ScanRecord {
                key: entry.key,
                value,
                revision: entry.revision,
            })
        };
        let records = self.advance(record).await?;
        Ok(records.map(|records| ScanPage { records }))
    }

    /// Reads the next page. The position moves only if all its entries convert.
    async fn advance<T>(
        &mut self,
        convert: impl Fn(Entry) -> Result<T, ClientError>,
    ) -> Result<Option<Vec<T>>, ClientError> {
        if self.is_done {
            return Ok(None);
        }
        let request = Request::Scan(self.request());
        let options = &self.options.request;
        let reply = match &self.lane {
            Some(lane) => lane.call(request, options).await?,
            None => self.client.call(request, options).await?,
        };
        if reply.status != Status::Ok {
            return Err(unexpected("status of a scan"));
        }
        let page = self.read_page(&reply)?.into_iter().map(convert);
        let page = page.collect::<Result<Vec<T>, _>>()?;
        if !reply.cursor.is_empty() && reply.cursor == self.cursor {
            return Err(unexpected("scan cursor stands still"));
        }
        let count = u64::try_from(page.len()).unwrap_or(u64::MAX);
        self.records_left = self.records_left.saturating_sub(count);
        self.is_done = reply.cursor.is_empty() || self.records_left == 0;
        self.cursor = reply.cursor;
        self.revision = self.revision.into_iter().chain(reply.revision).min();
        Ok(Some(page))
    }

    /// The lowest revision at which a page was read; `None` before the first page. A watch that
    /// starts after it reports every change that the pages lack. Without a snapshot, it can also
    /// report changes that a later page already had.
    pub fn revision(&self) -> Option<Revision> {
        self.revision
    }

    /// The pages as a stream; it ends after the last page or the first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Vec<Entry>, ClientError>> + Send {
        stream::unfold(Some(self), |scan| async move {
            let mut scan = scan?;
            match scan.next_entries().await {
                Ok(Some(page)) => Some((Ok(page), Some(scan))),
                Ok(None) => None,
                Err(error) => Some((Err(error), None)),
            }
        })
    }

    fn request(&self) -> WireScan<'_> {
        let options = &self.options;
        let (start, bound): (&[u8], _) = match &options.range {
            ScanRange::All => (&[], ScanBound::Unbounded),
            ScanRange::Prefix(prefix) if prefix.is_empty() => (&[], ScanBound::Unbounded),
            ScanRange::Prefix(prefix) => (&[], ScanBound::Prefix(prefix)),
            ScanRange::Between { start, end } => (
                start,
                end.as_deref()
                    .map_or(ScanBound::Unbounded, ScanBound::Before),
            ),
        };
        let first = self.cursor.is_empty();
        // The cursor replaces the bound at which the scan started.
        let (start, bound): (&[u8], _) = match (first, options.reverse) {
            (true, _) => (start, bound),
            (false, false) => (&[], bound),
            (false, true) => (start, ScanBound::Unbounded),
        };
        WireScan {
            database: options.request.database,
            start,
            bound,
            cursor: (!first).then_some(&self.cursor),
            limit: self.page_limit(),
            bytes: options.page_bytes_max,
            reverse: options.reverse,
            keys_only: options.keys_only,
            with_types: true,
            snapshot: options.snapshot,
            options: ReadOptions {
                deadline: None,
                consistency: options.request.consistency,
                token: options.request.token,
            },
        }
    }

    /// The record limit for the next page.
    fn page_limit(&self) -> Option<u32> {
        let left = u32::try_from(self.records_left).ok();
        match (self.options.page_records_max, left) {
            (Some(page), Some(left)) => Some(page.min(left)),
            (page, left) => page.or(left),
        }
    }

    fn read_page(&self, reply: &Reply) -> Result<Vec<Entry>, ClientError> {
        let value = &reply.value;
        let records: Vec<_> = ScanEntries::new(value)
            .typed()
            .map(|entry| {
                let (entry, without_value) =
                    entry.map_err(|_| unexpected("scan page is cut short"))?;
                let plain = || Content::Value(value.slice_ref(entry.value));
                Ok(Entry {
                    key: value.slice_ref(entry.key),
                    content: without_value.map_or_else(plain, Content::from),
                    revision: entry.revision,
                })
            })
            .collect::<Result<_, ClientError>>()?;
        let count = u64::try_from(records.len()).unwrap_or(u64::MAX);
        if count > self.records_left {
            return Err(unexpected("scan page is longer than asked for"));
        }
        Ok(records)
    }
}
