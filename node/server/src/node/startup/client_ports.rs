//! Starts the client port and the Redis port.

use std::sync::Arc;

use kelp_client::Listener;
use kelp_storage::Database;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::node::vital::VitalTasks;
use crate::observe::RespMetrics;
use crate::peer::PeerLinks;
use crate::ports::client_port;
use crate::ports::redis_port::{self, Outage, RedisContext, RedisListener, RedisPeers, Registry};
use crate::ports::relay::serve_log;
use crate::ports::services::Services;
use crate::security::tls::PortTls;

pub(crate) struct ClientPorts {
    pub(crate) client: (Box<dyn Listener>, PortTls),
    /// The Redis ports that are enabled. INFO shows the first.
    pub(crate) resp: Vec<RedisListener>,
    pub(crate) sentinel_names: Vec<String>,
    pub(crate) order: redis_port::RespOrder,
    pub(crate) outage: Outage,
    pub(crate) services: Arc<Services>,
    pub(crate) database: Database,
    pub(crate) links: PeerLinks,
    pub(crate) redis: Arc<Registry>,
    pub(crate) resp_metrics: Arc<RespMetrics>,
}

impl ClientPorts {
    /// Accepts clients until `stop` is set.
    pub(crate) fn open(
        self,
        vitals: &VitalTasks,
        stop: &watch::Receiver<bool>,
    ) -> Vec<JoinHandle<()>> {
        let queries = redis_port::serve_parts(
            Arc::clone(&self.services),
            Arc::clone(&self.redis),
            stop.clone(),
        );
        let relayed = client_port::serve_relayed(Arc::clone(&self.services), stop.clone());
        let Services { port, relay, .. } = &*self.services;
        let log = serve_log(Arc::clone(port), Arc::clone(relay), stop.clone());
        let mut ports = vec![
            vitals.spawn("parts", queries),
            vitals.spawn("relayed log", log),
            vitals.spawn("relayed clients", relayed),
        ];
        let listeners = self.resp;
        if let Some(address) = listeners.first().map(|first| first.mode.address) {
            let peers = RedisPeers {
                links: self.links,
                group: self.services.port.replica.group,
                registry: self.redis,
            };
            let services = Arc::clone(&self.services);
            let metrics = self.resp_metrics;
            let mut context = RedisContext::new(
                services,
                self.database,
                peers,
                metrics,
                address,
                self.outage,
            );
            context.master_names = self.sentinel_names;
            context.order = self.order;
            let port = redis_port::run(listeners, Arc::new(context), stop.clone());
            ports.push(vitals.spawn("redis port", port));
        }
        let (listener, tls) = self.client;
        let port = client_port::run(listener, tls, self.services, stop.clone());
        ports.push(vitals.spawn("client port", port));
        ports
    }
}
