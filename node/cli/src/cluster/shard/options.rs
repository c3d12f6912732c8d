//! Derives the options of a split's new nodes from those of the parent's members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use kelp_command::words::for_shell;
use kelp_server::config::OptionSpec;
use kelp_server::config::options::Shape;
use kelp_server::ports::administration::ShardNode;

use crate::cluster::member::{host_of, listen_address};

const TCP_PORTS: [&str; 4] = ["resp", "resp-cluster", "resp-sentinel", "health"];

/// What the parent's members pass on.
pub(super) struct Inherited<'a> {
    /// By name; the text of the first member that has it.
    options: BTreeMap<&'a str, &'a str>,
    /// All nodes of the cluster, and the new ones.
    nodes: &'a [ShardNode],
    /// The ports that any node is known to use.
    taken: BTreeSet<u16>,
}

impl<'a> Inherited<'a> {
    pub(super) fn new(options: &'a [(String, String)], nodes: &'a [ShardNode]) -> Self {
        let addresses = nodes
            .iter()
            .flat_map(|node| [&node.client, &node.peer, &node.http]);
        let addresses = addresses.chain(options.iter().map(|(_, text)| text));
        Self {
            options: options
                .iter()
                .rev()
                .map(|(name, text)| (name.as_str(), text.as_str()))
                .collect(),
            nodes,
            taken: addresses
                .filter_map(|address| Some(socket_of(address)?.port()))
                .collect(),
        }
    }

    /// The flags of a new node with their values, quoted for a shell.
    pub(super) fn flags_of(&mut self, node: &ShardNode) -> Vec<String> {
        let mut others = self.nodes.iter().filter(|other| other.id != node.id);
        let shares_host = others.any(|other| machine_of(other) == machine_of(node));
        let mut flags = Vec::new();
        for (name, text) in self.options.clone() {
            let own = match name {
                _ if is_left_out(name) => continue,
                _ if TCP_PORTS.contains(&name) => self.address_of(node, text, shares_host),
                "resp-socket" if shares_host => Some(format!("{text}.n{}", node.id)),
                _ => None,
            };
            let is_switch = OptionSpec::find(name).is_some_and(|spec| spec.shape == Shape::Switch);
            let separator = if is_switch { '=' } else { ' ' };
            flags.push(format!(
                "--{}{separator}{}",
                for_shell(name),
                for_shell(own.as_deref().unwrap_or(text))
            ));
        }
        flags
    }

    /// What the flags cannot do for the operator.
    pub(super) fn notes(&self) -> Vec<String> {
        let notes = self.options.iter().filter_map(|(&name, text)| {
            let step = match name {
                "renewal-ca" => "give it to at least one new node",
                "client-certs" => "put such a bundle there on each new host",
                "backup-to" => "each new node needs access to it",
                _ if is_left_out(name) => "add the address of each new node",
                _ => return None,
            };
            Some(format!("the shard has --{name} {text}: {step}"))
        });
        notes.collect()
    }

    /// A member's `address` on the host of `node`. On a shared host, it follows the peer port.
    fn address_of(&mut self, node: &ShardNode, address: &str, shares_host: bool) -> Option<String> {
        let (mut address, peer) = (socket_of(address)?, socket_of(&node.peer)?);
        if !address.ip().is_loopback() && !address.ip().is_unspecified() {
            address.set_ip(peer.ip());
        }
        if shares_host {
            address.set_port((peer.port()..=u16::MAX).find(|port| self.taken.insert(*port))?);
        }
        Some(address.to_string())
    }
}

/// Only the operator knows an address behind port mapping, and where a CA's key may be.
fn is_left_out(name: &str) -> bool {
    name.ends_with("-announce") || name == "renewal-ca"
}

fn socket_of(address: &str) -> Option<SocketAddr> {
    listen_address(address).parse().ok()
}

/// The host of a node. All loopback addresses are one.
fn machine_of(node: &ShardNode) -> &str {
    match host_of(&node.peer) {
        host if host.parse().is_ok_and(|own: IpAddr| own.is_loopback()) => "localhost",
        host => host,
    }
}
