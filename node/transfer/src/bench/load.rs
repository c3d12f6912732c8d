//! The load generator: sends requests and records their outcomes.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::{LocalBoxFuture, join_all};
use kelp_client::wire::Request;
use kelp_client::{ClientError, Connection, Consistency, Executed, Reply, Status};
use kelp_command::system::CpuTime;
use kelp_command::{Exit, Failure};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::report::{Measured, Tally};
use super::request::request;
use super::watcher::Watcher;
use super::workload::{Operation, Setup, Workload, float};

const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// When a measurement is over.
#[derive(Clone, Copy, Debug)]
pub enum Span {
    Time(Duration),
    Operations(u64),
}

/// Opens a connection to the endpoint with this index, counted round-robin.
pub type Connect<'a> = &'a dyn Fn(usize) -> LocalBoxFuture<'a, Result<Connection, Failure>>;

/// A workload and its target cluster.
pub struct Load<'a> {
    pub connect: Connect<'a>,
    pub consistency: Consistency,
    /// The limit of each request.
    pub timeout: Duration,
    pub setup: Setup,
    pub warm_up: Duration,
    pub span: Span,
    /// Whether every key is written before the measurement, so that reads find them.
    pub fills_first: bool,
}

/// One client's connection, which reconnects when it is lost.
pub(super) struct Link<'a> {
    load: &'a Load<'a>,
    current: RefCell<Connection>,
    reopening: Mutex<()>,
    next_endpoint: Cell<usize>,
    /// A refused login or a missing right, which ends the work of this link.
    refusal: RefCell<Option<Failure>>,
}

impl<'a> Load<'a> {
    /// Opens `count` connections, round-robin over the endpoints.
    pub(super) async fn connect(&'a self, count: u16) -> Result<Vec<Link<'a>>, Failure> {
        let mut links = Vec::new();
        for index in 0..usize::from(count) {
            let connection = (self.connect)(index).await;
            let connection = connection.map_err(|failure| match failure.exit {
                Exit::Unavailable => {
                    failure.hint("start the cluster, or name its nodes with --endpoints")
                }
                _ => failure,
            })?;
            links.push(Link {
                load: self,
                current: RefCell::new(connection),
                reopening: Mutex::new(()),
                next_endpoint: Cell::new(index + 1),
                refusal: RefCell::default(),
            });
        }
        Ok(links)
    }

    /// Writes every key once.
    pub(super) async fn fill(&self, links: &[Link<'a>]) -> Result<(), Failure> {
        let next = Cell::new(0);
        let failure = RefCell::new(None);
        join_all(self.workers(links).map(async |(stream, link)| {
            let mut workload = Workload::new(&self.setup, stream);
            while next.get() < self.setup.keys && failure.borrow().is_none() {
                let key = workload.key(next.replace(next.get() + 1));
                let value = workload.value();
                let operation = Operation::Write { key, value };
                if let Err(executed) = link.perform(&operation).await {
                    failure.replace(Some(executed));
                }
            }
        }))
        .await;
        check_allowed(links)?;
        match failure.take() {
            None => Ok(()),
            Some(Executed::Unknown) => Err(Failure::new(
                Exit::Unknown,
                "--load: a write has an unknown outcome; start again",
            )),
            Some(_) => Err(Failure::unavailable(
                "--load: a write was refused; see `kelp status`",
            )),
        }
    }

    /// Runs the workload while `watchers` watch its keys. Counts only results after the warm-up.
    pub(super) async fn measure(&self, links: &[Link<'a>], watchers: &[Link<'a>]) -> Measured {
        let begin = Instant::now() + self.warm_up;
        let (end, left) = match self.span {
            Span::Time(duration) => (Some(begin + duration), u64::MAX),
            Span::Operations(operations) => (None, operations),
        };
        let interval = |rate| Duration::from_secs(1).div_f64(float(rate));
        let schedule = Schedule {
            begin,
            end,
            left: Cell::new(left),
            interval: self.setup.rate.map(interval),
            next_at: Cell::new(Instant::now()),
        };
        let tally = RefCell::new(Tally::new());
        let work = join_all(self.workers(links).map(async |(stream, link)| {
            let mut workload = Workload::new(&self.setup, stream);
            while link.refusal.borrow().is_none()
                && let Some(due) = schedule.next().await
            {
                let operation = workload.next();
                let outcome = link.perform(&operation).await;
                if due < begin {
                    continue;
                }
                let latency = due.elapsed();
                tally.borrow_mut().count(&operation, outcome, latency);
            }
        }));
        let cpu_at_begin = async {
            sleep_until(begin).await;
            cpu_seconds()
        };
        let watching = join_all(watchers.iter().map(async |link| {
            let mut watcher = Watcher::new(&self.setup.prefix);
            loop {
                let seen = watcher.next(link).await;
                if Instant::now() >= begin {
                    tally.borrow_mut().count_watched(seen);
                }
            }
        }));
        let load = async { tokio::join!(work, cpu_at_begin) };
        let cpu_before = tokio::select! {
            (_, cpu_before) = load => cpu_before,
            _ = watching, if !watchers.is_empty() => unreachable!("watchers never end"),
        };
        Measured {
            elapsed: begin.elapsed(),
            cpu_seconds: cpu_seconds() - cpu_before,
            tally: tally.into_inner(),
        }
    }

    /// One worker per request in flight.
    fn workers<'l>(
        &self,
        links: &'l [Link<'a>],
    ) -> impl Iterator<Item = (u64, &'l Link<'a>)> + use<'l, 'a> {
        let pipeline = usize::from(self.setup.pipeline);
        let each = move |link| std::iter::repeat_n(link, pipeline);
        (0..).zip(links.iter().flat_map(each))
    }
}

