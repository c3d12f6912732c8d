//! Finds a peer among its candidate addresses: looks up names, connects, and checks who answers.
//!
//! Candidates start one after the other, each when the one before has failed or is slow. The first
//! that shows the peer's certificate wins. Only the winner gets a hello, because a second hello of
//! one class would end the first connection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kelp_admin::lock::lock;
use kelp_client::{BoxStream, Transport};
use kelp_state::NodeId;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsStream;

use super::addresses::Candidate;
use super::context::LinkContext;
use crate::security::tls::Sniffed;

/// How long a candidate is tried alone. The value of RFC 8305; six candidates fit into a dial.
const HEAD_START: Duration = Duration::from_millis(250);

/// Addresses tried per name. A member is one host, with few interfaces.
const SOCKETS_PER_NAME_MAX: usize = 8;

/// Bounds a lookup. A resolver needs 5 s to give up on each of its servers.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(20);

pub(super) const TOO_LONG: &str = "dialling took too long";

pub(super) type PeerStream = TlsStream<Sniffed<BoxStream>>;

type Lookup = Shared<BoxFuture<'static, Result<Vec<SocketAddr>, String>>>;

/// The lookups in flight for one peer, by name.
///
/// A lookup outlives the dial that began it. So a name service that is slower than a dial still
/// works, and one that hangs holds one thread per name.
#[derive(Default)]
pub(super) struct Lookups(Mutex<BTreeMap<String, Lookup>>);

impl Lookups {
    async fn resolve(
        &self,
        transport: &Arc<dyn Transport>,
        name: &str,
    ) -> Result<Vec<SocketAddr>, String> {
        let begin = || {
            look_up(Arc::clone(transport), name.to_owned())
                .boxed()
                .shared()
        };
        let lookup = lock(&self.0)
            .entry(name.to_owned())
            .or_insert_with(begin)
            .clone();
        let found = lookup.await;
        lock(&self.0).retain(|_, lookup| lookup.peek().is_none());
        found
    }

    fn keep_only(&self, candidates: &VecDeque<Candidate>) {
        lock(&self.0).retain(|name, _| candidates.iter().any(|kept| kept.text == *name));
    }
}

async fn look_up(transport: Arc<dyn Transport>, name: String) -> Result<Vec<SocketAddr>, String> {
    match timeout(LOOKUP_TIME_MAX, transport.resolve(&name)).await {
        Ok(found) => found.map_err(|error| error.to_string()),
        Err(_) => Err("the name service does not answer".to_owned()),
    }
}

/// The search for one connection to `peer`.
pub(super) struct Dial<'a> {
    pub(super) peer: NodeId,
    pub(super) context: &'a LinkContext,
    pub(super) lookups: &'a Lookups,
}

/// What trying a candidate has yielded.
enum Progress {
    LookedUp(String, Vec<SocketAddr>),
    Reached(Candidate, Box<PeerStream>),
}

impl Dial<'_> {
    /// The first candidate at which the peer authenticates. The error has the reason of each.
    pub(super) async fn first_of(
        &self,
        mut waiting: VecDeque<Candidate>,
        deadline: Instant,
    ) -> Result<(Candidate, PeerStream), String> {
        if waiting.is_empty() {
            return Err("no address is known".to_owned());
        }
        self.lookups.keep_only(&waiting);
        let mut running = FuturesUnordered::new();
        let mut tried = BTreeSet::new();
        let mut reasons = Vec::new();
        loop {
            if let Some(next) = waiting.pop_front() {
                if next.socket.is_some_and(|socket| !tried.insert(socket)) {
                    continue;
                }
                running.push(self.attempt(next));
            }
            let progress = tokio::select! {
                biased;
                progress = running.next() => progress,
                () = sleep_until(deadline) => {
                    reasons.push(TOO_LONG.to_owned());
                    None
                }
                () = sleep(HEAD_START), if !waiting.is_empty() => continue,
            };
            match progress {
                Some(Ok(Progress::Reached(found, stream))) => return Ok((found, *stream)),
                Some(Ok(Progress::LookedUp(text, sockets))) => {
                    for socket in sockets.into_iter().take(SOCKETS_PER_NAME_MAX).rev() {
                        let (text, socket) = (text.clone(), Some(socket));
                        waiting.push_front(Candidate { text, socket });
                    }
                }
                Some(Err(reason)) => reasons.push(reason),
                None => return Err(reasons.join("; ")),
            }
        }
    }

    async fn attempt(&self, candidate: Candidate) -> Result<Progress, String> {
        let (text, transport) = (&candidate.text, &self.context.transport);
        let Some(socket) = candidate.socket.map(|socket| socket.to_string()) else {
            let found = self.lookups.resolve(transport, text).await;
            let found = found.map_err(|error| format!("cannot look up {text}: {error}"))?;
            return Ok(Progress::LookedUp(candidate.text, found));
        };
        let shown = if socket == *text {
            socket.clone()
        } else {
            format!("{text} ({socket})")
        };
        let stream = transport.connect(&socket).await;
        let stream = stream.map_err(|error| format!("cannot connect to {shown}: {error}"))?;
        let stream = self.context.tls.connect_link(self.peer, stream).await;
        let stream = stream.map_err(|error| format!("tls with {shown} failed: {error}"))?;
        Ok(Progress::Reached(candidate, Box::new(stream)))
    }
}
