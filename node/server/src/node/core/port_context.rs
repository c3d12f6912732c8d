//! Assembles the state that the client ports share.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use kelp_storage::Seams;

use super::Core;
use crate::access::Access;
use crate::base::descriptors::unauthenticated_max;
use crate::base::read_threads::ReadThreads;
use crate::node::NodeOptions;
use crate::node::cluster_view::NodeView;
use crate::observe::Observer;
use crate::observe::history::History;
use crate::observe::reports::Reports;
use crate::ports::connections::client_timeouts::FRAME_TIME_MAX;
use crate::ports::connections::disk_read::DiskReads;
use crate::ports::connections::scan::ScanSnapshots;
use crate::ports::connections::{
    Budget, ClusterView, ConnectionSlots, NodeReports, PortContext, SlowLog,
};
use crate::ports::relay::Outbound;
use crate::ports::services::Services;
use crate::ports::services::backup::{BackupParts, BackupService};

impl Core {
    pub(super) fn port_context(
        &self,
        options: &NodeOptions,
        seams: &Seams,
        stopping: &Arc<AtomicBool>,
        observer: &Observer,
        history: &Arc<History>,
        access: Arc<Access>,
    ) -> PortContext {
        let view = Arc::new(NodeView {
            replica: Arc::clone(&self.replica),
            links: self.links.clone(),
            heartbeats: Arc::clone(&self.heartbeats),
            alarms: Arc::clone(&self.alarms),
            disk_space: Arc::clone(&self.disk.disk_space),
            cluster: options.cluster,
            stopping: Arc::clone(stopping),
            clock: Arc::clone(&seams.clock),
            material: options.material.clone(),
            access: Arc::clone(&access),
            redis_port: options
                .resp
                .map(|address| address.port())
                .filter(|port| *port != 0),
            backups: Arc::clone(&self.backups),
            hints: Mutex::default(),
        }) as Arc<dyn ClusterView>;
        let slow_log = Arc::<SlowLog>::default();
        let reports = Arc::new(NodeReports {
            view: Arc::clone(&view),
            observer: observer.clone(),
            slow_log: Arc::clone(&slow_log),
            history: Arc::clone(history),
            clock: Arc::clone(&seams.clock),
        }) as Arc<dyn Reports>;
        self.members.set_reports(&reports);
        let connections = observer.connections();
        let limits = options.limits;
        let memory = Arc::clone(&self.memory);
        let threads = ReadThreads::of_executor(&*seams.executor);
        let budget = Budget::new(
            limits.held_bytes_max,
            Arc::clone(&connections),
            memory,
            threads,
        );
        PortContext {
            node: options.node,
            cluster: options.cluster,
            replica: Arc::clone(&self.replica),
            access,
            view,
            disk_space: Arc::clone(&self.disk.disk_space),
            scheduled_backups: Arc::clone(&self.backups),
            clock: Arc::clone(&seams.clock),
            executor: Arc::clone(&seams.executor),
            metrics: observer.requests(),
            reports,
            slots: ConnectionSlots::new(
                limits.connection_count_max,
                unauthenticated_max(limits.connection_count_max),
                connections,
            ),
            disk_reads: DiskReads::new(&seams.executor, &budget),
            budget,
            scan_snapshots: Arc::new(ScanSnapshots::new(self.boot)),
            slow_log,
            frame_time_max: FRAME_TIME_MAX,
        }
    }

    pub(super) fn services(
        &self,
        port: &Arc<PortContext>,
        seams: &Seams,
        observer: &Observer,
    ) -> Arc<Services> {
        Arc::new(Services {
            port: Arc::clone(port),
            members: self.members.clone(),
            backups: BackupService::new(BackupParts {
                cluster: port.cluster,
                raft: self.replica.raft.clone(),
                shards: Arc::clone(&self.replica.shards),
                clock: Arc::clone(&seams.clock),
                rng: Arc::clone(&seams.rng),
                executor: Arc::clone(&seams.executor),
                taken: observer.backup_taken(),
            }),
            relay: Outbound::new(
                port.node,
                Arc::clone(&self.replica.shards),
                Arc::clone(&self.relay),
                Arc::clone(&seams.rng),
                Arc::clone(observer.connections().relay()),
            ),
        })
    }
}