/// When requests are due.
struct Schedule {
    begin: Instant,
    end: Option<Instant>,
    left: Cell<u64>,
    interval: Option<Duration>,
    next_at: Cell<Instant>,
}

impl Schedule {
    /// Waits until the next request is due and returns that time; `None` when the run is over.
    async fn next(&self) -> Option<Instant> {
        let due = match self.interval {
            None => Instant::now(),
            Some(interval) => self.next_at.replace(self.next_at.get() + interval),
        };
        if self.end.is_some_and(|end| due >= end) {
            return None;
        }
        if due >= self.begin {
            self.left.set(self.left.get().checked_sub(1)?);
        }
        if self.interval.is_some() {
            sleep_until(due).await;
        }
        Some(due)
    }
}

impl Link<'_> {
    /// Sends one request and waits for its answer.
    async fn perform(&self, operation: &Operation) -> Result<(), Executed> {
        let mut buffer = BytesMut::new();
        let request = request(operation, self.load.consistency, &mut buffer);
        self.call(request).await.map(drop)
    }

    /// Sends one request. Any status other than `Ok` or `NotFound` is an error.
    pub(super) async fn call(&self, request: Request<'_>) -> Result<Reply, Executed> {
        let connection = self.current.borrow().clone();
        let deadline = Instant::now() + self.load.timeout;
        let request = request.with_deadline(self.load.timeout);
        match connection.call(&request, deadline).await {
            Ok(reply) => match reply.status {
                Status::Ok | Status::NotFound => Ok(reply),
                status @ Status::Refused => {
                    let message = reply.error_text();
                    let refusal = Failure::from(&ClientError::Refused { status, message });
                    self.refusal.replace(Some(refusal));
                    Err(Executed::No)
                }
                refusal => Err(refusal.executed()),
            },
            Err(error) => {
                if connection.closed().is_some() {
                    self.reopen(&connection).await;
                }
                Err(error.executed())
            }
        }
    }

    /// Reconnects, unless another worker already did.
    async fn reopen(&self, lost: &Connection) {
        let _reopening = self.reopening.lock().await;
        if !self.current.borrow().is_same(lost) {
            return;
        }
        sleep(RECONNECT_PAUSE).await;
        let index = self.next_endpoint.replace(self.next_endpoint.get() + 1);
        match (self.load.connect)(index).await {
            Ok(connection) => drop(self.current.replace(connection)),
            Err(failure) if failure.exit == Exit::Refused => {
                self.refusal.replace(Some(failure));
            }
            Err(_) => {}
        }
    }
}

/// Fails if a node has refused the user of a link, or one of its requests.
pub(super) fn check_allowed(links: &[Link<'_>]) -> Result<(), Failure> {
    let refusal = links.iter().find_map(|link| link.refusal.take());
    refusal.map_or(Ok(()), Err)
}

/// The time that this process has run.
fn cpu_seconds() -> f64 {
    CpuTime::own().total().as_secs_f64()
}
