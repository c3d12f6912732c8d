//! Finds what an export leaves out by design: TTLs without `--deadlines`, and other databases.

use futures_util::stream::{self, StreamExt, TryStreamExt};
use kelp_client::{Client, ClientError, Entry, RequestOptions, ScanOptions, ScanRange};

/// A scan does not return TTLs, and asking for each would make a large export several times slower.
const ASKED_KEYS_MAX: usize = 1_000;

/// Probes in flight. A user who lacks the right to them gets no more refusals than this.
const PROBES_MAX: usize = 16;

/// What is known about the TTLs of the exported keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ttls {
    /// None of so many keys has one.
    None {
        asked: usize,
    },
    /// Not all keys were asked.
    Unknown,
    Found,
}

impl Ttls {
    pub(super) async fn note(&mut self, client: &Client, request: &RequestOptions, page: &[Entry]) {
        let Self::None { asked } = *self else {
            return;
        };
        let first = &page[..page.len().min(ASKED_KEYS_MAX - asked)];
        let heads = first.iter().map(|record| client.head(&record.key, request));
        let heads = stream::iter(heads).buffered(PROBES_MAX);
        let has_ttl = heads.try_any(async |head| head.is_some_and(|own| own.time_left.is_some()));
        *self = match has_ttl.await {
            Ok(true) => Self::Found,
            Ok(false) if first.len() == page.len() => Self::None {
                asked: asked + first.len(),
            },
            // An export needs only the right to scan.
            Ok(false) | Err(_) => Self::Unknown,
        };
    }

    pub(super) fn warning(self) -> Option<&'static str> {
        match self {
            Self::None { .. } => None,
            Self::Unknown => Some("if keys have TTLs, those are omitted: --deadlines exports them"),
            Self::Found => Some("the TTLs of keys are omitted: --deadlines exports them"),
        }
    }
}

/// A warning if other databases than the exported one have keys in `range`, or may have.
pub(super) async fn other_databases(
    client: &Client,
    request: &RequestOptions,
    range: &ScanRange,
) -> Option<String> {
    let probe = async |database: u8| {
        let mut scan = client.scan(ScanOptions {
            range: range.clone(),
            limit: Some(1),
            keys_only: true,
            request: RequestOptions {
                database,
                ..*request
            },
            ..ScanOptions::default()
        });
        while let Some(page) = scan.next_entries().await? {
            if !page.is_empty() {
                return Ok(Some(database.to_string()));
            }
        }
        Ok::<_, ClientError>(None)
    };
    let others = (0..=u8::MAX).filter(|database| *database != request.database);
    let probed = stream::iter(others.map(probe)).buffered(PROBES_MAX);
    let found = match probed.try_collect::<Vec<_>>().await {
        Ok(found) if found.iter().all(Option::is_none) => return None,
        Ok(found) => {
            let numbers: Vec<String> = found.into_iter().flatten().collect();
            format!("the keys in database {} are omitted", numbers.join(", "))
        }
        Err(error) => format!("other databases may have keys ({error})"),
    };
    let exported = request.database;
    Some(format!(
        "only database {exported} is exported, and {found}: `kelp backup` has all"
    ))
}
