//! Keeps a running node's certificates current.
//!
//! `decisions` passes the replicated CAs, revocations and removals to TLS. `files` reloads changed
//! files. `renewal` asks a member that has a CA key for a new certificate, and answers such requests.

mod decisions;
mod files;
mod message;
mod renewal;

use std::error::Error;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kelp_admin::certs::pem;
use kelp_raft::{PeerBus, PeerClass, Raft};
use kelp_state::{GroupId, NodeId};
use kelp_storage::Seams;
use rustls::pki_types::CertificateDer;
use tokio::time::{Instant, sleep};

use super::Replica;
use crate::security::tls::TlsMaterial;

pub(crate) use message::{CERTIFICATES, Request, read_any};

/// Time for a member to answer. A renewal asks another member in turn, and syncs files.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
const RENEWAL_TIME_MAX: Duration = Duration::from_secs(10);

/// A failed call is repeated for longer than a link pauses after the restart of its peer. No request
/// does harm twice.
const REPEAT_FOR: Duration = Duration::from_secs(1);
const REPEAT_PAUSE: Duration = Duration::from_millis(50);

/// The certificates of one node.
pub struct Certificates {
    pub material: TlsMaterial,
    raft: Raft,
    group: GroupId,
    bus: Arc<dyn PeerBus>,
    seams: Seams,
    /// Set once the node has started.
    replica: OnceLock<Weak<Replica>>,
    /// Held by the one job that reads or writes the certificate files.
    files_turn: Mutex<()>,
}

impl Certificates {
    /// Puts the decisions in the node's state into effect, before any connection is accepted.
    pub(crate) fn new(
        material: TlsMaterial,
        group: GroupId,
        raft: Raft,
        bus: Arc<dyn PeerBus>,
        seams: Seams,
    ) -> Arc<Self> {
        let certificates = Self {
            material,
            raft,
            group,
            bus,
            seams,
            replica: OnceLock::new(),
            files_turn: Mutex::default(),
        };
        certificates.apply_decisions();
        Arc::new(certificates)
    }

    /// Follows the state and the files until the node stops.
    pub(crate) async fn run(self: Arc<Self>, replica: Weak<Replica>) {
        self.replica.get_or_init(|| replica);
        tokio::join!(self.follow_decisions(), self.follow_files());
    }

    pub(crate) fn members(&self) -> Vec<NodeId> {
        super::shard::all_nodes(&self.raft).into_keys().collect()
    }

    /// The chain that a member presents now.
    pub(crate) async fn chain_of(
        self: &Arc<Self>,
        node: NodeId,
    ) -> Result<Vec<CertificateDer<'static>>, String> {
        pem::certificates(&self.ask(node, Request::Describe).await?)
    }

    /// Sends a request to a member, which may be this node. Returns a chain in PEM form.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        node: NodeId,
        request: Request,
    ) -> Result<String, String> {
        if node == self.raft.status().node {
            return self.execute(node, request).await;
        }
        let time_max = match request {
            Request::Renew => RENEWAL_TIME_MAX,
            Request::Describe | Request::Sign(_) => ANSWER_TIME_MAX,
        };
        let request = message::encode_request(self.group, &request);
        let until = Instant::now() + REPEAT_FOR;
        let reply = loop {
            let call = self
                .bus
                .call(node, PeerClass::Control, request.clone(), time_max);
            match call.await {
                Err(_) if Instant::now() < until => sleep(REPEAT_PAUSE).await,
                reply => break reply.map_err(|error| error.to_string())?,
            }
        };
        message::decode_reply(reply).map_err(|error| error.to_string())?
    }

    /// Answers the request of the node that the peer link has authenticated as `from`.
    pub(crate) async fn answer_peer(self: Arc<Self>, from: NodeId, body: Bytes) -> Bytes {
        let answer = match message::decode_request(&body) {
            Ok(request) => self.execute(from, request).await,
            Err(error) => Err(error.to_string()),
        };
        message::encode_reply(self.seams.clock.wall(), &answer)
    }

    /// Boxed, because a renewal asks this node to sign.
    fn execute(
        self: &Arc<Self>,
        from: NodeId,
        request: Request,
    ) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async move {
            match request {
                Request::Describe => {}
                Request::Sign(text) => return self.sign(from, text).await,
                Request::Renew => self.renew().await?,
            }
            Ok(pem::encode(self.material.snapshot().own_chain()))
        })
    }

    /// Runs work on the certificate files, off the async threads and one job at a time.
    async fn with_files<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let own = Arc::clone(self);
        let job = kelp_seams::blocking(self.seams.executor.as_ref(), move || {
            let _turn = kelp_admin::lock::lock(&own.files_turn);
            work(&own)
        });
        job.await.map_err(explain)?
    }
}

/// An error with its causes, in one line.
fn explain(error: impl Error) -> String {
    let first: &dyn Error = &error;
    let causes = std::iter::successors(Some(first), |error| (*error).source());
    let texts: Vec<_> = causes.map(ToString::to_string).collect();
    texts.join(": ")
}
