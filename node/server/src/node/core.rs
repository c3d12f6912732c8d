//! The startup sequence of a node.

mod access;
mod observe;
mod port_context;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kelp_client::{Listener, Transport};
use kelp_raft::PeerHandler;
use kelp_seams::mutant;
use kelp_state::{Boot, INDEXED_HEAD_BYTES, LogIndex, NodeId, StateReader};
use kelp_storage::raft::Reserve;
use kelp_storage::{Database, Seams};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::addresses::default_address;
use super::peer_service::{GroupService, PeerService};
use super::readiness::Readiness;
use super::startup::client_ports::ClientPorts;
use super::startup::disk::DiskWatch;
use super::startup::ports::Ports;
use super::startup::{
    StartedParts, bootstrap, certificates, disk, heartbeats, memory, quarantine, replica,
};
use super::vital::VitalTasks;
use super::{
    GROUP, IDENTITY_FILE, Node, NodeAddresses, NodeNetwork, NodeOptions, Port, StartError,
    addresses, write_failure,
};
use crate::observe::{MemoryMetrics, log_leaders};
use crate::peer::heartbeat::{Heartbeats, watch_clocks};
use crate::peer::{PeerLimits, PeerLinks, PeerMesh, PeerOptions, PeerServer};
use crate::ports::http::{HttpPort, ReadinessSource};
use crate::ports::redis_port::{Outage, RedisListener, Registry};
use crate::ports::relay::Inbound;
use crate::ports::services::members::MemberService;
use crate::replica::Replica;
use crate::replica::backups::{BackupTask, Backups};
use crate::replica::certificates::Certificates;
use crate::replica::counts;
use crate::replica::discovery::{Refusal, SearchParts, search};
use crate::replica::features::UpgradeHold;
use crate::replica::integrity::Comparison;
use crate::replica::proposer::outbox::OutboxLimits;
use crate::replica::proposer::packer::Packer;
use crate::replica::proposer::{Proposer, announce, clock_notes, holds, sender, sweep};
use crate::replica::quarantine::{Alarms, DamageStop};
use crate::replica::restored::{Named, RestoreCheck};
use crate::replica::rollback::{Exchange, GatedBus, RaftGate};
use crate::replica::subscribers::SubscriberParts;
use crate::replica::{apply_lag, epochs, eviction, reclaim};
use crate::security::tls::PeerTls;

/// The components that start before clients are accepted.
pub(super) struct Core {
    pub(super) addresses: NodeAddresses,
    pub(super) database: Database,
    boot: Boot,
    pub(super) links: PeerLinks,
    pub(super) heartbeats: Arc<Heartbeats>,
    pub(super) replica: Arc<Replica>,
    pub(super) vitals: VitalTasks,
    pub(super) alarms: Arc<Alarms>,
    pub(super) damage_stop: Arc<DamageStop>,
    certificates: Arc<Certificates>,
    pub(super) peers: PeerServer,
    pub(super) client: Box<dyn Listener>,
    pub(super) http: Box<dyn Listener>,
    pub(super) resp: Option<Box<dyn Listener>>,
    pub(super) redis: Arc<Registry>,
    relay: Arc<Inbound>,
    pub(super) members: MemberService,
    pub(super) disk: DiskWatch,
    pub(super) comparison: Arc<Comparison>,
    memory: Arc<MemoryMetrics>,
    backups: Arc<Backups>,
    restored: Arc<RestoreCheck>,
    /// Opens once the boot number is durable and the node takes part in Raft.
    pub(super) gate: Arc<RaftGate>,
    /// Read before the gate opens and before a new cluster is founded, which both change it.
    committed_at_start: Option<LogIndex>,
}

