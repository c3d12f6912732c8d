//! The trunks of other nodes to this one, and the admission of their streams.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_admin::lock::lock;
use kelp_raft::HandleError;
use kelp_seams::Clock;
use kelp_state::NodeId;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::leader_check::LeaderCheck;
use super::message::{self, Origin, Readiness, Request, Service, StreamEnd, TAKES_NUMBERS, Turn};
use super::outbound::LONG_TIME_MAX;
use super::stream::Stream;
use super::trunk::Trunk;
use super::{Outbound, Signals, SilenceLimit};
use crate::access::{AccessGate, Peer, PortKind};
use crate::base::accept::asked_to_stop;
use crate::ports::connections::connection::{self, End, ProtocolSession};
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::connections::{PortContext, log_panic};
use crate::replica::leadership::LeaderLocation;

/// New streams that wait for their port: more than the clients of a node.
const WAITING_COUNT_MAX: usize = 1 << 16;

/// Five for each node of the largest cluster.
const TRUNK_COUNT_MAX: usize = 4_096;

const STOPS: &str = "its node stops";

#[derive(Default)]
pub(crate) struct Inbound {
    port: OnceLock<Weak<PortContext>>,
    /// By [`Service`].
    services: [OnceLock<mpsc::Sender<(Origin, Stream)>>; 4],
    trunks: Mutex<BTreeMap<(NodeId, u64), Known>>,
    leader_check: LeaderCheck,
}

struct Known {
    trunk: Arc<Trunk>,
    /// The numbers of the next `send` and the next `collect`.
    next: [u64; 2],
}

/// A stream whose client has a user and a connection slot.
pub(crate) struct Accepted {
    pub(crate) port: Arc<PortContext>,
    pub(crate) origin: Origin,
    pub(super) stream: Stream,
    gate: AccessGate,
    slot: ClientSlot,
    stop: watch::Receiver<bool>,
}

/// Fails a trunk whose link closes during a `collect`, so that no waiter pops for a dead node.
struct Collecting<'a>(Option<&'a Trunk>);

impl Inbound {
    /// Handles the peer message.
    pub(crate) fn answer_peer(
        self: Arc<Self>,
        from: NodeId,
        body: &Bytes,
        clock: Arc<dyn Clock>,
    ) -> Result<BoxFuture<'static, Result<Bytes, HandleError>>, HandleError> {
        let request = Request::decode(body)?;
        let answer = async move {
            let (readiness, segments) = self.answer(from, request).await;
            Ok(message::encode_reply(clock.wall(), readiness, &segments))
        };
        Ok(answer.boxed())
    }

    pub(super) async fn answer(
        self: &Arc<Self>,
        from: NodeId,
        request: Request,
    ) -> (Readiness, Bytes) {
        let segments = match request {
            Request::Probe { needs_redis } => {
                return (self.probe(needs_redis), TAKES_NUMBERS.into());
            }
            Request::Send(turn, segments) => self.take(from, turn, segments).map(|()| Bytes::new()),
            Request::Collect(turn) => self.collect(from, turn).await,
        };
        match segments {
            None => (Readiness::Closed, Bytes::new()),
            Some(segments) if self.serving_port().is_some() => (Readiness::Ready, segments),
            Some(segments) => (Readiness::Unready, segments),
        }
    }

    fn probe(&self, needs_redis: bool) -> Readiness {
        let has_leader = |port: Arc<PortContext>| match port.replica.leadership.route() {
            Some(LeaderLocation::Peer(leader)) => {
                self.leader_check.reaches(&port.replica.raft, leader)
            }
            route => route.is_some(),
        };
        if !self.serving_port().is_some_and(has_leader) {
            Readiness::Unready
        } else if needs_redis && self.services[Service::Redis as usize].get().is_none() {
            Readiness::NoRedisPort
        } else {
            Readiness::Ready
        }
    }

    /// Resolves when the node stops.
    pub(super) async fn stopped(&self) {
        if let Some(streams) = self.services[Service::Client as usize].get() {
            streams.closed().await;
        }
    }

    /// `None` while the node catches up after its start, is cut off, or stops.
    fn serving_port(&self) -> Option<Arc<PortContext>> {
        let port = self.port.get()?.upgrade()?;
        let is_open = !self.services[Service::Client as usize].get()?.is_closed();
        let is_behind = port.replica.leadership.is_lost() || port.replica.is_stuck();
        (is_open && port.access.has_confirmed() && !is_behind).then_some(port)
    }

    fn take(self: &Arc<Self>, from: NodeId, turn: Turn, segments: Bytes) -> Option<()> {
        for (service, origin, stream) in self.trunk(from, turn, 0)?.receive(segments)? {
            match self.services[service as usize]
                .get()
                .map(mpsc::Sender::try_reserve)
            {
                Some(Ok(permit)) => permit.send((origin, stream)),
                _ => refuse(stream, "its node takes no clients now"),
            }
        }
        Some(())
    }

    async fn collect(self: &Arc<Self>, from: NodeId, turn: Turn) -> Option<Bytes> {
        let trunk = self.trunk(from, turn, 1)?;
        let mut collecting = Collecting(Some(&trunk));
        let segments = trunk.next_segments().await;
        collecting.0.take().map(|_| segments)
    }

    /// The trunk of a call that is the next of its `kind`. A first call creates it.
    fn trunk(self: &Arc<Self>, from: NodeId, turn: Turn, kind: usize) -> Option<Arc<Trunk>> {
        let (mut trunks, key) = (lock(&self.trunks), (from, turn.trunk));
        let may_create = turn.number == 0 && trunks.len() < TRUNK_COUNT_MAX;
        let known = match trunks.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let trunk = may_create.then(Trunk::new)?;
                tokio::spawn(Arc::clone(self).forget_when_silent(key, Arc::clone(&trunk)));
                place.insert(Known {
                    trunk,
                    next: [0; 2],
                })
            }
        };
        (known.next[kind] == turn.number && !known.trunk.is_retired()).then(|| {
            known.next[kind] += 1;
            Arc::clone(&known.trunk)
        })
    }

    async fn forget_when_silent(self: Arc<Self>, key: (NodeId, u64), trunk: Arc<Trunk>) {
        while let Some(left) = LONG_TIME_MAX
            .checked_sub(trunk.silence())
            .filter(|left| !left.is_zero())
        {
            tokio::time::sleep(left).await;
        }
        lock(&self.trunks).remove(&key);
        trunk.fail(SilenceLimit::Long, "");
    }

    /// Waits until the other nodes have collected the last replies.
    async fn drained(&self) {
        let is_waiting =
            |Known { trunk, .. }: &Known| !trunk.is_silent() && trunk.count_if_idle().is_none();
        while lock(&self.trunks).values().any(is_waiting) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    }
}

