//! What the HTTP port knows of a console. The console is a crate above this one.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use kelp_seams::Rng;

use super::Client;
use crate::observe::history::History;
use crate::peer::heartbeat::Heartbeats;
use crate::ports::connections::PortContext;
use crate::ports::services::Services;

/// Makes the console of a node, before its HTTP port opens.
pub type OpenConsole = fn(ConsoleParts) -> Arc<dyn Console>;

/// Answers the requests for all paths but the metrics and the probes.
pub trait Console: Send + Sync {
    /// The router of one connection. It is dropped when the connection is closed.
    fn router(self: Arc<Self>, client: Arc<Client>) -> Router;
}

/// The parts of a node that its console uses.
pub struct ConsoleParts {
    /// What the client ports share.
    pub node: Arc<PortContext>,
    pub services: Arc<Services>,
    /// The address that the port listens on.
    pub address: SocketAddr,
    /// Further hosts that clients reach the port by.
    pub names: Vec<String>,
    pub rng: Arc<dyn Rng>,
    pub heartbeats: Arc<Heartbeats>,
    pub history: Arc<History>,
}
