//! Reads how Redis clients find a node, beyond the listen addresses for data.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::ValueReader;
use crate::node::Endpoint;
use crate::ports::redis_port::check_master_name;

/// The master name in the examples of Redis and of its clients.
const MASTER_NAME: &str = "mymaster";

/// The checked options about finding the Redis ports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedisSettings {
    /// The path of a Unix socket.
    pub socket: Option<PathBuf>,
    /// What Sentinel announces in place of the listen address.
    pub announce: Option<Endpoint>,
    /// The same for the cluster-mode port.
    pub cluster_announce: Option<Endpoint>,
    /// The listener for clients of Redis Sentinel.
    pub sentinel: Option<SocketAddr>,
    /// What the other nodes list in place of that address.
    pub sentinel_announce: Option<Endpoint>,
    /// The names that SENTINEL MASTERS lists.
    pub sentinel_names: Vec<String>,
}

impl Default for RedisSettings {
    fn default() -> Self {
        Self {
            socket: None,
            announce: None,
            cluster_announce: None,
            sentinel: None,
            sentinel_announce: None,
            sentinel_names: vec![MASTER_NAME.to_owned()],
        }
    }
}

pub(super) fn read(values: &mut ValueReader<'_>) -> RedisSettings {
    let sentinel_names = values.items("sentinel-names", ',');
    for name in &sentinel_names {
        if let Err(message) = check_master_name(name.as_bytes()) {
            values.problem("sentinel-names", message);
        }
    }
    let sentinel = values.address("resp-sentinel");
    if sentinel.is_some() && values.text("resp").is_none() {
        let message = "Sentinel sends clients to the Redis port: set resp too";
        values.problem("resp-sentinel", message);
    }
    RedisSettings {
        socket: values.text("resp-socket").map(PathBuf::from),
        announce: announced(values, "resp-announce", "resp"),
        cluster_announce: announced(values, "resp-cluster-announce", "resp-cluster"),
        sentinel,
        sentinel_announce: announced(values, "resp-sentinel-announce", "resp-sentinel"),
        sentinel_names,
    }
}

fn announced(values: &mut ValueReader<'_>, option: &'static str, port: &str) -> Option<Endpoint> {
    let endpoint = values.parse(option, str::parse::<Endpoint>)?;
    if values.text(port).is_none() {
        values.problem(option, format!("the port is not open: set {port} too"));
    } else if endpoint.is_unspecified() {
        values.problem(option, format!("clients cannot connect to {endpoint}"));
    }
    Some(endpoint)
}
