//! The retry policy: which failures are retried, on which node, and after what backoff.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_seams::mutant;
use kelp_wire::{Executed, Request, SessionAction, SessionId, Status};
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::Instrument;

use super::Inner;
use super::lane::Lane;
use super::session::{Next, Numbered};
use super::slow_attempt::SlowAttempt;
use crate::connection::{CallError, ConnectError, Reply};
use crate::error::{ClientError, unexpected};

/// First wait once every endpoint has been tried; a refused connection costs almost nothing.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// Longest wait: a fraction of an election, so that a new leader is found soon.
const BACKOFF_MAX: Duration = Duration::from_millis(200);

/// Time reserved for the reply to a request that times out on the node: several times what a node
/// needs to detect the timeout. Short calls reserve a tenth of their timeout.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(100);

/// Cap on the retry delay that a node may request, so that it does not use up the deadline.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);

fn answer_time(timeout: Duration) -> Duration {
    ANSWER_TIME_MAX.min(timeout / 10)
}

/// Retries until an attempt gives a final result or the timeout passes.
pub(super) async fn run(
    inner: &Arc<Inner>,
    lane: &Arc<Lane>,
    request: Request<'_>,
    timeout: Duration,
) -> Result<Reply, ClientError> {
    let span = tracing::debug_span!("kelp call", operation = request.opcode().name());
    let mut slow = SlowAttempt::default();
    let decided = decide(inner, lane, request, timeout, &mut slow);
    let result = decided.instrument(span).await;
    slow.complete(result).await
}

async fn decide(
    inner: &Arc<Inner>,
    lane: &Arc<Lane>,
    request: Request<'_>,
    timeout: Duration,
    slow: &mut SlowAttempt,
) -> Result<Reply, ClientError> {
    let settings = &inner.settings;
    let mut retries = Retries::new(inner, timeout);
    let is_numbered = settings.exactly_once && request.takes_session();
    let opens_session = matches!(request, Request::Session { .. });
    let mut number = None;
    loop {
        if is_numbered && number.is_none() {
            number = Some(number_write(inner, lane, retries.last_start).await?);
        }
        let request = match &number {
            Some(number) => request.in_session(number.option()),
            None => request,
        };
        let failure = match attempt(lane, request, &retries, is_numbered, slow).await {
            Verdict::Decided(result) => return retries.decide(result),
            Verdict::Retry(failure) => failure,
            Verdict::Expired(failure) => {
                // Under a new number, the write could be executed a second time.
                let slow = slow.is_open().then(|| failure.reason.clone());
                if let Some(reason) = retries.doubt.take().or(slow) {
                    return Err(ClientError::OutcomeUnknown { reason });
                }
                if let Some(number) = number.take() {
                    number.expired();
                }
                failure
            }
        };
        if opens_session {
            lane.session.delayed(&failure.reason);
        }
        retries.wait(failure).await?;
    }
}

/// Takes the next sequence number of the lane's session, opening a session if needed.
async fn number_write<'a>(
    inner: &Arc<Inner>,
    lane: &'a Arc<Lane>,
    deadline: Instant,
) -> Result<Numbered<'a>, ClientError> {
    let session = &lane.session;
    loop {
        let next = timeout_at(deadline, session.next()).await;
        let next = next.map_err(|_| ClientError::Unavailable {
            attempts: 0,
            reached: false,
            reason: session.delay().unwrap_or_else(|| {
                "timed out waiting for the session: it is not open, or is full".to_owned()
            }),
        })?;
        match next? {
            Next::Number(number) => return Ok(number),
            // The task continues if the caller gives up, so the next write can use the session.
            Next::OpenSession => {
                let opening = open_session(Arc::clone(inner), Arc::clone(lane));
                drop(tokio::spawn(opening));
            }
        }
    }
}

