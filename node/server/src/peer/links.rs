//! The dialling side of the peer links: finds the connection of each call.

mod process_end;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kelp_admin::lock::lock;
use kelp_client::Transport;
use kelp_raft::{BusError, PeerBus, PeerClass, SendPermit, Ticks};
use kelp_seams::{Clock, Rng};
use kelp_state::NodeId;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::book::{PeerBook, PeerHealth};
use super::context::LinkContext;
use super::directory::DirectoryBook;
use super::frame::FrameKind;
use super::link::Link;
use super::pipe::FramePipe;
use super::{PeerLimits, PeerOptions};
use crate::security::tls::PeerTls;

/// All outbound connections of a node. Cheap to clone; dropping the last clone closes them.
#[derive(Clone)]
pub struct PeerLinks {
    inner: Arc<Inner>,
}

struct Inner {
    context: Arc<LinkContext>,
    book: Arc<PeerBook>,
    links: RwLock<HashMap<(NodeId, PeerClass), Running>>,
    /// `None` once the links are stopped.
    tasks: Mutex<Option<JoinSet<()>>>,
    runtime: Handle,
    /// If set, carries the calls instead of the links.
    mesh: OnceLock<Arc<dyn PeerBus>>,
}

/// A link and the handle to its task, which the task set owns.
struct Running {
    link: Arc<Link>,
    task: AbortHandle,
}

impl PeerLinks {
    /// Makes the links of a node; nothing is dialled before the first call. Must be called within a
    /// tokio runtime, where its tasks then run.
    pub fn start(
        options: PeerOptions,
        transport: Arc<dyn Transport>,
        tls: PeerTls,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        directories: Arc<dyn DirectoryBook>,
    ) -> Self {
        debug_assert_eq!(options.node, tls.node());
        let context = LinkContext {
            ticks: Ticks::of(&*clock),
            boot: options.boot,
            directory: options.directory,
            directories,
            disowned: watch::Sender::new(false),
            limits: options.limits,
            transport,
            tls,
            rng,
        };
        Self {
            inner: Arc::new(Inner {
                context: Arc::new(context),
                book: Arc::new(PeerBook::new(clock)),
                links: RwLock::default(),
                tasks: Mutex::new(Some(JoinSet::new())),
                runtime: Handle::current(),
                mesh: OnceLock::new(),
            }),
        }
    }

    /// Routes all calls to `mesh` instead of dialling.
    #[must_use]
    pub fn over(self, mesh: Arc<dyn PeerBus>) -> Self {
        // Only the first mesh is kept: a node's network never changes.
        self.inner.mesh.get_or_init(|| mesh);
        self
    }

    /// Sets the `host:port` of `peer`. An open connection stays; the next dial uses the new address
    /// and skips the backoff. This node's own id is ignored.
    pub fn set_peer_address(&self, peer: NodeId, address: String) {
        if peer == self.inner.context.tls.node() {
            return;
        }
        let Some(record) = self.inner.book.record(peer) else {
            tracing::warn!(peer = peer.get(), "too many peers, address is ignored");
            return;
        };
        let is_changed = record.addresses().set_member(address);
        if is_changed {
            self.forget_failures(peer);
        }
    }

    /// Lets dials try `address` too, if `peer` is not at its known addresses.
    pub(crate) fn suggest_address(&self, peer: NodeId, address: &str) {
        let is_useful = peer != self.node() && !address.is_empty();
        let record = is_useful.then(|| self.inner.book.record(peer)).flatten();
        if record.is_some_and(|record| record.addresses().suggest(address)) {
            self.forget_failures(peer);
        }
    }

    fn forget_failures(&self, peer: NodeId) {
        let links = self.inner.links.read();
        for ((node, _), running) in &*links.unwrap_or_else(PoisonError::into_inner) {
            if *node == peer {
                running.link.forget_failures();
            }
        }
    }

    /// Returns the id of the cluster node at `address`.
    pub(crate) async fn identify(&self, address: &str) -> std::io::Result<NodeId> {
        if self.inner.mesh.get().is_some() {
            return Err(std::io::ErrorKind::Unsupported.into());
        }
        let context = &self.inner.context;
        let probe = async {
            let stream = context.transport.connect(address).await?;
            let (node, stream) = context.tls.identify(stream).await?;
            // A ping instead of a hello marks the connection as a probe.
            let mut pipe = FramePipe::new(stream);
            pipe.write_frame(FrameKind::Ping, &Bytes::new()).await?;
            pipe.shutdown().await?;
            Ok::<_, std::io::Error>(node)
        };
        tokio::time::timeout(context.limits.dial, probe).await?
    }

    /// Closes the connections to a removed peer, fails its open calls and drops its record.
    pub(crate) fn remove_peer(&self, peer: NodeId) {
        let links = self.inner.links.write();
        let mut links = links.unwrap_or_else(PoisonError::into_inner);
        links.retain(|(node, _), running| {
            if *node == peer {
                running.task.abort();
            }
            *node != peer
        });
        self.inner.book.forget(peer);
    }

