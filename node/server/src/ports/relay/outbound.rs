//! The trunks of this node: one to a node of each shard that its clients use.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_raft::{GroupId, NodeId, PeerClass};
use kelp_seams::Rng;
use tokio::time::{Instant, timeout};

use super::message::{self, Origin, Readiness, Request, Service, Turn};
use super::stream::Stream;
use super::trunk::Trunk;
use super::{Inbound, SilenceLimit};
use crate::base::lock::lock;
use crate::base::small_map::SmallMap;
use crate::base::task;
use crate::observe::RelayMetrics;
use crate::replica::shard::Shards;

/// Each hop follows a split that the node before has not heard of. Six splits in a row make 64 shards.
const HOPS_MAX: u8 = 8;

/// [`SilenceLimit::Short`], within the time for a reply on the Redis port.
const SHORT_TIME_MAX: Duration = Duration::from_millis(2_200);

/// [`SilenceLimit::Long`]. A link that is silent breaks earlier.
pub(super) const LONG_TIME_MAX: Duration = Duration::from_secs(10);

/// An unused trunk is closed after this time, so an idle cluster makes no calls. Until then the pages
/// of a snapshot scan reach the same node.
const IDLE_TIME_MAX: Duration = Duration::from_mins(1);

pub(crate) struct Outbound {
    pub(super) inbound: Arc<Inbound>,
    pub(super) metrics: Arc<RelayMetrics>,
    node: NodeId,
    shards: Arc<Shards>,
    rng: Arc<dyn Rng>,
    /// By shard, and by whether their node has a Redis port.
    trunks: Mutex<SmallMap<(GroupId, bool), Arc<Trunk>>>,
}

/// The calls of one trunk.
struct Carrier {
    outbound: Arc<Outbound>,
    trunk: Arc<Trunk>,
    shard: GroupId,
    id: u64,
}

impl Outbound {
    pub(crate) fn new(
        node: NodeId,
        shards: Arc<Shards>,
        inbound: Arc<Inbound>,
        rng: Arc<dyn Rng>,
        metrics: Arc<RelayMetrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            inbound,
            metrics,
            node,
            shards,
            rng,
            trunks: Mutex::default(),
        })
    }

    /// A stream to `shard`, which may be this node's. It fails later if no node takes it.
    pub(super) fn open(
        self: &Arc<Self>,
        shard: GroupId,
        service: Service,
        origin: Origin,
        silence_limit: SilenceLimit,
    ) -> Stream {
        let origin = Origin {
            hops: origin.hops.saturating_add(1),
            ..origin
        };
        let open = |trunk: &Arc<Trunk>| trunk.open(service, origin, silence_limit);
        let (mut trunks, needs_redis) = (lock(&self.trunks), service == Service::Redis);
        let known = trunks
            .get(&(shard, needs_redis))
            .filter(|_| origin.hops <= HOPS_MAX);
        known.and_then(open).unwrap_or_else(|| {
            let trunk = Trunk::new();
            let stream = open(&trunk).expect("a new trunk is not retired");
            if origin.hops > HOPS_MAX {
                trunk.fail(SilenceLimit::Long, "the request has passed too many shards");
            } else {
                trunks.insert((shard, needs_redis), Arc::clone(&trunk));
                let (outbound, id) = (Arc::clone(self), self.rng.next_u64());
                task::spawn(
                    Carrier {
                        outbound,
                        trunk,
                        shard,
                        id,
                    }
                    .run(needs_redis),
                );
            }
            stream
        })
    }
}

impl Carrier {
    /// Ends with the first failed call, or when the trunk is no longer used.
    async fn run(self, needs_redis: bool) {
        let carried = async {
            let node = self.choose_node(needs_redis).await?;
            let ended = tokio::select! {
                biased;
                ended = self.send(node) => ended,
                ended = self.collect(node) => ended,
            };
            ended.inspect_err(
                |cause| tracing::info!(shard = %self.shard, cause, "a relay has ended"),
            )
        };
        if let Err(cause) = carried.await {
            self.outbound.metrics.count_failure();
            self.trunk.fail(SilenceLimit::Long, &cause);
        }
    }

