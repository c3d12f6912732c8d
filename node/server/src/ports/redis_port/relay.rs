//! Consecutive commands for another shard, and their replies in order.
//!
//! After a failure they are sent again only if no write among those without a reply may have arrived.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use kelp_raft::shard::{Coverage, Target};
use kelp_redis::Reply;
use kelp_redis::command::Command;
use kelp_seams::Monotonic;
use kelp_wire::{RespEncoder, RespVersion};
use tokio::sync::oneshot;

use super::RedisContext;
use super::execute::{Call, Executed};
use super::node::clients::{Client, Interrupt};
use super::shard::settled_owner;
use super::timeouts::REPLY_TIME_MAX;
use crate::ports::failure::{Failure, Result};
use crate::ports::relay::{Broken, Exchange, Origin, Service, SilenceLimit, Spread};
use crate::ports::shard::Owner;

/// Sets the database and the RESP version of a relayed session, and may open a transaction. Unlike
/// SELECT and MULTI it cannot be refused, after which the next commands would run wrongly.
pub(super) const PREAMBLE: &[u8] = b"kelp.relayed";

/// A fraction of an election.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// With `resp_outage = "reconnect"`, how long a shard may be without a leader or be suspended.
const OUTAGE_TIME_MAX: Duration = Duration::from_secs(15);

/// All its calls have the same database and version.
pub(super) struct Relayed {
    context: Arc<RedisContext>,
    origin: Origin,
    /// What its first call needs. If a split divides the others from it, they take one more hop.
    target: Target,
    calls: VecDeque<Unanswered>,
    exchange: Option<Exchange>,
    /// The exchange has watched keys, so no other can replace it.
    is_pinned: bool,
    /// Not even a read is sent twice then: it would miss what was added in between.
    is_blocking: bool,
    /// Set by the first of several failures in a row.
    failing_since: Option<Monotonic>,
    /// The error for all remaining calls.
    error: Option<Failure>,
}

struct Unanswered {
    call: Arc<Call>,
    /// Its place in the exchange, once it is queued there.
    position: Option<u64>,
    /// The replies QUEUED that precede its own.
    queued_count: usize,
}

impl Relayed {
    pub(super) fn new(
        context: &Arc<RedisContext>,
        origin: Origin,
        target: Target,
        call: Arc<Call>,
    ) -> Self {
        let mut relayed = Self {
            context: Arc::clone(context),
            origin,
            target,
            calls: VecDeque::new(),
            exchange: None,
            is_pinned: false,
            is_blocking: false,
            failing_since: None,
            error: None,
        };
        relayed.push(call);
        relayed
    }

    /// Adds a call, before the first reply is asked for.
    pub(super) fn push(&mut self, call: Arc<Call>) {
        self.calls.push_back(Unanswered {
            call,
            position: None,
            queued_count: 0,
        });
    }

    /// Uses the exchange of an earlier WATCH.
    pub(super) fn pin(&mut self, exchange: Option<Exchange>) {
        (self.is_pinned, self.exchange) = (exchange.is_some(), exchange);
    }

    pub(super) fn into_exchange(self) -> Option<Exchange> {
        self.exchange
    }

