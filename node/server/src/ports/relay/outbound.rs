//! The trunks of this node: one to a node of each shard that its clients use.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_seams::{Rng, mutant};
use kelp_state::{GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::destination::{Destination, NoNode};
use super::message::{Origin, Readiness, Request, Service, Turn};
use super::outages::{Outage, Outages};
use super::sessions::Sessions;
use super::stream::Stream;
use super::trunk::Trunk;
use super::{Inbound, SilenceLimit};
use crate::observe::RelayMetrics;
use crate::replica::shard::Shards;

/// Each hop follows a split that the node before has not heard of. Six splits in a row make 64 shards.
const HOPS_MAX: u8 = 8;

/// [`SilenceLimit::Short`], within the time for a reply on the Redis port.
pub(super) const SHORT_TIME_MAX: Duration = Duration::from_millis(2_200);

/// [`SilenceLimit::Long`]. A link that is silent breaks earlier.
pub(super) const LONG_TIME_MAX: Duration = Duration::from_secs(10);

/// An unused trunk is closed after this time, so an idle cluster makes no calls. Until then the pages
/// of a snapshot scan reach the same node.
const IDLE_TIME_MAX: Duration = Duration::from_mins(1);

/// The streams that can move leave a node that is silent for this long, if another one is ready.
const LEAVE_TIME: Duration = Duration::from_secs(1);

/// How often the node of a trunk is asked whether it has a leader, and how long it is preferred then.
const WATCH_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Outbound {
    pub(super) inbound: Arc<Inbound>,
    pub(super) metrics: Arc<RelayMetrics>,
    pub(super) node: NodeId,
    pub(super) shards: Arc<Shards>,
    pub(super) outages: Outages,
    pub(super) sessions: Sessions,
    rng: Arc<dyn Rng>,
    /// By shard, and by whether their node has a Redis port.
    trunks: Mutex<BTreeMap<(GroupId, bool), Arc<Trunk>>>,
}

/// The calls of one trunk.
struct Carrier {
    destination: Destination,
    trunk: Arc<Trunk>,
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
            outages: Outages::default(),
            sessions: Sessions::default(),
        })
    }

    /// Since when no node of `shard` is known to be ready for `service`.
    pub(crate) fn down_since(&self, shard: GroupId, service: Service) -> Option<Instant> {
        let outage = self.outages.of(shard, service == Service::Redis)?;
        (!mutant!("clock_for_each_lane")).then_some(outage.since)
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
            } else if let Some(outage) = self.outages.of(shard, needs_redis) {
                self.metrics.count_failure();
                trunk.fail(SilenceLimit::Long, &outage.cause);
            } else {
                trunks.insert((shard, needs_redis), Arc::clone(&trunk));
                let (outbound, id) = (Arc::clone(self), self.rng.next_u64());
                let destination = Destination {
                    outbound,
                    shard,
                    needs_redis,
                };
                tokio::spawn(
                    Carrier {
                        destination,
                        trunk,
                        id,
                    }
                    .run(),
                );
            }
            stream
        })
    }
}

impl Carrier {
    /// Ends with the first failed call, or when the trunk is no longer used.
    async fn run(self) {
        let carried = async {
            let node = self.choose_node().await?;
            let ended = tokio::select! {
                biased;
                ended = self.send(node) => ended,
                ended = self.collect(node) => ended,
                never = self.watch(node) => match never {},
            };
            ended.inspect_err(
                |cause| tracing::info!(shard = %self.destination.shard, cause, "a relay has ended"),
            )
        };
        if let Err(cause) = carried.await {
            self.destination.outbound.metrics.count_failure();
            self.trunk.fail(SilenceLimit::Long, &cause);
        }
    }

    /// Starts the clock of the shard if no node is ready.
    async fn choose_node(&self) -> Result<NodeId, String> {
        let since = Instant::now();
        match self.destination.choose(SHORT_TIME_MAX / 4).await {
            Ok(node) => {
                self.trunk.note_ready(node);
                Ok(node)
            }
            Err(NoNode {
                cause,
                lacks_only_redis,
            }) => {
                let destination = Destination {
                    needs_redis: lacks_only_redis,
                    ..self.destination.clone()
                };
                let outage = Outage {
                    since,
                    cause: cause.clone(),
                };
                self.destination.outbound.outages.begin(destination, outage);
                Err(cause)
            }
        }
    }

    /// Leaves the node while it is not ready and another one is.
    async fn watch(&self, node: NodeId) -> Infallible {
        let (destination, mut time_max) = (&self.destination, LEAVE_TIME);
        loop {
            sleep(WATCH_PAUSE).await;
            if self.trunk.count_if_idle().is_some() {
                continue;
            }
            if destination.is_ready(node, time_max).await {
                time_max = LEAVE_TIME;
                continue;
            }
            time_max = WATCH_PAUSE;
            // It is asked again, because it may have heard of the new leader meanwhile.
            if destination
                .choose(WATCH_PAUSE)
                .await
                .is_ok_and(|other| other != node)
                && !destination.is_ready(node, WATCH_PAUSE).await
            {
                // First, so that no cancel waits for the same node on another trunk.
                for other in lock(&destination.outbound.trunks).values() {
                    other.leave(node);
                }
                self.trunk.leave(node);
            }
        }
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
        let mut call = pin!(self.destination.call(node, request, LONG_TIME_MAX));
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
}