impl Drop for Collecting<'_> {
    fn drop(&mut self) {
        if let Some(trunk) = self.0 {
            trunk.fail(SilenceLimit::Long, "");
        }
    }
}

/// Gives each stream for `service` to `serve` until `stop` is set. Then waits until all have ended.
pub(crate) async fn accept(
    port: Arc<PortContext>,
    relay: &Outbound,
    service: Service,
    mut stop: watch::Receiver<bool>,
    serve: Arc<dyn Fn(Accepted) -> BoxFuture<'static, ()> + Send + Sync>,
) {
    let (inbound, (sender, mut streams)) = (&relay.inbound, mpsc::channel(WAITING_COUNT_MAX));
    inbound.port.get_or_init(|| Arc::downgrade(&port));
    inbound.services[service as usize].get_or_init(|| sender);
    let mut sessions = JoinSet::new();
    loop {
        let (origin, stream) = tokio::select! {
            biased;
            Some(ended) = sessions.join_next() => {
                log_panic(ended);
                continue;
            }
            () = asked_to_stop(&mut stop) => break,
            Some(opened) = streams.recv() => opened,
        };
        let Some(slot) = port.slots.slot() else {
            refuse(stream, "its node has too many clients");
            continue;
        };
        let (port, stop, serve) = (Arc::clone(&port), stop.clone(), Arc::clone(&serve));
        sessions.spawn(async move {
            match gate_of(&port, service, origin).await {
                Some(gate) => {
                    serve(Accepted {
                        port,
                        origin,
                        stream,
                        gate,
                        slot,
                        stop,
                    })
                    .await;
                }
                None => refuse(stream, "it does not accept the client's user"),
            }
        });
    }
    streams.close();
    while let Some((_, stream)) = streams.recv().await {
        refuse(stream, STOPS);
    }
    while let Some(ended) = sessions.join_next().await {
        log_panic(ended);
    }
    inbound.drained().await;
}

/// The relaying node has checked the password or the certificate. This one checks the rights again.
async fn gate_of(port: &PortContext, service: Service, origin: Origin) -> Option<AccessGate> {
    let peer = Peer {
        port: if service == Service::Redis {
            PortKind::Redis
        } else {
            PortKind::Client
        },
        address: origin.address,
        certificate: None,
        allows_anonymous: false,
    };
    let mut gate = AccessGate::new(&port.access, peer);
    let is_known = gate.resume(origin.credential)
        || (port.access.confirmed_table().await.is_ok() && gate.resume(origin.credential));
    is_known.then_some(gate)
}

fn refuse(stream: Stream, cause: &str) {
    stream.finish(StreamEnd::Refused(cause.to_owned()));
}

impl Accepted {
    pub(crate) fn signals(&self) -> Signals {
        self.stream.signals()
    }

    /// Serves it as a connection.
    pub(crate) async fn serve<D: ProtocolSession>(
        mut self,
        session: impl FnOnce(AccessGate, ClientSlot) -> D,
    ) {
        let session = session(self.gate, self.slot);
        match connection::serve(&mut self.stream, None, session, self.port, self.stop).await {
            Ok(End::Drained) => refuse(self.stream, STOPS),
            _ => self.stream.finish(StreamEnd::Closed),
        }
    }
}
