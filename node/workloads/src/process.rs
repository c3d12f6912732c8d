//! A client that runs one operation at a time and records it in the history.

use std::time::Duration;

use bytes::Bytes;
use kelp_wire::NodeId;

use crate::Random;
use crate::any_client::AnyClient;
use crate::env::Env;
use crate::keys::KeyRing;
use crate::pace::Pace;
use crate::{lists, range};
use kelp_history::{Anomaly, Operation, Outcome, Page, ProcessId, Record, Seen};

/// Shortest and longest time that a process waits for an answer.
pub(crate) const TIMEOUT: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];

/// One value in so many is long, so that blocks, frames and batches have more than one.
const LONG_VALUE_PERMILLE: u64 = 60;

/// Bytes of a long value at most.
const LONG_VALUE_BYTES_MAX: u64 = 900;

/// A sequential client. It takes a new id after an unknown outcome, as that call may still run.
pub(crate) struct Process {
    env: Env,
    number: ProcessId,
    /// The only node that it knows, if it knows one only.
    node: Option<NodeId>,
    any_client: AnyClient,
    time_limit: Duration,
    pace: Pace,
    values: u32,
}

impl Process {
    /// Creates a process with a random timeout. `node` is the only node that `any_client` uses, if set.
    pub(crate) fn new(env: &Env, node: Option<NodeId>, any_client: AnyClient) -> Self {
        let rng = env.rng();
        let [low, high] = TIMEOUT;
        let time_limit = rng.duration(low, high);
        Self {
            number: env.next_process(),
            env: env.clone(),
            node,
            any_client,
            time_limit,
            pace: Pace::new(None),
            values: 0,
        }
    }

    /// Sets the request timeout.
    #[must_use]
    pub(crate) fn with_timeout(mut self, time_limit: Duration) -> Self {
        self.time_limit = time_limit;
        self
    }

    /// The same process, beginning its bursts at multiples of `beat`.
    #[must_use]
    pub(crate) fn in_step(mut self, beat: Option<Duration>) -> Self {
        self.pace = Pace::new(beat);
        self
    }

    /// Its randomness.
    pub(crate) fn rng(&self) -> &Random {
        self.env.rng()
    }

    /// Whether its client supports `operation`.
    pub(crate) fn can(&self, operation: &Operation) -> bool {
        self.any_client.can(operation)
    }

    /// Waits between two operations. Returns false once it must stop.
    pub(crate) async fn pause(&mut self) -> bool {
        self.pace.pause(&self.env).await
    }

    /// A value that no other write of the run has.
    pub(crate) fn value(&mut self) -> Bytes {
        self.values += 1;
        let mut value = format!("{}.{}", self.number.get(), self.values);
        if self.rng().chance(LONG_VALUE_PERMILLE) {
            value.push('.');
            for _ in 0..self.rng().below(LONG_VALUE_BYTES_MAX) {
                value.push('x');
            }
        }
        value.into()
    }

    /// A list element that is unique in the run.
    pub(crate) fn element(&mut self) -> Bytes {
        self.values += 1;
        let mut element = format!("{}.{}", self.number.get(), self.values).into_bytes();
        element.push(lists::SEPARATOR);
        element.into()
    }

    /// An increment that is unique in the run.
    pub(crate) fn delta(&self) -> i64 {
        self.env.next_delta()
    }

    /// Executes `operation` and records it in the history.
    pub(crate) async fn ask(&mut self, operation: Operation) -> Outcome {
        let call = self.env.invoke(self.number, self.node, &operation);
        let target = self.env.target();
        let answer = self
            .any_client
            .ask(&target.placed(&operation), self.time_limit, target)
            .await;
        let mut outcome = answer.unwrap_or_else(|invalid_reply| {
            self.env
                .report(Anomaly::WrongReply, invalid_reply.0.clone());
            Outcome::Info(invalid_reply.0)
        });
        target.unplace(&mut outcome);
        self.env.returned(call, self.node, &operation, &outcome);
        match outcome {
            Outcome::Ok(_) => {}
            Outcome::Fail(_) => self.pace.end_burst(),
            Outcome::Info(_) => self.number = self.env.next_process(),
        }
        outcome
    }

    /// Runs generated operations on `keys` until the run ends.
    pub(crate) async fn ask_about(
        mut self,
        keys: KeyRing,
        generator: fn(&mut Self, Bytes) -> Operation,
    ) {
        while self.pause().await {
            let key = keys.pick(self.rng());
            let operation = generator(&mut self, key.clone());
            let outcome = self.ask(operation).await;
            keys.ended(&key, &outcome);
        }
    }

    /// Reads all pages of a range; stops at the first without answer. Returns the last answer.
    pub(crate) async fn scan(&mut self, mut page: Page) -> Outcome {
        loop {
            let outcome = self.ask(Operation::Scan(page.clone())).await;
            let Outcome::Ok(reply) = &outcome else {
                return outcome;
            };
            let Seen::Records { records, more } = &reply.seen else {
                return outcome;
            };
            match records.last() {
                // After a record outside the page, the next page would be no smaller.
                Some(last) if *more && page.contains(&last.key) => page = rest(page, last),
                _ => return outcome,
            }
        }
    }
}

/// The rest of the range after `last`.
fn rest(page: Page, last: &Record) -> Page {
    if page.reverse {
        let end = Some(last.key.clone());
        return Page { end, ..page };
    }
    let start = range::after(&last.key);
    Page { start, ..page }
}
