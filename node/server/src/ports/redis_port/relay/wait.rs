//! A command that blocks in another shard. Its node waits, and this one allows each try.

use std::future::pending;

use kelp_redis::Reply;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::pending::State;
use super::{Relayed, retry_time};
use crate::ports::failure::{Effect, Result};
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::node::clients::{Client, Interrupt};
use crate::ports::relay::{Exchange, Lease, Signal};

/// Whether the client still waits.
enum Patience {
    Waits(oneshot::Receiver<Interrupt>),
    /// `None` closes its connection.
    Ended(Option<Interrupt>),
}

impl Relayed {
    /// Like `blocking::wait_for_element`. It returns `None` also if the shard is lost during the wait,
    /// as a client of one of its nodes would be closed.
    pub(in crate::ports::redis_port) async fn block(
        mut self,
        client: &Client,
        call: &Call,
        interrupt: oneshot::Receiver<Interrupt>,
    ) -> Result<Option<Executed>> {
        (client.details().is_blocked, self.blocks_since) = (true, Some(Instant::now()));
        let (mut patience, mut has_waited) = (Patience::Waits(interrupt), false);
        loop {
            has_waited |= matches!(self.calls[0].state, State::Waiting);
            match (&self.calls[0].state, &mut patience) {
                (State::Done(Err(failure)), _)
                    if failure.is_in_doubt()
                        || (has_waited
                            && self.error.is_some()
                            && failure.effect == Effect::NotExecuted) =>
                {
                    return Ok(None);
                }
                (State::Done(_), _) => return self.take().transpose(),
                (State::Unsent | State::Waiting, Patience::Ended(ending)) => {
                    // A reset alone would wait for the next call of the trunk.
                    self.exchange.iter().for_each(Exchange::close);
                    return ended(call, ending.take());
                }
                (State::Unsent, _) => tokio::select! {
                    biased;
                    () = patience.ends() => {}
                    () = self.try_round() => {}
                },
                _ => self.follow_wait(&mut patience).await,
            }
        }
    }

    /// Takes the next event of a call that its node has.
    async fn follow_wait(&mut self, patience: &mut Patience) {
        let is_numbered = self.calls[0].is_numbered();
        let exchange = self.exchange.as_mut().expect("the call was sent");
        let (signals, shard) = (exchange.signals(), exchange.shard);
        exchange.is_for_pop = self.calls[0].nature == super::Nature::Pop;
        let signal = tokio::select! {
            biased;
            // Without a number, only the end of the stream ends the wait. An element may be in flight.
            () = patience.ends() => return if !is_numbered { exchange.close(); },
            signal = signals.next() => signal,
            reply = exchange.reply() => return match self.receive(reply) {
                Ok(()) => {}
                Err(_) if !is_numbered && matches!(patience, Patience::Ended(_)) => self.calls[0].state = State::Unsent,
                // On another node, its timeout would begin again.
                Err(loss) => {
                    if !is_numbered && self.calls[0].nature == super::Nature::BoundRead {
                        self.calls[0].nature = super::Nature::Unrepeatable;
                    }
                    self.recover(loss, Instant::now()).await;
                }
            },
        };
        if signal == Signal::Waiting {
            (self.lease, self.failing_since) = (None, None);
            return self.calls[0].state = State::Waiting;
        }
        let (port, relay) = (&self.context.port, &self.context.services.relay);
        let lease = tokio::select! {
            biased;
            () = patience.ends() => return,
            lease = Lease::of(port, relay, shard, Instant::now() + retry_time(&self.context)) => lease,
        };
        match lease {
            Ok(lease) => {
                let number = self.lease.insert(lease).take(1);
                self.calls[0].permit(number);
                signals.send(Signal::Number(number));
            }
            Err(cause) => {
                self.calls[0].state = State::Unsent;
                self.retry(shard, &cause);
            }
        }
    }
}

impl Patience {
    /// Resolves at most once. Cancel-safe.
    async fn ends(&mut self) {
        match self {
            Self::Waits(interrupt) => *self = Self::Ended(interrupt.await.ok()),
            Self::Ended(_) => pending().await,
        }
    }
}

/// The result of a call that has taken nothing.
fn ended(call: &Call, ending: Option<Interrupt>) -> Result<Option<Executed>> {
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
