//! Starts the access control of a node.

use std::sync::Arc;

use kelp_storage::Seams;
use tokio::task::JoinHandle;

use super::Core;
use crate::access::{self, Access, AccessParts, Exposure};
use crate::node::NodeOptions;
use crate::observe::Observer;

impl Core {
    /// Starts the access control, and adds its tasks to `writers`.
    pub(super) fn start_access(
        &self,
        options: &NodeOptions,
        seams: &Seams,
        observer: &Observer,
        writers: &mut Vec<JoinHandle<()>>,
    ) -> Arc<Access> {
        let ports = [
            (options.client, &options.client_tls),
            (options.http, &options.http_tls),
        ];
        let resp = options.resp.map(|address| (address, &options.resp_tls));
        let further = options.resp_cluster.iter().chain(&options.resp_sentinel);
        let further = further.map(|port| (port.mode.address, &port.tls));
        let access = Access::new(AccessParts {
            cluster: options.cluster,
            replica: Arc::clone(&self.replica),
            links: self.links.clone(),
            seeds: options.seeds.clone(),
            executor: Arc::clone(&seams.executor),
            rng: Arc::clone(&seams.rng),
            certificates: Arc::clone(&self.certificates),
            clock: Arc::clone(&seams.clock),
            metrics: Arc::clone(observer.connections().access()),
            exposure: Exposure::of(ports.into_iter().chain(resp).chain(further)),
            is_required: options.is_auth_required,
        });
        let logging = access::log_records(Arc::clone(&access));
        let enabling = access::enable_if_required(Arc::clone(&access));
        writers.push(self.vitals.spawn("audit log", logging));
        writers.push(self.vitals.spawn("auth option", enabling));
        let reporting = access::report_openness(Arc::clone(&access));
        writers.push(self.vitals.spawn("openness", reporting));
        let confirming = access::confirm_at_start(Arc::clone(&access));
        writers.push(self.vitals.spawn("first confirmation", confirming));
        access
    }
}
