//! Consecutive commands for another shard, and their replies in order (docs/adr/0074).
//!
//! ```text
//! send a round -> replies, in order
//!              -> turned back: the rest was not executed, and goes to the new owner
//!              -> broken: cancel the numbers -> pass on the kept replies, and send again what is
//!                                               behind the last executed write
//! ```
//!
//! A write without a number is sent again only if it has surely not arrived.

mod pending;
pub(super) mod preamble;
mod wait;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use kelp_redis::Reply;
use kelp_redis::command::Command;
use kelp_seams::mutant;
use kelp_state::GroupId;
use kelp_state::shard::{Coverage, Target};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::RedisContext;
use super::execute::{Call, Executed};
use super::node::clients::Client;
use super::pops::{Hold, LEADERLESS_TIME_MAX};
use super::shard::settled_owner;
use super::timeouts::REPLY_TIME_MAX;
use crate::ports::failure::{Effect, Failure, PORT_ERROR, Result};
use crate::ports::relay::{
    Broken, COMMAND_COUNT_MAX, Exchange, Lease, Origin, Service, SilenceLimit, Spread, shard_of,
};
use crate::ports::shard::Owner;
use crate::replica::leadership::LEADER_WAIT_MAX;

pub(super) use pending::{NUMBERED_WORDS_MAX, may_block, starts_now};
use pending::{Nature, Pending, State, cancel_all, put_back_all};
use preamble::Preamble;

/// A fraction of an election.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A reply that has taken this much over its time, as after a freeze of this node, gets that time again.
const OVERDUE_TIME: Duration = Duration::from_millis(600);

/// The pops of a round. After a failure, this node takes all their replies whatever memory they need.
const POP_COUNT_MAX: usize = 32;

const BESIDE_DOUBT: &str = "another command of the pipeline has an unknown outcome; not executed";

const OVERTAKEN: &str =
    "its node has failed, and a later write of the pipeline was executed; not executed";

/// All its calls have the same database and version. If it is dropped, popped elements are put back.
///
/// Invariant: a round begins only when each call of the last one has its outcome. Asserted in `send_round`.
pub(super) struct Relayed {
    context: Arc<RedisContext>,
    origin: Origin,
    /// Whether its client has CLIENT NO-TOUCH on.
    pub(super) is_no_touch: bool,
    /// The client whose WAIT must cover its writes.
    pub(super) writer: Option<Arc<Client>>,
    /// Those who wait until its popped elements are delivered or put back.
    pub(super) holds: Vec<Hold>,
    calls: VecDeque<Pending>,
    exchange: Option<Exchange>,
    /// The session of the last round, if that has numbers.
    lease: Option<Lease>,
    /// A reply that [`Relayed::take`] has left for [`Relayed::advance`].
    unread: Option<Result<BytesMut, Broken>>,
    /// The exchange has watched keys, so no other can replace it.
    is_pinned: bool,
    /// Set if its only call may block.
    blocks_since: Option<Instant>,
    /// Set by the first of several failures in a row.
    failing_since: Option<Instant>,
    pauses_until: Option<Instant>,
    /// The error for all calls that are not sent.
    error: Option<Failure>,
}

impl Relayed {
    pub(super) fn new(context: &Arc<RedisContext>, origin: Origin) -> Self {
        Self {
            context: Arc::clone(context),
            origin,
            writer: None,
            holds: Vec::new(),
            calls: VecDeque::new(),
            exchange: None,
            lease: None,
            unread: None,
            is_pinned: false,
            blocks_since: None,
            failing_since: None,
            pauses_until: None,
            is_no_touch: false,
            error: None,
        }
    }

    /// Adds a call. The `command` of a transaction is EXEC.
    pub(super) fn push(&mut self, command: &Command, call: Arc<Call>, target: Target) {
        self.calls.push_back(Pending::new(command, call, target));
    }

    /// Uses the exchange of an earlier WATCH.
    pub(super) fn pin(&mut self, exchange: Option<Exchange>) {
        (self.is_pinned, self.exchange) = (exchange.is_some(), exchange);
    }

    /// The exchange of a WATCH, which stays with its node from now on.
    pub(super) fn into_exchange(mut self) -> Option<Exchange> {
        self.exchange.take().inspect(|own| own.set_movable(false))
    }

