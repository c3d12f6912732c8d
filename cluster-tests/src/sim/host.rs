//! The machines of a simulated network, and their addresses.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use kelp_state::NodeId;

/// A machine: one that runs a node, or one that runs clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Host {
    /// Runs the node of this id.
    Node(NodeId),
    /// Runs clients; counted from 0.
    Client(u8),
}

impl Host {
    /// The one address of this machine: `10.0.0.<node>` or `10.0.1.<client>`.
    ///
    /// # Panics
    /// For node ids over 255, which no simulation uses.
    pub(crate) fn address(self) -> IpAddr {
        let (third, last) = match self {
            Self::Node(node) => (
                0,
                u8::try_from(node.get()).expect("few nodes are simulated"),
            ),
            Self::Client(client) => (1, client),
        };
        IpAddr::V4(Ipv4Addr::new(10, 0, third, last))
    }

    /// The machine with this address.
    pub(crate) fn at(address: IpAddr) -> Option<Self> {
        let IpAddr::V4(address) = address else {
            return None;
        };
        match address.octets() {
            [10, 0, 0, node] => Some(Self::Node(NodeId::new(u16::from(node)))),
            [10, 0, 1, client] => Some(Self::Client(client)),
            _ => None,
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(formatter, "n{node}"),
            Self::Client(client) => write!(formatter, "c{client}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_found_by_its_address() {
        for host in [Host::Node(NodeId::new(7)), Host::Client(0)] {
            assert_eq!(Host::at(host.address()), Some(host));
        }
        assert_eq!(Host::at(IpAddr::V4(Ipv4Addr::LOCALHOST)), None);
    }
}