fn open_session(inner: Arc<Inner>, lane: Arc<Lane>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let open = Request::Session {
            action: SessionAction::Open,
            deadline: None,
        };
        let reply = run(&inner, &lane, open, inner.settings.timeout).await;
        let id = reply.and_then(|reply| reply.revision.ok_or(unexpected("session without id")));
        lane.session.opened(id.map(|id| SessionId::new(id.get())));
    })
}

/// Opens a connection on the lane, trying the endpoints as a call does.
pub(super) async fn reach(inner: &Inner, lane: &Lane) -> Result<(), ClientError> {
    let settings = &inner.settings;
    let mut retries = Retries::new(inner, settings.timeout);
    loop {
        match lane.connection(settings, retries.last_start).await {
            Ok(_) => return Ok(()),
            Err(error) => retries.wait(connect_failure(error)?).await?,
        }
    }
}

enum Verdict {
    Decided(Result<Reply, ClientError>),
    Retry(Failure),
    /// The session has expired. This attempt changed nothing.
    Expired(Failure),
}

/// A failed attempt that is safe to retry: it had no effect, or the cluster deduplicates it.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Failure {
    reason: String,
    /// It may have been executed.
    in_doubt: bool,
    /// There was a connection to a node.
    reached: bool,
    /// The reason came from a node, so it is more useful than a connection error.
    by_node: bool,
    /// The failure is permanent on this node, but another node may succeed.
    permanent: Option<Status>,
    /// The endpoint is no client port.
    is_wrong_port: bool,
    retry_after: Option<Duration>,
    next_node: NextNode,
}

/// The choice of node and connection after a failed attempt.
#[derive(Clone, Copy, Default)]
enum NextNode {
    /// Retry on the same node.
    Same,
    /// Try another node and keep this connection.
    Other,
    /// Try another node and drop this connection.
    #[default]
    OtherAfterClose,
}

impl Failure {
    /// The connection was lost or silent.
    fn lost(reason: String) -> Self {
        Self {
            reached: true,
            ..Self::unreached(reason)
        }
    }

    /// No reply arrived, or the node reported an unknown outcome.
    fn in_doubt(reason: String) -> Self {
        Self {
            in_doubt: true,
            ..Self::lost(reason)
        }
    }

    /// There was no connection.
    fn unreached(reason: String) -> Self {
        Self {
            reason,
            ..Self::default()
        }
    }

    /// A node refused the request with a retryable status.
    fn refused(reason: String, reply: &Reply) -> Self {
        // An overloaded node gives a retry delay. Failing over would spread the overload.
        let retry_after = reply
            .retry_after
            .filter(|_| reply.status == Status::Overloaded);
        Self {
            by_node: true,
            retry_after,
            next_node: retry_after.map_or(NextNode::Other, |_| NextNode::Same),
            ..Self::lost(reason)
        }
    }
}

async fn attempt(
    lane: &Lane,
    request: Request<'_>,
    retries: &Retries<'_>,
    is_numbered: bool,
    slow: &mut SlowAttempt,
) -> Verdict {
    let settings = &retries.client.settings;
    let connection = match lane.connection(settings, retries.last_start).await {
        Ok(connection) => connection,
        Err(error) => {
            return match connect_failure(error) {
                Ok(failure) => Verdict::Retry(failure),
                Err(error) => Verdict::Decided(Err(error)),
            };
        }
    };
    let now = Instant::now();
    let kind = match (request.is_write(), is_numbered) {
        (false, _) => Kind::Read,
        (true, true) => Kind::Numbered,
        (true, false) => Kind::Once,
    };
    let attempt_deadline = if kind == Kind::Once {
        retries.deadline
    } else {
        retries.deadline.min(now + settings.attempt_timeout)
    };
    let may_be_slow = kind == Kind::Numbered && slow.takes(&request);
    let result = if may_be_slow && attempt_deadline < retries.deadline {
        let request = request.with_deadline(retries.node_time(now, retries.deadline));
        let call = slow.call(&connection, &request, attempt_deadline, retries.deadline);
        call.await
    } else {
        let request = request.with_deadline(retries.node_time(now, attempt_deadline));
        connection.call(&request, attempt_deadline).await
    };
    let verdict = classify(result, kind);
    let next_node = match &verdict {
        Verdict::Decided(Err(ClientError::OutcomeUnknown { .. })) => NextNode::OtherAfterClose,
        Verdict::Decided(_) => NextNode::Same,
        Verdict::Retry(failure) | Verdict::Expired(failure) => failure.next_node,
    };
    match next_node {
        NextNode::Same => {}
        NextNode::Other => lane.pass(&connection),
        NextNode::OtherAfterClose => lane.leave(&connection),
    }
    verdict
}

