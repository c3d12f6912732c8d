//! Multi-key writes and reads: no read may see a partial batch.
//!
//! Every write sets all keys of a group to one value, or deletes all of them. So every read of the
//! whole group, by a command for several keys or by a scan, finds one value, or nothing.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;
use crate::range;
use kelp_history::{Anomaly, Call, Change, Finding, Operation, Page, Seen};

const NAME: &str = "batches";
const PREFIX: &str = "batches/";

/// Groups at a time.
const GROUPS: usize = 2;

/// Keys of a group.
const GROUP_KEYS: usize = 4;

pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new(PREFIX, GROUPS), clients)
        .read_by(|group| whole(&group))
        .verified_by(verify)
}

fn clients(env: &Env, groups: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    ClientFactory::new(env).all(ClientFactory::kelp, ClientFactory::redis, |process| {
        run(process, groups.clone())
    })
}

fn keys(group: &[u8]) -> Vec<Bytes> {
    let group = String::from_utf8_lossy(group);
    let key = |number| format!("{group}/{number}").into();
    (0..GROUP_KEYS).map(key).collect()
}

fn whole(group: &[u8]) -> Operation {
    Operation::Scan(Page {
        limit: u32::try_from(GROUP_KEYS + 1).ok(),
        ..range::prefixed(&format!("{}/", String::from_utf8_lossy(group)))
    })
}

async fn run(mut process: Process, groups: KeyRing) {
    while process.pause().await {
        let group = groups.pick(process.rng());
        let value = process.value();
        let keys = keys(&group);
        let put = |key| Change::Put {
            key,
            value: value.clone(),
        };
        let operation = match process.rng().below(100) {
            0..35 => Operation::Batch(keys.into_iter().map(put).collect()),
            35..50 => {
                Operation::Batch(keys.into_iter().map(|key| Change::Delete { key }).collect())
            }
            _ => Operation::ReadMany { keys },
        };
        let scan = whole(&group);
        let may_scan = process.can(&scan) && !operation.is_write();
        let operation = if may_scan && process.rng().chance(500) {
            scan
        } else {
            operation
        };
        let outcome = process.ask(operation).await;
        groups.ended(&group, &outcome);
    }
}

fn verify(calls: &[Call]) -> Result<(), Finding> {
    for call in calls {
        let Some(reply) = call.reply() else {
            continue;
        };
        let is_ours = |key: &Bytes| key.starts_with(PREFIX.as_bytes());
        let values: Vec<Option<&Bytes>> = match (&call.operation, &reply.seen) {
            (Operation::ReadMany { keys }, Seen::Values(values)) if keys.iter().all(is_ours) => {
                values.iter().map(Option::as_ref).collect()
            }
            (Operation::Scan(page), Seen::Records { records, .. }) if is_ours(&page.start) => {
                let found = records.iter().map(|record| Some(&record.value));
                let missing = GROUP_KEYS.saturating_sub(records.len());
                found.chain(std::iter::repeat_n(None, missing)).collect()
            }
            (Operation::Batch(changes), Seen::Deleted(count))
                if changes.iter().map(Change::key).all(is_ours)
                    && *count != 0
                    && usize::try_from(*count) != Ok(GROUP_KEYS) =>
            {
                return Err(
                    Finding::new(Anomaly::TornRead, "a part of a group was deleted").by([call.id]),
                );
            }
            _ => continue,
        };
        if values.windows(2).any(|pair| pair[0] != pair[1]) {
            return Err(Finding::new(Anomaly::TornRead, "half of a batch was seen").by([call.id]));
        }
    }
    Ok(())
}
