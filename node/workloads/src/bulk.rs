//! Puts and deletes without pauses, so that nodes flush and compact, and increments of one counter.
//!
//! A history cannot hold so many calls and bytes. The clients check the replies against a ledger,
//! and report only anomalies.

mod ledger;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kelp_client::{Client, ClientError, Executed, ScanOptions};
use kelp_history::Finding;
use kelp_seams::{Monotonic, Rng as _, SeededRng};
use kelp_wire::NodeId;
use xxhash_rust::xxh3::xxh3_64;

use crate::{Env, Violation, Workload, lock};
use ledger::Ledger;

const NAME: &str = "bulk";
const COUNTER: &str = "bulk/counter";

/// Enough that an increment is in flight at every kill.
const ADDERS: usize = 4;

const DELETE_PERMILLE: u64 = 200;
/// The writes that are followed by a read through another client.
const READ_PERMILLE: u64 = 125;

/// Longer than an election.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than an outage of all nodes, so that no outcome stays unknown.
const LONG_TIMEOUT: Duration = Duration::from_mins(1);

/// The size of a bulk load.
#[derive(Clone, Copy, Debug)]
pub struct BulkOptions {
    /// Each has one write in flight. Every second one knows a single node.
    pub writers: u32,
    /// At least one.
    pub keys_per_writer: u32,
    /// The length of each value. The bytes are random, so 32 of them never repeat.
    pub value_bytes: usize,
    /// Whether each writer first puts all its keys.
    pub fills: bool,
}

/// The bulk load. It needs database 0 of a cluster without other clients, TLS or logins.
#[derive(Clone)]
pub struct Bulk {
    options: BulkOptions,
    ledger: Arc<Mutex<Ledger>>,
    /// The latest start of an acknowledged write.
    served: Arc<Mutex<Monotonic>>,
    /// The number of the first key that each writer uses.
    first_key: Arc<Mutex<u64>>,
}

impl Bulk {
    /// A load that has written nothing. Clones share its state.
    pub fn new(options: BulkOptions) -> Self {
        Self {
            options,
            ledger: Arc::default(),
            served: Arc::default(),
            first_key: Arc::default(),
        }
    }

    /// How many keys must still be written before the first fault.
    pub fn unfilled(&self) -> u64 {
        let all = u64::from(self.options.writers) * u64::from(self.options.keys_per_writer);
        all.saturating_sub(lock(&self.ledger).key_count()) * u64::from(self.options.fills)
    }

    /// Moves the writers to new keys. No later write then hides the loss of an earlier one.
    pub fn use_new_keys(&self) {
        *lock(&self.first_key) += u64::from(self.options.keys_per_writer);
    }

    /// Whether a write that began after `time` was acknowledged.
    pub fn has_written_since(&self, time: Monotonic) -> bool {
        *lock(&self.served) > time
    }

    /// A line with the outcomes so far.
    pub fn summary(&self) -> String {
        let Ledger {
            writes, increments, ..
        } = *lock(&self.ledger);
        format!(
            "{NAME}: {} writes acknowledged, {} unknown; {} increments acknowledged, {} unknown",
            writes.acknowledged, writes.unknown, increments.acknowledged, increments.unknown
        )
    }