/// Whether a request that may have been executed can be retried.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Safe: a read changes nothing.
    Read,
    /// Safe: the cluster deduplicates the write by its sequence number.
    Numbered,
    /// Unsafe: the write could be applied twice.
    Once,
}

/// Classifies the result of an attempt as final or retryable.
fn classify(result: Result<Reply, CallError>, kind: Kind) -> Verdict {
    let reply = match result {
        Ok(reply) => reply,
        Err(CallError::Invalid(fault)) => {
            return Verdict::Decided(Err(ClientError::Invalid(fault)));
        }
        Err(error) if error.executed() == Executed::No || mutant!("retry_unknown_write") => {
            return Verdict::Retry(Failure::lost(error.to_string()));
        }
        Err(error) if kind == Kind::Numbered => {
            return Verdict::Retry(Failure::in_doubt(error.to_string()));
        }
        Err(error) => {
            return Verdict::Decided(Err(ClientError::OutcomeUnknown {
                reason: error.to_string(),
            }));
        }
    };
    let reason = || format!("{}: {}", reply.status, reply.error_text());
    match reply.status {
        status if !status.is_error() => Verdict::Decided(Ok(reply)),
        status if status.is_transient() => Verdict::Retry(Failure::refused(reason(), &reply)),
        Status::OutcomeUnknown => match kind {
            Kind::Read => Verdict::Retry(Failure::lost(reason())),
            Kind::Numbered => Verdict::Retry(Failure::in_doubt(reason())),
            Kind::Once => Verdict::Decided(Err(ClientError::OutcomeUnknown { reason: reason() })),
        },
        Status::SessionExpired if kind == Kind::Numbered => Verdict::Expired(Failure {
            next_node: NextNode::Same,
            ..Failure::refused(reason(), &reply)
        }),
        Status::AnswerLost => Verdict::Decided(Err(ClientError::AnswerLost {
            message: reply.error_text(),
        })),
        status => Verdict::Decided(Err(ClientError::Refused {
            status,
            message: reply.error_text(),
        })),
    }
}

/// Classifies a connection error as retryable (`Ok`) or final (`Err`).
fn connect_failure(error: Option<ConnectError>) -> Result<Failure, ClientError> {
    match error {
        Some(ConnectError::Refused {
            status, message, ..
        }) if !status.is_transient() => Err(ClientError::Refused { status, message }),
        Some(error) => Ok(Failure {
            permanent: error.refusal(),
            is_wrong_port: matches!(error, ConnectError::WrongPort { .. }),
            ..Failure::unreached(error.to_string())
        }),
        None => Ok(Failure::unreached("no connection in time".to_owned())),
    }
}

/// The retry state of one call.
struct Retries<'a> {
    client: &'a Inner,
    deadline: Instant,
    /// Time reserved for the node's final reply.
    answer_time: Duration,
    /// The latest start of an attempt. A later one would get no reply, and would turn a refused
    /// write into an unknown outcome.
    last_start: Instant,
    attempts: u32,
    /// The attempts that met another port than a client port.
    wrong_ports: u32,
    backoff: Duration,
    reached: bool,
    /// The message of the last refusal by a node.
    refusal: Option<String>,
    /// Why an attempt may have been executed.
    doubt: Option<String>,
}

