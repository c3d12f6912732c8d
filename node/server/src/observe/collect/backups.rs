//! The metrics of backups.

use std::sync::atomic::Ordering;

use crate::observe::samples::{Samples, flag, number};
use crate::observe::{Inner, metrics};

pub(super) fn samples(inner: &Inner) -> [Samples; 5] {
    let (report, break_count) = inner.sources.backups().unzip();
    let report = report.as_ref();
    let seconds = |millis: Option<u64>| millis.map(|millis| number(millis / 1_000));
    let by_client = Some(inner.backup.load(Ordering::Relaxed)).filter(|millis| *millis != 0);
    let last = report.and_then(|report| report.last_ms).max(by_client);
    let archived = report.and_then(|report| report.archived_ms);
    let restorable = report.and_then(|report| report.restorable_ms);
    let fails = report.map(|report| flag(report.problem().is_some()));
    [
        Samples::optional(metrics::BACKUP_TAKEN, seconds(last)),
        Samples::optional(metrics::BACKUP_FAILING, fails),
        Samples::optional(metrics::BACKUP_ARCHIVED, seconds(archived)),
        Samples::optional(metrics::BACKUP_RESTORABLE, seconds(restorable)),
        Samples::optional(metrics::BACKUP_BREAKS, break_count.map(number)),
    ]
}