    /// The result of the oldest call.
    pub(super) async fn next(&mut self) -> Result<Executed> {
        self.advance().await;
        self.take().expect("the oldest call is done")
    }

    /// Waits until [`Relayed::take`] has a result.
    pub(super) async fn advance(&mut self) {
        let asked = Instant::now();
        while !self.calls[0].is_done() {
            let reply = match (&self.calls[0].state, self.unread.take(), &mut self.exchange) {
                (_, Some(reply), _) => reply,
                (State::Sent(_), _, Some(exchange)) => {
                    exchange.is_for_pop = self.calls[0].nature == Nature::Pop;
                    exchange.reply().await
                }
                _ => {
                    self.try_round().await;
                    continue;
                }
            };
            if let Err(loss) = self.receive(reply) {
                Box::pin(self.recover(loss, asked)).await;
            }
        }
    }

    /// The result of the oldest call, if it has arrived.
    pub(super) fn take(&mut self) -> Option<Result<Executed>> {
        let oldest = self.calls.front_mut()?;
        if let (State::Sent(_), None, Some(exchange)) =
            (&oldest.state, &self.unread, &mut self.exchange)
        {
            exchange.is_for_pop = oldest.nature == Nature::Pop;
            match exchange.poll_reply(&Context::from_waker(Waker::noop())) {
                Poll::Ready(Ok(reply)) if !matches!(reply[0], b'-' | PORT_ERROR) => {
                    oldest.state = State::Done(Ok(reply.freeze()));
                }
                Poll::Ready(other) => self.unread = Some(other),
                Poll::Pending => {}
            }
        }
        self.calls.pop_front_if(|own| own.is_done())?.into_result()
    }

    /// Fails the calls that are not sent.
    pub(super) fn stop(&mut self, failure: &Failure) {
        self.error.get_or_insert_with(|| failure.clone());
    }

    /// Whether a later call than those that were taken has had an effect, which only a cancel shows.
    pub(super) fn has_overtaken(&self) -> bool {
        self.calls.iter().any(Pending::has_written)
    }

    /// Sends the oldest call and those that can go with it, or fails it once its time is over.
    async fn try_round(&mut self) {
        if let Some(error) = &self.error {
            return self.calls[0].state = State::Done(Err(error.clone()));
        }
        if let Some(end) = self.pauses_until.take() {
            sleep_until(end).await;
        }
        let started = Instant::now();
        let shard = match self.connect().await {
            Ok(shard) => shard,
            Err(failure) => return self.error = Some(failure),
        };
        if let Err(cause) = self.send_round(shard).await {
            self.failing_since.get_or_insert(started);
            self.retry(shard, &cause);
        }
    }

    /// Opens an exchange with the owner of the oldest call, unless there is one.
    async fn connect(&mut self) -> Result<GroupId> {
        if let Some(exchange) = &self.exchange {
            return Ok(exchange.shard);
        }
        let (context, target) = (&self.context, self.calls[0].target);
        let (raft, now) = (&context.replica().raft, context.port.clock.monotonic());
        let shard = match settled_owner(context, target, Coverage::Cluster, now).await {
            Owner::Shard(shard) => shard,
            Owner::Here => raft.group(),
            other => return Err(other.refusal(raft, target)),
        };
        // As on their own node, these wait for their outcome.
        let has_pop = self.calls.iter().any(|own| own.nature == Nature::Pop);
        let silence_limit = if has_pop || self.blocks_since.is_some() || context.outage.reconnects()
        {
            SilenceLimit::Long
        } else {
            SilenceLimit::Short
        };
        let (port, relay) = (&context.port, &context.services.relay);
        self.exchange = Some(Exchange::open(
            port,
            relay,
            shard,
            Service::Redis,
            self.origin,
            silence_limit,
        ));
        Ok(shard)
    }

