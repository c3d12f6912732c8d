//! A copy that is built by watching, while others write.
//!
//! The copy starts from a scan and then applies watched changes. On `RevisionGone` it scans again.
//! At the end it must equal the cluster's data.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_client::{
    Change, Client, ClientError, RequestOptions, Revision, ScanOptions, ScanRange, Status, Watch,
    WatchOptions,
};
use tokio::time::{Instant, sleep, timeout};

use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keys::KeyRing;
use crate::lock;
use crate::process::Process;
use crate::{Violation, Workload};
use kelp_history::{Anomaly, Change as Part, Operation};

const NAME: &str = "mirror";
const PREFIX: &str = "mirror/";

/// Keys at a time.
const KEYS: usize = 6;

/// The longest TTL.
const LIFETIME_MILLIS_MAX: u64 = 3_000;

/// Pause after an error: there may be no leader.
const PAUSE: Duration = Duration::from_millis(50);

/// Time for the copy to catch up in the end.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Mirror {
    keys: KeyRing,
    copy: Arc<Mutex<Copy>>,
}

/// The watcher's copy of the data.
#[derive(Default)]
struct Copy {
    records: BTreeMap<Bytes, Bytes>,
    /// Everything up to here is in it; none before the first scan.
    revision: Option<Revision>,
}

impl Mirror {
    pub(crate) fn new() -> Self {
        Self {
            keys: KeyRing::new(PREFIX, KEYS),
            copy: Arc::default(),
        }
    }
}

impl Workload for Mirror {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        let env = env.fork(NAME);
        let mut factory = ClientFactory::new(&env);
        let watcher = listen(factory.bare(), Arc::clone(&self.copy), env.clone()).boxed();
        let writers = (1..env.clients().max(2)).map(|_| write(factory.any(), self.keys.clone()));
        std::iter::once(watcher)
            .chain(writers.map(FutureExt::boxed))
            .collect()
    }

    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        let env = env.fork(NAME).fork("finale");
        let copy = Arc::clone(&self.copy);
        async move {
            let client = ClientFactory::new(&env).bare();
            let deadline = Instant::now() + CATCH_UP_MAX;
            loop {
                let difference = compare(&env, &client, &copy).await;
                let is_late = Instant::now() >= deadline;
                match difference {
                    Ok(None) => return Ok(()),
                    Ok(Some(difference)) if is_late => {
                        env.report(Anomaly::LostDelivery, difference);
                        return Ok(());
                    }
                    Err(error) if is_late => {
                        let text = format!("the copy cannot be compared: {error}");
                        return Err(Violation {
                            workload: NAME,
                            text,
                        });
                    }
                    _ => sleep(PAUSE).await,
                }
            }
        }
        .boxed()
    }
}

async fn write(mut process: Process, keys: KeyRing) {
    while process.pause().await {
        let key = keys.pick(process.rng());
        let value = process.value();
        let operation = match process.rng().below(100) {
            0..40 => Operation::Write {
                key: key.clone(),
                value,
            },
            40..55 => Operation::Delete { key: key.clone() },
            55..75 => {
                let other = keys.fresh();
                Operation::Batch(vec![
                    Part::Put {
                        key: other,
                        value: value.clone(),
                    },
                    Part::Put {
                        key: key.clone(),
                        value,
                    },
                ])
            }
            75..90 => Operation::Lease {
                key: key.clone(),
                value,
                millis: 1 + process.rng().below(LIFETIME_MILLIS_MAX),
            },
            _ => Operation::Read { key: key.clone() },
        };
        let operation = if process.can(&operation) {
            operation
        } else {
            Operation::Read { key: key.clone() }
        };
        let outcome = process.ask(operation).await;
        keys.ended(&key, &outcome);
    }
}

/// Keeps the copy up to date until the clients are to end.
async fn listen(client: Client, copy: Arc<Mutex<Copy>>, env: Env) {
    let mut stop = env.stopped();
    let end = stop.wait_for(|stop| *stop);
    tokio::pin!(end);
    loop {
        let followed = tokio::select! {
            biased;
            _ = &mut end => return,
            followed = follow(&env, &client, &copy) => followed,
        };
        if followed.is_err() {
            sleep(PAUSE).await;
        }
    }
}

/// Scans if there is no copy yet, and takes the next changes otherwise.
async fn follow(env: &Env, client: &Client, copy: &Mutex<Copy>) -> Result<(), ClientError> {
    let known = lock(copy).revision;
    let Some(known) = known else {
        let (records, revision) = scan(env, client).await?;
        let mut copy = lock(copy);
        copy.records = records;
        copy.revision = Some(revision);
        return Ok(());
    };
    let mut watch: Watch = client.watch(WatchOptions {
        database: env.target().database,
        ..WatchOptions::prefix(env.target().key(PREFIX)).after(known)
    });
    match watch.next().await {
        Ok(next) => {
            lock(copy).apply(env, next.changes, next.revision);
            Ok(())
        }
        Err(ClientError::Refused {
            status: Status::RevisionGone,
            ..
        }) => {
            lock(copy).revision = None;
            Ok(())
        }
        Err(error) => Err(error),
    }
}

impl Copy {
    fn apply(&mut self, env: &Env, changes: Vec<Change>, through: Revision) {
        let mut last = self.revision.unwrap_or_default();
        let known = last;
        for change in changes {
            if change.revision <= known || change.revision < last || change.revision > through {
                let problem = format!("after {known:?} and {last:?} came {change:?}");
                env.report(Anomaly::Reordered, problem);
            }
            last = change.revision;
            match change.value {
                Some(value) => self.records.insert(change.key, value),
                None => self.records.remove(&change.key),
            };
        }
        self.revision = Some(through.max(known));
    }
}

async fn scan(
    env: &Env,
    client: &Client,
) -> Result<(BTreeMap<Bytes, Bytes>, Revision), ClientError> {
    let mut scan = client.scan(ScanOptions {
        range: ScanRange::Prefix(env.target().key(PREFIX)),
        request: RequestOptions {
            database: env.target().database,
            ..RequestOptions::default()
        },
        page_records_max: Some(50),
        snapshot: true,
        ..ScanOptions::default()
    });
    let mut records = BTreeMap::new();
    while let Some(page) = scan.next_page().await? {
        let found = page.records.into_iter();
        records.extend(found.map(|record| (record.key, record.value)));
    }
    Ok((records, scan.revision().unwrap_or_default()))
}

/// Updates the copy to the revision of a scan and describes a difference between them. Expired keys
/// stay in the copy until they are swept.
async fn compare(env: &Env, client: &Client, copy: &Mutex<Copy>) -> Result<Option<String>, String> {
    let (records, revision) = scan(env, client).await.map_err(|error| error.to_string())?;
    while lock(copy).revision.is_none_or(|known| known < revision) {
        let followed = timeout(CATCH_UP_MAX, follow(env, client, copy)).await;
        let followed = followed.map_err(|_| "no changes come".to_owned())?;
        followed.map_err(|error| error.to_string())?;
    }
    let copy = lock(copy);
    let mut keys = records.keys().chain(copy.records.keys());
    let differing = keys.find(|key| records.get(*key) != copy.records.get(*key));
    Ok(differing.map(|key| {
        format!(
            "the watched changes leave {:?} in {key:?}, and the cluster holds {:?}",
            copy.records.get(key),
            records.get(key)
        )
    }))
}
