//! Sends a request of the API to a node that answers.
//!
//! A probe comes first, because a stopped process still accepts connections. A read is repeated on
//! another node if its own fails. A change is sent once.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use axum::http::Method;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kelp_console::ApiError;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::exchange::{Fault, NodeAnswer, NodeRequest};
use super::in_doubt;
use crate::dev::child::ProcessState;
use crate::dev::overview::{NodeView, Overview};

/// How long the last node may take to be ready before the others are probed too, and how long a
/// node that is not ready waits for one that is.
const PROBE_DELAY: Duration = Duration::from_millis(100);

/// A node that leaves a probe unanswered for this long does not run.
const PROBE_TIME_MAX: Duration = Duration::from_secs(2);

/// Above the time of a deletion, which is up to five requests of 5 s. Below that of a connection.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);

/// Nodes that are tried for one request.
const ATTEMPTS_MAX: usize = 3;

pub(super) struct Forwarder {
    overview: Arc<Overview>,
    /// The node that was chosen last. Staying with it keeps the other nodes from collecting.
    last: AtomicU16,
}

impl Forwarder {
    pub(super) fn new(overview: Arc<Overview>) -> Self {
        Self {
            overview,
            last: AtomicU16::new(1),
        }
    }

    pub(super) async fn send(&self, request: &NodeRequest) -> Result<NodeAnswer, ApiError> {
        let is_read = request.method == Method::GET;
        for _ in 0..ATTEMPTS_MAX {
            let Some(node) = self.choose().await else {
                break;
            };
            let answer = tokio::select! {
                biased;
                () = self.overview.silenced(&node) => Err(Fault::Unanswered),
                answer = request.send(&node.http) => answer,
                () = hangs(&node), if is_read => Err(Fault::Unanswered),
                () = sleep(ANSWER_TIME_MAX) => Err(Fault::Unanswered),
            };
            match answer {
                Ok(answer) => return Ok(answer),
                Err(Fault::Unanswered) if !is_read => {
                    return Err(in_doubt(&format!("node {} did not answer", node.id)));
                }
                Err(_) => {}
            }
        }
        Err(ApiError::unavailable(
            "no node answers: start or resume one",
        ))
    }

    /// A node that is ready; or else one that answers.
    async fn choose(&self) -> Option<NodeView> {
        let last = self.last.load(Ordering::Relaxed);
        let mut nodes = self.overview.nodes();
        nodes.retain(|node| node.state == ProcessState::Running);
        // A node that is cut off would show the cluster as down.
        if nodes.iter().any(|node| !node.cut_off) {
            nodes.retain(|node| !node.cut_off);
        }
        let has_last = nodes.iter().any(|node| node.id == last);
        let probes = nodes.into_iter().map(|node| async move {
            if has_last && node.id != last {
                sleep(PROBE_DELAY).await;
            }
            let answer = NodeRequest::get("/readyz").send(&node.http).await.ok()?;
            Some((node, answer.status.is_success()))
        });
        let mut probes: FuturesUnordered<_> = probes.collect();
        let (mut chosen, mut deadline) = (None, Instant::now() + PROBE_TIME_MAX);
        while let Ok(Some(probed)) = timeout_at(deadline, probes.next()).await {
            match probed {
                Some((node, true)) => {
                    chosen = Some(node);
                    break;
                }
                Some((node, false)) if chosen.is_none() => {
                    (chosen, deadline) = (Some(node), Instant::now() + 2 * PROBE_DELAY);
                }
                _ => {}
            }
        }
        chosen.inspect(|node| self.last.store(node.id, Ordering::Relaxed))
    }
}

/// Resolves when the node stops answering probes, as after a `kill -STOP` from a terminal.
async fn hangs(node: &NodeView) {
    let probe = NodeRequest::get("/livez");
    loop {
        sleep(PROBE_TIME_MAX / 4).await;
        if timeout(PROBE_TIME_MAX, probe.send(&node.http))
            .await
            .is_err()
        {
            return;
        }
    }
}