    /// The first node that answers and is ready. Each node begins with another one.
    async fn choose_node(&self, needs_redis: bool) -> Result<NodeId, String> {
        let (state, own) = (self.outbound.shards.state(), self.outbound.node);
        let mut nodes: Vec<_> = match state.map.shards.get(&self.shard) {
            Some(shard) if self.shard != state.own => shard.members.keys().copied().collect(),
            _ => vec![own],
        };
        let first = usize::from(own.get()).checked_rem(nodes.len());
        nodes.rotate_left(first.ok_or("it is not restored yet")?);
        let mut probes = FuturesUnordered::new();
        for node in nodes {
            probes.push(async move {
                (
                    node,
                    self.call(node, Request::Probe { needs_redis }, SHORT_TIME_MAX)
                        .await,
                )
            });
        }
        let mut cause = "none of its nodes answers".to_owned();
        // A node that is silent must not hold up the next try, once another has answered.
        let mut time_max = LONG_TIME_MAX;
        while let Ok(Some((node, answer))) = timeout(time_max, probes.next()).await {
            cause = match answer {
                Ok((Readiness::Ready, _)) => return Ok(node),
                Ok((Readiness::NoRedisPort, _)) => format!("node {node} has no Redis port"),
                Ok(_) => format!("node {node} has no leader, or starts or stops"),
                Err(_) => continue,
            };
            time_max = SHORT_TIME_MAX / 4;
        }
        Err(cause)
    }

    async fn send(&self, node: NodeId) -> Result<(), String> {
        let (mut number, mut idle) = (0, (None, Instant::now()));
        loop {
            let segments = self.trunk.next_segments().await;
            if !segments.is_empty() {
                self.carry(
                    node,
                    Request::Send(
                        Turn {
                            trunk: self.id,
                            number,
                        },
                        segments,
                    ),
                )
                .await?;
                number += 1;
                continue;
            }
            // In this order: no stream is opened once it is retired.
            match (self.trunk.is_retired(), self.trunk.count_if_idle()) {
                (true, Some(_)) => return Ok(()),
                (_, count) if count.is_none() || count != idle.0 => idle = (count, Instant::now()),
                _ if idle.1.elapsed() > IDLE_TIME_MAX => self.trunk.retire(),
                _ => {}
            }
        }
    }

    async fn collect(&self, node: NodeId) -> Result<(), String> {
        let mut turn = Turn {
            trunk: self.id,
            number: 0,
        };
        loop {
            let segments = self.carry(node, Request::Collect(turn)).await?;
            let received = self.trunk.receive(segments).filter(Vec::is_empty);
            received.ok_or_else(|| format!("node {node} sends malformed segments"))?;
            turn.number += 1;
        }
    }

    /// Makes a call of the trunk, and returns the segments of its reply.
    async fn carry(&self, node: NodeId, request: Request) -> Result<Bytes, String> {
        let mut call = pin!(self.call(node, request, LONG_TIME_MAX));
        let answer = if let Ok(answer) = timeout(SHORT_TIME_MAX, &mut call).await {
            answer
        } else {
            self.trunk
                .fail(SilenceLimit::Short, &format!("node {node} does not answer"));
            call.await
        };
        match answer? {
            (Readiness::Closed, _) => Err(format!("node {node} has closed it")),
            (Readiness::Ready, segments) => Ok(segments),
            (_, segments) => {
                self.trunk.retire();
                Ok(segments)
            }
        }
    }

    async fn call(
        &self,
        node: NodeId,
        request: Request,
        time_max: Duration,
    ) -> Result<(Readiness, Bytes), String> {
        let Outbound {
            inbound, shards, ..
        } = &*self.outbound;
        if node == self.outbound.node {
            return Ok(inbound.answer(node, request).await);
        }
        let reply = shards.bus.call(
            node,
            PeerClass::Forward,
            request.encode(self.shard),
            time_max,
        );
        let reply = reply
            .await
            .map_err(|error| format!("node {node}: {error}"))?;
        message::decode_reply(reply).ok_or_else(|| format!("node {node} refuses it"))
    }
}
