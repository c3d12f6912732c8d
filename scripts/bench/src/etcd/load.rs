//! Closed-loop load on etcd or on Redis ports: each slot keeps one request in flight.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use h2::client::SendRequest;
use hdrhistogram::Histogram;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, LocalSet};

use super::messages;
use super::mix::Mix;
use super::rpc::{self, Method, Stream};
use crate::{cpu, resp};

/// Parameters of a run.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) mix: Mix,
    /// For Kelp. Such a load has only writes, one at a time on each connection.
    pub(crate) uses_redis_port: bool,
    pub(crate) connections: usize,
    pub(crate) outstanding: usize,
    pub(crate) value_bytes: usize,
    pub(crate) keys: u64,
    pub(crate) duration: Duration,
}

/// Results of a run.
pub(crate) struct Outcome {
    pub(crate) operations: u64,
    pub(crate) elapsed: Duration,
    /// Microseconds.
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) max: f64,
    /// Changes received by all watchers together.
    pub(crate) watched: u64,
    /// CPU time of the load generator itself.
    pub(crate) cpu: Duration,
}

impl Outcome {
    #[expect(
        clippy::cast_precision_loss,
        reason = "a rate for people needs no more than 53 bits"
    )]
    pub(crate) fn operations_per_second(&self) -> f64 {
        self.operations as f64 / self.elapsed.as_secs_f64()
    }
}

/// State shared by all slots.
struct Shared {
    deadline: Cell<Instant>,
    mix: Mix,
    keys: u64,
    /// The next key to write when each is written once; `None` when they are chosen at random.
    filled: Cell<Option<u64>>,
    watched: Cell<u64>,
    /// Random bytes from which values are sliced.
    block: Vec<u8>,
    value_bytes: usize,
    random: Cell<u64>,
    latencies: RefCell<Histogram<u64>>,
}

impl Shared {
    fn record(&self, start: Instant) -> Result<()> {
        let nanoseconds = u64::try_from(start.elapsed().as_nanos())?;
        Ok(self.latencies.borrow_mut().record(nanoseconds)?)
    }

    fn random(&self) -> u64 {
        self.random.set(next_random(self.random.get()));
        self.random.get()
    }

    /// The next key, or `None` when each was written once.
    fn next_key(&self) -> Option<String> {
        let number = match self.filled.get() {
            Some(number) => {
                self.filled.set(Some(number + 1));
                (number < self.keys).then_some(number)?
            }
            None => self.random() % self.keys,
        };
        Some(format!("{PREFIX}{number:012}"))
    }

    /// The next request, or `None` when the load is over.
    fn next(&self) -> Option<(Method, Bytes)> {
        let key = self.next_key()?;
        let kind = self.random() >> 32;
        Some(if self.filled.get().is_some() {
            (Method::Put, messages::put(key.as_bytes(), self.value()))
        } else if kind % 100 < self.mix.reads() {
            (Method::Range, messages::range(key.as_bytes()))
        } else if self.mix.txns() > 0 {
            // etcd refuses a transaction that writes one key twice.
            let other = std::iter::from_fn(|| self.next_key()).find(|other| *other != key)?;
            let keys = [key.as_bytes(), other.as_bytes()];
            (Method::Txn, messages::transaction(keys, self.value()))
        } else {
            (Method::Put, messages::put(key.as_bytes(), self.value()))
        })
    }

    /// A value that does not compress and differs from most others.
    fn value(&self) -> &[u8] {
        let slack = u64::try_from(VALUE_SLACK_BYTES).expect("64 KiB fits");
        let start = usize::try_from(self.random() % slack).expect("below 64 KiB");
        &self.block[start..start + self.value_bytes]
    }
}

const PREFIX: &str = "bench:";
/// The block of random bytes is longer than a value by this.
const VALUE_SLACK_BYTES: usize = 64 << 10;
/// Far longer than it takes to write every key.
const FILL_MAX: Duration = Duration::from_mins(10);
/// Any number but 0 will do.
const SEED: u64 = 0x9E37_79B9_7F4A_7C15;

/// The number after `state` (xorshift: the load needs spread, not secrecy).
fn next_random(mut state: u64) -> u64 {
    state ^= state << 13;
    state ^= state >> 7;
    state ^ state << 17
}

fn random_bytes(count: usize) -> Vec<u8> {
    let numbers = std::iter::successors(Some(SEED), |&state| Some(next_random(state)));
    numbers.flat_map(u64::to_le_bytes).take(count).collect()
}

/// Writes every key once.
pub(crate) fn fill(endpoints: &[String], load: &Load) -> Result<Outcome> {
    let fill = Load {
        mix: Mix::Writes,
        duration: FILL_MAX,
        ..*load
    };
    run_from(endpoints, &fill, Some(0), &drive)
}

/// Runs the load on this thread; the first request that fails ends it with an error.
pub(crate) fn run(endpoints: &[String], load: &Load) -> Result<Outcome> {
    run_from(endpoints, load, None, &drive)
}

pub(crate) fn run_on_redis_ports(endpoints: &[String], load: &Load) -> Result<Outcome> {
    run_from(endpoints, load, None, &drive_redis_ports)
}