    /// Cancel-safe. The error is why nothing was sent.
    async fn send_round(&mut self, shard: GroupId) -> Result<(), String> {
        assert!(
            self.calls
                .iter()
                .all(|own| matches!(own.state, State::Unsent | State::Done(_))),
            "the last round is open"
        );
        self.lease = None;
        let end = self.failing_since.unwrap_or_else(Instant::now) + retry_time(&self.context);
        let exchange = self.exchange.as_mut().expect("it has connected");
        exchange.set_movable(true);
        if self.calls.iter().any(|own| own.nature.wants_numbers()) {
            exchange
                .wait_for_node()
                .await
                .map_err(|broken| broken.text)?;
            let (port, relay) = (&self.context.port, &self.context.services.relay);
            self.lease = Some(Lease::of(port, relay, shard, end).await?);
        }
        let count = self.round_count(shard);
        if let Some(writer) = &self.writer
            && !self.calls.range(..count).all(|own| own.nature.only_reads())
        {
            writer.written.add([shard]);
        }
        let mut number = self.lease.as_mut().map(|lease| lease.take(count));
        let waited = self.blocks_since.map_or(Duration::ZERO, |at| at.elapsed());
        let mut preamble = Preamble::of(&self.calls[0].call, number, waited, self.is_no_touch);
        preamble.wants_revisions = number.is_some()
            && self
                .calls
                .range(..count)
                .any(|own| own.nature == Nature::Pop);
        let mut out = preamble.encode();
        let exchange = self.exchange.as_mut().expect("it has connected");
        let mut is_movable = true;
        for own in self.calls.range_mut(..count) {
            own.send(number, exchange.position(), &mut out);
            is_movable &= own.is_recoverable();
            if let Some(number) = &mut number {
                number.sequence += 1;
            }
        }
        exchange.set_movable(is_movable);
        exchange.send_all(out, count);
        Ok(())
    }

    fn round_count(&self, shard: GroupId) -> usize {
        let (raft, mut later) = (&self.context.replica().raft, self.calls.iter().skip(1));
        let is_pop = |own: &Pending| own.nature == Nature::Pop;
        let end = match self.lease {
            _ if mutant!("reread_behind_write") && self.calls.iter().any(Pending::is_done) => {
                Some(0)
            }
            // A pop without a number goes alone, so that its reply is awaited if the client leaves.
            None => later.position(|own| is_pop(own) || is_pop(&self.calls[0])),
            // A split may have divided the calls.
            Some(_) if self.failing_since.is_some() => {
                later.position(|own| shard_of(raft, own.target) != Some(shard))
            }
            Some(_) => None,
        };
        let count = end
            .map_or(self.calls.len(), |at| at + 1)
            .min(COMMAND_COUNT_MAX);
        (0..count)
            .filter(|at| is_pop(&self.calls[*at]))
            .nth(POP_COUNT_MAX)
            .unwrap_or(count)
    }

    /// Takes the next reply to the oldest call.
    fn receive(&mut self, reply: Result<BytesMut, Broken>) -> Result<(), Loss> {
        let mut reply = reply.map_err(|broken| Loss {
            doubt: Failure::unknown(broken.doubt()),
            broken,
        })?;
        let is_of_port = reply[0] == PORT_ERROR;
        if is_of_port {
            reply[0] = b'-';
        }
        if self.calls[0].takes_queued() {
            return Ok(());
        }
        if let Some(failure) = Failure::of_reply(&reply).filter(|_| is_of_port) {
            if let Effect::Moved(target) = failure.effect {
                self.turned_back(target);
                return Ok(());
            } else if failure.is_in_doubt()
                && let Some(exchange) = self.exchange.take()
            {
                let broken =
                    exchange.abandon(String::from_utf8_lossy(&failure.reason()).into_owned());
                return Err(Loss {
                    broken,
                    doubt: failure,
                });
            } else if failure.is_expired_session() {
                self.lease.iter_mut().for_each(Lease::note_expired);
            }
        }
        // With numbers, any other error is that of a command. A script can return any text.
        let may_be_of_port = is_of_port || !self.calls[0].is_numbered();
        let failure = Failure::of_relayed_reply(&reply, self.context.outage.reconnects())
            .filter(|_| may_be_of_port);
        if let Some(failure) = &failure {
            self.stop(failure);
        }
        self.failing_since = None;
        self.calls[0].state = State::Done(failure.map_or_else(|| Ok(reply.freeze()), Err));
        Ok(())
    }

    /// The node does not serve the oldest call, and has begun none behind it.
    fn turned_back(&mut self, target: Target) {
        self.exchange = None;
        self.calls
            .iter_mut()
            .for_each(|own| own.state = State::Unsent);
        if self.is_over(None) {
            let failure = Owner::Paused.refusal(&self.context.replica().raft, target);

            self.give_up(failure);
        } else if self.calls[0].target != target {
            // A script has named its slot, so no new map is needed.
            self.calls[0].target = target;
            self.pauses_until = None;
        }
    }

