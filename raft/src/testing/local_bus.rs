//! A peer bus within one process, with faults.
//!
//! Each `(from, to, class)` is a task that delivers in order and drives the handler's futures as
//! the contract of [`PeerHandler`] asks. A filter looks at every request and every reply and
//! decides whether it passes, is lost or is late.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kelp_state::NodeId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::base::lock::Lock;
use crate::rpc::bus::{BusError, HandleError, PeerBus, PeerClass, PeerHandler};
use crate::rpc::message::RaftKind;

/// What happens to a message.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Verdict {
    Pass,
    Lose,
    /// The sender immediately gets `Unreachable`.
    Refuse,
    Delay(Duration),
    /// Arrives modified, as from a faulty peer.
    Change(fn(&Bytes) -> Bytes),
}

/// A message in flight.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Message<'a> {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) class: PeerClass,
    pub(crate) bytes: &'a Bytes,
    is_request: bool,
}

impl Message<'_> {
    /// Whether it is a request of this kind. A reply carries the same kind.
    pub(crate) fn is_request(&self, kind: RaftKind) -> bool {
        self.is_request && self.bytes[1] == kind as u8
    }
}

type Filter = Box<dyn FnMut(Message<'_>) -> Verdict + Send>;

/// The network between all nodes.
#[derive(Clone, Default)]
pub(crate) struct LocalNetwork {
    state: Arc<Lock<State>>,
}

#[derive(Default)]
struct State {
    /// The attached handlers, with their incarnation numbers.
    nodes: BTreeMap<NodeId, (u64, Arc<dyn PeerHandler>)>,
    started: BTreeMap<NodeId, u64>,
    links: BTreeMap<(NodeId, u64, NodeId, PeerClass), mpsc::UnboundedSender<Delivery>>,
    filter: Option<Filter>,
    /// Callers of `process_ended`, by their node and the peer.
    watchers: BTreeMap<(NodeId, NodeId), oneshot::Sender<()>>,
}

struct Delivery {
    request: Bytes,
    verdict: Verdict,
    sent: Instant,
    reply: oneshot::Sender<Bytes>,
}

impl LocalNetwork {
    /// A bus for the next incarnation of `node`; earlier buses stop working.
    pub(crate) fn bus(&self, node: NodeId) -> Arc<dyn PeerBus> {
        let mut state = self.state.lock();
        let incarnation = state.started.entry(node).or_default();
        *incarnation += 1;
        Arc::new(LocalBus {
            network: self.clone(),
            node,
            incarnation: *incarnation,
        })
    }

    /// Lets `handler` receive what is sent to `node`.
    pub(crate) fn attach(&self, node: NodeId, handler: Arc<dyn PeerHandler>) {
        let mut state = self.state.lock();
        let incarnation = state.started[&node];
        state.nodes.insert(node, (incarnation, handler));
    }

    /// Makes `node` unreachable, as when its process dies.
    pub(crate) fn detach(&self, node: NodeId) {
        let mut state = self.state.lock();
        state.nodes.remove(&node);
        *state.started.entry(node).or_default() += 1;
        // Break its connections, which also fails pending calls.
        state
            .links
            .retain(|(from, _, to, _), _| *from != node && *to != node);
    }

    /// Tells `to` that the process of `peer` has ended, whether or not that is true.
    pub(crate) fn report_end(&self, to: NodeId, peer: NodeId) {
        let watcher = self.state.lock().watchers.remove(&(to, peer));
        watcher.unwrap().send(()).unwrap();
    }

    /// Asks `filter` about every message from now on.
    pub(crate) fn filter(&self, filter: impl FnMut(Message<'_>) -> Verdict + Send + 'static) {
        self.state.lock().filter = Some(Box::new(filter));
    }

    /// Loses every message between `nodes` and all others, both ways.
    pub(crate) fn isolate(&self, nodes: &[NodeId]) {
        let nodes = nodes.to_vec();
        self.lose(move |message| nodes.contains(&message.from) != nodes.contains(&message.to));
    }

    /// Loses the messages that `is_lost` selects, from now on.
    pub(crate) fn lose(&self, is_lost: impl Fn(Message<'_>) -> bool + Send + 'static) {
        self.apply(Verdict::Lose, is_lost);
    }

    /// Disconnects `node` from all others; calls in both directions fail immediately.
    pub(crate) fn cut_off(&self, node: NodeId) {
        self.apply(Verdict::Refuse, move |message| {
            message.from == node || message.to == node
        });
    }

    /// Gives `verdict` to the messages that `selects` selects, from now on. The others pass.
    pub(crate) fn apply(
        &self,
        verdict: Verdict,
        mut selects: impl FnMut(Message<'_>) -> bool + Send + 'static,
    ) {
        self.filter(move |message| {
            if selects(message) {
                verdict
            } else {
                Verdict::Pass
            }
        });
    }

    /// Lets all messages pass, and counts those that `selects` selects.
    pub(crate) fn count<F>(&self, selects: F) -> impl Fn() -> usize + use<F>
    where
        F: Fn(Message<'_>) -> bool + Send + 'static,
    {
        let count = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&count);
        self.filter(move |message| {
            counted.fetch_add(usize::from(selects(message)), Ordering::Relaxed);
            Verdict::Pass
        });
        move || count.load(Ordering::Relaxed)
    }

    /// Takes the filter away.
    pub(crate) fn heal(&self) {
        self.state.lock().filter = None;
    }

    fn handler(&self, node: NodeId) -> Option<(u64, Arc<dyn PeerHandler>)> {
        self.state.lock().nodes.get(&node).cloned()
    }
}

impl State {
    fn verdict(&mut self, message: Message<'_>) -> Verdict {
        self.filter
            .as_mut()
            .map_or(Verdict::Pass, |filter| filter(message))
    }
}

/// One incarnation of a node on the network.
struct LocalBus {
    network: LocalNetwork,
    node: NodeId,
    incarnation: u64,
}

impl PeerBus for LocalBus {
    fn process_ended(&self, peer: NodeId) -> BoxFuture<'static, ()> {
        let (report, reported) = oneshot::channel();
        let mut state = self.network.state.lock();
        state.watchers.insert((self.node, peer), report);
        async move {
            if reported.await.is_err() {
                std::future::pending::<()>().await;
            }
        }
        .boxed()
    }

    fn call(
        &self,
        peer: NodeId,
        class: PeerClass,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        let mut state = self.network.state.lock();
        let unreachable = |reason: &str| {
            std::future::ready(Err(BusError::Unreachable(reason.to_owned()))).boxed()
        };
        let from = self.node;
        if state.started.get(&from) != Some(&self.incarnation) || !state.nodes.contains_key(&peer) {
            return unreachable("nobody listens");
        }
        let verdict = state.verdict(Message {
            from,
            to: peer,
            class,
            bytes: &request,
            is_request: true,
        });
        if matches!(verdict, Verdict::Refuse) {
            return unreachable("no way");
        }
        let link = state.links.entry((from, self.incarnation, peer, class));
        let link = link.or_insert_with(|| {
            let (sender, receiver) = mpsc::unbounded_channel();
            tokio::spawn(deliver(self.network.clone(), from, peer, class, receiver));
            sender
        });
        let (reply, answer) = oneshot::channel();
        let delivery = Delivery {
            request,
            verdict,
            sent: Instant::now(),
            reply,
        };
        link.send(delivery).unwrap();
        async move {
            match tokio::time::timeout(deadline, answer).await {
                Ok(Ok(reply)) => Ok(reply),
                // A lost message stays silent; only a refusal closes the connection.
                Ok(Err(_)) => Err(BusError::Lost("connection closed".to_owned())),
                Err(_) => Err(BusError::Timeout),
            }
        }
        .boxed()
    }
}

/// The replying node's incarnation, its reply, and the reply channel.
type Handled = (u64, Result<Bytes, HandleError>, oneshot::Sender<Bytes>);

/// Delivers what one node sends to another on one class, in order: a late request holds up those
/// behind it. Replies leave when they are ready, also while a request is late.
async fn deliver(
    network: LocalNetwork,
    from: NodeId,
    to: NodeId,
    class: PeerClass,
    mut requests: mpsc::UnboundedReceiver<Delivery>,
) {
    let mut handling: FuturesUnordered<BoxFuture<'static, Handled>> = FuturesUnordered::new();
    // Replies that are never to arrive, kept so that their caller waits for its deadline.
    let mut lost = Vec::new();
    let mut late: Option<(Instant, Delivery)> = None;
    loop {
        let due = late.as_ref().map(|(due, _)| *due);
        let arrived = tokio::select! {
            biased;
            request = requests.recv(), if due.is_none() => {
                let Some(delivery) = request else { return };
                match delivery.verdict {
                    Verdict::Pass | Verdict::Change(_) => Some(delivery),
                    Verdict::Lose | Verdict::Refuse => {
                        lost.push(delivery.reply);
                        None
                    }
                    Verdict::Delay(delay) => {
                        late = Some((delivery.sent + delay, delivery));
                        None
                    }
                }
            }
            () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                late.take().map(|(_, delivery)| delivery)
            }
            Some((incarnation, answer, reply)) = handling.next() => {
                let alive = network.handler(to).is_some_and(|(now, _)| now == incarnation);
                let Ok(answer) = answer else { continue };
                if !alive {
                    continue;
                }
                let (bytes, is_request) = (&answer, false);
                let message = Message { from: to, to: from, class, bytes, is_request };
                let verdict = network.state.lock().verdict(message);
                match verdict {
                    Verdict::Pass => drop(reply.send(answer)),
                    Verdict::Change(change) => drop(reply.send(change(&answer))),
                    Verdict::Lose | Verdict::Refuse => lost.push(reply),
                    Verdict::Delay(delay) => {
                        tokio::spawn(async move {
                            tokio::time::sleep(delay).await;
                            drop(reply.send(answer));
                        });
                    }
                }
                None
            }
        };
        let Some(delivery) = arrived else { continue };
        let Some((incarnation, handler)) = network.handler(to) else {
            continue;
        };
        let request = match delivery.verdict {
            Verdict::Change(change) => change(&delivery.request),
            _ => delivery.request,
        };
        let reply = delivery.reply;
        let answer = handler.handle(from, class, request);
        let answer = answer.map(move |answer| (incarnation, answer, reply));
        handling.push(answer.boxed());
    }
}