fn run_from(
    endpoints: &[String],
    load: &Load,
    filled: Option<u64>,
    drive: &impl AsyncFn(&[String], &Load, Rc<Shared>) -> Result<()>,
) -> Result<Outcome> {
    ensure!(
        load.connections > 0 && load.keys > 0,
        "a load needs connections and keys"
    );
    ensure!(
        load.keys > 1 || load.mix.txns() == 0,
        "transactions need two keys"
    );
    ensure!(
        load.outstanding.is_multiple_of(load.connections),
        "outstanding must be a multiple of connections"
    );
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let cpu_before = cpu::of_process(std::process::id())?;
    let start = Instant::now();
    let shared = Rc::new(Shared {
        deadline: Cell::new(start),
        mix: load.mix,
        keys: load.keys,
        filled: Cell::new(filled),
        watched: Cell::new(0),
        block: random_bytes(load.value_bytes + VALUE_SLACK_BYTES),
        value_bytes: load.value_bytes,
        random: Cell::new(SEED),
        latencies: RefCell::new(Histogram::new(3)?),
    });
    // Otherwise the result of a lone client would depend on which node leads.
    let is_lone = load.uses_redis_port && load.connections == 1;
    let turns = endpoints.chunks(if is_lone { 1 } else { endpoints.len() });
    let turn_time = load.duration / u32::try_from(turns.len())?;
    for endpoints in turns {
        shared.deadline.update(|last| last + turn_time);
        LocalSet::new().block_on(&runtime, drive(endpoints, load, Rc::clone(&shared)))?;
    }
    let elapsed = start.elapsed();
    let latencies = shared.latencies.borrow();
    Ok(Outcome {
        operations: latencies.len(),
        elapsed,
        p50: microseconds(latencies.value_at_quantile(0.5)),
        p99: microseconds(latencies.value_at_quantile(0.99)),
        max: microseconds(latencies.max()),
        watched: shared.watched.get(),
        cpu: cpu::of_process(std::process::id())?.saturating_sub(cpu_before),
    })
}

fn microseconds(nanoseconds: u64) -> f64 {
    Duration::from_nanos(nanoseconds).as_secs_f64() * 1e6
}

async fn drive(endpoints: &[String], load: &Load, shared: Rc<Shared>) -> Result<()> {
    let mut watchers = JoinSet::new();
    for endpoint in endpoints.iter().cycle().take(load.mix.watchers()) {
        let connection = connect(endpoint).await?;
        let request = messages::watch(PREFIX.as_bytes());
        let stream = Stream::open(connection, endpoint, Method::Watch, request).await?;
        watchers.spawn_local(watch(stream, Rc::clone(&shared)));
    }
    let mut slots = JoinSet::new();
    for (number, endpoint) in (0..load.connections).zip(endpoints.iter().cycle()) {
        let connection = connect(endpoint)
            .await
            .with_context(|| format!("connection {number} to {endpoint}"))?;
        for _ in 0..load.outstanding / load.connections {
            slots.spawn_local(slot(
                connection.clone(),
                endpoint.clone(),
                Rc::clone(&shared),
            ));
        }
    }
    loop {
        tokio::select! {
            slot = slots.join_next() => match slot {
                Some(slot) => slot??,
                None => return Ok(()),
            },
            Some(watcher) = watchers.join_next() => watcher??,
        }
    }
}

async fn drive_redis_ports(endpoints: &[String], load: &Load, shared: Rc<Shared>) -> Result<()> {
    let mut slots = JoinSet::new();
    for endpoint in endpoints.iter().cycle().take(load.connections) {
        let stream = TcpStream::connect(endpoint).await?;
        stream.set_nodelay(true)?;
        slots.spawn_local(redis_slot(BufReader::new(stream), Rc::clone(&shared)));
    }
    slots.join_all().await.into_iter().collect()
}

async fn redis_slot(mut stream: BufReader<TcpStream>, shared: Rc<Shared>) -> Result<()> {
    let (mut request, mut reply) = (Vec::new(), String::new());
    while let start = Instant::now()
        && start < shared.deadline.get()
        && let Some(key) = shared.next_key()
    {
        request.clear();
        reply.clear();
        resp::encode(&[b"SET", key.as_bytes(), shared.value()], &mut request);
        stream.write_all(&request).await?;
        stream.read_line(&mut reply).await?;
        ensure!(reply == "+OK\r\n", "the server answers {reply:?}");
        shared.record(start)?;
    }
    Ok(())
}

/// Overhead in bytes that h2 allows for small frames before it closes the connection. An etcd watch
/// sends many, which exhausts the default while this thread is busy.
const SMALL_FRAMES_BUDGET: usize = 64 << 20;

async fn connect(endpoint: &str) -> Result<SendRequest<Bytes>> {
    let stream = TcpStream::connect(endpoint).await?;
    stream.set_nodelay(true)?;
    let mut http = h2::client::Builder::new();
    http.data_frame_budget(SMALL_FRAMES_BUDGET);
    let (sender, connection) = http.handshake(stream).await?;
    // The task exits when the last sender is dropped. Errors reach the slots through their
    // requests.
    tokio::task::spawn_local(connection);
    Ok(sender)
}

async fn slot(connection: SendRequest<Bytes>, endpoint: String, shared: Rc<Shared>) -> Result<()> {
    loop {
        let start = Instant::now();
        if start >= shared.deadline.get() {
            return Ok(());
        }
        let Some((method, message)) = shared.next() else {
            return Ok(());
        };
        rpc::call(connection.clone(), &endpoint, method, message).await?;
        shared.record(start)?;
    }
}

async fn watch(mut stream: Stream, shared: Rc<Shared>) -> Result<()> {
    loop {
        let response = stream.next().await?;
        let changes = messages::watched_changes(&response).context("not a watch response")?;
        shared.watched.set(shared.watched.get() + changes);
    }
}