    async fn write(self, env: Env, number: u32) {
        let (all, rng, stopped) = (env.nodes(), env.rng(), env.stopped());
        let own = [all[number as usize / 2 % all.len()]];
        let known = if number.is_multiple_of(2) { &own } else { all };
        let (writer, reader) = (client(&env, known, TIMEOUT), client(&env, all, TIMEOUT));
        let key_count = u64::from(self.options.keys_per_writer);
        let mut unfilled = 0..key_count * u64::from(self.options.fills);
        let (values, mut value) = (
            SeededRng::new(rng.next_u64()),
            vec![0; self.options.value_bytes],
        );
        while !*stopped.borrow() {
            let (first, began) = (unfilled.next(), env.now());
            let place = *lock(&self.first_key) + first.unwrap_or_else(|| rng.below(key_count));
            let key = env.target().key(format!("{NAME}/{number:03}/{place:05}"));
            let (digest, error) = if first.is_none() && rng.chance(DELETE_PERMILLE) {
                (None, writer.delete(&key).await.err())
            } else {
                values.fill(&mut value);
                (Some(xxh3_64(&value)), writer.put(&key, &value).await.err())
            };
            lock(&self.ledger).record(&key, digest, outcome(error.as_ref()));
            if error.is_none() {
                let mut served = lock(&self.served);
                *served = began.max(*served);
            }
            // A read that fails proves nothing.
            if rng.chance(READ_PERMILLE)
                && let Ok(found) = reader.get(&key).await
            {
                let found = found.map(|record| xxh3_64(&record.value));
                report(&env, "after a write", lock(&self.ledger).check(&key, found));
            }
        }
    }

    async fn add(self, env: Env) {
        let adder = client(&env, env.nodes(), LONG_TIMEOUT);
        let (key, stopped) = (env.target().key(COUNTER), env.stopped());
        while !*stopped.borrow() {
            let error = adder.increment(&key, 1).await.err();
            lock(&self.ledger).increments.count(outcome(error.as_ref()));
        }
    }

    /// Reads the whole database through `node`, and checks all but the keys of other workloads.
    async fn check_node(&self, env: &Env, node: NodeId) -> Result<(), ClientError> {
        let [run, own, counter] = ["", NAME, COUNTER].map(|key| env.target().key(key));
        let (mut found, mut sum) = (BTreeMap::new(), "0".to_owned());
        let mut scan = client(env, &[node], LONG_TIMEOUT).scan(ScanOptions::default());
        while let Some(page) = scan.next_entries().await? {
            for record in page {
                let value = record.content.value().cloned().unwrap_or_default();
                if record.key == counter {
                    sum = value.escape_ascii().to_string();
                } else if record.key.starts_with(&own) || !record.key.starts_with(&run) {
                    // A copy, because the key shares the memory of its page.
                    found.insert(Bytes::copy_from_slice(&record.key), xxh3_64(&value));
                }
            }
        }
        report(
            env,
            "in the end",
            lock(&self.ledger).check_all(&found, &sum),
        );
        Ok(())
    }
}

impl Workload for Bulk {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        let writer = |number: u32| {
            self.clone()
                .write(env.fork(&number.to_string()), number)
                .boxed()
        };
        let adders = (0..ADDERS).map(|_| self.clone().add(env.clone()).boxed());
        (0..self.options.writers)
            .map(writer)
            .chain(adders)
            .collect()
    }

    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        let (bulk, env) = (self.clone(), env.clone());
        let lack = |text| Violation {
            workload: NAME,
            text,
        };
        Box::pin(async move {
            for node in env.healthy_nodes() {
                let checked = bulk.check_node(&env, node).await;
                checked
                    .map_err(|error| lack(format!("a node does not serve in the end: {error}")))?;
            }
            if lock(&bulk.ledger).writes.acknowledged == 0 {
                return Err(lack("no write was acknowledged".to_owned()));
            }
            Ok(())
        })
    }
}

/// A client with the defaults of an application.
fn client(env: &Env, nodes: &[NodeId], timeout: Duration) -> Client {
    Client::builder()
        .endpoints(nodes.iter().map(|node| env.client_endpoint(*node)))
        .transport(env.transport(env.next_host()))
        .timeout(timeout)
        .build()
        .expect("the endpoints of a target are addresses with ports")
}

/// A write that was executed but got an invalid reply counts as unknown.
fn outcome(error: Option<&ClientError>) -> Executed {
    match error.map(ClientError::executed) {
        None => Executed::Yes,
        Some(Executed::No) => Executed::No,
        Some(_) => Executed::Unknown,
    }
}

fn report(env: &Env, when: &str, checked: Result<(), Finding>) {
    if let Err(found) = checked {
        env.report(found.anomaly, format!("{when}, {}", found.reason));
    }
}