    /// Gives each call that may have had an effect its outcome. The oldest was `asked` for then.
    async fn recover(&mut self, Loss { broken, doubt }: Loss, asked: Instant) {
        self.exchange = None;
        self.calls
            .iter_mut()
            .for_each(|own| own.lose(&broken, &doubt));
        let end = self.end_of_doubt(asked);
        let _known_or_late = timeout_at(end, cancel_all(&self.context, &mut self.calls)).await;
        let unknown: VecDeque<_> = self
            .calls
            .iter_mut()
            .filter_map(|own| own.settle(&doubt))
            .collect();
        put_back_all(
            &self.context,
            unknown,
            self.lease.take(),
            self.holds.clone(),
        );
        if self.calls.iter().any(Pending::is_in_doubt) {
            self.error = Some(Failure::unavailable(BESIDE_DOUBT));
        }
        // Sent again, these would see that write or undo it.
        let last_write = self.calls.iter().rposition(Pending::is_done).unwrap_or(0);
        let failure = self
            .error
            .clone()
            .unwrap_or_else(|| Failure::unavailable(OVERTAKEN));
        for own in self
            .calls
            .range_mut(..last_write)
            .filter(|own| !own.is_done())
        {
            if !mutant!("reread_behind_write") {
                own.state = State::Done(Err(failure.clone()));
            }
        }
        if !self.calls[0].is_done() && self.error.is_none() {
            self.retry(broken.shard, &broken.text);
        }
    }

    /// Until when the client waits for a cancel.
    fn end_of_doubt(&self, asked: Instant) -> Instant {
        let (now, time) = (Instant::now(), retry_time(&self.context));
        if self.calls.iter().any(|own| own.nature == Nature::Pop) {
            now + time.max(LEADERLESS_TIME_MAX)
        } else if now > asked + time + OVERDUE_TIME {
            now + time
        } else {
            (asked + time).max(now + RETRY_PAUSE)
        }
    }

    /// No call was executed. They are sent again while there is time.
    fn retry(&mut self, shard: GroupId, cause: &str) {
        self.exchange = None;
        if self.is_over(
            self.context
                .services
                .relay
                .down_since(shard, Service::Redis),
        ) {
            let failure = Failure::no_leader(format!("{cause}; not executed"));
            self.give_up(failure);
        }
    }

    /// Counts a failure, and returns whether it is the last.
    fn is_over(&mut self, down_since: Option<Instant>) -> bool {
        let now = Instant::now();
        let since = *self.failing_since.get_or_insert(now);
        self.pauses_until = Some(now + RETRY_PAUSE);
        self.is_pinned
            || now + RETRY_PAUSE >= down_since.unwrap_or(now).min(since) + retry_time(&self.context)
    }

    fn give_up(&mut self, failure: Failure) {
        self.stop(&failure);
        let request = &self.calls[0].call.request;
        self.calls[0].state = State::Done(if self.is_pinned && request.is_transaction {
            Ok(Reply::NullArray.encode(request.version).freeze())
        } else {
            Err(failure)
        });
    }
}

/// The end of an exchange whose calls lack replies.
struct Loss {
    broken: Broken,
    /// The failure of the writes whose outcome stays unknown.
    doubt: Failure,
}

impl Drop for Relayed {
    fn drop(&mut self) {
        if !self.calls.iter().any(|own| own.nature == Nature::Pop) {
            return;
        }
        // The other writes are cancelled too, so that none runs behind a cancelled pop.
        if let Some(exchange) = self.exchange.take() {
            let broken = exchange.abandon("the client has left".to_owned());
            let doubt = Failure::unknown(broken.doubt());
            self.calls
                .iter_mut()
                .for_each(|own| own.lose(&broken, &doubt));
        }
        put_back_all(
            &self.context,
            std::mem::take(&mut self.calls),
            self.lease.take(),
            self.holds.clone(),
        );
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
        numbers_deletes: true,
        token: Mutex::default(),
        retry_time,
    }
}

/// How long a command that no other shard has executed is sent again.
fn retry_time(context: &RedisContext) -> Duration {
    context.outage.time_max(REPLY_TIME_MAX).min(LEADER_WAIT_MAX)
}
