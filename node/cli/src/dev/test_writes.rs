//! The console's test writes: a client that increments one key while nodes fail.
//!
//! It is an ordinary client. It does not know which nodes are down or halted, so its pauses are
//! those of an application. `tally` checks the answers.

mod tally;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use kelp_admin::lock::lock;
use kelp_client::{Client, ClientError, Executed, Login, Status};
use kelp_console::ApiError;
use kelp_redis::cluster::slot_of;
use kelp_server::ports::services::administration::ReportedShard;
use serde::Serialize;
pub(crate) use tally::Report;
use tally::Tally;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::child::ProcessState;
use super::overview::{NodeView, Overview};

const KEY: &str = "kelp-dev/test-writes";

/// Enough names to hit even a shard of one slot.
const KEY_NUMBER_MAX: u32 = 1_000_000;

/// 100 writes a second show a pause to 10 ms, and load no machine.
const PERIOD: Duration = Duration::from_millis(10);

/// The time for one node before the next is tried. A write on one machine takes milliseconds.
const ATTEMPT_TIME_MAX: Duration = Duration::from_millis(500);

pub(crate) struct TestWrites {
    overview: Arc<Overview>,
    /// The current or last run.
    tally: Mutex<Option<Tally>>,
    /// Asks the current run to stop; the run drops its receiver when it has ended.
    stop: tokio::sync::Mutex<watch::Sender<bool>>,
}

/// The key that a run increments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct CounterKey {
    key: String,
    /// Its shard, if one was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
}

impl Default for CounterKey {
    fn default() -> Self {
        Self {
            key: KEY.to_owned(),
            shard: None,
        }
    }
}

impl CounterKey {
    /// [`KEY`], with a number if it needs one to belong to the shard.
    pub(crate) fn of(shard: &ReportedShard) -> Option<Self> {
        let slots = usize::from(shard.first_slot)..=usize::from(shard.last_slot);
        let numbered = (1..=KEY_NUMBER_MAX).map(|number| format!("{KEY}-{number}"));
        let mut keys = std::iter::once(KEY.to_owned()).chain(numbered);
        Some(Self {
            key: keys.find(|key| slots.contains(&slot_of(key.as_bytes())))?,
            shard: Some(shard.shard),
        })
    }
}

impl TestWrites {
    pub(crate) fn new(overview: Arc<Overview>) -> Arc<Self> {
        Arc::new(Self {
            overview,
            tally: Mutex::default(),
            stop: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn report(&self) -> Option<Report> {
        Some(lock(&self.tally).as_ref()?.report(Instant::now()))
    }

    /// Starts a run with the rights of `login`.
    pub(crate) async fn start(
        self: &Arc<Self>,
        counter: CounterKey,
        login: Option<Login>,
    ) -> Result<(), ApiError> {
        let mut stop = self.stop.lock().await;
        if !stop.is_closed() {
            return Err(conflict("the test writes run already"));
        }
        let (key, nodes) = (counter.key.clone(), self.overview.nodes());
        let client = client(&nodes, login.as_ref())?;
        // Adding 0 checks the right and the key. Whatever its outcome, no run has started.
        let base = client
            .increment(&key, 0)
            .await
            .map_err(|error| match error {
                ClientError::Refused {
                    status: Status::BadRequest,
                    message,
                } => conflict(&format!("delete the key {key} first: {message}")),
                error if error.executed() == Executed::No => error.into(),
                error => ApiError::unavailable(ApiError::from(error).message),
            })?;
        let mut tally = lock(&self.tally);
        *tally = Some(Tally::new(
            counter,
            base.value,
            tally.as_ref(),
            Instant::now(),
        ));
        *stop = watch::Sender::new(false);
        tokio::spawn(Arc::clone(self).run(key, client, login, stop.subscribe()));
        self.overview.note(None, "test writes started");
        Ok(())
    }

    /// Waits until the run has ended.
    pub(crate) async fn stop(&self) -> Result<(), ApiError> {
        let stop = self.stop.lock().await;
        stop.send(true)
            .map_err(|_| conflict("the test writes do not run"))?;
        stop.closed().await;
        Ok(())
    }

    async fn run(
        self: Arc<Self>,
        key: String,
        mut client: Client,
        login: Option<Login>,
        stop: watch::Receiver<bool>,
    ) {
        let mut ticks = interval(PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut known = self.overview.nodes();
        while !*stop.borrow() {
            let answer = client.increment(&key, 1).await.map(|sum| sum.value);
            self.update(|tally| tally.incremented(answer, Instant::now()));
            ticks.tick().await;
            // A client stays away from a node that has failed; a new one uses all again.
            let nodes = self.overview.nodes();
            let is_back =
                |node: &NodeView| node.state == ProcessState::Running && !known.contains(node);
            if nodes.iter().any(is_back) {
                client = self::client(&nodes, login.as_ref()).unwrap_or(client);
            }
            known = nodes;
        }
        let ended_at = Instant::now();
        // No later increment checks the last one.
        let last = read(&client, &key).await;
        self.update(|tally| {
            tally.read(last);
            tally.end(ended_at);
        });
        self.overview.note(None, "test writes stopped");
    }

    fn update(&self, change: impl FnOnce(&mut Tally)) {
        change(lock(&self.tally).as_mut().expect("`start` has set it"));
    }
}

/// A client that sends its requests to the nodes in turn.
fn client(nodes: &[NodeView], login: Option<&Login>) -> Result<Client, ClientError> {
    let builder = Client::builder()
        .endpoints(nodes.iter().map(|node| node.client.as_str()))
        .connections(nodes.len())
        .attempt_timeout(ATTEMPT_TIME_MAX)
        .connect_timeout(ATTEMPT_TIME_MAX);
    match login {
        Some(login) => builder.login(login.clone()).build(),
        None => builder.build(),
    }
}

/// The value of the key; an absent one counts as 0, as for an increment.
async fn read(client: &Client, key: &str) -> Result<i64, ClientError> {
    let Some(record) = client.get(key).await? else {
        return Ok(0);
    };
    let number = String::from_utf8_lossy(&record.value).parse();
    number.map_err(|_| ClientError::UnexpectedReply {
        problem: "the key holds no number",
        executed: Executed::No,
    })
}

pub(crate) fn conflict(message: &str) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, "conflict", message)
}
