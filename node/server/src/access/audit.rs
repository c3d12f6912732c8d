//! Reads the audit records, and copies each new one to this node's log.

use std::borrow::Cow;
use std::sync::Arc;

use kelp_admin::logs;
use kelp_raft::Raft;
use kelp_redis::arguments::shown;
use kelp_seams::Executor;
use kelp_state::Revision;
use kelp_state::access::AuditRecord;
use serde::{Deserialize, Serialize};

use super::{Access, AccessError};

/// The records that are read at a time: at most 2 MB.
pub(crate) const PAGE_RECORDS_MAX: usize = 1_000;

/// The time to read a page: the default deadline of a request.
const PAGE_TIME_MAX: std::time::Duration = std::time::Duration::from_secs(5);

/// The start of the only description that has keys.
const RANGE_DELETION: &str = "delete the range from '";

/// An audit record as JSON (`docs/formats/access.md`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditEntry {
    /// Its number in the cluster, from 0.
    pub number: u64,
    /// When it was applied, in Unix milliseconds.
    pub time_ms: u64,
    /// The node that received the request.
    pub node: u16,
    /// The user.
    pub user: String,
    /// The client's address; empty if it is not known.
    pub source: String,
    /// What was requested, without passwords and values.
    pub command: String,
    /// For a deletion, the last revision before it. `kelp restore --until` takes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision_before: Option<u64>,
}

impl AuditEntry {
    /// The id that the records of one FLUSHALL or FLUSHDB have in all shards.
    pub fn flush_id(&self) -> Option<&str> {
        let (flush, id) = self.command.rsplit_once(", id ")?;
        flush.starts_with("flush").then_some(id)
    }

    /// Removes the bounds of a deleted range, for a reader who may not read all keys.
    pub(crate) fn hide_keys(&mut self) {
        self.command = without_keys(&self.command).into_owned();
    }
}

impl From<AuditRecord> for AuditEntry {
    fn from(record: AuditRecord) -> Self {
        Self {
            number: record.number,
            time_ms: record.time,
            node: record.node.get(),
            user: record.user,
            source: record.source,
            command: record.command,
            revision_before: None,
        }
    }
}

/// The description of the deletion of a range. Its record continues with ` in database N`.
pub(crate) fn describe_range_deletion(start: &[u8], end: &[u8]) -> String {
    format!("{RANGE_DELETION}{}' to '{}'", shown(start), shown(end))
}

pub(super) fn without_keys(description: &str) -> Cow<'_, str> {
    let Some(rest) = description.strip_prefix(RANGE_DELETION) else {
        return description.into();
    };
    let after_bounds = rest.rsplit_once('\'').map_or("", |(_, after)| after);
    format!("delete a range of keys{after_bounds}").into()
}

/// Like `audit_page`, for a client, which must not wait for a hung disk. It skips all but the newest
/// `last_count` records.
pub(crate) async fn audit_page_in_time(
    raft: &Raft,
    executor: &dyn Executor,
    first: u64,
    last_count: Option<u64>,
) -> Result<Vec<AuditEntry>, AccessError> {
    let newest = last_count.map_or(0, |count| raft.audit_end().borrow().saturating_sub(count));
    let late = |_| AccessError::Unavailable("the records were not read in time".into());
    let page = tokio::time::timeout(PAGE_TIME_MAX, audit_page(raft, executor, first.max(newest)));
    page.await.map_err(late)?
}

/// A page of the records from the number `first` on, oldest first.
async fn audit_page(
    raft: &Raft,
    executor: &dyn Executor,
    first: u64,
) -> Result<Vec<AuditEntry>, AccessError> {
    let view = raft.state().view();
    let read = move || view.audit_records_with_revisions(first, PAGE_RECORDS_MAX);
    let failed = |error: &dyn std::fmt::Display| AccessError::Unavailable(error.to_string());
    let records = kelp_seams::blocking(executor, read).await;
    let records = records.map_err(|_| failed(&"the node stops"))?;
    let records = records.map_err(|error| failed(&error))?;
    let entries = records.into_iter().map(|(record, revision)| AuditEntry {
        revision_before: revision.map(Revision::get),
        ..record.into()
    });
    Ok(entries.collect())
}

/// Logs the records that are applied from now on, until the node stops.
pub(crate) fn log_records(access: Arc<Access>) -> impl Future<Output = ()> {
    let mut end = access.parts.replica.raft.audit_end();
    let mut next = *end.borrow();
    async move {
        while end.wait_for(|end| *end > next).await.is_ok() {
            let page =
                match audit_page(&access.parts.replica.raft, &*access.parts.executor, next).await {
                    Ok(page) => page,
                    Err(error) => return tracing::error!(?error, "cannot read the audit records"),
                };
            next = page.last().map_or(*end.borrow(), |last| last.number + 1);
            for mut entry in page {
                entry.hide_keys();
                let json = serde_json::to_string(&entry).expect("texts and numbers always encode");
                logs::audit_record(&json);
            }
        }
    }
}
