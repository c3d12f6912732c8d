//! One dialled connection: a queue of calls and the task that carries them.
//!
//! ```text
//!          call            dialled              broken
//!   Idle ------> Dialling ---------> Open ---------------> Idle
//!     ^              | failed          | broken at once
//!     |              v                 v
//!     +-- time --- Waiting: calls fail at once
//! ```
//!
//! The task sleeps until there is a call, dials, and then drives the connection in one loop: take
//! all that is queued, write it together, read replies, complete their calls. When the connection
//! breaks, sent calls fail as lost and unsent ones as unreachable; nothing is sent twice.

pub(super) mod calls;

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::task::AtomicWaker;
use kelp_admin::lock::lock;
use kelp_raft::{BusError, PeerClass, SendPermit};
use kelp_state::NodeId;
use tokio::sync::oneshot;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, timeout_at};

use super::FEATURES_MIN;
use super::book::PeerRecord;
use super::context::LinkContext;
use super::dial::{Dial, PeerStream, TOO_LONG};
use super::frame::{Frame, FrameError, FrameKind, Hello, Refusal, VERSION, Welcome, request_fits};
use super::pipe::{FramePipe, invalid};
use super::silence_timeout::SilenceTimeout;
use calls::Calls;

/// Limits the output buffer, so that calls that are still queued can expire unsent.
const OUTPUT_BYTES_TARGET: usize = 1024 * 1024;

/// First pause after repeated failures; it doubles up to [`PeerLimits::backoff_max`].
const BACKOFF_MIN: Duration = Duration::from_millis(25);

/// A connection that lived shorter than this counts as a failed dial, so that a peer that closes at
/// once is not dialled in a loop.
const UPTIME_MIN: Duration = Duration::from_secs(1);

/// Consecutive failures before a warning is logged. A restart of the peer causes one.
const FAILURES_REPORTED: u32 = 3;

/// One connection to one peer, whether it is open or not.
pub(super) struct Link {
    peer: NodeId,
    class: PeerClass,
    record: Arc<PeerRecord>,
    context: Arc<LinkContext>,
    state: Mutex<State>,
    /// Wakes the task when a call is queued.
    waker: AtomicWaker,
}

struct State {
    calls: Calls,
    phase: Phase,
    /// Dial even if no call is queued.
    wanted: bool,
}

enum Phase {
    /// Idle, dialling or open: calls are queued.
    Ready,
    /// Backoff after failed dials: calls fail immediately until `until`.
    Waiting { until: Instant, reason: String },
    /// The links were stopped.
    Stopped,
}

/// A connection after the handshake.
struct Dialled {
    pipe: FramePipe<PeerStream>,
    /// The newest feature version that the peer supports.
    features: u32,
}

impl Link {
    pub(super) fn new(
        peer: NodeId,
        class: PeerClass,
        record: Arc<PeerRecord>,
        context: Arc<LinkContext>,
    ) -> Self {
        let calls = Calls::new(context.limits.queue_bytes);
        let state = State {
            calls,
            phase: Phase::Ready,
            wanted: false,
        };
        Self {
            peer,
            class,
            record,
            context,
            state: Mutex::new(state),
            waker: AtomicWaker::new(),
        }
    }

    /// Queues a call. Its position in the send order is fixed on return.
    pub(super) fn enqueue(
        &self,
        request: Bytes,
        permit: SendPermit,
    ) -> Result<(u64, oneshot::Receiver<Result<Bytes, BusError>>), BusError> {
        if !request_fits(request.len()) {
            let bytes = request.len();
            return Err(BusError::Unreachable(format!(
                "request of {bytes} bytes is over the limit"
            )));
        }
        let queued = {
            let mut state = lock(&self.state);
            match &state.phase {
                Phase::Stopped => return Err(BusError::Unreachable("links are stopped".into())),
                Phase::Waiting { until, reason } if Instant::now() < *until => {
                    return Err(BusError::Unreachable(reason.clone()));
                }
                Phase::Ready | Phase::Waiting { .. } => state.calls.enqueue(request, permit)?,
            }
        };
        self.waker.wake();
        Ok(queued)
    }

    /// Dials if the connection is not open, except during backoff.
    pub(super) fn want(&self) {
        {
            let mut state = lock(&self.state);
            match &state.phase {
                Phase::Stopped => return,
                Phase::Waiting { until, .. } if Instant::now() < *until => return,
                Phase::Ready | Phase::Waiting { .. } => state.wanted = true,
            }
        }
        self.waker.wake();
    }

