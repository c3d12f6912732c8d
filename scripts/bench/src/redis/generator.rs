//! Sends a load from one thread, and checks every reply.
//!
//! A *request* is one pipeline, and each connection has at most one in flight. With random arrivals,
//! the connections are a pool: a request waits for a free one. Its latency counts from the time at
//! which it was due, so a server that pauses cannot hide the requests that would have waited.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, BytesMut};
use kelp_seams::{Rng as _, SeededRng};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, LocalSet};

use super::loads::{Load, MIX_COMMANDS_PER_WRITE};
use super::options::Options;
use super::template::Template;
use super::timer::Timer;
use crate::resp;
use crate::statistics::Samples;

/// It waits without a timeout, so each reply to it means that the primary and a replica have synced.
const WAITAOF: &[u8] = b"*4\r\n$7\r\nWAITAOF\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n0\r\n";
const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
const READS_STALE: &[u8] = b"*2\r\n$10\r\nKELP.READS\r\n$5\r\nSTALE\r\n";
/// For the last replies. Only a hang reaches it.
const END_TIMEOUT: Duration = Duration::from_mins(1);
/// A server that is so far behind the arrivals cannot keep their rate, and gets no further ones.
const BACKLOG_MAX: Duration = Duration::from_secs(2);
/// Takes the replies to most requests in one read.
const INPUT_BYTES: usize = 64 << 10;

/// One run of a load.
pub(super) struct Plan<'a> {
    pub(super) load: &'a Load,
    /// The address of each connection.
    pub(super) targets: Vec<SocketAddr>,
    pub(super) pipeline: u32,
    /// Whether WAITAOF follows each request that has a write.
    pub(super) waits_for_aof: bool,
    /// Whether each connection begins with KELP.READS STALE.
    pub(super) reads_stale: bool,
    /// The run ends after this time, or after `commands_max`.
    pub(super) time: Duration,
    pub(super) commands_max: u32,
    pub(super) pace: Pace,
    /// Equal seeds give equal commands and arrivals.
    pub(super) seed: u64,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Pace {
    /// Each request follows the replies to the last one.
    FullSpeed,
    /// The same, but the numbers in the commands count up from 0.
    Filling,
    /// A Poisson process with so many commands per second.
    Random(f64),
}

pub(super) struct Outcome {
    /// Of the commands that were answered within the time. Later replies are only checked: without
    /// further load, Valkey holds the last replies to WAITAOF for up to a second.
    pub(super) rate: f64,
    /// All that were sent.
    pub(super) command_count: u32,
    /// For the same reason, without the requests that were due in the last tenth of the time.
    pub(super) latency_millis: Samples,
}

/// Fails at the first reply that is an error, or that lacks its data.
pub(super) fn run(plan: &Plan<'_>, options: &Options) -> Result<Outcome> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    LocalSet::new().block_on(&runtime, async {
        let all = tokio::time::timeout(plan.time + END_TIMEOUT, drive(plan, options));
        all.await.context("the server does not answer")?
    })
}

async fn drive(plan: &Plan<'_>, options: &Options) -> Result<Outcome> {
    let mut streams = Vec::new();
    for target in &plan.targets {
        let mut stream = TcpStream::connect(target).await?;
        stream.set_nodelay(true)?;
        // The server has accepted all connections before the time starts.
        let first = if plan.reads_stale { READS_STALE } else { PING };
        stream.write_all(first).await?;
        check_replies(&mut stream, &mut BytesMut::new(), 1).await?;
        streams.push(stream);
    }
    let run = Rc::new(Run::new(plan, options));
    let mut connections = JoinSet::new();
    for stream in streams {
        connections.spawn_local(send_requests(stream, Rc::clone(&run)));
    }
    while let Some(end) = connections.join_next().await {
        end??;
    }
    Ok(Outcome {
        rate: f64::from(run.answered_count.get())
            / run.start.elapsed().min(plan.time).as_secs_f64(),
        command_count: run.sent_count.get(),
        latency_millis: Samples::in_milliseconds(run.latencies.take()),
    })
}

async fn send_requests(mut stream: TcpStream, run: Rc<Run>) -> Result<()> {
    let (mut output, mut input) = (Vec::new(), BytesMut::with_capacity(INPUT_BYTES));
    let mut timer = Timer::new()?;
    while let Some(request) = run.next_request(&mut output) {
        timer.sleep_until(request.due).await?;
        stream.write_all(&output).await?;
        check_replies(&mut stream, &mut input, request.reply_count).await?;
        run.record(&request);
    }
    Ok(())
}