    /// The reply to the oldest call. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Executed> {
        let result = match &self.error {
            Some(error) => Err(error.clone()),
            None => self.receive().await,
        };
        self.calls.pop_front();
        let reply = result.inspect_err(|error| self.error = Some(error.clone()))?;
        self.failing_since = None;
        match Failure::of_relayed_reply(&reply, self.context.outage.reconnects()) {
            Some(failure) => Err(failure),
            None => Ok(executed(reply)),
        }
    }

    /// Like `blocking::wait_for_element`. It returns `None` also if the serving node is lost, as a client of
    /// that node would be closed.
    pub(super) async fn block(
        mut self,
        client: &Client,
        call: &Call,
        interrupt: oneshot::Receiver<Interrupt>,
    ) -> Result<Option<Executed>> {
        (client.details().is_blocked, self.is_blocking) = (true, true);
        let ending = tokio::select! {
            biased;
            result = self.next() => return match result {
                Err(failure) if failure.is_in_doubt() => Ok(None),
                result => result.map(Some),
            },
            ending = interrupt => ending.ok(),
        };
        if let Some(exchange) = &mut self.exchange {
            exchange.close();
            // An element may be in flight.
            if let Ok(reply) = exchange.reply().await {
                return Ok(Some(executed(reply)));
            }
        }
        match ending {
            None => Ok(None),
            // Only the serving node knows the revision for such a reply.
            Some(Interrupt::Timeout)
                if call.request.commands[0][0].eq_ignore_ascii_case(b"kelp.changes") =>
            {
                Interrupt::Error.into_result().map(|()| None)
            }
            Some(ending) => ending
                .into_result()
                .map(|()| Some(call.answered(&Reply::NullArray))),
        }
    }

    async fn receive(&mut self) -> Result<BytesMut> {
        loop {
            if self.exchange.is_none() {
                self.exchange = Some(self.open().await?);
            }
            let exchange = self.exchange.as_mut().expect("it was just opened");
            if self.calls[0].position.is_none() {
                for (at, own) in self.calls.iter_mut().enumerate() {
                    own.send(exchange, at == 0);
                }
            }
            match exchange.reply().await {
                Ok(_) if self.calls[0].queued_count > 0 => self.calls[0].queued_count -= 1,
                Ok(reply) => return Ok(reply),
                Err(broken) => {
                    self.exchange = None;
                    if let Some(last) = self.give_up(&broken) {
                        return last;
                    }
                    self.calls[0].position = None;
                }
            }
        }
    }

    async fn open(&self) -> Result<Exchange> {
        let (context, raft) = (&self.context, &self.context.replica().raft);
        if self.failing_since.is_some() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        let now = context.port.clock.monotonic();
        let shard = match settled_owner(context, self.target, Coverage::Cluster, now).await {
            Owner::Shard(shard) => shard,
            Owner::Here => raft.group(),
            other => return Err(other.refusal(raft, self.target)),
        };
        // As on their own node, these wait for their outcome.
        let is_pop = self.calls[0].has(|command| command.pop().is_some());
        let silence_limit = if is_pop || self.is_blocking || context.outage.reconnects() {
            SilenceLimit::Long
        } else {
            SilenceLimit::Short
        };
        let mut exchange = Exchange::open(
            &context.port,
            &context.services.relay,
            shard,
            Service::Redis,
            self.origin,
            silence_limit,
        );
        exchange.is_for_pop = is_pop;
        Ok(exchange)
    }

    /// The result for the oldest call, unless all can be sent again.
    fn give_up(&mut self, broken: &Broken) -> Option<Result<BytesMut>> {
        let now = self.context.port.clock.monotonic();
        let since = *self.failing_since.get_or_insert(now);
        let is_in_doubt = |own: &Unanswered| {
            own.position.is_some_and(|at| broken.may_have_executed(at))
                && (self.is_blocking || own.has(Command::may_write))
        };
        let request = &self.calls[0].call.request;
        if self.calls.iter().any(is_in_doubt) {
            Some(Err(Failure::unknown(broken.doubt())))
        } else if self.is_pinned && request.is_transaction {
            Some(Ok(Reply::NullArray.encode(request.version)))
        } else {
            let is_late = self.is_pinned || now + RETRY_PAUSE >= since + retry_time(&self.context);
            is_late.then(|| Err(Failure::no_leader(format!("{}; not executed", broken.text))))
        }
    }
}

impl Unanswered {
    fn has(&self, is_such: fn(&Command) -> bool) -> bool {
        let mut commands = self.call.request.commands.iter();
        commands.any(|words| Command::resolve(words).is_ok_and(is_such))
    }

    fn send(&mut self, exchange: &mut Exchange, is_first: bool) {
        let (
            mut out,
            Call {
                database, request, ..
            },
        ) = (BytesMut::new(), &*self.call);
        let mut put = |words: &mut dyn ExactSizeIterator<Item = &[u8]>| {
            let mut encoder = RespEncoder::new(&mut out, RespVersion::V2);
            encoder.array(words.len());
            words.for_each(|word| encoder.bulk(word));
        };
        if is_first {
            let state = [
                *database,
                (request.version == RespVersion::V3).into(),
                request.is_transaction.into(),
            ];
            put(&mut [PREAMBLE, &state].into_iter());
        }
        for words in &request.commands {
            put(&mut words.iter().map(|word| &word[..]));
        }
        if request.is_transaction {
            put(&mut [&b"exec"[..]].into_iter());
            self.queued_count = request.commands.len();
        }
        self.position = Some(exchange.send(out));
    }
}

pub(super) fn spread_of(context: &RedisContext, origin: Origin, database: u8) -> Spread {
    let (port, retry_time) = (Arc::clone(&context.port), retry_time(context));
    Spread {
        port,
        relay: Arc::clone(&context.services.relay),
        origin,
        database,
        identity: None,
        token: Mutex::default(),
        retry_time,
    }
}

/// How long a command that no other shard has executed is sent again.
fn retry_time(context: &RedisContext) -> Duration {
    context.outage.time_max(REPLY_TIME_MAX).min(OUTAGE_TIME_MAX)
}

fn executed(reply: BytesMut) -> Executed {
    Executed {
        reply: reply.freeze(),
        is_blocked: false,
        position: None,
    }
}
