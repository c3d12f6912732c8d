//! Sets that only grow: each element is a key of its own, and a set is read by scanning its range.
//!
//! A page must contain every element in its range that was acknowledged or seen before it was
//! requested, and none whose write failed or was never sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::final_reads;
use crate::process::Process;
use crate::range;
use crate::{Violation, Workload};
use kelp_history::{Anomaly, Call, CallId, Finding, Operation, Page};

const NAME: &str = "set";

/// Elements of a set; then the next one is begun, so that scans stay short.
const ELEMENTS: u32 = 60;

/// Most records of a page; drawn for each scan, so that some take several pages.
const PAGE_RECORDS_MAX: u64 = 80;

#[derive(Default)]
pub(crate) struct Set {
    added: Arc<AtomicU32>,
}

impl Workload for Set {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        let env = env.fork(NAME);
        let mut factory = ClientFactory::new(&env);
        (0..env.clients())
            .map(|client| {
                let added = Arc::clone(&self.added);
                if client % 3 == 0 {
                    reader(factory.kelp(), added).boxed()
                } else {
                    adder(factory.any(), added).boxed()
                }
            })
            .collect()
    }

    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        let sets = 0..=self.added.load(Ordering::Relaxed) / ELEMENTS;
        let whole = |set| Page {
            limit: Some(ELEMENTS + 1),
            ..range::prefixed(&prefix(set))
        };
        let pages = sets.map(whole).map(Operation::Scan);
        final_reads::ask_all_nodes(NAME, env, pages.collect())
    }

    fn check(&self, calls: &[Call]) -> Result<(), Finding> {
        verify(calls)
    }
}

fn prefix(set: u32) -> String {
    format!("set/{set:04}/")
}

async fn adder(mut process: Process, added: Arc<AtomicU32>) {
    while process.pause().await {
        let number = added.fetch_add(1, Ordering::Relaxed);
        let key = format!("{}{number:06}", prefix(number / ELEMENTS));
        let value = process.value();
        let key = key.into();
        process.ask(Operation::Write { key, value }).await;
    }
}

async fn reader(mut process: Process, added: Arc<AtomicU32>) {
    while process.pause().await {
        let set = added.load(Ordering::Relaxed) / ELEMENTS;
        let limit = process.rng().within(8, PAGE_RECORDS_MAX);
        let page = Page {
            limit: u32::try_from(limit).ok(),
            reverse: process.rng().chance(300),
            ..range::prefixed(&prefix(set))
        };
        process.scan(page).await;
    }
}

#[derive(Default)]
struct Element {
    /// The earliest event after which it is there: the end of its addition, or of a scan.
    there: Option<(u64, CallId)>,
    /// When its addition began, unless that surely failed.
    possible: Option<u64>,
}

fn verify(calls: &[Call]) -> Result<(), Finding> {
    let mut elements: BTreeMap<&Bytes, Element> = BTreeMap::new();
    for call in calls {
        if let Operation::Write { key, .. } = &call.operation
            && key.starts_with(b"set/")
            && !call.has_failed()
        {
            let element = elements.entry(key).or_default();
            element.possible = Some(call.began.event);
            element.there = call.ended().map(|ended| (ended.event, call.id));
        }
    }
    let mut scans: Vec<_> = calls.iter().filter_map(scan).collect();
    scans.sort_by_key(|(ended, ..)| *ended);
    for (ended, call, shown) in scans {
        let keys: BTreeSet<&Bytes> = shown.records.iter().map(|record| &record.key).collect();
        for key in &keys {
            let element = elements.entry(key).or_default();
            if element.possible.is_none_or(|began| began > ended) {
                let reason = format!("{} was seen and never added", key.escape_ascii());
                return Err(Finding::new(Anomaly::Phantom, reason).by([call.id]));
            }
            let seen = (ended, call.id);
            element.there = Some(element.there.map_or(seen, |there| there.min(seen)));
        }
        let lost = elements
            .range::<&Bytes, _>(&shown.first..)
            .take_while(|(key, _)| shown.end.as_ref().is_none_or(|end| **key < end))
            .filter_map(|(key, element)| Some((key, element.there?)))
            .find(|(key, (there, _))| *there < call.began.event && !keys.contains(*key));
        if let Some((key, (_, proof))) = lost {
            let reason = format!("{} is not in a scan that must have it", key.escape_ascii());
            return Err(Finding::new(Anomaly::StaleRead, reason).by([proof, call.id]));
        }
    }
    Ok(())
}

/// A scan of a set, and when it ended.
fn scan(call: &Call) -> Option<(u64, &Call, range::Shown<'_>)> {
    let shown = range::shown(call)?;
    let ended = call.ended()?.event;
    shown
        .first
        .starts_with(b"set/")
        .then_some((ended, call, shown))
}
