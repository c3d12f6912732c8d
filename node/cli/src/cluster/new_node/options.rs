//! Derives the options of new nodes from those of the members.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use kelp_admin::config::members::host_of;
use kelp_admin::config::options::{OptionSpec, Shape};
use kelp_command::words::for_shell;
use kelp_server::ports::services::administration::ShardNode;

use super::{listen_address, shares_machine};

const TCP_PORTS: [&str; 4] = ["resp", "resp-cluster", "resp-sentinel", "health"];

/// What the members pass on.
pub(super) struct Inherited<'a> {
    /// By name; the text of each member that has it.
    options: BTreeMap<&'a str, Vec<&'a str>>,
    /// All nodes of the cluster, and the new ones.
    nodes: &'a [ShardNode],
    /// The ports that any node is known to use.
    taken: BTreeSet<u16>,
}

impl<'a> Inherited<'a> {
    pub(super) fn new(given: &'a [(String, String)], nodes: &'a [ShardNode]) -> Self {
        let addresses = nodes
            .iter()
            .flat_map(|node| [&node.client, &node.peer, &node.http]);
        let addresses = addresses.chain(given.iter().map(|(_, text)| text));
        let mut options: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, text) in given {
            options.entry(&**name).or_default().push(&**text);
        }
        Self {
            options,
            nodes,
            taken: addresses
                .filter_map(|address| Some(socket_of(address)?.port()))
                .collect(),
        }
    }

    /// The flags of a new node with their values, quoted for a shell.
    pub(super) fn flags_of(&mut self, node: &ShardNode) -> Vec<String> {
        let mut flags = Vec::new();
        for (name, texts) in self.options.clone() {
            let text = most_frequent(&texts);
            let own = match name {
                _ if is_left_out(name) => continue,
                _ if TCP_PORTS.contains(&name) => self.address_of(node, &texts),
                "resp-socket" if shares_machine(node, self.nodes) => {
                    Some(format!("{text}.n{}", node.id))
                }
                "http-name" => Some(common_items(&texts)),
                _ => None,
            };
            let is_switch = OptionSpec::find(name).is_some_and(|spec| spec.shape == Shape::Switch);
            let separator = if is_switch { '=' } else { ' ' };
            let text = own.as_deref().unwrap_or(text);
            if !text.is_empty() {
                let (name, text) = (for_shell(name), for_shell(text));
                flags.push(format!("--{name}{separator}{text}"));
            }
        }
        flags
    }

    /// What the flags cannot do for the operator.
    pub(super) fn notes(&self) -> Vec<String> {
        let notes = self.options.iter().filter_map(|(&name, texts)| {
            let step = match name {
                "renewal-ca" => "each shard needs a node that has it",
                "client-certs" => "put such a bundle there on each new host",
                "backup-to" => "each new node needs access to it, and for a bucket the credentials",
                "memory" => "add the value that suits each new machine",
                _ if is_left_out(name) => "add the address of each new node",
                _ => return None,
            };
            let text = most_frequent(texts);
            Some(format!("the shard has --{name} {text}: {step}"))
        });
        notes.collect()
    }

    /// A port with the members' `addresses`, on the host of `node`. Where another node may have its
    /// number, it follows the peer port.
    fn address_of(&mut self, node: &ShardNode, addresses: &[&str]) -> Option<String> {
        let mut address = socket_of(most_frequent(addresses))?;
        let (client, peer) = (socket_of(&node.client)?.ip(), socket_of(&node.peer)?);
        // A port that the members keep to their own machine stays there.
        let stays_local = address.ip().is_loopback() && !client.is_loopback();
        let is_taken = if stays_local || address.ip().is_unspecified() {
            shares_machine(node, self.nodes)
        } else {
            address.set_ip(client);
            let mut others = self.nodes.iter().filter(|other| other.id != node.id);
            let is_given = |text: &&str| socket_of(text) == Some(address);
            others.any(|other| client_host(other) == client_host(node))
                || addresses.iter().any(is_given)
        };
        if is_taken {
            address.set_port((peer.port()..=u16::MAX).find(|port| self.taken.insert(*port))?);
        }
        Some(address.to_string())
    }
}

/// Only the operator knows an address behind port mapping, the size of a machine, and where a CA's
/// key may be.
fn is_left_out(name: &str) -> bool {
    name.ends_with("-announce") || matches!(name, "renewal-ca" | "memory")
}

/// In a tie, the first.
fn most_frequent<'a>(texts: &[&'a str]) -> &'a str {
    let count = |text: &str| texts.iter().filter(|other| **other == text).count();
    let first = texts.iter().min_by_key(|text| Reverse(count(text)));
    first.copied().unwrap_or_default()
}

/// The items that all of these lists have.
fn common_items(lists: &[&str]) -> String {
    let is_common = |item: &&str| {
        let has_item = |list: &&str| list.split(',').any(|own| own.trim() == *item);
        lists.iter().all(has_item)
    };
    let items = most_frequent(lists).split(',').map(str::trim);
    Vec::from_iter(items.filter(is_common)).join(",")
}

fn socket_of(address: &str) -> Option<SocketAddr> {
    listen_address(address).parse().ok()
}

fn client_host(node: &ShardNode) -> &str {
    match host_of(&node.client) {
        "localhost" => "127.0.0.1",
        host => host,
    }
}
