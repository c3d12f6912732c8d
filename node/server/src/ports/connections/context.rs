//! State shared by the client connections of both protocols.

use std::sync::Arc;
use std::time::Duration;

use kelp_admin::status_report::StatusReport;
use kelp_seams::{Clock, Executor};
use kelp_state::{ClusterId, NodeId};

use super::disk_read::DiskReads;
use super::{Budget, ConnectionSlots, SlowLog};
use crate::access::Access;
use crate::observe::history::{History, RecentRequest};
use crate::observe::reports::{ReportKind, Reports};
use crate::observe::{Observer, RequestMetrics};
use crate::ports::connections::scan::ScanSnapshots;
use crate::replica::Replica;
use crate::replica::backups::Backups;
use crate::replica::disk_space::DiskSpace;

/// Cluster information that is included in refusals.
pub struct Hints {
    /// The leader and its client address, if one is known.
    pub(crate) leader: Option<(NodeId, String)>,
    /// Why there is no leader, naming the voters that do not answer.
    pub(crate) no_leader_text: String,
}

/// The ports' interface to the cluster state.
pub trait ClusterView: Send + Sync + 'static {
    /// The hints for a refusal. Must be cheap: it is called for every refusal.
    fn hints(&self) -> Arc<Hints>;
    /// This node's status report.
    fn status(&self) -> StatusReport;
}

/// Produces the reports of this node.
pub(crate) struct NodeReports {
    pub(crate) view: Arc<dyn ClusterView>,
    pub(crate) observer: Observer,
    pub(crate) slow_log: Arc<SlowLog>,
    pub(crate) history: Arc<History>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Reports for NodeReports {
    fn report(&self, kind: ReportKind) -> String {
        match kind {
            ReportKind::Status => self.view.status().encode(),
            ReportKind::Metrics => self.observer.render(),
            ReportKind::SlowLog => self.slow_log.to_json(self.clock.monotonic()),
        }
    }

    fn recent(&self, request: RecentRequest) -> String {
        let status = self.view.status();
        self.history.report(request.recent_seconds, status).encode()
    }
}

pub struct PortContext {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub replica: Arc<Replica>,
    pub access: Arc<Access>,
    pub view: Arc<dyn ClusterView>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) scheduled_backups: Arc<Backups>,
    pub clock: Arc<dyn Clock>,
    /// Runs the reads that need the disk.
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) metrics: Arc<RequestMetrics>,
    pub reports: Arc<dyn Reports>,
    pub(crate) slots: ConnectionSlots,
    pub budget: Budget,
    pub(crate) disk_reads: Arc<DiskReads>,
    pub(crate) scan_snapshots: Arc<ScanSnapshots>,
    pub(crate) slow_log: Arc<SlowLog>,
    /// The time in which a client must complete a frame, or its login.
    pub(crate) frame_time_max: Duration,
}