impl<'a> Retries<'a> {
    fn new(client: &'a Inner, timeout: Duration) -> Self {
        let answer_time = answer_time(timeout);
        let deadline = Instant::now() + timeout;
        Self {
            client,
            deadline,
            answer_time,
            last_start: deadline - 2 * answer_time,
            attempts: 0,
            wrong_ports: 0,
            backoff: BACKOFF_MIN,
            reached: false,
            refusal: None,
            doubt: None,
        }
    }

    /// The time that a node gets for a reply that must arrive by `deadline`. The node times out
    /// first, so that its refusal still arrives.
    fn node_time(&self, now: Instant, deadline: Instant) -> Duration {
        let remaining = deadline.saturating_duration_since(now);
        let answer_time = if deadline == self.deadline {
            self.answer_time.min(remaining / 2)
        } else {
            answer_time(remaining)
        };
        remaining.saturating_sub(answer_time)
    }

    /// The result of the call. A refusal does not prove that earlier attempts had no effect.
    fn decide(&mut self, result: Result<Reply, ClientError>) -> Result<Reply, ClientError> {
        match (result, self.doubt.take()) {
            (Err(error), Some(mut reason)) if error.executed() == Executed::No => {
                if let ClientError::Refused {
                    status: Status::Refused,
                    message,
                } = error
                {
                    reason = format!("{reason}; the retry was refused: {message}");
                }
                Err(ClientError::OutcomeUnknown { reason })
            }
            (result, _) => result,
        }
    }

    /// Waits before the next attempt, or fails if no time is left for one.
    ///
    /// A permanent refusal, such as a certificate error, ends the call once all endpoints were
    /// tried and none was reached. The first round has no delays. Later ones use exponential
    /// backoff with jitter, so that the clients of a failed node do not all retry at once.
    async fn wait(&mut self, failure: Failure) -> Result<(), ClientError> {
        self.attempts += 1;
        let settings = &self.client.settings;
        let endpoints = u32::try_from(settings.endpoints.len()).unwrap_or(u32::MAX);
        let wait = match failure.retry_after {
            Some(asked) => self.jittered(asked.min(RETRY_AFTER_MAX)),
            None if self.attempts < endpoints => Duration::ZERO,
            None => {
                let wait = self.jittered(self.backoff);
                self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
                wait
            }
        };
        tracing::debug!(
            attempt = self.attempts,
            reason = %failure.reason,
            ?wait,
            "attempt failed"
        );
        self.reached |= failure.reached;
        if failure.in_doubt {
            self.doubt = Some(failure.reason.clone());
        }
        if failure.by_node {
            self.refusal = Some(failure.reason.clone());
        }
        if let Some(status) = failure.permanent
            && self.attempts >= endpoints
            && !self.reached
        {
            return Err(ClientError::Refused {
                status,
                message: failure.reason,
            });
        }
        let next = Instant::now() + wait;
        // Waiting helps while a node is down, but not if each endpoint is a wrong port.
        self.wrong_ports += u32::from(failure.is_wrong_port);
        let is_patient = settings.patient && self.wrong_ports < self.attempts;
        let fails_fast = !is_patient && self.attempts >= endpoints && !self.reached;
        if next > self.last_start || fails_fast {
            if let Some(reason) = self.doubt.take() {
                return Err(ClientError::OutcomeUnknown { reason });
            }
            return Err(ClientError::Unavailable {
                attempts: self.attempts,
                reached: self.reached,
                reason: self.refusal.take().unwrap_or(failure.reason),
            });
        }
        if !wait.is_zero() {
            sleep_until(next).await;
        }
        Ok(())
    }

    /// A random time between half of `wait` and `wait`.
    fn jittered(&self, wait: Duration) -> Duration {
        let per_mille = 500 + u32::try_from(self.client.rng.next_u64() % 501).unwrap_or(500);
        wait * per_mille / 1_000
    }
}
