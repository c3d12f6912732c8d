//! Port assignment for a development cluster: fixed offsets from base ports, or any free ports.
#![expect(
    clippy::disallowed_methods,
    reason = "ports are tried before a child process, not this one, listens on them"
)]

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};

use kelp_command::{Failure, system};
use kelp_seams::Rng;

/// Distance between the ports of two nodes.
const NODE_STEP: u16 = 10;
/// Distance of the console from the base port: the last port before those of node 2.
pub(super) const CONSOLE_STEP: u16 = 9;
/// Ports below belong to well-known programs.
const FREE_PORT_MIN: u16 = 10_000;
/// Below Linux's ephemeral range (from 32768), so no outgoing connection takes a probed port.
const FREE_PORT_MAX: u16 = 32_000;
/// The number of random base ports to try.
const FREE_TRIES_MAX: u32 = 200;

/// The ports of one node on 127.0.0.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodePorts {
    /// The binary protocol.
    pub(crate) client: u16,
    /// Other nodes: TCP and UDP.
    pub(crate) peer: u16,
    /// Metrics and health.
    pub(crate) http: u16,
    /// Redis clients.
    pub(crate) resp: Option<u16>,
}

impl NodePorts {
    /// All ports of the node.
    pub(super) fn all(&self) -> impl Iterator<Item = u16> + use<> {
        [self.client, self.peer, self.http]
            .into_iter()
            .chain(self.resp)
    }
}

/// Why ports could not be planned.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PortError {
    /// Another program listens there.
    #[error(
        "port {0} is taken: stop what uses it, or choose others with --base-port and --resp-port \
         (0 takes any free ones)"
    )]
    Taken(u16),
    /// The last port would exceed 65535.
    #[error("--{option} {base} leaves no room for all nodes below port 65536")]
    BeyondLast { option: &'static str, base: u16 },
    /// The Redis ports overlap other ports.
    #[error("--resp-port {base} makes a Redis port collide with another port")]
    Overlap { base: u16 },
    #[error("found no free ports between {FREE_PORT_MIN} and {FREE_PORT_MAX}")]
    NoneFree,
}

impl From<PortError> for Failure {
    fn from(error: PortError) -> Self {
        match error {
            PortError::Taken(_) => Self::unavailable(error.to_string()),
            _ => Self::usage(error.to_string()),
        }
    }
}

/// The address of a port, as `cluster.json` has it.
pub(crate) fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Client `base + 10 i`, peer one above, HTTP two above, for i = 0, 1, ...
pub(crate) fn from_base(base: u16, count: u16) -> Result<Vec<NodePorts>, PortError> {
    (0..count)
        .map(|index| {
            let client = index
                .checked_mul(NODE_STEP)
                .and_then(|step| base.checked_add(step))?;
            Some(NodePorts {
                client,
                peer: client.checked_add(1)?,
                http: client.checked_add(2)?,
                resp: None,
            })
        })
        .collect::<Option<_>>()
        .ok_or(PortError::BeyondLast {
            option: "base-port",
            base,
        })
}

/// The port of the console, from the id and the client port of any node.
pub(crate) fn console(id: u16, client: u16) -> Option<u16> {
    base(id, client)?.checked_add(CONSOLE_STEP)
}

/// The base port, from the id and the client port of any node.
pub(super) fn base(id: u16, client: u16) -> Option<u16> {
    client.checked_sub(id.checked_sub(1)?.checked_mul(NODE_STEP)?)
}

/// Assigns Redis ports: `base` to the first node, counting up; or any free ones if `base` is 0.
pub(crate) fn add_resp(ports: &mut [NodePorts], base: u16, rng: &dyn Rng) -> Result<(), PortError> {
    if base != 0 {
        return set_resp(ports, base);
    }
    for _ in 0..FREE_TRIES_MAX {
        // Retry if the random ports collide with the assigned ones.
        if set_resp(ports, any_port(rng)).is_ok() && check_free(ports).is_ok() {
            return Ok(());
        }
    }
    Err(PortError::NoneFree)
}