    /// Waits for the reply to a queued call.
    pub(super) async fn reply(
        &self,
        id: u64,
        receiver: oneshot::Receiver<Result<Bytes, BusError>>,
        deadline: Instant,
    ) -> Result<Bytes, BusError> {
        match timeout_at(deadline, receiver).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(_)) => Err(BusError::Lost("links are stopped".to_owned())),
            Err(_) => Err(lock(&self.state).calls.expire(id)),
        }
    }

    /// Lets the next call dial at once, because the peer's address has changed.
    pub(super) fn forget_failures(&self) {
        let mut state = lock(&self.state);
        if matches!(state.phase, Phase::Waiting { .. }) {
            state.phase = Phase::Ready;
        }
    }

    fn fail_all(&self, phase: Phase, reason: &str) {
        let mut state = lock(&self.state);
        state.phase = phase;
        state.calls.fail_all(reason);
    }

    /// The link's task: runs until it is aborted.
    pub(super) async fn run(self: Arc<Self>) {
        let _stopped = StopGuard(&self);
        let mut failures = 0;
        loop {
            self.call_queued().await;
            let lived_from;
            let reason = match self.dial().await {
                Err(reason) => {
                    self.record.dial_failed(self.class, &reason);
                    lived_from = None;
                    reason
                }
                Ok(dialled) => {
                    lived_from = Some(Instant::now());
                    self.drive(dialled).await
                }
            };
            if lived_from.is_some_and(|from| from.elapsed() >= UPTIME_MIN) {
                failures = 0;
            } else {
                failures += 1;
            }
            let (peer, class) = (self.peer.get(), self.class);
            tracing::debug!(peer, ?class, reason, failures, "peer link is down");
            if failures >= FAILURES_REPORTED {
                self.record.log_unreachable(self.peer, &reason);
            }
            self.fail_all(self.next_phase(failures, &reason), &reason);
        }
    }

    /// After the first failure the next call dials at once: most often a peer has just restarted.
    fn next_phase(&self, failures: u32, reason: &str) -> Phase {
        if failures <= 1 {
            return Phase::Ready;
        }
        let doublings = (failures - 2).min(16);
        let longest = BACKOFF_MIN.saturating_mul(1 << doublings);
        let longest = longest.min(self.context.limits.backoff_max);
        // Jitter between 50% and 100%, so that nodes do not dial at the same time.
        let span = u64::try_from(longest.as_millis() / 2).unwrap_or(0).max(1);
        let jitter = Duration::from_millis(self.context.rng.next_u64() % span);
        Phase::Waiting {
            until: Instant::now() + longest / 2 + jitter,
            reason: reason.to_owned(),
        }
    }

    async fn call_queued(&self) {
        poll_fn(|context| {
            self.waker.register(context.waker());
            let mut state = lock(&self.state);
            if std::mem::take(&mut state.wanted) || state.calls.has_unsent() {
                return Poll::Ready(());
            }
            Poll::Pending
        })
        .await;
    }

    async fn dial(&self) -> Result<Dialled, String> {
        let deadline = Instant::now() + self.context.limits.dial;
        let dial = Dial {
            peer: self.peer,
            context: &self.context,
            lookups: &self.record.lookups,
        };
        let candidates = self.record.addresses().candidates();
        let (found, stream) = dial.first_of(candidates, deadline).await?;
        let mut pipe = FramePipe::new(stream);
        let greeted = timeout_at(deadline, self.greet(&mut pipe)).await;
        let features = greeted
            .map_err(|_| TOO_LONG.to_owned())?
            .map_err(|error| format!("greeting of {} failed: {error}", found.text))?;
        self.record.addresses().reached(found);
        pipe.lift_limit();
        Ok(Dialled { pipe, features })
    }

    /// Exchanges hello and welcome. Returns the peer's newest feature version.
    async fn greet(&self, pipe: &mut FramePipe<PeerStream>) -> io::Result<u32> {
        let tls = &self.context.tls;
        let hello = Hello {
            version_min: VERSION,
            version_max: VERSION,
            class: self.class,
            cluster: tls.cluster(),
            node: tls.node(),
            target: self.peer,
            boot: self.context.boot,
            directory: self.context.directory,
        };
        let mut payload = BytesMut::new();
        hello.encode(&mut payload);
        pipe.write_frame(FrameKind::Hello, &payload.freeze())
            .await?;
        let answer = pipe.read_frame().await?;
        match answer.kind {
            FrameKind::Welcome => {
                let welcome = Welcome::decode(&answer.payload).map_err(invalid)?;
                if welcome.cluster != tls.cluster() || welcome.node != self.peer {
                    return Err(io::Error::other("the welcome is from another node"));
                }
                if welcome.version != VERSION {
                    let version = welcome.version;
                    return Err(io::Error::other(format!("version {version} is unknown")));
                }
                let checked = self.context.check_directory(self.peer, welcome.directory);
                if let Err(refusal) = checked {
                    // Send the reason, because the peer may never dial this node.
                    pipe.refuse(&refusal).await?;
                    return Err(io::Error::other(refusal));
                }
                // For Raft this is a partition, which is safe.
                if welcome.features < FEATURES_MIN {
                    return Err(io::Error::other(format!(
                        "it offers no feature version from {FEATURES_MIN} on: upgrade it, or \
                         remove its feature_version_max"
                    )));
                }
                Ok(welcome.features)
            }
            FrameKind::Refusal => {
                let refusal = Refusal::decode(&answer.payload);
                self.context.refused_by(self.peer, &refusal);
                Err(io::Error::other(refusal))
            }
            kind => Err(invalid(FrameError::Unexpected(kind))),
        }
    }

    /// Carries calls over an open connection until it breaks; returns the reason.
    async fn drive(&self, dialled: Dialled) -> String {
        let open = self.record.dialled(self.class);
        let _secret = open.hold_secret(&self.context.tls, dialled.pipe.stream(), self.peer);
        let mut driver = Driver::new(self, dialled);
        let Err(broken) = poll_fn(|context| driver.poll(context)).await;
        driver.pipe.count_traffic(&self.record);
        let reason = broken.to_string();
        open.failed(&reason);
        reason
    }
}