async fn check_replies(stream: &mut TcpStream, input: &mut BytesMut, count: u32) -> Result<()> {
    for _ in 0..count {
        let length = loop {
            if let Some(length) = resp::value_length(input)? {
                break length;
            }
            ensure!(
                stream.read_buf(input).await? > 0,
                "the connection is closed"
            );
        };
        ensure!(!resp::is_empty(&input[..length]), "the data is missing");
        input.advance(length);
    }
    Ok(())
}

/// What the connections of a run share.
struct Run {
    read: Option<Template>,
    write: Option<Template>,
    pipeline: u32,
    waits_for_aof: bool,
    commands_max: u32,
    pace: Pace,
    key_count: u64,
    random: SeededRng,
    start: Instant,
    /// The latency of requests that are due later is not recorded.
    latency_deadline: Instant,
    deadline: Instant,
    last_arrival: Cell<Instant>,
    sent_count: Cell<u32>,
    /// The commands that were answered before the deadline.
    answered_count: Cell<u32>,
    latencies: RefCell<Vec<Duration>>,
}

struct Request {
    due: Instant,
    command_count: u32,
    reply_count: u32,
}

impl Run {
    fn new(plan: &Plan<'_>, options: &Options) -> Self {
        let template = |line| Template::new(line, options.value_bytes as usize);
        let start = Instant::now();
        Self {
            read: plan.load.read.map(template),
            write: plan.load.write.map(template),
            pipeline: plan.pipeline,
            waits_for_aof: plan.waits_for_aof,
            commands_max: plan.commands_max,
            pace: plan.pace,
            key_count: options.keys.into(),
            random: SeededRng::new(plan.seed),
            start,
            latency_deadline: start + plan.time * 9 / 10,
            deadline: start + plan.time,
            last_arrival: Cell::new(start),
            sent_count: Cell::new(0),
            answered_count: Cell::new(0),
            latencies: RefCell::default(),
        }
    }

    /// Replaces `output` by the next request. `None` when the run is over.
    fn next_request(&self, output: &mut Vec<u8>) -> Option<Request> {
        let (due, first) = (self.next_due(), self.sent_count.get());
        let command_count = self.pipeline.min(self.commands_max - first);
        if due >= self.deadline || due.elapsed() > BACKLOG_MAX || command_count == 0 {
            return None;
        }
        self.sent_count.set(first + command_count);
        output.clear();
        let mut has_write = false;
        for place in first..first + command_count {
            let (template, is_write) = self.next_command();
            let number = || match self.pace {
                Pace::Filling => place.into(),
                _ => self.random.next_u64() % self.key_count,
            };
            template.append(output, number, |value| self.random.fill(value));
            has_write |= is_write;
        }
        let waits = has_write && self.waits_for_aof;
        if waits {
            output.extend_from_slice(WAITAOF);
        }
        Some(Request {
            due,
            command_count,
            reply_count: command_count + u32::from(waits),
        })
    }

    fn next_due(&self) -> Instant {
        let Pace::Random(rate) = self.pace else {
            return Instant::now();
        };
        let gap = random_gap(&self.random, rate / f64::from(self.pipeline));
        // A very low rate has gaps that no clock can add.
        let left = self.deadline - self.last_arrival.get();
        self.last_arrival.update(|last| last + gap.min(left));
        self.last_arrival.get()
    }

    /// Also returns whether it writes.
    fn next_command(&self) -> (&Template, bool) {
        let is_turn_of_write = || {
            self.random
                .next_u64()
                .is_multiple_of(MIX_COMMANDS_PER_WRITE)
        };
        match (&self.read, &self.write) {
            (Some(_), Some(write)) if is_turn_of_write() => (write, true),
            (Some(read), _) => (read, false),
            (None, write) => (write.as_ref().expect("a load has a command"), true),
        }
    }

    fn record(&self, request: &Request) {
        let now = Instant::now();
        if request.due < self.latency_deadline {
            self.latencies.borrow_mut().push(now - request.due);
        }
        if now <= self.deadline {
            self.answered_count
                .update(|count| count + request.command_count);
        }
    }
}

/// The time between two events of a Poisson process with `rate` events per second.
fn random_gap(random: &SeededRng, rate: f64) -> Duration {
    let uniform = (f64::from((random.next_u64() >> 32) as u32) + 0.5) / 2_f64.powi(32);
    Duration::try_from_secs_f64(-uniform.ln() / rate).unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests;
