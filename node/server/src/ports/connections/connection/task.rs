//! The task of a client connection: polls the socket, the mailbox, the ReadIndex round and timers.
//!
//! Replies are written in the pass that produced them, so a request that can be answered at once
//! costs one read, one write and one pass over the protocol state.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_raft::ReadError;
use kelp_state::StateView;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior};

use super::{Connection, End, Event, ProtocolSession, Reading};
use crate::base::accept::asked_to_stop;
use crate::base::closing;
use crate::ports::connections::PortContext;
use crate::ports::connections::client_timeouts::CHECK_GAP_MAX;
use crate::ports::connections::connection_slots::UnauthenticatedSlot;
use crate::replica::Replica;

/// Poll interval for timeouts and the memory budget, while either is relevant.
const TICK: Duration = Duration::from_millis(50);

/// With more than a thousand connections the interval grows by this for each. While there is no leader
/// they all wait, and their ticks would delay the tasks that elect one.
const TICK_PER_CONNECTION: Duration = Duration::from_micros(50);

/// The longest interval, and so the most that a timeout is late.
const TICK_MAX: Duration = Duration::from_millis(500);
const _: () = assert!(TICK_MAX.as_millis() < CHECK_GAP_MAX.as_millis());

/// Timeout of a ReadIndex round, which is then retried. Spans several elections.
const ROUND_TIME_MAX: Duration = Duration::from_secs(2);

/// Pause after a failed round: an election takes hundreds of milliseconds.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// Events after which other tasks get a turn. One pass may answer a megabyte of pipelined commands.
const PASSES_MAX: usize = 8;

/// The reads before a reply that needs an open client: one for last commands, one for the end.
const LATE_READS_MAX: usize = 2;

type Round = BoxFuture<'static, Result<StateView, ReadError>>;

/// Serves one connection until it ends; `stop` asks it to answer what is in flight and close.
pub(crate) async fn serve<S, D>(
    stream: S,
    unauthenticated: Option<UnauthenticatedSlot>,
    session: D,
    port: Arc<PortContext>,
    mut stop: watch::Receiver<bool>,
) -> io::Result<End>
where
    S: AsyncRead + AsyncWrite + Unpin,
    D: ProtocolSession,
{
    let mut task = Task {
        stream,
        connection: Connection::new(port, session, unauthenticated),
        round: None,
        has_yielded: false,
        has_left_work: false,
        tick: tokio::time::interval(TICK),
    };
    task.tick
        .set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Polling the future takes a lock that all connections share, so it is polled only to register
    // this task's waker and after a change.
    let (unchanged, mut is_registered) = (stop.clone(), false);
    let mut stopped = pin!(tokio::task::unconstrained(asked_to_stop(&mut stop)));
    let end = poll_fn(|context| {
        let is_due =
            !std::mem::replace(&mut is_registered, true) || unchanged.has_changed().unwrap_or(true);
        if is_due && !task.connection.draining && stopped.as_mut().poll(context).is_ready() {
            task.connection.handle(Event::StopAsked);
        }
        task.poll(context)
    });
    let end = end.await?;
    // Free the connection slot and the memory before the close, which may wait.
    drop(task.connection);
    let (mut reader, mut writer) = tokio::io::split(task.stream);
    closing::close(&mut reader, &mut writer).await;
    Ok(end)
}