/// Fails what is queued when the task ends, also when it is aborted.
struct StopGuard<'a>(&'a Link);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.fail_all(Phase::Stopped, "links are stopped");
    }
}

/// The loop over one open connection.
struct Driver<'a> {
    link: &'a Link,
    pipe: FramePipe<PeerStream>,
    /// The newest feature version that the peer knows.
    features: u32,
    ticks: Interval,
    silence_timeout: SilenceTimeout,
    /// Id and send time of the ping in flight.
    ping: Option<(u64, Instant)>,
    pings: u64,
}

impl<'a> Driver<'a> {
    fn new(link: &'a Link, Dialled { pipe, features }: Dialled) -> Self {
        let limits = &link.context.limits;
        let mut ticks = interval(limits.ping_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            link,
            pipe,
            features,
            ticks,
            silence_timeout: SilenceTimeout::new(limits.silence, limits.ping_interval),
            ping: None,
            pings: 0,
        }
    }

    /// Ready when the connection is broken.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Infallible>> {
        self.link.waker.register(context.waker());
        loop {
            // Read before the tick, because received bytes reset the silence timeout.
            let read = self.read_all(context)?;
            while self.ticks.poll_tick(context).is_ready() {
                self.tick()?;
            }
            let more = self.fill_output();
            let before = self.pipe.written_bytes();
            let written = self.pipe.poll_write(context)?.is_ready();
            // Write progress on a full socket buffer shows that the peer is reading.
            if !written && self.pipe.written_bytes() > before {
                self.silence_timeout.renew();
            }
            self.pipe.count_traffic(&self.link.record);
            let again = read || (more && written);
            if !again {
                return Poll::Pending;
            }
        }
    }

    /// Moves queued calls into the output. Returns whether any remain.
    fn fill_output(&mut self) -> bool {
        let mut state = lock(&self.link.state);
        while self.pipe.output_bytes() < OUTPUT_BYTES_TARGET {
            let Some((id, request)) = state.calls.take_unsent(self.features) else {
                return false;
            };
            self.pipe.push(FrameKind::Request, id, &request);
        }
        state.calls.has_unsent()
    }

    /// Handles received frames; returns whether there were any. The stream yields cooperatively.
    fn read_all(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let mut any = false;
        let before = self.pipe.read_bytes();
        loop {
            match self.pipe.poll_frame(context)? {
                Poll::Ready(Some(frame)) => {
                    any = true;
                    self.receive(frame)?;
                }
                Poll::Ready(None) => return Err(io::Error::other("peer closed the connection")),
                Poll::Pending => break,
            }
        }
        if self.pipe.read_bytes() > before {
            self.silence_timeout.renew();
            self.link.record.heard();
        }
        Ok(any)
    }

    fn receive(&mut self, frame: Frame) -> io::Result<()> {
        match frame.kind {
            FrameKind::Reply => {
                let mut state = lock(&self.link.state);
                if state.calls.complete(frame.id, frame.payload) {
                    return Ok(());
                }
                Err(io::Error::other("peer replied to a call that was not made"))
            }
            FrameKind::Pong => {
                if let Some((id, sent)) = self.ping
                    && id == frame.id
                {
                    self.ping = None;
                    self.link.record.set_round_trip(sent.elapsed());
                    // Before its first pong the peer may still reject the connection.
                    self.link.record.log_reachable(self.link.peer);
                }
                Ok(())
            }
            kind => Err(invalid(FrameError::Unexpected(kind))),
        }
    }

    /// Sends a ping unless one is in flight. Fails if the peer was silent for too long.
    fn tick(&mut self) -> io::Result<()> {
        if self.silence_timeout.tick() {
            return Err(io::Error::other("peer was silent for too long"));
        }
        let context = &self.link.context;
        self.ticks
            .reset_at(context.ticks.deadline(context.limits.ping_interval));
        if self.ping.is_none() {
            self.pings += 1;
            self.ping = Some((self.pings, Instant::now()));
            self.pipe.push(FrameKind::Ping, self.pings, &Bytes::new());
        }
        Ok(())
    }
}
