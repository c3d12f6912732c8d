//! Sends an [`AccessRequest`] to the first node that can serve it.
//!
//! `Client` is not used: it would cut its last attempt short, and report an unknown outcome where
//! the node was about to say why it refuses.

use std::collections::BTreeSet;
use std::time::Duration;

use kelp_client::wire::Request;
use kelp_client::{ClientError, Executed, Status};
use kelp_command::refusal::is_of_older_node;
use kelp_command::{Exit, Failure, block_on};
use kelp_server::ports::services::administration::{
    AccessRequest, CertsRequest, ShardRequest, SplitRequest,
};
use kelp_state::ClusterId;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::base::connection::Target;
use crate::base::output::printable;

/// Longer than a node takes to make or refuse a change.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(15);

/// The time to connect and log in, before the next endpoint is tried.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);

/// The pause between attempts: a fraction of an election.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Sends a request and decodes its reply.
pub(crate) fn send<T: DeserializeOwned>(
    target: &Target,
    request: &AccessRequest,
) -> Result<T, Failure> {
    send_and_identify(target, request).map(|(reply, _)| reply)
}

/// Like `send`, and also returns the cluster that has answered.
pub(super) fn send_and_identify<T: DeserializeOwned>(
    target: &Target,
    request: &AccessRequest,
) -> Result<(T, ClusterId), Failure> {
    block_on(call(target, request))
}

/// Like `send_and_identify`, within a runtime.
pub(crate) async fn call<T: DeserializeOwned>(
    target: &Target,
    request: &AccessRequest,
) -> Result<(T, ClusterId), Failure> {
    let (json, cluster) = retry(target, request).await?;
    let reply = serde_json::from_slice(&json)
        .map_err(|_| Failure::refused("a node sent what is not understood"))?;
    Ok((reply, cluster))
}

/// Sends a query to one endpoint. Returns `None` if the node is reached and does not serve it.
pub(crate) async fn call_if_served<T: DeserializeOwned>(
    target: &Target,
    endpoint: &str,
    request: &AccessRequest,
) -> Result<Option<T>, Failure> {
    let (end, mut attempts) = (Instant::now() + target.timeout, 0);
    loop {
        attempts += 1;
        let left = target.within(
            end.saturating_duration_since(Instant::now())
                .max(RETRY_PAUSE),
        );
        match attempt(&left, endpoint, request).await {
            Ok((json, _)) => return Ok(serde_json::from_slice(&json).ok()),
            Err(Attempt::Unreached(reason)) if Instant::now() + RETRY_PAUSE >= end => {
                return Err(Failure::from(&ClientError::Unavailable {
                    attempts,
                    reached: false,
                    reason,
                }));
            }
            Err(Attempt::Unreached(_)) => sleep(RETRY_PAUSE).await,
            Err(_) => return Ok(None),
        }
    }
}

/// Sends a query to one endpoint, once. Returns `None` after any failure.
pub(crate) async fn call_once<T: DeserializeOwned>(
    target: &Target,
    endpoint: &str,
    request: &AccessRequest,
) -> Option<T> {
    let answer = tokio::time::timeout(target.timeout, attempt(target, endpoint, request));
    serde_json::from_slice(&answer.await.ok()?.ok()?.0).ok()
}

async fn retry(
    target: &Target,
    request: &AccessRequest,
) -> Result<(bytes::Bytes, ClusterId), Failure> {
    let end = Instant::now() + target.timeout;
    let (mut attempts, mut refusal, mut untrusted) = (0, None, None);
    // The endpoints that run an older release, and those where no retry helps.
    let (mut older, mut useless) = (BTreeSet::new(), BTreeSet::new());
    loop {
        let endpoint = target.endpoints[attempts as usize % target.endpoints.len()].as_str();
        attempts += 1;
        let mut unreached = None;
        match attempt(target, endpoint, request).await {
            Ok(reply) => return Ok(reply),
            Err(Attempt::Final(failure)) => return Err(failure),
            Err(Attempt::Unreached(reason)) => unreached = Some(reason),
            Err(Attempt::Unserved(reason)) => refusal = Some(reason),
            Err(Attempt::Older) => {
                older.insert(endpoint);
                useless.insert(endpoint);
            }
            Err(Attempt::Untrusted(failure)) => {
                untrusted = Some(failure);
                useless.insert(endpoint);
            }
        }
        let is_useless = |endpoint: &String| useless.contains(endpoint.as_str());
        if Instant::now() + RETRY_PAUSE < end && !target.endpoints.iter().all(is_useless) {
            sleep(RETRY_PAUSE).await;
            continue;
        }
        // The refusal of an upgraded node names all older members, also those that are no endpoints.
        return Err(match (refusal, untrusted) {
            (None, _) if !older.is_empty() => not_upgraded(older),
            (None, Some(failure)) => failure,
            (refusal, _) => Failure::from(&ClientError::Unavailable {
                attempts,
                reached: refusal.is_some(),
                reason: refusal.or(unreached).unwrap_or_default(),
            }),
        });
    }
}