impl Core {
    pub(super) async fn start(
        options: &NodeOptions,
        seams: &Seams,
        network: NodeNetwork,
        memory: Arc<MemoryMetrics>,
    ) -> Result<Self, StartError> {
        let NodeNetwork {
            transport,
            mesh,
            watcher,
        } = network;
        let peer_tls = PeerTls::new(&options.material, options.cluster, options.node)?;
        // Before the database, which may need the reserved space to open.
        let reserve = disk::reserve(options, seams);
        let (database, is_new) = open_database(options, seams, &reserve, memory.plan.tables)?;
        // Persisted after the rollback check. Nothing numbered with it is sent before that.
        let boot = database.boot().next();
        // Bound before the replica starts, so that a taken address fails the start early. Clients
        // are not accepted until `open_ports`.
        let Ports {
            client,
            peer,
            http,
            resp,
            addresses,
        } = Ports::open(options, transport.as_ref()).await?;
        let mesh = mesh.as_ref();
        let links = open_links(options, &database, boot, peer_tls, &transport, mesh, seams)?;
        // Before the replica, which reports every applied entry to it.
        let proposer = Arc::new(Proposer::new(options.node, boot, OutboxLimits::default()));
        let gate = Arc::new(RaftGate::new());
        let bus = GatedBus::new(Arc::new(links.clone()), Arc::clone(&gate));
        let plan = (&memory.plan, options.backups.is_some());
        let raft = replica::start(options, seams, &database, bus, &proposer, watcher, plan).await?;
        let committed_at_start = raft.status().committed;
        let vitals = VitalTasks::new();
        let started = StartedParts {
            options,
            seams,
            database: &database,
            boot,
            links: &links,
            raft: &raft,
            vitals: &vitals,
        };
        // Before the peer server: it records the disk as it was found, which a Raft message changes.
        let disks = replica::exchange(&started, &gate, is_new)?;
        vitals.spawn("leader log", log_leaders(raft.clone(), options.timing));
        let packer = start_packer(&started, &proposer);
        let clock = Arc::clone(&seams.clock);
        let shards = replica::shards(&started, &proposer);
        let members = addresses::start_member_service(&started, Arc::clone(&shards));
        let disk = DiskWatch::start(&started, reserve);
        let redis = Registry::new(options.node, boot, Arc::clone(&clock)).with_memory(&memory);
        let alarms = Arc::new(Alarms::new(options.node));
        let damage_stop = quarantine::start(&started, &alarms);
        // Before the peer server, so that stored revocations hold for its first connection.
        let certificates = certificates::start(&started);
        let group = group_service(&started, &packer, &members, &disk, disks);
        let backups = Backups::new(options.backups.clone());
        let restored = replica::restore_check(&started)?;
        let hold = UpgradeHold(options.holds_upgrade);
        let service = PeerService {
            group,
            hold,
            redis: Arc::clone(&redis),
            relay: Arc::default(),
            alarms: Arc::clone(&alarms),
            certificates: Arc::clone(&certificates),
            backups: Arc::clone(&backups),
            restored: Arc::clone(&restored),
            boot,
            clock: Arc::clone(&clock),
        };
        let relay = Arc::clone(&service.relay);
        let peers = serve_peers(&started, peer, mesh, Arc::new(service))?;
        let heartbeats = heartbeats::prepare(&started, addresses.peer, Arc::clone(&transport));
        // After the peer server: founding members ask each other, and all must be able to answer.
        bootstrap::run(options, &raft, &links).await?;
        let replica = Replica::new(shards, proposer, packer, seams, options.timing);
        Ok(Self {
            addresses,
            boot,
            database,
            links,
            heartbeats,
            replica: Arc::new(replica.with_hold(hold)),
            vitals,
            alarms,
            damage_stop,
            certificates,
            peers,
            client,
            http,
            resp,
            redis,
            relay,
            members,
            disk,
            comparison: Arc::default(),
            memory,
            backups,
            restored,
            gate,
            committed_at_start,
        })
    }

    /// Returns when a restored node may serve, with the task that goes on asking the others.
    pub(super) async fn check_restore(
        &self,
        options: &NodeOptions,
    ) -> Result<JoinHandle<()>, StartError> {
        let members = options.members.keys().filter(|node| **node != options.node);
        let mut named: Vec<_> = members.copied().map(Named::Member).collect();
        if named.is_empty() {
            named.extend(options.seeds.iter().cloned().map(Named::Address));
        }
        let waited = self.restored.wait(&self.links, &named).await;
        waited.map_err(|node| StartError::OtherHistory { node })?;
        let asking = Arc::clone(&self.restored).keep_asking(self.links.clone(), named);
        Ok(self.vitals.spawn("restore check", asking))
    }

    /// Starts peer discovery. The returned channel is set if the cluster rejects this node.
    pub(super) fn start_search(&self, options: &NodeOptions) -> watch::Receiver<Option<Refusal>> {
        let (notify, refusal) = watch::channel(None);
        let own = options.advertised.as_ref();
        let own = own.map_or_else(
            || default_address(self.addresses.peer),
            |own| own.peer.clone(),
        );
        let parts = SearchParts {
            cluster: options.cluster,
            replica: Arc::clone(&self.replica),
            links: self.links.clone(),
            seeds: if mutant!("ask_no_seeds") {
                Vec::new()
            } else {
                options.seeds.clone()
            },
            own,
            refusal: notify,
        };
        self.vitals.spawn("search", search(parts));
        refusal
    }