struct Task<S, D> {
    stream: S,
    connection: Connection<D>,
    round: Option<Round>,
    tick: Interval,
    /// Whether `poll_late_input` has yielded and not read yet.
    has_yielded: bool,
    /// Whether the session has used up a turn, and has not been resumed yet.
    has_left_work: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin, D: ProtocolSession> Task<S, D> {
    /// Handles events until there is none.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<End>> {
        self.has_left_work |= self.connection.session.has_used_turn();
        self.connection.session.begin_turn();
        for _ in 0..PASSES_MAX {
            if self.connection.session.needs_open_client() {
                ready!(self.poll_late_input(context))?;
            }
            let has_sent = self.send(context)?;
            let connection = &mut self.connection;
            if has_sent && connection.has_work_left() {
                connection.handle(Event::Sent);
            }
            connection.report_memory();
            connection.watch();
            if let Some(end) = connection.end() {
                if connection.add_closing_message(end) {
                    continue;
                }
                return Poll::Ready(Ok(end));
            }
            if self.round.is_none() && connection.session.wants_round() {
                connection.session.begin_round();
                self.round = Some(start_round(&connection.port.replica));
            }
            if connection.session.has_used_turn() {
                // Unlike after a plain wake, the runtime polls its sockets before it returns here.
                ready!(pin!(tokio::task::yield_now()).poll(context));
            }
            match self.poll_event(context)? {
                Poll::Ready(event) => self.connection.handle(event),
                Poll::Pending if has_sent && self.connection.wants_output() => {}
                Poll::Pending => {
                    self.connection.rest();
                    return Poll::Pending;
                }
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Reads what has arrived while a reply was made, which may be the end of the input.
    ///
    /// A socket whose client has closed still accepts a write. The runtime knows of that close only
    /// once it has polled its sockets, which it does before it resumes a task that yields.
    fn poll_late_input(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.connection.input_ended || !self.connection.wants_output() {
            return Poll::Ready(Ok(()));
        }
        if !std::mem::replace(&mut self.has_yielded, true) {
            ready!(pin!(tokio::task::yield_now()).poll(context));
        }
        self.has_yielded = false;
        for _ in 0..LATE_READS_MAX {
            match self.poll_receive(context)? {
                Poll::Ready(event) => self.connection.handle(event),
                Poll::Pending => break,
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Input comes last: the other events only finish what earlier input has started.
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Event>> {
        let session = &self.connection.session;
        if session.mailbox().poll_arrived(context).is_ready() {
            return Poll::Ready(Ok(Event::Completions));
        }
        if let Some(Poll::Ready(result)) = self
            .round
            .as_mut()
            .map(|round| round.as_mut().poll(context))
        {
            self.round = None;
            return Poll::Ready(Ok(Event::RoundEnded(result)));
        }
        if self.connection.session.gate_mut().poll(context).is_ready() {
            return Poll::Ready(Ok(Event::Access));
        }
        if self.connection.is_timed() && self.tick.poll_tick(context).is_ready() {
            let count = self.connection.port.slots.connection_count();
            let interval = TICK_PER_CONNECTION.saturating_mul(count.try_into().unwrap_or(u32::MAX));
            if interval > TICK {
                self.tick.reset_after(interval.min(TICK_MAX));
            }
            return Poll::Ready(Ok(Event::Tick));
        }
        if std::mem::take(&mut self.has_left_work) {
            return Poll::Ready(Ok(Event::Resumed));
        }
        self.poll_receive(context)
    }

    /// Writes output until the socket is full. Returns whether it wrote any.
    ///
    /// Flushes between writes: TLS buffering would otherwise hide a client that does not read.
    fn send(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let (connection, mut has_sent) = (&mut self.connection, false);
        while connection.wants_output() {
            let stream = Pin::new(&mut self.stream);
            let bytes_max = connection.sendable_bytes_max();
            let output = connection.session.output_mut();
            if connection.flush_due {
                if stream.poll_flush(context)?.is_pending() {
                    break;
                }
            } else if bytes_max == 0 {
                break;
            } else {
                match stream.poll_write(context, &output.bytes[..bytes_max.min(output.len())])? {
                    Poll::Pending => break,
                    Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Poll::Ready(bytes) => {
                        output.sent(bytes);
                        connection.session.output_sent(bytes);
                    }
                }
                has_sent = true;
                connection.account.moved();
            }
            connection.flush_due = !connection.flush_due;
            connection.timeouts.output_was_taken();
        }
        Ok(has_sent)
    }

    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Event>> {
        let was_timed = self.connection.is_timed();
        let reading = self.connection.prepare_reading();
        if !self.connection.may_wait() {
            return Poll::Ready(Ok(Event::CannotWait));
        }
        if !was_timed && self.connection.is_timed() {
            // It has begun to wait for memory, and the next poll starts the timer for that.
            context.waker().wake_by_ref();
        }
        let Connection { input, backlog, .. } = &mut self.connection;
        let buffer = match reading {
            Reading::Not => return Poll::Pending,
            Reading::Backlog => backlog.end(),
            Reading::Input => input,
        };
        pin!(self.stream.read_buf(buffer))
            .poll(context)
            .map_ok(|bytes| match reading {
                Reading::Backlog if bytes > 0 => Event::ReadAhead { bytes },
                _ => Event::Received { bytes },
            })
    }
}

pub(crate) fn start_round(replica: &Arc<Replica>) -> Round {
    let replica = Arc::clone(replica);
    Box::pin(async move {
        let view = replica.confirmed_view(ROUND_TIME_MAX).await;
        if view.is_err() {
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        view
    })
}