fn not_upgraded(endpoints: BTreeSet<&str>) -> Failure {
    let endpoints = Vec::from_iter(endpoints).join(", ");
    let text = format!("a release without this command runs at {endpoints}");
    Failure::unavailable(text).hint("upgrade all nodes first")
}

/// A failed attempt. Unless it is final, nothing was executed.
enum Attempt {
    Unreached(String),
    Unserved(String),
    /// The node runs a release without this request.
    Older,
    /// TLS has failed, which may be due to the certificate of this node alone.
    Untrusted(Failure),
    Final(Failure),
}

async fn attempt(
    target: &Target,
    endpoint: &str,
    request: &AccessRequest,
) -> Result<(bytes::Bytes, ClusterId), Attempt> {
    let connection = target.within(CONNECT_TIME_MAX).connect(endpoint).await;
    let connection = connection.map_err(|failure| match failure.exit {
        Exit::Unavailable => Attempt::Unreached(failure.message),
        Exit::Refused if failure.message.starts_with("TLS with") => Attempt::Untrusted(failure),
        _ => Attempt::Final(failure),
    })?;
    let json = request.encode();
    let call = Request::Members {
        change: json.as_bytes(),
        deadline: None,
    };
    let time_max = if is_change(request) {
        target.timeout.max(ANSWER_TIME_MAX)
    } else {
        target.timeout
    };
    let (executed, reason) = match connection.call(&call, Instant::now() + time_max).await {
        Ok(reply) if reply.status == Status::Ok => {
            return Ok((reply.value, connection.hello().cluster));
        }
        Ok(reply) if reply.status.is_transient() || reply.status == Status::OutcomeUnknown => {
            (reply.status.executed(), reply.error_text())
        }
        Ok(reply) if is_of_older_node(&reply.error_text()) => return Err(Attempt::Older),
        Ok(reply) => {
            let message = printable(&reply.error_text());
            return Err(Attempt::Final(refusal(reply.status, message)));
        }
        Err(error) => (error.executed(), error.to_string()),
    };
    if executed == Executed::No || !is_change(request) {
        return Err(Attempt::Unserved(reason));
    }
    let unknown = Failure::new(Exit::Unknown, format!("outcome unknown: {reason}"));
    Err(Attempt::Final(
        unknown.hint("`kelp audit` shows whether the change was made"),
    ))
}

fn is_change(request: &AccessRequest) -> bool {
    !matches!(
        request,
        AccessRequest::WhoAmI
            | AccessRequest::AuthStatus
            | AccessRequest::ListUsers { .. }
            | AccessRequest::Audit { .. }
            | AccessRequest::Standing { .. }
            | AccessRequest::Position
            // It may be repeated.
            | AccessRequest::RaiseRevisions { .. }
            | AccessRequest::ShardQuery(_)
            | AccessRequest::Relate { .. }
            | AccessRequest::Certs(CertsRequest::List)
            | AccessRequest::Shard(ShardRequest::Status | ShardRequest::Findings)
            | AccessRequest::Shards(SplitRequest::Map | SplitRequest::List)
    )
}

fn refusal(status: Status, message: String) -> Failure {
    let starts = |starts: &[&str]| starts.iter().any(|start| message.starts_with(start));
    let exit = match status {
        Status::BadRequest if starts(&["no user is named", "the user '"]) => Exit::Negative,
        Status::BadRequest if starts(&["Error in ACL SETUSER", "Usernames"]) => Exit::Usage,
        Status::BadRequest => Exit::Refused,
        _ => return Failure::from(&ClientError::Refused { status, message }),
    };
    Failure::new(
        exit,
        message.replace("Error in ACL SETUSER modifier", "rule"),
    )
}
