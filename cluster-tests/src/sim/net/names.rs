//! The name service of the peer ports, and the addresses that change under it.
//!
//! Each node has a second address in `10.0.2.0/24`, named `peer<node>`. When the nodes move, each
//! takes the address of the next, as containers do that start in another order.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use kelp_state::NodeId;
use tokio::time::{Instant, sleep};

use super::Network;
use crate::sim::Host;

const PREFIX: &str = "peer";

/// A resolver gives up on a silent server after this time.
const RESOLVER_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval at which a lookup is sent again to a silent server.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);

/// How lookups are answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NameService {
    /// At once.
    #[default]
    Working,
    /// After this time.
    Slow(Duration),
    /// With an error.
    Failing,
    /// Not at all.
    Silent,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Names {
    service: NameService,
    /// How often the nodes have moved, and how many of the moves the names have followed.
    moves: u8,
    followed: u8,
}

impl Names {
    /// The machine that has this changing address now.
    pub(super) fn host_at(self, address: IpAddr) -> Option<Host> {
        let IpAddr::V4(address) = address else {
            return None;
        };
        let [10, 0, 2, last] = address.octets() else {
            return None;
        };
        let node = last.wrapping_sub(self.moves);
        Some(Host::Node(NodeId::new(u16::from(node))))
    }
}

/// The host name of a node's peer port.
pub(crate) fn peer_name(node: NodeId) -> String {
    format!("{PREFIX}{node}")
}

/// The node that [`peer_name`] has named so.
pub(super) fn node_named(name: &str) -> Option<u8> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

impl Network {
    /// Gives all nodes other addresses. Open connections stay, and the names do not follow yet.
    pub(crate) fn move_nodes(&self) {
        self.change_names(|names| names.moves = names.moves.wrapping_add(1));
    }

    /// Sets how further lookups are answered.
    pub(crate) fn set_name_service(&self, service: NameService) {
        self.change_names(|names| names.service = service);
    }

    /// From now on lookups return the current addresses at once.
    pub(crate) fn heal_names(&self) {
        if self.has_name_fault() {
            self.change_names(|names| {
                names.service = NameService::Working;
                names.followed = names.moves;
            });
        }
    }

    /// Whether lookups are wrong, slow or fail.
    pub(crate) fn has_name_fault(&self) -> bool {
        let names = self.names();
        names.service != NameService::Working || names.followed != names.moves
    }

    pub(super) async fn look_up_peer(&self, node: u8) -> io::Result<IpAddr> {
        let deadline = Instant::now() + RESOLVER_TIMEOUT;
        while self.names().service == NameService::Silent && Instant::now() < deadline {
            sleep(RESEND_INTERVAL).await;
        }
        let names = self.names();
        match names.service {
            NameService::Working => {}
            NameService::Slow(time) => sleep(time).await,
            NameService::Failing | NameService::Silent => {
                return Err(io::Error::other("temporary failure in name resolution"));
            }
        }
        Ok(Ipv4Addr::new(10, 0, 2, node.wrapping_add(names.followed)).into())
    }

    pub(super) fn names(&self) -> Names {
        self.with(|state| state.names)
    }

    fn change_names(&self, change: impl FnOnce(&mut Names)) {
        self.with(|state| {
            change(&mut state.names);
            state.note(format_args!("{:?}", state.names));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{SimRng, Trace};

    #[tokio::test(start_paused = true)]
    async fn after_a_move_a_name_leads_to_another_node_until_it_follows() {
        let network = Network::new(SimRng::new(1), Trace::hashed());
        let found = async || {
            let address = network.look_up_peer(2).await.ok()?;
            network.names().host_at(address)
        };
        let host = |node| Some(Host::Node(NodeId::new(node)));
        assert_eq!(found().await, host(2));
        network.move_nodes();
        assert_eq!(found().await, host(1));
        network.set_name_service(NameService::Silent);
        assert_eq!(found().await, None);
        network.heal_names();
        assert_eq!(found().await, host(2));
    }
}