fn set_resp(ports: &mut [NodePorts], base: u16) -> Result<(), PortError> {
    for (node, index) in ports.iter_mut().zip(0..) {
        let port = base.checked_add(index).ok_or(PortError::BeyondLast {
            option: "resp-port",
            base,
        })?;
        node.resp = Some(port);
    }
    if are_distinct(ports) {
        Ok(())
    } else {
        Err(PortError::Overlap { base })
    }
}

/// The first of one cluster-mode port for each node: `wanted`, or any from which all are free.
pub(super) fn cluster_mode(
    nodes: &[NodePorts],
    wanted: Option<u16>,
    rng: &dyn Rng,
) -> Result<u16, Failure> {
    let used: BTreeSet<u16> = nodes.iter().flat_map(NodePorts::all).collect();
    let is_free = |port: &u16| !used.contains(port) && !is_taken(*port, TcpListener::bind);
    let count = nodes.len();
    let fits = |first: &u16| (*first..=u16::MAX).take(count).filter(is_free).count() == count;
    match wanted {
        Some(first) if fits(&first) => Ok(first),
        Some(first) => Err(Failure::unavailable(format!(
            "the {count} ports from {first} are not all free: choose others with --resp-cluster-port"
        ))),
        None => {
            let found = (0..FREE_TRIES_MAX).map(|_| any_port(rng)).find(fits);
            Ok(found.ok_or(PortError::NoneFree)?)
        }
    }
}

/// `planned` if it is a free port and not `reserved`, or else any such port.
pub(super) fn planned_or_free(
    planned: u32,
    reserved: &BTreeSet<u32>,
    rng: &dyn Rng,
) -> Result<u16, PortError> {
    let others = (0..FREE_TRIES_MAX).map(|_| any_port(rng));
    let mut candidates = u16::try_from(planned).into_iter().chain(others);
    candidates
        .find(|&port| !reserved.contains(&port.into()) && !has_listener(port))
        .ok_or(PortError::NoneFree)
}

/// Whether either option asks for free ports.
pub(crate) fn are_any(base: Option<u16>, resp: Option<u16>) -> bool {
    base == Some(0) || resp == Some(0)
}

/// Whether no port is used twice.
pub(super) fn are_distinct(ports: &[NodePorts]) -> bool {
    let all: Vec<u16> = ports.iter().flat_map(NodePorts::all).collect();
    let distinct: BTreeSet<&u16> = all.iter().collect();
    distinct.len() == all.len()
}

/// Any base from which all ports are free now.
pub(crate) fn any_free(count: u16, rng: &dyn Rng) -> Result<Vec<NodePorts>, PortError> {
    for _ in 0..FREE_TRIES_MAX {
        let ports = from_base(any_port(rng), count)?;
        if check_free(&ports).is_ok() {
            return Ok(ports);
        }
    }
    Err(PortError::NoneFree)
}

fn any_port(rng: &dyn Rng) -> u16 {
    let range = u64::from(FREE_PORT_MAX - FREE_PORT_MIN);
    let offset = u16::try_from(rng.next_u64() % range).expect("a remainder below 22000 fits");
    FREE_PORT_MIN + offset
}

/// Names the first port that another program holds.
pub(crate) fn check_free(ports: &[NodePorts]) -> Result<(), PortError> {
    for node in ports {
        for port in node.all() {
            if has_listener(port) {
                return Err(PortError::Taken(port));
            }
        }
        if is_taken(node.peer, UdpSocket::bind) {
            return Err(PortError::Taken(node.peer));
        }
    }
    Ok(())
}

fn has_listener(port: u16) -> bool {
    system::would_hide_listener(port) || is_taken(port, TcpListener::bind)
}

fn is_taken<S>(port: u16, bind: fn(SocketAddrV4) -> io::Result<S>) -> bool {
    bind(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
        .is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

#[cfg(test)]
mod tests;