    /// Starts the write path and announces this node's directory id to the cluster.
    pub(super) fn start_writes(&self, node: NodeId, seams: &Seams) -> Vec<JoinHandle<()>> {
        let replica = || Arc::clone(&self.replica);
        let (bus, gate) = (Arc::new(self.links.clone()), Arc::clone(&self.gate));
        let executor = Arc::clone(&seams.executor);
        let eviction = eviction::run(
            replica(),
            Arc::clone(&executor),
            Arc::clone(&self.redis.usage),
        );
        let disk_space = Arc::clone(&self.disk.disk_space);
        let reclaim = reclaim::run(replica(), Arc::clone(&executor), disk_space);
        let counts = counts::run(replica(), Arc::clone(&executor));
        let subscribers = self.redis.count_subscribers(SubscriberParts {
            node,
            replica: replica(),
            bus: Arc::new(self.links.clone()),
            executor: Arc::clone(&executor),
            counts: Arc::clone(&self.redis.subscriber_counts),
        });
        let announcement = announce::run(replica(), node, self.database.id());
        let notices = holds::notice::run(replica(), Arc::new(self.links.clone()));
        vec![
            self.spawn_writer("announcement", announcement),
            self.spawn_writer("clock notes", clock_notes::run(replica())),
            self.vitals
                .spawn("sender", sender::run(replica(), bus, gate)),
            self.spawn_writer("sweeper", sweep::run(replica(), executor)),
            self.spawn_writer("epochs", epochs::run(replica(), Arc::clone(&seams.rng))),
            self.spawn_writer("eviction", eviction),
            self.vitals.spawn("holds", notices),
            self.spawn_writer("reclaim", reclaim),
            self.spawn_writer("counts", counts),
            self.spawn_writer("subscriber counts", subscribers),
            self.vitals.spawn("apply lag", apply_lag::follow(replica())),
            self.vitals
                .spawn("shards", Arc::clone(&self.replica.shards).run()),
        ]
    }

    /// Runs a task that decides by the state what to propose, once the node serves.
    pub(super) fn spawn_writer(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let raft = self.replica.raft.clone();
        self.vitals.spawn(name, async move {
            if raft.wait_until_serving().await {
                task.await;
            }
        })
    }

    /// The backups that the cluster takes itself.
    fn backup_task(&self, options: &NodeOptions, seams: &Seams) -> BackupTask {
        BackupTask {
            backups: Arc::clone(&self.backups),
            cluster: options.cluster,
            replica: Arc::clone(&self.replica),
            bus: Arc::new(self.links.clone()),
            disk_space: Arc::clone(&self.disk.disk_space),
            rng: Arc::clone(&seams.rng),
        }
    }

    /// Starts accepting clients.
    pub(super) fn open_ports(
        self,
        options: NodeOptions,
        seams: Seams,
        mut writers: Vec<JoinHandle<()>>,
        refusal: watch::Receiver<Option<Refusal>>,
    ) -> Node {
        let stopping = Arc::new(AtomicBool::new(false));
        let backups = self.backup_task(&options, &seams);
        writers.push(self.spawn_writer("backups", backups.clone().run()));
        let (observer, history) = self.start_observer(&options, &seams, &mut writers);
        certificates::follow(&self.certificates, &self.replica, &observer, &self.vitals);
        let access = self.start_access(&options, &seams, &observer, &mut writers);
        let mut port = self.port_context(&options, &seams, &stopping, &observer, &history, access);
        port.frame_time_max = options.frame_time_max.unwrap_or(port.frame_time_max);
        let port = Arc::new(port);
        let services = self.services(&port, &seams, &observer);
        writers.extend(memory::reclaim(&port, &options, &self.vitals));
        let peers = self.links.book();
        let readiness = Readiness::new(
            Arc::clone(&self.replica),
            peers,
            Arc::clone(&stopping),
            self.committed_at_start,
        );
        let readiness: Arc<dyn ReadinessSource> = Arc::new(readiness);
        let http = HttpPort {
            tls: options.http_tls,
            observer: observer.clone(),
            readiness: Arc::clone(&readiness),
            access: Some(Arc::clone(&port.access)),
            console: options.console.map(|open| {
                open(self.console_parts(&services, history, options.http_names, &seams))
            }),
        };
        let (stop_ports, stop) = watch::channel(false);
        let resp = self
            .resp
            .zip(self.addresses.resp)
            .map(|(listener, address)| {
                RedisListener::standalone(listener, options.resp_tls, address)
                    .announcing(options.resp_announce)
            });
        let resp = [
            resp,
            options.resp_cluster,
            options.resp_socket,
            options.resp_sentinel,
        ];
        let client_ports = ClientPorts {
            client: (self.client, options.client_tls),
            resp: resp.into_iter().flatten().collect(),
            sentinel_names: options.sentinel_names,
            order: options.resp_order,
            outage: Outage::new(options.resp_outage, Arc::clone(&readiness)),
            services,
            database: self.database.clone(),
            links: self.links.clone(),
            redis: self.redis,
            resp_metrics: observer.resp(),
        };
        let client_ports = client_ports.open(&self.vitals, &stop);
        let (stop_http, stop) = watch::channel(false);
        let http_port = self.vitals.spawn("http port", http.serve(self.http, stop));
        let heartbeats = self.heartbeats;
        // Not a vital task: an external datagram must not be able to stop the node.
        let own = options.node;
        let gate = Arc::clone(&self.gate);
        let heartbeats = tokio::spawn(async move {
            // Heartbeats carry the boot number, which is durable only once the gate is open.
            gate.opened().await;
            tokio::join!(heartbeats.run(), watch_clocks(&heartbeats, own));
        });
        Node {
            addresses: self.addresses,
            write_failure: write_failure::watch(&self.database),
            database: self.database,
            replica: self.replica,
            links: self.links,
            peers: self.peers,
            vitals: self.vitals,
            damage_stop: self.damage_stop,
            refusal,
            hung: self.disk.hung,
            executor: seams.executor,
            stopping,
            readiness,
            stop_ports,
            stop_http,
            client_ports,
            http_port,
            heartbeats,
            writers,
            backups,
            restored: self.restored,
            gate: self.gate,
        }
    }
}