    /// The health of every known peer.
    pub fn health(&self) -> Vec<PeerHealth> {
        self.inner.book.health()
    }

    /// The records that this side shares with [`super::PeerServer`].
    pub fn book(&self) -> Arc<PeerBook> {
        Arc::clone(&self.inner.book)
    }

    /// Whether a peer rejected this node because its data directory changed.
    pub(crate) fn is_disowned(&self) -> bool {
        *self.inner.context.disowned.borrow()
    }

    /// Resolves when [`PeerLinks::is_disowned`] holds.
    pub(crate) async fn disowned(&self) {
        let mut disowned = self.inner.context.disowned.subscribe();
        // The sender lives as long as these links.
        drop(disowned.wait_for(|disowned| *disowned).await);
    }

    /// Closes all connections and waits until they are gone. Calls fail from here on.
    pub async fn stop(&self) {
        let tasks = lock(&self.inner.tasks).take();
        if let Some(mut tasks) = tasks {
            tasks.shutdown().await;
        }
    }

    /// The node whose links these are.
    pub fn node(&self) -> NodeId {
        self.inner.context.tls.node()
    }

    pub(super) fn tls(&self) -> &PeerTls {
        &self.inner.context.tls
    }

    pub(super) fn context(&self) -> &LinkContext {
        &self.inner.context
    }

    pub(super) fn limits(&self) -> &PeerLimits {
        &self.inner.context.limits
    }

    /// Dials the control connection to `peer` unless it is open, in backoff or has no address.
    pub(crate) fn want_control(&self, peer: NodeId) {
        self.want(peer, PeerClass::Control);
    }

    /// Dials the control connection, so that a good address is known before it is needed. Also
    /// repeats a failed dial, which no call may do: a node that reports one gets no traffic.
    pub(crate) fn keep_open(&self, peer: NodeId) {
        self.want_control(peer);
        let record = self.inner.book.known(peer);
        if let Some(class) = record.and_then(|record| record.failing_class()) {
            self.want(peer, class);
        }
    }

    fn want(&self, peer: NodeId, class: PeerClass) {
        if self.inner.mesh.get().is_some() {
            return;
        }
        if let Ok(link) = self.link(peer, class) {
            link.want();
        }
    }

    fn link(&self, peer: NodeId, class: PeerClass) -> Result<Arc<Link>, BusError> {
        let key = (peer, class);
        let inner = &self.inner;
        let links = inner.links.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(running) = links.get(&key) {
            return Ok(Arc::clone(&running.link));
        }
        drop(links);
        if peer == inner.context.tls.node() {
            return Err(BusError::Unreachable("a node does not call itself".into()));
        }
        let record = inner.book.record(peer);
        let record = record.ok_or_else(|| BusError::Unreachable("too many peers".to_owned()))?;
        if record.address().is_none() {
            return Err(BusError::Unreachable(format!(
                "no address of node {peer} is known"
            )));
        }
        let mut links = inner.links.write().unwrap_or_else(PoisonError::into_inner);
        let entry = match links.entry(key) {
            Entry::Occupied(entry) => return Ok(Arc::clone(&entry.get().link)),
            Entry::Vacant(entry) => entry,
        };
        let mut tasks = lock(&inner.tasks);
        let tasks = tasks.as_mut();
        let tasks = tasks.ok_or_else(|| BusError::Unreachable("links are stopped".to_owned()))?;
        // Tasks of removed peers are reaped here, where a new one is added.
        while tasks.try_join_next().is_some() {}
        let link = Arc::new(Link::new(peer, class, record, Arc::clone(&inner.context)));
        let task = tasks.spawn_on(Arc::clone(&link).run(), &inner.runtime);
        entry.insert(Running {
            link: Arc::clone(&link),
            task,
        });
        Ok(link)
    }
}

impl PeerBus for PeerLinks {
    fn process_ended(&self, peer: NodeId) -> BoxFuture<'static, ()> {
        match self.inner.mesh.get() {
            Some(mesh) => mesh.process_ended(peer),
            None => process_end::wait(self.clone(), peer).boxed(),
        }
    }

    fn call(
        &self,
        peer: NodeId,
        class: PeerClass,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        self.call_permitted(peer, class, request, deadline, SendPermit::default())
    }

    fn call_permitted(
        &self,
        peer: NodeId,
        class: PeerClass,
        request: Bytes,
        deadline: Duration,
        permit: SendPermit,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        if let Some(mesh) = self.inner.mesh.get() {
            return mesh.call_permitted(peer, class, request, deadline, permit);
        }
        let deadline = Instant::now() + deadline;
        let queued = self.link(peer, class).and_then(|link| {
            let (id, receiver) = link.enqueue(request, permit)?;
            Ok((link, id, receiver))
        });
        match queued {
            Err(error) => ready(Err(error)).boxed(),
            Ok((link, id, receiver)) => {
                async move { link.reply(id, receiver, deadline).await }.boxed()
            }
        }
    }
}
