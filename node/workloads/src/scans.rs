//! Scans in both directions while their keys come and go, through every node.
//!
//! Each page is an atomic read of its range. This workload also checks record order and bounds.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;
use crate::range;
use kelp_history::{Anomaly, Call, Finding, Operation, Page, Seen};

const NAME: &str = "scans";
const PREFIX: &str = "scans/";

/// Keys per group: enough that most scans see concurrent puts and deletes.
const GROUP_KEYS: u64 = 12;

/// A page size larger than a group.
const GROUP_RECORDS_MAX: u32 = 16;

pub(crate) fn workload() -> Keyed {
    // A ring of key group prefixes. One is in use at a time, and its keys are retired together.
    Keyed::new(NAME, KeyRing::new(PREFIX, 1), clients)
        .read_by(|group| {
            Operation::Scan(Page {
                limit: Some(GROUP_RECORDS_MAX),
                ..whole(&group)
            })
        })
        .verified_by(verify)
}

fn clients(env: &Env, groups: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    ClientFactory::new(env).all(ClientFactory::any, ClientFactory::kelp, |process| {
        run(process, groups.clone())
    })
}

fn whole(group: &[u8]) -> Page {
    range::prefixed(&format!("{}/", String::from_utf8_lossy(group)))
}

async fn run(mut process: Process, groups: KeyRing) {
    while process.pause().await {
        let group = groups.pick(process.rng());
        let number = process.rng().below(GROUP_KEYS);
        let kind = process.rng().below(100);
        let (page, key) = (page(&process, &group, number), key(&group, number));
        let outcome = if kind >= 55 && process.can(&Operation::Scan(page.clone())) {
            process.scan(page).await
        } else if kind % 55 < 35 {
            let value = process.value();
            process.ask(Operation::Write { key, value }).await
        } else {
            process.ask(Operation::Delete { key }).await
        };
        groups.ended(&group, &outcome);
    }
}

fn key(group: &[u8], number: u64) -> Bytes {
    format!("{}/{number:02}", String::from_utf8_lossy(group)).into()
}

/// A scan of all or part of a group, with a random page size.
fn page(process: &Process, group: &[u8], first: u64) -> Page {
    let rng = process.rng();
    let mut page = whole(group);
    if rng.chance(500) {
        page.start = key(group, first);
        page.end = Some(key(group, rng.within(first, GROUP_KEYS)));
    }
    page.limit = u32::try_from(rng.within(1, u64::from(GROUP_RECORDS_MAX))).ok();
    page.reverse = rng.chance(500);
    page
}

fn verify(calls: &[Call]) -> Result<(), Finding> {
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
            return Err(
                Finding::new(Anomaly::Phantom, "a scan is not what was asked for").by([call.id]),
            );
        }
    }
    Ok(())
}