/// Also returns whether it has created the database.
fn open_database(
    options: &NodeOptions,
    seams: &Seams,
    reserve: &Reserve,
    table_memory_bytes: usize,
) -> Result<(Database, bool), StartError> {
    // A vote needs disk space, and without a leader no data can be deleted.
    if reserve
        .free_space()
        .is_ok_and(|free| free < reserve.bytes())
        && let Err(error) = reserve.release()
    {
        tracing::warn!(%error, "cannot release the disk reserve");
    }
    // In doubt, the node is not new. Opening reports the error.
    let identity = seams.vfs.exists(&options.directory.join(IDENTITY_FILE));
    let database = Database::open_with_table_memory(
        &options.directory,
        options.database.clone(),
        seams.clone(),
        table_memory_bytes,
    )?;
    database.index_value_heads(INDEXED_HEAD_BYTES);
    Ok((database, matches!(identity, Ok(false))))
}

fn serve_peers(
    started: &StartedParts<'_>,
    listener: Box<dyn Listener>,
    mesh: Option<&Arc<dyn PeerMesh>>,
    service: Arc<dyn PeerHandler>,
) -> Result<PeerServer, StartError> {
    if let Some(mesh) = mesh {
        mesh.serve(Arc::clone(&service));
    }
    let peers = PeerServer::start(listener, started.links, service);
    peers.map_err(StartError::listen(Port::Peer, started.options.peer))
}

fn group_service(
    started: &StartedParts<'_>,
    packer: &Packer,
    members: &MemberService,
    disk: &DiskWatch,
    disks: Arc<Exchange>,
) -> GroupService {
    GroupService {
        id: started.raft.group(),
        messages: started.raft.handler(),
        raft: started.raft.clone(),
        packer: packer.clone(),
        members: members.clone(),
        disk_space: Arc::clone(&disk.disk_space),
        disks,
        addresses: Arc::new(started.links.clone()),
        clock: Arc::clone(&started.seams.clock),
    }
}

/// Starts the task that packs queued writes into log entries while this node leads.
fn start_packer(started: &StartedParts<'_>, proposer: &Proposer) -> Packer {
    let (raft, database) = (started.raft.clone(), started.database.clone());
    let in_flight_max = started.options.entries.in_flight_max;
    let (packer, packing) = Packer::new(raft, database, proposer.metrics(), in_flight_max);
    started.vitals.spawn("packer", packing);
    packer
}

fn open_links(
    options: &NodeOptions,
    database: &Database,
    boot: Boot,
    tls: PeerTls,
    transport: &Arc<dyn Transport>,
    mesh: Option<&Arc<dyn PeerMesh>>,
    seams: &Seams,
) -> Result<PeerLinks, StartError> {
    let peer_options = PeerOptions {
        node: options.node,
        boot,
        directory: database.id(),
        limits: PeerLimits::default(),
    };
    let links = PeerLinks::start(
        peer_options,
        Arc::clone(transport),
        tls,
        Arc::clone(&seams.clock),
        Arc::clone(&seams.rng),
        Arc::new(StateReader::open(database, GROUP)?),
    );
    let links = match mesh {
        Some(mesh) => links.over(mesh.bus()),
        None => links,
    };
    for (node, member) in &options.members {
        links.set_peer_address(*node, member.peer.clone());
    }
    Ok(links)
}
