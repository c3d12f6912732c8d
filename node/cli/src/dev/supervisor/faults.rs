//! The cuts, delays and clock shifts of a cluster, and each node's part of them.

use std::collections::{BTreeMap, BTreeSet};

use kelp_server::process::faults::{Faults, LinkFault};

use super::Supervisor;

/// By node id.
#[derive(Default)]
pub(crate) struct ClusterFaults {
    /// The sender and the receiver of each cut direction.
    pub(crate) cuts: BTreeSet<(u16, u16)>,
    /// The nodes that are cut off from all others, also from those that are added later.
    pub(crate) isolated: BTreeSet<u16>,
    /// The delay of all links of a node.
    pub(crate) delay_millis: BTreeMap<u16, u16>,
    pub(crate) clock_millis: BTreeMap<u16, i64>,
}

impl ClusterFaults {
    /// Ends the cuts and the delay of a node's links.
    pub(crate) fn heal(&mut self, node: u16) {
        self.cuts.retain(|(from, to)| ![*from, *to].contains(&node));
        self.isolated.remove(&node);
        self.delay_millis.remove(&node);
    }

    fn link(&self, node: u16, peer: u16) -> LinkFault {
        let delay = |node| self.delay_millis.get(&node).copied().unwrap_or_default();
        let is_cut = self.isolated.contains(&node) || self.isolated.contains(&peer);
        LinkFault {
            cuts_output: is_cut || self.cuts.contains(&(node, peer)),
            cuts_input: is_cut || self.cuts.contains(&(peer, node)),
            delay_millis: delay(node).max(delay(peer)),
        }
    }
}

impl Supervisor {
    /// Changes the faults, and passes them to the nodes that they concern.
    pub(crate) fn change_faults(
        &mut self,
        change: impl FnOnce(&mut ClusterFaults),
    ) -> Result<(), String> {
        change(&mut self.faults);
        for node in &mut self.nodes {
            let id = node.process.id;
            let peers = self.cluster.nodes.iter().filter(|peer| peer.id != id);
            let links = peers.map(|peer| (peer.peer.clone(), self.faults.link(id, peer.id)));
            let faults = Faults {
                clock_millis: self
                    .faults
                    .clock_millis
                    .get(&id)
                    .copied()
                    .unwrap_or_default(),
                links: links
                    .filter(|(_, link)| *link != LinkFault::default())
                    .collect(),
            };
            node.process
                .set_faults(faults)
                .map_err(|error| format!("node {id}: {error}"))?;
        }
        Ok(())
    }
}
