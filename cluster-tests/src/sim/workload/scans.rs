//! Scans in both directions while their keys come and go, through every node.
//!
//! Each page is an atomic read of its range. This workload also checks record order and bounds.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::crew::Crew;
use super::finale;
use super::frame::Frame;
use super::keys::KeyRing;
use super::process::Process;
use super::{Violation, Workload, range};
use crate::history::{Call, Operation, Page, Seen};

const NAME: &str = "scans";
const PREFIX: &str = "scans/";

/// Keys per group: enough that most scans see concurrent puts and deletes.
const SHELF_KEYS: u64 = 12;

/// A page size larger than a group.
const SHELF_RECORDS_MAX: u32 = 16;

pub(super) struct Scans {
    /// Key group prefixes. One is in use at a time, and its keys are retired together.
    shelves: KeyRing,
}

impl Scans {
    pub(super) fn new() -> Self {
        Self {
            shelves: KeyRing::new(PREFIX, 1),
        }
    }
}

impl Workload for Scans {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, frame: &Frame) -> Vec<BoxFuture<'static, ()>> {
        let frame = frame.fork(NAME);
        Crew::new(&frame).all(Crew::any, Crew::kelp, |process| {
            run(process, self.shelves.clone())
        })
    }

    fn last_reads(&self, frame: &Frame) -> BoxFuture<'static, Result<(), Violation>> {
        let pages = self.shelves.all().into_iter().map(|shelf| Page {
            limit: Some(SHELF_RECORDS_MAX),
            ..whole(&shelf)
        });
        finale::ask_all_nodes(NAME, frame, pages.map(Operation::Scan).collect())
    }

    fn check(&self, frame: &Frame) -> Result<(), Violation> {
        frame.judge(NAME, judge)
    }
}

fn whole(shelf: &[u8]) -> Page {
    range::prefixed(&format!("{}/", String::from_utf8_lossy(shelf)))
}

async fn run(mut process: Process, shelves: KeyRing) {
    while process.pause().await {
        let shelf = shelves.pick(process.rng());
        let number = process.rng().below(SHELF_KEYS);
        let kind = process.rng().below(100);
        let scan = Operation::Scan(page(&process, &shelf, number));
        let operation = match scan {
            Operation::Scan(page) if kind >= 55 && process.can(&Operation::Scan(page.clone())) => {
                let outcome = process.scan(page).await;
                shelves.ended(&shelf, &outcome);
                continue;
            }
            _ if kind % 55 < 35 => Operation::Write {
                key: key(&shelf, number),
                value: process.value(),
            },
            _ => Operation::Delete {
                key: key(&shelf, number),
            },
        };
        let outcome = process.ask(operation).await;
        shelves.ended(&shelf, &outcome);
    }
}

fn key(shelf: &[u8], number: u64) -> Bytes {
    format!("{}/{number:02}", String::from_utf8_lossy(shelf)).into()
}

/// A scan of all or part of a group, with a random page size.
fn page(process: &Process, shelf: &[u8], first: u64) -> Page {
    let rng = process.rng();
    let mut page = whole(shelf);
    if rng.chance(500) {
        page.start = key(shelf, first);
        page.end = Some(key(shelf, rng.within(first, SHELF_KEYS)));
    }
    page.limit = u32::try_from(rng.within(1, u64::from(SHELF_RECORDS_MAX))).ok();
    page.reverse = rng.chance(500);
    page
}

fn judge(calls: &[Call]) -> Result<(), String> {
    for call in calls {
        let seen = call.reply().map(|reply| &reply.seen);
        let (Operation::Scan(page), Some(Seen::Records { records, .. })) = (&call.operation, seen)
        else {
            continue;
        };
        let outside = records.iter().any(|record| !page.contains(&record.key));
        let disordered = records.windows(2).any(|pair| {
            let ascending = pair[0].key < pair[1].key;
            ascending == page.reverse || pair[0].key == pair[1].key
        });
        let count = u32::try_from(records.len()).unwrap_or(u32::MAX);
        if outside || disordered || page.limit.is_some_and(|limit| count > limit) {
            return Err(format!("a scan is not what was asked for: {call:?}"));
        }
    }
    Ok(())
}
